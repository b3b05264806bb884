//! Session tests for commands that meet the results of concurrent writes.

use super::*;

/// Runs a command whose nth request gets the nth of `first`, or an ordinary outcome if that is `None`. Returns the
/// commands that reached the node, and the reply.
async fn run(line: &str, first: Vec<Option<Outcome>>, steps: usize) -> (Vec<Command>, String) {
    let (mut bench, mut first, mut commands) = (Bench::new(), first.into_iter(), Vec::new());
    bench.session.feed(format!("{line}\r\n").as_bytes(), 0);
    let all_steps = async {
        while commands.len() < steps {
            tokio::task::yield_now().await;
            let Some((request, ticket)) = bench.asked().pop() else { continue };
            commands.push(request.command.clone());
            match first.next().flatten() {
                Some(outcome) => ticket.answer(Answer::Outcome(outcome)),
                None => {
                    bench.unanswered.push_back((request, ticket));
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
    use crate::causal::types::view::{Leaf, View};
    let (view, (context, sources)) = (View::Leaf(Leaf::Set(vec!["a".into()])), Default::default());
    let set = Outcome::Typed { view, until: None, context, sources };
    let mixed = Outcome::Rejected(Rejection::Type { holds: Holds::Map });
    let (commands, reply) = run("COPY from to REPLACE", vec![Some(set), Some(mixed)], 4).await;
    assert_matches!(commands[2..], [Command::Delete { context: None }, Command::Edit { .. }]);
    assert_eq!(reply, ":1\r\n");
}
