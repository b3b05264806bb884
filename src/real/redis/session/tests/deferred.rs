//! Tests for pipelined commands that wait for their keys.

use std::assert_matches;

use super::*;

impl Bench {
    /// Feeds the commands, which are separated by commas. Returns how many of them the session has consumed.
    fn pipeline(&mut self, commands: &str) -> usize {
        let input = commands.replace(", ", "\n") + "\n";
        input[..self.session.feed(input.as_bytes(), 0)].lines().count()
    }

    /// Rejects all requests in flight and lets the session continue. Returns the places of their commands.
    fn wave(&mut self) -> Vec<u64> {
        let origins: Vec<Origin> = self.asked().iter().map(|(_, ticket)| ticket.origin).collect();
        let reject = |&origin| (origin, Answer::Outcome(Outcome::Rejected(Rejection::Stopping)));
        self.session.answer(origins.iter().map(reject).collect());
        self.session.feed(b"", 0);
        origins.iter().map(|origin| origin.seq).collect()
    }
}

#[test]
fn a_command_waits_only_for_earlier_commands_on_its_keys() {
    for (commands, waves) in [
        ("INCR a, EXPIRE a 9, INCR b, EXPIRE b 9, GET c", [&[0, 2, 4][..], &[1, 3], &[]]),
        ("GET a, SET a v, GET a, GET a", [&[0], &[1], &[2, 3]]),
        ("SET a v, GET a, SET a w, GET b", [&[0, 3], &[1], &[2]]),
        ("SET a v, MGET a b, SET b v", [&[0], &[1, 1], &[2]]),
        ("SET a v, SET a w, MGET a b, SET b v", [&[0], &[1], &[2, 2]]),
    ] {
        let mut bench = Bench::new();
        bench.pipeline(commands);
        assert_eq!([(); 3].map(|()| bench.wave()), waves, "{commands}");
    }
}

#[tokio::test]
async fn commands_that_affect_other_commands_keep_their_order() {
    let last =
        ["KV.DEFAULTS R 1", "AUTH x", "HELLO 3", "RESET", "QUIT", "MULTI", "WATCH strong:b", "SCRIPT FLUSH"];
    for last in last.into_iter().chain(["DBSIZE", "EVAL return 1 strong:a"]) {
        assert_eq!(
            Bench::new().pipeline(&format!("SET strong:a v, GET strong:a, PING, {last}")),
            3,
            "{last}"
        );
    }
}

#[tokio::test]
async fn a_read_does_not_overtake_a_command_that_reads_its_key_late() {
    for (first, writes, waits) in [
        ("MULTI, GET a, GET k, EXEC", 0, true),
        ("COPY k a REPLACE", 1, true),
        ("SUNIONSTORE a k", 1, true),
        ("SUNION a k", 0, false),
    ] {
        let mut bench = Bench::new();
        bench.pipeline(&format!("{first}, GET k"));
        assert_eq!((bench.asked().is_empty(), bench.session.writes), (waits, writes), "{first}");
    }
}

#[test]
fn deferred_commands_still_run_after_the_session_has_stopped_reading() {
    let mut bench = Bench::new();
    bench.pipeline("SET a v, GET a");
    bench.session.close();
    assert_eq!([bench.wave(), bench.wave()], [[0], [1]]);
    assert_eq!((bench.output().lines().count(), bench.session.deferred.held()), (2, 0));
}

#[test]
fn no_transaction_begins_while_those_of_closed_connections_hold_too_much() {
    let mut bench = Bench::new();
    let budget = bench.session.server.budget.clone();
    let mut orphans = Vec::new();
    while !budget.has_many_orphans() {
        let charge = budget.open(u64::MAX).charge();
        charge.set(crate::real::redis::budget::SMALL);
        charge.account.close();
        orphans.push(charge);
    }
    bench.pipeline("MULTI, SET a v, EXEC");
    assert!(bench.output().contains("-OVERLOADED") && bench.asked().is_empty());
    orphans.pop();
    assert!(!budget.has_many_orphans());
}

#[test]
fn the_lifetime_in_a_deferred_command_counts_from_its_start() {
    let mut bench = Bench::new();
    bench.pipeline("GET a, SET a v PX 1");
    std::thread::sleep(Duration::from_millis(5));
    let before = crate::real::host::clock::wall();
    bench.wave();
    let (request, _) = bench.asked().remove(0);
    assert_matches!(request.command, Command::Put { expiry: Expiry::At(until), .. } if until > before);
}

#[test]
fn large_replies_hold_back_all_deferred_commands_but_the_first() {
    let mut bench = Bench::new();
    bench.pipeline("SET a v, GET a, GET a, GET large");
    bench.unanswered = bench.asked().into();
    let (_, large) = bench.unanswered.pop_back().expect("the last read has started");
    bench.deliver(large, &"v".repeat(16 << 20));
    assert_eq!([bench.wave(), bench.wave()], [&[0][..], &[]]);
    bench.output();
    bench.session.feed(b"", 0);
    assert_eq!(bench.wave(), [1]);
}

#[test]
fn deferred_commands_hold_at_most_a_mebibyte() {
    let (mut bench, set) = (Bench::new(), format!("SET a {}", "v".repeat(50_000)));
    bench.pipeline(&vec![set; 30].join(", "));
    assert_eq!(bench.session.deferred.held() / 50_000, 20);
}

#[tokio::test]
async fn a_transaction_overlaps_its_commands_only_if_configured() {
    for (setting, waves) in
        [(Transactions::Ordered, &["a", "a", "b"][..]), (Transactions::Pipelined, &["ab", "a"])]
    {
        let mut bench = Bench::new();
        bench.session.server.settings.transactions = setting;
        bench.pipeline("MULTI, SET a v, GET a, INCR b, EXEC");
        for wave in waves {
            for _ in 0..10 {
                tokio::task::yield_now().await;
            }
            bench.unanswered = bench.asked().into();
            assert_eq!(bench.unanswered.len(), wave.len(), "{setting:?}");
            for key in wave.bytes() {
                assert_eq!(*bench.next().await, [key]);
            }
        }
        bench.hear().await;
        assert!(bench.output().ends_with("*3\r\n+OK\r\n$1\r\nv\r\n:1\r\n"));
    }
}
