//! Lightens the load of a plan whose client groups generate their operations.
//!
//! Some failures need a load rather than particular operations. A list of hundreds of operations takes too long to
//! minimise and tells the reader less than the few settings that generate it, so such a plan keeps its client groups.
//! Every change in this module only takes load away. Fewer keys, for example, would add contention, which could make a
//! correct store violate the limit.

use std::vec::Vec;

use toml::{Table, Value};

use super::plan::{Plan, is_generated, list, set_span, span};
use crate::base::time::Duration;
use crate::file::table_of;
use crate::sim::scenario::swarm::draws;

/// A way to lighten a group. The number is the divisor: 4 takes away about a quarter.
#[derive(Clone, Copy)]
enum Cut {
    All,
    Clients(u64),
    End(u64),
    Start(u64),
}

const CUTS: [Cut; 7] =
    [Cut::All, Cut::End(2), Cut::Start(2), Cut::Clients(2), Cut::End(4), Cut::Start(4), Cut::Clients(4)];
/// The shortest time that a cut takes away.
const SHORTEST: Duration = Duration::from_millis(1);

/// Returns the number of ways to lighten the plan. Not all of them need apply.
pub fn cuts(plan: &Plan) -> usize {
    CUTS.len() * plan.groups().count()
}

/// Applies the cut with the given index, or returns `None` if it does not apply. The deepest cuts come first.
pub fn lighter(plan: &Plan, number: usize) -> Option<Plan> {
    let (groups, mut plan) = (plan.groups().count(), plan.clone());
    let group = tables(&mut plan).nth(number % groups).filter(|group| is_generated(group))?;
    let (start, stop) = (span(group, "start")?, span(group, "stop")?);
    match CUTS[number / groups] {
        Cut::All => silence(group),
        Cut::End(by) => set_span(group, "stop", Duration(stop.0 - rounded((stop.0 - start.0) / by)?)),
        Cut::Start(by) => set_span(group, "start", Duration(start.0 + rounded((stop.0 - start.0) / by)?)),
        Cut::Clients(by) => {
            let count = integer(group, "count").filter(|count| *count > 1)?;
            let left = count - count.div_ceil(by);
            group.insert("count".into(), draws::number(left));
            // The rate applies to the whole group, and the remaining clients must not become busier.
            if let Some(rate) = integer(group, "rate") {
                group.insert("rate".into(), draws::number(Some(rate * left / count).filter(|it| *it > 0)?));
            }
        }
    }
    Some(plan)
}

/// Returns the plan without the operations of one group, or `None` if the group has none.
pub fn without_group(plan: &Plan, index: usize) -> Option<Plan> {
    let (is_unlisted, mut plan) = (plan.groups().nth(index)?.is_empty(), plan.clone());
    silence(tables(&mut plan).nth(index).filter(|group| is_generated(group) || !is_unlisted)?);
    Some(plan)
}

/// Makes the generated groups stop by `end`.
pub fn stop_by(plan: &mut Plan, end: Duration) {
    for group in tables(plan).filter(|group| is_generated(group)) {
        if span(group, "start").is_some_and(|start| start >= end) {
            silence(group);
        } else if span(group, "stop").is_some_and(|stop| stop > end) {
            set_span(group, "stop", end);
        }
    }
}

/// Removes a group's operations. The group itself stays, because a scenario without groups would get random clients.
fn silence(group: &mut Table) {
    *group = table_of([("operations".into(), Value::Array(Vec::new()))]);
}

fn tables(plan: &mut Plan) -> impl Iterator<Item = &mut Table> {
    list(&mut plan.table, "clients").iter_mut().filter_map(Value::as_table_mut)
}

fn integer(group: &Table, key: &str) -> Option<u64> {
    group.get(key)?.as_integer()?.try_into().ok()
}

/// Rounds a time down to one significant digit, so that the plan stays readable. Returns `None` if it is too short.
fn rounded(nanos: u64) -> Option<u64> {
    (nanos >= SHORTEST.0).then(|| nanos - nanos % 10u64.pow(nanos.ilog10()))
}

#[cfg(test)]
mod tests {
    use std::string::{String, ToString};

    use super::*;
    use crate::sim::shrink::plan::Redraw;

    fn plan() -> Plan {
        let text = "[[clients]]\ncount = 8\nrate = 80\nstart = '1s'\nstop = '10s'";
        Plan { table: text.parse().expect("TOML"), timing: None, seed: 0, redraw: Redraw::Usual }
    }

    fn settings(plan: &Plan) -> String {
        let group = &plan.table["clients"][0];
        let values = ["count", "rate", "start", "stop"].into_iter().filter_map(|key| group.get(key));
        values.map(ToString::to_string).collect::<Vec<_>>().join(" ").replace('"', "")
    }

    #[test]
    fn each_cut_takes_load_away_and_keeps_the_rate_per_client() {
        let cut = |number| settings(&lighter(&plan(), number).expect("the cut applies"));
        let expected =
            ["", "8 80 1s 6s", "8 80 5s 10s", "4 40 1s 10s", "8 80 1s 8s", "8 80 3s 10s", "6 60 1s 10s"];
        assert_eq!((0..cuts(&plan())).map(cut).collect::<Vec<_>>(), expected);
        let silent = without_group(&plan(), 0).expect("the group has operations");
        assert!(lighter(&silent, 0).is_none() && without_group(&silent, 0).is_none());
    }

    #[test]
    fn a_group_stops_when_the_run_ends() {
        for (end, expected) in [(20, "8 80 1s 10s"), (5, "8 80 1s 5s"), (1, "")] {
            let mut plan = plan();
            stop_by(&mut plan, Duration::from_secs(end));
            assert_eq!(settings(&plan), expected);
        }
    }
}
