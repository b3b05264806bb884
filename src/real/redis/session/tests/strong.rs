//! Session tests for transactions and scripts on strong keys.

use super::*;

/// Sends commands, which are separated by semicolons, and lets their tasks start.
async fn send(session: &mut Session, lines: &str) {
    let input = format!("{lines};").replace(';', "\r\n");
    assert_eq!(session.feed(input.as_bytes(), 0), input.len());
    tokio::task::yield_now().await;
}

#[tokio::test]
async fn a_refused_watch_fails_the_next_transaction() {
    let mut bench = Bench::new();
    send(&mut bench.session, "WATCH k;MULTI;SET k v;EXEC").await;
    assert!(bench.asked().is_empty());
    bench.hear().await;
    assert!(bench.output().contains("-EXECABORT nothing was run, because an earlier WATCH"));
    for before in ["PING", "WATCH k;UNWATCH", "WATCH k;MULTI;DISCARD", "WATCH k;RESET"] {
        send(&mut bench.session, &format!("{before};MULTI;PING;EXEC")).await;
        bench.hear().await;
        assert!(bench.output().ends_with("*1\r\n+PONG\r\n"), "{before}");
    }
}

#[tokio::test]
async fn the_reason_for_refusing_a_watch_does_not_matter() {
    for watch in ["WATCH strong:shop:k strong:bank:k", "KV.WITH TIMEOUT 9 DO WATCH strong:shop:k", "WATCH"] {
        let mut bench = Bench::new();
        let prefixes = vec!["strong:shop:".into()];
        bench.session.user =
            User { name: "shop".into(), right: Right::Write, prefixes, hash: [0; 32] }.into();
        send(&mut bench.session, &format!("{watch};MULTI;SET strong:shop:k v;EXEC")).await;
        assert!(bench.asked().is_empty(), "{watch}");
        bench.hear().await;
        assert!(bench.output().contains("-EXECABORT nothing was run, because an earlier WATCH"), "{watch}");
    }
}

#[tokio::test]
async fn evalsha_waits_for_a_transaction_that_caches_a_script() {
    for eval in ["EVAL", "KV.WITH TIMEOUT 9 DO EVAL"] {
        let transaction = format!("MULTI\r\nSET a v\r\n{eval} return 1 strong:x\r\nEXEC\r\n");
        let input = format!("{transaction}EVALSHA ffff 1 strong:y\r\n");
        assert_eq!(Bench::new().session.feed(input.as_bytes(), 0), transaction.len(), "{eval}");
    }
}

#[tokio::test]
async fn a_set_or_hash_write_to_a_strong_key_aborts_its_transaction() {
    let mut bench = Bench::new();
    for line in ["hset strong:k a 1", "SUNIONSTORE strong:k s", "KV.WITH W 1 DO SADD strong:k m"] {
        send(&mut bench.session, &format!("MULTI;DEL strong:k;{line};EXEC")).await;
        let told = bench.output();
        assert!(told.contains("-REJECTED a strong key") && told.contains("-EXECABORT"), "{line}: {told}");
        assert!(bench.asked().is_empty());
    }
    send(&mut bench.session, "MULTI;HGET strong:k a;SUNIONSTORE s strong:k").await;
    assert_eq!(bench.output(), "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
}

#[tokio::test]
async fn scripts_and_repeated_keys_do_not_split_a_transaction() {
    for (line, reply, length) in [
        ("MSET strong:k a strong:k abc", "+OK", 4),
        (r#"EVAL "return redis.call('append', KEYS[1], ARGV[1])" 1 strong:k ab"#, ":3", 4),
        (r#"EVAL "redis.call('del', KEYS[1]) redis.call('nope')" 1 strong:k"#, "-UNSUPPORTED", 2),
        ("EVALSHA ffff 1 strong:k", "-NOSCRIPT", 2),
    ] {
        let mut bench = Bench::new();
        send(&mut bench.session, &format!("MULTI;{line};APPEND strong:k x;EXEC")).await;
        bench.output();
        let one_change = async {
            bench.next().await;
            bench.next().await;
            bench.hear().await;
        };
        tokio::time::timeout(Duration::from_secs(10), one_change).await.expect(line);
        let told = bench.output();
        assert!(told.starts_with(&format!("*2\r\n{reply}")), "{line}: {told}");
        assert!(told.ends_with(&format!(":{length}\r\n")), "{line}: {told}");
    }
}

#[tokio::test]
async fn a_transaction_reads_the_clock_when_it_runs() {
    for key in ["k", "strong:k"] {
        let mut bench = Bench::new();
        send(&mut bench.session, &format!("MULTI;TIME;GET {key}")).await;
        bench.output();
        std::thread::sleep(Duration::from_millis(5));
        let before = crate::real::host::clock::wall().0 / 1_000;
        send(&mut bench.session, "EXEC").await;
        bench.next().await;
        bench.hear().await;
        let told = bench.output();
        let numbers: Vec<u64> = told.lines().filter_map(|line| line.parse().ok()).collect();
        assert!(numbers[0] * 1_000_000 + numbers[1] >= before, "{key}: {told}");
    }
}

#[tokio::test]
async fn an_increment_does_not_come_between_the_steps_of_a_transaction() {
    let mut bench = Bench::new();
    let (replies, _answers) = unbounded_channel();
    let mut other = Session::new(bench.session.server.clone(), Default::default(), replies);
    send(&mut bench.session, "MULTI;SET strong:k 1;EXEC").await;
    send(&mut other, "INCR strong:k").await;
    for _ in 0..2 {
        bench.next().await;
        assert!(bench.asked().is_empty());
    }
    bench.hear().await;
    assert_eq!(bench.next().await, Bytes::from("strong:k"));
}

#[tokio::test]
async fn a_script_waits_for_its_turn_only_while_its_key_can_be_read() {
    let mut bench = Bench::new();
    let (replies, _answers) = unbounded_channel();
    let mut stuck = Session::new(bench.session.server.clone(), Default::default(), replies);
    send(&mut stuck, "EVAL return 1 strong:k").await;
    let _first = bench.outlet.next(None).await;
    send(&mut bench.session, "KV.DEFAULTS TIMEOUT 1;EVAL return 1 strong:k").await;
    for outcome in [shown(Few::new()), Outcome::Rejected(Rejection::Forming)] {
        let probe = bench.outlet.next(Some(Duration::from_secs(10))).await;
        let Some(Event::Client(batch)) = probe else { panic!("expected a read") };
        for (_, ticket) in batch.into_tickets() {
            ticket.answer(Answer::Outcome(outcome.clone()));
        }
    }
    bench.hear().await;
    assert!(bench.output().contains("forming"));
}
