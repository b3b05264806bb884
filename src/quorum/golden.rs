//! Tables of expected decisions: each line lists a sequence of events and the decision after each event. The replicas
//! (a, b, c and so on) alternate between zones 1 and 2. The stand-ins are x, y and z, and q is a node that was never
//! contacted. The coordinator is in zone 1.

use alloc::vec::Vec;

use crate::base::id::{NodeId, Zone};
use crate::quorum::need::{Demand, Demands, Knob, Replicas};
use crate::quorum::read::ReadTally;
use crate::quorum::tally::Level;
use crate::quorum::write::{Ack, Counting, Proof, WriteTally};

/// The columns are the request, its events (each with the resulting state) and the final counts. The coordinator is `a`
/// unless `by` names another node. `move x b` expects x to move to the seat of b, and `stay b` expects no stand-in to.
const WRITES: &str = "
n=1 w=1            | ack a=met                                    | acks=1 missing=
n=1 w=1            | fail a=impossible, ack a=met                 | acks=1 missing=
n=2 w=1            | ack b=wait, ack a=met                        | acks=2 missing=
n=3 w=1            | ack b=wait, ack a=met, ack c=met             | acks=3 missing=
n=3 w=1            | ack b=wait, ack c=met                        | acks=2 missing=a
n=3 w=2            | ack a=wait, ack a=wait, ack b=met, ack b=met | acks=2 missing=c
n=3 w=2            | ack a=wait, ack q=wait, fail q=wait, ack c=met | acks=2 missing=b
n=3 w=2            | fail a=wait, fail a=wait, fail b=impossible, fail c=impossible | acks=0 missing=abc
n=3 w=2            | fail c=wait, ack a=wait, fail a=wait, ack b=met | acks=2 missing=c
n=3 w=2            | ack a=wait, fail b=wait, fail c=impossible, ack b=met | acks=2 missing=c
n=3 w=3            | ack a=wait, ack b=wait, ack c=met            | acks=3 missing=
n=3 w=3            | ack a=wait, fail b=impossible                | acks=1 missing=bc
n=2 w=3            | ack a=impossible                             | acks=1 missing=b
n=3 w=2            | for x c=, hint x=wait, ack a=wait, ack b=met | acks=2 missing=
n=3 w=2            | for x c=, hint x=wait, fail c=wait, fail b=impossible | acks=0 missing=ab
n=3 w=2            | hint x=wait, ack a=wait, hint b=wait         | acks=1 missing=bc
n=3 w=2 sloppy     | for x c=, hint x=wait, ack a=met             | acks=2 missing=b
n=3 w=2 sloppy     | for x c=, hint x=wait, ack b=wait, ack a=met | acks=3 missing=
n=3 w=2 sloppy     | for x c=, hint x=wait, ack c=wait, ack a=met | acks=2 missing=b
n=3 w=3 sloppy     | for x b=, for y c=, ack a=wait, hint x=wait, hint y=met | acks=3 missing=
n=3 w=2 sloppy     | for x b=, for y c=, fail b=wait, fail c=wait, fail x=wait, fail y=impossible | acks=0 missing=abc
n=3 w=2 sloppy pw=2 | for x c=, hint x=wait, ack a=wait, ack b=met | acks=3 missing=
n=3 w=2 sloppy pw=2 | for x c=, hint x=wait, ack a=wait, fail b=wait, fail c=impossible | acks=2 missing=b
n=3 w=2 sloppy by=x | for x a=, for y b=, hint y=wait, hint x=met | acks=2 missing=c
n=3 w=3 sloppy     | for x c=, ack a=, fail b=impossible, move x b=, ack c=wait, hint x=met | acks=3 missing=
n=3 w=3 sloppy     | for x c=, hint x=, ack a=, stay b=, ack c=, move x b=wait, hint x=met | acks=3 missing=
n=3 w=3 sloppy     | for x c=, ack a=, fail b=, move x b=, ack b=, fail c=, stay c=impossible | acks=2 missing=c
n=3 w=3 sloppy     | for x c=, ack a=, fail c=, fail b=, stay b=impossible | acks=1 missing=bc
n=3 w=3 sloppy     | for x c=, ack a=, ack c=, fail x=, fail b=, stay b=impossible | acks=2 missing=b
n=3 w=2 sloppy     | for x c=, hint x=, fail b=, stay b=wait, ack a=met | acks=2 missing=b
n=3 w=3 sloppy by=x | for x c=, ack a=, ack c=, fail b=, stay b=impossible | acks=2 missing=b
n=3 w=1 pw=2       | ack a=wait, ack b=met                        | acks=2 missing=c
n=3 w=1 pw=0       | ack a=met                                    | acks=1 missing=bc
n=3 w=2 dw=1       | hold a=wait, hold b=wait, ack b=wait, ack a=met | acks=2 missing=c
n=3 w=2 dw=0       | hold a=wait, hold b=wait, hold c=met         | acks=3 missing=abc
n=3 w=2 dw=3       | ack a=wait, ack b=wait, hold c=wait, ack c=met | acks=3 missing=
n=3 w=2 dw=3       | ack a=wait, ack b=wait, fail c=impossible    | acks=2 missing=c
n=3 w=2            | hold a=wait, hold b=wait, hold c=wait, ack a=wait, ack b=met | acks=2 missing=c
n=3 w=1 zones=2    | ack a=wait, ack c=wait, ack b=met            | acks=3 missing=
n=3 w=1 zones=2    | ack a=wait, ack c=wait, fail b=impossible    | acks=2 missing=b
n=3 w=1 sloppy zones=1 | for x a=, hint x=wait, ack a=met         | acks=1 missing=bc
n=3 w=2            | excuse c=, ack a=wait, ack b=met             | acks=2 missing=
n=3 w=3            | excuse c=, ack a=wait, ack b=wait, ack c=met | acks=3 missing=
n=3 w=2            | ack a=wait, wiped b=wait, ack c=met          | acks=3 missing=
n=3 w=3            | ack a=wait, wiped b=wait, ack c=met          | acks=3 missing=
n=3 w=2            | ack a=wait, wiped b=wait, fail c=impossible  | acks=2 missing=c
n=5 w=local-quorum | ack a=wait, wiped c=wait, ack e=met          | acks=3 missing=bd
n=5 w=local-quorum pw=4 | ack a=, wiped c=, ack e=, ack b=wait, ack d=met | acks=5 missing=
n=5 w=local-quorum | ack b=wait, ack d=wait, ack a=wait, ack c=met | acks=4 missing=e
n=5 w=local-quorum | ack b=wait, ack d=wait, fail a=wait, fail c=impossible | acks=2 missing=ace
n=5 w=each-quorum  | ack a=wait, ack c=wait, ack e=wait, ack b=wait, ack d=met | acks=5 missing=
n=5 w=each-quorum  | fail a=wait, fail b=impossible               | acks=0 missing=abcde
";

