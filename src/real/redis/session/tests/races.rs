//! Session tests for commands that meet the results of concurrent writes.

use super::*;
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::view::{Leaf, View};
use crate::quorum::need::Knob;
use crate::quorum::tally::Level;

fn set_of_a() -> Outcome {
    let (view, (context, sources)) = (View::Leaf(Leaf::Set(vec!["a".into()])), Default::default());
    Outcome::Typed { view, until: None, context, sources }
}

/// Runs a command whose nth request gets the nth of `first`, or an ordinary outcome if that is `None`. Returns the
/// commands that reached the node, and the reply.
async fn run(line: &str, first: Vec<Option<Outcome>>, steps: usize) -> (Vec<Command>, String) {
    let (mut bench, mut first, mut commands) = (Bench::new(), first.into_iter(), Vec::new());
    bench.session.feed(format!("{line}\r\n").as_bytes(), 0);
    let all_steps = async {
        while commands.len() < steps {
            tokio::task::yield_now().await;
            let asked = bench.asked();
            bench.unanswered.extend(asked);
            let Some((request, ticket)) = bench.unanswered.pop_front() else { continue };
            commands.push(request.command.clone());
            match first.next().flatten() {
                Some(outcome) => ticket.answer(Answer::Outcome(outcome)),
                None => {
                    bench.unanswered.push_front((request, ticket));
                    bench.next().await;
                }
            }
        }
        bench.hear().await;
    };
    tokio::time::timeout(std::time::Duration::from_secs(10), all_steps).await.expect(line);
    (commands, bench.output())
}

#[tokio::test]
async fn a_command_reads_again_if_concurrent_values_have_filled_its_key() {
    let full = Outcome::Rejected(Rejection::Large { max: 1 });
    assert_eq!(run("GETSET k w", vec![None, Some(full)], 4).await.1, "$1\r\nv\r\n");
}

#[tokio::test]
async fn a_stored_set_replaces_a_key_of_several_types() {
    let mixed = Outcome::Rejected(Rejection::Type { holds: Holds::Map });
    let (commands, reply) = run("COPY from to REPLACE", vec![Some(set_of_a()), Some(mixed)], 4).await;
    assert_matches!(commands[2..], [Command::Delete { context: None }, Command::Edit { .. }]);
    assert_eq!(reply, ":1\r\n");
}

#[tokio::test]
async fn a_set_that_is_stored_in_place_loses_only_members_that_were_read() {
    let (commands, reply) = run("SDIFFSTORE k k k", vec![Some(set_of_a()), Some(set_of_a())], 3).await;
    let Command::Edit { edits } = &commands[2] else { panic!("{commands:?}") };
    assert_matches!(&edits[..], [Edit { update: Update::TakeOut(member), .. }] if **member == *b"a");
    assert_eq!(reply, ":0\r\n");
    assert_eq!(run("SUNIONSTORE k k", vec![Some(shown(Few::default()))], 1).await.1, ":0\r\n");
}

#[tokio::test]
async fn a_rename_asks_the_replicas_themselves_first_but_stays_available_without_them() {
    let mut bench = Bench::new();
    bench.session.feed(b"RENAME from to\r\n", 0);
    for pr in [Some(Level::Quorum), None] {
        let (request, ticket) = loop {
            tokio::task::yield_now().await;
            if let Some(asked) = bench.asked().pop() {
                break asked;
            }
        };
        assert_eq!(request.options.pr, pr);
        let late = Rejection::Timeout { knob: Knob::Pr, answers: 1, needed: 2 };
        ticket.answer(Answer::Outcome(Outcome::Rejected(late)));
    }
}

#[tokio::test]
async fn a_rewrite_times_out_when_its_key_expires() {
    use crate::base::time::{Duration, WallTime};
    let (mut bench, life) = (Bench::new(), Duration::from_secs(20));
    bench.session.feed(b"KV.DEFAULTS TIMEOUT 50000\r\nAPPEND k w\r\n", 0);
    let mut next = async || loop {
        match bench.asked().pop() {
            Some(asked) => break asked,
            None => tokio::task::yield_now().await,
        }
    };
    let until = Some(WallTime(crate::real::host::clock::wall().0 + life.0));
    let found = Found { value: "v".into(), stamp: Default::default(), dot: Default::default(), until };
    next().await.1.answer(Answer::Outcome(shown([found].into())));
    let (write, _) = next().await;
    assert!(write.command.is_rewrite() && write.options.timeout.is_some_and(|it| it <= life), "{write:?}");
}
