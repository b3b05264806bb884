//! Convergence: at the end of the run, all replicas of a key have identical siblings, and all nodes agree on the key's
//! replica set.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{Names, NodeId};
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::probe::{Key, Probe};

/// Checks that all nodes are running and that each key has `replicas` replicas, all with identical data.
pub fn check(replicas: usize, probe: &Probe) -> Check {
    let mut findings = Findings::default();
    for down in &probe.down {
        findings.add(|| Finding::new("down", format!("n{down} is down")).on([NodeId((*down).into())]));
    }
    for (name, key) in &probe.keys {
        let shown = name.escape_ascii();
        match key.replicas.first() {
            _ if key.replicas.len() > 1 => {
                let text = || {
                    let views: Vec<String> = key
                        .replicas
                        .iter()
                        .map(|nodes| if nodes.is_empty() { "none".into() } else { Names(nodes).to_string() })
                        .collect();
                    format!("{shown}: the nodes disagree about its replicas: {}", views.join(" or "))
                };
                findings.add(|| Finding::new("replicas-differ", text()).key(name));
            }
            Some(named) if named.len() == replicas && key.held.len() == replicas => {
                compare(name, key, &mut findings);
            }
            named => findings.add(|| {
                let (named, running) = (Names(named.map_or(&[], |nodes| nodes)), key.held.len());
                let text = format!(
                    "{shown}: its replicas are [{named}]; {running} are running, and N is {replicas}"
                );
                Finding::new("too-few-replicas", text).key(name)
            }),
        }
    }
    findings.conclude("converge", format!("{} keys, identical on all replicas", probe.keys.len()))
}

fn compare(name: &Bytes, key: &Key, findings: &mut Findings) {
    let shown = name.escape_ascii();
    let Some((first, expected)) = key.held.first() else { return };
    for (node, held) in &key.held {
        match (held, expected) {
            (Err(why), _) => findings.add(|| {
                let text = format!("{shown}: {node} cannot read it: {why}");
                Finding::new("unreadable", text).key(name).on([*node])
            }),
            // Two replicas that store nothing for the key may have different floors, so their clocks are not compared.
            (Ok(held), Ok(expected)) if held.is_empty() && expected.is_empty() => {}
            (Ok(held), Ok(expected)) if held != expected => findings.add(|| {
                let (ours, theirs) = (held.clock(), expected.clock());
                let what = if held.parts() == expected.parts() { "versions or requests" } else { "parts" };
                let text = match ours == theirs {
                    true => {
                        format!("{shown}: {node} and {first} have the clock {ours}, but different {what}")
                    }
                    false => format!("{shown}: {node} has {ours}, but {first} has {theirs}"),
                };
                Finding::new("data-differs", text).key(name).on([*node, *first])
            }),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::siblings::Siblings;
    use crate::node::request::Rejection;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::Kind;

    fn sample() -> Probe {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.probe()
    }

    fn broken(how: impl FnOnce(&mut Probe, &mut Key)) -> Check {
        let mut probe = sample();
        let (name, mut key) = probe.keys.pop_first().expect("one key");
        how(&mut probe, &mut key);
        probe.keys.insert(name, key);
        check(3, &probe)
    }

    #[test]
    fn identical_replicas_pass_the_check() {
        assert!(check(3, &sample()).ok);
    }

    #[test]
    fn every_difference_between_replicas_is_reported() {
        for (check, told) in [
            (broken(|_, key| key.held[2].1 = Ok(Siblings::default())), "n3 has {}, but n1 has {n1/0:1}"),
            (broken(|_, key| key.held[1].1 = Err(Rejection::Damaged)), "n2 cannot read it"),
            (broken(|_, key| drop(key.held.pop())), "2 are running, and N is 3"),
            (broken(|_, key| assert!(key.replicas.insert(std::vec![]))), "disagree"),
            (broken(|probe, _| probe.down.push(2)), "n2 is down"),
        ] {
            assert!(!check.ok && check.detail.contains(told), "{check:?}");
        }
    }
}