/// `keep x c` queries x for the hints that it keeps for c. `seat x c` asks x to stand in for c.
/// `promote c` marks c as a new replica that keeps hints.
const READS: &str = "
n=1 r=1 | answer a=met                                            | complete
n=1 r=1 | fail a=impossible, answer a=met                         | complete
n=3 r=2 | answer a=wait, answer a=wait, answer c=met              | waiting
n=3 r=2 | answer a=wait, answer c=met, answer b=met               | complete
n=3 r=2 | answer a=wait, fail a=wait, fail b=wait, answer c=met   | complete
n=3 r=2 | fail a=wait, answer a=wait, answer b=met, fail c=met    | complete
n=3 r=2 | answer q=wait, fail q=wait, fail a=wait, fail b=impossible | waiting
n=3 r=3 | answer a=wait, fail b=impossible, answer b=wait, answer c=met | complete
n=2 r=3 | answer a=impossible, answer b=impossible                | complete
n=3 r=1 pr=2 | answer a=wait, answer c=met                        | waiting
n=3 r=1 zones=2 | answer a=wait, answer c=wait, answer b=met      | complete
n=3 r=local-quorum | answer b=wait, answer a=wait, answer c=met   | complete
n=3 r=each-quorum | answer a=wait, answer c=wait, fail b=impossible | complete
n=3 r=2 | keep x c=, answer a=wait, answer b=met                  | waiting
n=3 r=2 | keep x c=, answer a=wait, answer c=wait, answer x=met   | waiting
n=3 r=2 | keep x c=, answer a=wait, answer c=wait, fail x=met     | waiting
n=3 r=2 | seat x b=, fail b=wait, answer x=wait, answer a=wait, answer c=met | complete
n=3 r=2 | seat x b=, fail b=wait, fail c=wait, answer x=wait, answer a=met | complete
n=3 r=2 | seat x b=, fail b=wait, late c=wait, answer x=wait, answer a=met | waiting
n=3 r=2 | seat x a=, seat y b=, fail a=wait, fail b=wait, fail c=wait, answer x=wait, answer y=met | complete
n=3 r=2 | late a=, seat x a=, fail b=wait, answer x=wait, answer a=wait, fail c=met | complete
n=3 r=2 | promote c=, seat x b=, fail b=, fail a=, answer x=wait, seat y a=, answer y=wait, late c=met | waiting
n=3 r=2 | keep x b=, seat x b=, seat y c=, fail b=, fail c=, answer a=, answer y=wait, answer x=met | complete
n=3 r=2 pr=1 | seat x a=, seat y b=, fail a=wait, fail b=wait, fail c=impossible | waiting
";

