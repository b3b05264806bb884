//! Adds restores that go wrong: some of a node's files are old, missing or from another node.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::draft::Draft;
use super::draws::{log, percent, pick};
use crate::base::rng::Stream;
use crate::base::time::Duration;

const STORE: &[&str] = &["manifest", "logs", "tables"];
/// The ways to split a store. The tables go with their manifest, because a node may wait an hour for a missing table.
const PARTS_OF_STORE: [&[&str]; 4] = [STORE, STORE, &["logs"], &["manifest", "tables"]];

/// Adds the faults to a finished draft. Most copies date from just before another fault or an order, so that the files
/// disagree about it. All times in this file are in milliseconds.
pub fn draw(draft: &mut Draft) {
    let nodes = draft.number("cluster", "nodes", |_| 1);
    let end = draft.span("run", "duration", |_| Duration::ZERO).as_millis();
    if nodes < 2 || end < 1_000 {
        return;
    }
    let (draws, starts) = (&mut draft.stream("mixups", "faults", 0), draft.fault_starts());
    for _ in 0..log(draws, 1, 3) {
        let copied = match draws.pick(&starts).filter(|_| percent(draws, 60)) {
            Some(start) => start.saturating_sub(log(draws, 1, 500)),
            None => draws.below(end),
        };
        let copied = copied.min(end * 2 / 3);
        let (at, node) = ((copied + log(draws, 250, 8_000)).min(end * 5 / 6), 1 + draws.below(nodes));
        let (lasts, other) =
            (log(draws, 8, 1_000).min(end - at), 1 + (node + draws.below(nodes - 1)) % nodes);
        let when = format!("at = '{at}ms', for = '{lasts}ms', node = 'n{node}', age = '{}ms'", at - copied);
        draft.push("fault", &format!("restore = {{ {when}, {} }}", mistake(other, draws)));
        // The peers would otherwise correct the node before it acts on its files.
        if percent(draws, 50) {
            let cut = (lasts + log(draws, 250, 4_000)).min(end - at);
            draft.push(
                "fault",
                &format!("partition = {{ at = '{at}ms', for = '{cut}ms', groups = [['n{node}']] }}"),
            );
        }
        // The node then loses writes that its peers have.
        if percent(draws, 30) {
            let stall = log(draws, 50, 300).min(at);
            let when = format!("at = '{}ms', for = '{}ms'", at - stall, stall + 1);
            draft.push("fault", &format!("stall = {{ {when}, node = 'n{node}' }}"));
        }
    }
}

fn mistake(other: u64, draws: &mut Stream) -> String {
    let (store, identity, layouts) = (pick(draws, &PARTS_OF_STORE), &["identity"][..], &["layouts"][..]);
    let parts: Vec<&str> = match draws.below(3) {
        0 => pick(draws, &[&[identity][..], &[identity, layouts], &[identity, store]]).concat(),
        _ => pick(draws, &[&[layouts][..], &[store], &[layouts, store]]).concat(),
    };
    match draws.below(10) {
        0..5 => format!("only = {parts:?}"),
        5 => "overlay = true".into(),
        6 => format!("only = [], without = {parts:?}"),
        7 => format!("without = {parts:?}"),
        // Foreign layout files may tell a new node that it has left, after which it rightly waits for an operator.
        _ => format!("only = {store:?}, from = 'n{other}'"),
    }
}