fn node(name: &str) -> NodeId {
    assert_eq!(name.len(), 1, "a node name must be a single letter: {name}");
    NodeId(u64::from(name.as_bytes()[0]))
}

/// Returns the name of a request's state.
fn state(is_met: bool, is_hopeless: bool) -> &'static str {
    match (is_met, is_hopeless) {
        (true, _) => "met",
        (false, true) => "impossible",
        (false, false) => "wait",
    }
}

fn number(word: &str, name: &str) -> u8 {
    let value = word.strip_prefix(name).and_then(|rest| rest.strip_prefix('='));
    value
        .and_then(|value| value.parse().ok())
        .unwrap_or_else(|| panic!("expected {name}=number, found {word}"))
}

/// Parses the first column: the number of replicas (`n=3`), followed by the demands (`w=2`). `n=2 w=3` denotes a
/// two-member cluster whose layout requires three replicas.
fn request(words: &str) -> (Replicas, Demands, Counting, NodeId) {
    let mut counting = Counting { least: Ack::OnDisk, sloppy: false };
    let mut coordinator = node("a");
    let mut words = words.split(' ');
    let count = number(words.next().expect("the first word is n=number"), "n");
    let zones = [Zone("1".into()), Zone("2".into())];
    let nodes = (b'a'..b'a' + count).map(|letter| NodeId(letter.into()));
    let nodes = nodes.enumerate().map(|(at, node)| (node, &zones[at % 2]));
    let replicas = Replicas::new(count.max(3), &zones[0], nodes);
    let mut demands = Demands::new();
    for word in words {
        let (name, level) = word.split_once('=').unwrap_or((word, "0"));
        let parsed = || level.parse::<Level>().expect("a level");
        let (knob, need) = match name {
            "sloppy" => {
                counting.sloppy = true;
                continue;
            }
            "by" => {
                coordinator = node(level);
                continue;
            }
            "r" => (Knob::R, replicas.need(parsed()).map(Some)),
            "w" => (Knob::W, replicas.need(parsed()).map(Some)),
            "pr" => (Knob::Pr, replicas.floor(parsed())),
            "pw" => (Knob::Pw, replicas.floor(parsed())),
            "dw" => {
                counting.least = Ack::InMemory;
                (Knob::Dw, replicas.floor(parsed()))
            }
            "zones" => (Knob::Zones, replicas.distinct_zones(number(word, "zones"))),
            other => panic!("unknown demand: {other}"),
        };
        demands.extend(need.expect("the level is satisfiable").map(|need| Demand { knob, need }));
    }
    (replicas, demands, counting, coordinator)
}

/// Splits each line of a table into its three columns.
fn lines(table: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    table.lines().filter(|line| !line.is_empty()).map(|line| {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        assert_eq!(columns.len(), 3, "{line}");
        (columns[0], columns[1], columns[2])
    })
}

#[test]
fn write_decisions_match_the_table() {
    for (asked, events, end) in lines(WRITES) {
        let (replicas, demands, counting, coordinator) = request(asked);
        let mut tally = WriteTally::new(replicas, demands, counting, coordinator, Proof::Either);
        for event in events.split(", ") {
            let (what, expected) = event.split_once('=').expect("event=state");
            let words: Vec<&str> = what.split(' ').collect();
            match words[0] {
                "for" => tally.stand_in(node(words[1]), node(words[2])),
                "move" => assert_eq!(tally.move_stand_in(node(words[2]), |_| true), Some(node(words[1]))),
                "stay" => assert_eq!(tally.move_stand_in(node(words[1]), |_| true), None, "{events}"),
                "excuse" => tally.excuse(node(words[1])),
                "ack" => tally.acked(node(words[1]), Ack::OnDisk),
                "hold" => tally.acked(node(words[1]), Ack::InMemory),
                "wiped" => tally.acked(node(words[1]), Ack::OnNewDisk),
                "hint" => tally.hinted(node(words[1])),
                "fail" => tally.failed(node(words[1])),
                other => panic!("unknown event: {other}"),
            }
            let found = state(tally.is_met(), tally.is_hopeless());
            assert!(expected.is_empty() || expected == found, "`{event}` in `{asked} | {events}`: {found}");
        }
        let (acks, missing) = end.split_once(" missing=").expect("acks=.. missing=..");
        assert_eq!(tally.acks(), number(acks, "acks"), "{events}");
        let missing: Vec<NodeId> = missing.bytes().map(|letter| NodeId(u64::from(letter))).collect();
        assert_eq!(tally.missing().collect::<Vec<_>>(), missing, "{events}");
    }
}

#[test]
fn read_decisions_match_the_table() {
    for (asked, events, end) in lines(READS) {
        let (replicas, demands, ..) = request(asked);
        let mut tally = ReadTally::new(replicas, demands);
        for event in events.split(", ") {
            let (what, expected) = event.split_once('=').expect("event=state");
            let words: Vec<&str> = what.split(' ').collect();
            match words[0] {
                "answer" => tally.answered(node(words[1])),
                "fail" => tally.failed(node(words[1])),
                "late" => tally.late(node(words[1])),
                "promote" => tally.promote(node(words[1])),
                "keep" => tally.ask_keeper(node(words[1]), None, |one| one == node(words[2])),
                "seat" => tally.ask_keeper(node(words[1]), Some(node(words[2])), |_| false),
                other => panic!("unknown event: {other}"),
            }
            let found = state(tally.shortfall().is_none(), tally.is_hopeless());
            assert!(expected.is_empty() || expected == found, "`{event}` in `{asked} | {events}`: {found}");
        }
        assert_eq!(tally.complete(), end == "complete", "{events}");
    }
}

#[test]
fn a_read_reports_the_keepers_that_have_not_answered() {
    let (replicas, demands, ..) = request(lines(READS).next().expect("a line").0);
    let mut tally = ReadTally::new(replicas, demands);
    (91..=93).for_each(|keeper| tally.ask_keeper(NodeId(keeper), None, |_| true));
    tally.answered(NodeId(91));
    assert_eq!(tally.unheard(), 2);
}
