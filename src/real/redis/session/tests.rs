//! Session tests. Each test plays the role of the node.

mod deferred;
mod races;
mod strong;
mod waiting;

use super::*;
use crate::base::few::Few;
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::causal::types::part::Holds;
use crate::node::config::Config;
use crate::node::listing::{Listed, PAGE_MAX};
use crate::node::request::{Command, Expiry, Found, Outcome, Rejection, Request, Sources};
use crate::real::host::inbox::Inbox;
use crate::real::host::inbox::{self, Event, Outlet};
use crate::real::redis::commands::strings::condition;
use crate::real::redis::users::hash;
use crate::ring::strong::StrongPrefixes;
use std::assert_matches;
use std::collections::VecDeque;
use std::vec;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

struct Bench {
    session: Session,
    outlet: Outlet,
    /// The requests that [`Bench::next`] has taken from the outlet but not yet answered.
    unanswered: VecDeque<(Request, Ticket)>,
    answers: UnboundedReceiver<Answers>,
}

fn connection(inbox: &Inbox) -> (Session, UnboundedReceiver<Answers>) {
    let (replies, answers) = unbounded_channel();
    let mut node = Config::new(Default::default(), crate::base::id::Address("a:1".into()));
    node.n = 3;
    let server = Server::new(inbox.clone(), node.into(), Default::default());
    (Session::new(server, Default::default(), replies), answers)
}

fn shown(values: Few<Found, 1>) -> Outcome {
    Outcome::Found { values, is_deleted: false, context: Bytes::default(), sources: Default::default() }
}

impl Bench {
    fn new() -> Bench {
        let (inbox, outlet) = inbox::new();
        let (session, answers) = connection(&inbox);
        Bench { session, outlet, unanswered: VecDeque::new(), answers }
    }

    /// Drains the requests that have reached the node.
    fn asked(&mut self) -> Vec<(Request, Ticket)> {
        let take = || self.outlet.take();
        let events = std::iter::from_fn(take).flat_map(|event| match event {
            Event::Client(batch) => batch.into_tickets(),
            other => panic!("{other:?}"),
        });
        self.unanswered.drain(..).chain(events).collect()
    }

    fn deliver(&mut self, ticket: Ticket, value: &str) {
        let found = Found {
            value: Bytes::from(value),
            stamp: Default::default(),
            dot: Default::default(),
            until: None,
        };
        ticket.answer(Answer::Outcome(shown([found].into())));
        let answers = self.answers.try_recv().expect("the response must have been sent");
        self.session.answer(answers);
    }

    fn output(&mut self) -> String {
        let mut out = Vec::new();
        self.session.write(&mut out);
        String::from_utf8(out).expect("tests use text")
    }
}

#[test]
fn replies_are_sent_in_command_order() {
    let mut bench = Bench::new();
    let input = b"GET a\r\nPING\r\nGET b\r\nGET un";
    assert_eq!(bench.session.feed(input, 0), 20);
    let mut asked = bench.asked();
    assert_eq!(asked.len(), 2);
    bench.deliver(asked.pop().expect("b").1, "vb");
    assert_eq!(bench.output(), "", "no reply should be sent while the first is pending");
    bench.deliver(asked.pop().expect("a").1, "va");
    assert_eq!(bench.output(), "$2\r\nva\r\n+PONG\r\n$2\r\nvb\r\n");
}

/// Returns one list per batch, showing which of the batch's requests ask for a context.
fn batches(input: &[u8]) -> Vec<Vec<bool>> {
    let mut bench = Bench::new();
    assert_eq!(bench.session.feed(input, 0), input.len());
    let batches = std::iter::from_fn(|| bench.outlet.take()).map(|event| match event {
        Event::Client(batch) => batch.requests.iter().map(|asked| asked.wants_context).collect(),
        other => panic!("{other:?}"),
    });
    batches.collect()
}

#[test]
fn a_pipeline_is_sent_as_one_batch_and_requests_contexts_only_when_needed() {
    let input = b"GET a\r\nKV.GET b\r\nSET c v\r\nKV.PUT d v\r\nKV.WITH FULL DO GET e\r\n";
    assert_eq!(batches(input), [[false, true, false, true, true]]);
}

#[test]
fn each_member_receives_its_own_keys_as_one_batch() {
    let mut bench = Bench::new();
    let (inbox, outlet) = inbox::new();
    let slot = crate::ring::token::slot_of(b"far");
    outlet.set_kept(|kept| kept == slot);
    let server = &mut bench.session.server;
    server.members = [server.members[0].clone(), (Default::default(), inbox)].into();
    bench.session.feed(b"GET a\r\nGET {far}1\r\nGET b\r\nGET {far}2\r\n", 0);
    for (mut outlet, expected) in [(bench.outlet, [0, 2]), (outlet, [1, 3])] {
        let Some(Event::Client(batch)) = outlet.take() else { panic!("expected a batch") };
        assert_eq!(batch.requests.iter().map(|asked| asked.origin.seq).collect::<Vec<_>>(), expected);
        assert!(outlet.take().is_none());
    }
}

#[test]
fn large_requests_are_spread_over_several_batches() {
    let set = |key| format!("SET {key} {}\r\n", "v".repeat(BATCH_BYTES / 2));
    let sizes: Vec<usize> =
        batches((0..5).map(set).collect::<String>().as_bytes()).iter().map(Vec::len).collect();
    assert_eq!(sizes, [2, 2, 1]);
}

#[test]
fn a_deep_pipeline_or_a_slow_reader_delays_further_input() {
    let mut bench = Bench::new();
    let input = b"GET k\r\n".repeat(OPEN_MAX + 1);
    assert_eq!(bench.session.feed(&input, 0), input.len() - 7);
    let one = bench.asked().remove(0).1;
    bench.deliver(one, "v");
    assert_eq!(bench.output(), "$1\r\nv\r\n");
    assert_eq!(bench.session.feed(b"GET k\r\n", OUTPUT_MAX), 0);
    assert_eq!(bench.session.feed(b"GET k\r\n", OUTPUT_MAX - 1), 7);
}

/// Regression: a failed read left the guess in place, so a listing could omit a live key or show a deleted one.
#[tokio::test]
async fn only_a_read_that_knows_as_much_as_the_listing_settles_a_disputed_key() {
    let error = crate::real::redis::reply::error(&Outcome::Rejected(Rejection::Overloaded));
    let listed = "*1\r\n$1\r\nk\r\n";
    let missing = |replicas, unheard| {
        let (sources, (values, context)) = (Sources { replicas, unheard }, Default::default());
        Outcome::Found { values, is_deleted: false, context, sources }
    };
    for command in ["SCAN 0\r\n", "KEYS *\r\n"] {
        for (read, expected) in [
            (missing(2, 0), "*0\r\n"),
            (missing(1, 0), listed),
            (missing(2, 1), listed),
            (Outcome::Rejected(Rejection::Type { holds: Holds::Plain }), listed),
            (Outcome::Rejected(Rejection::Overloaded), &error),
        ] {
            let mut bench = Bench::new();
            bench.outlet.set_copies(3);
            bench.session.feed(command.as_bytes(), 0);
            let Some(Event::List { ticket, .. }) = bench.outlet.next(None).await else {
                panic!("expected a listing")
            };
            let page =
                Listed { keys: vec![("k".into(), Holds::Plain)], disputed: vec!["k".into()], next: None };
            ticket.answer(Answer::Outcome(Outcome::Listed(page.into())));
            tokio::task::yield_now().await;
            let (request, ticket) = bench.asked().pop().expect("the key must be read");
            assert_eq!((request.options.pr, request.options.sloppy), (None, Some(true)));
            ticket.answer(Answer::Outcome(read));
            bench.session.answer(bench.answers.recv().await.expect("the command must get a reply"));
            let output = bench.output();
            assert!(output.contains(expected), "{command}{output}");
        }
    }
}

/// Answers the next listing with `page`. Returns the slot at which the listing starts, and its size limit.
async fn answer_listing(bench: &mut Bench, page: Listed) -> (Slot, u16) {
    let Some(Event::List { from, max, ticket }) = bench.outlet.next(Some(Duration::from_secs(60))).await
    else {
        panic!("expected a listing")
    };
    ticket.answer(Answer::Outcome(Outcome::Listed(page.into())));
    (from.0, max)
}

#[tokio::test]
async fn pipelined_listings_run_one_at_a_time() {
    let (mut bench, command) = (Bench::new(), b"KEYS *\r\n");
    assert_eq!(bench.session.feed(&command.repeat(2), 0), command.len());
    answer_listing(&mut bench, Listed::default()).await;
    bench.session.answer(bench.answers.recv().await.expect("the command must get a reply"));
    assert_eq!(bench.output(), "*0\r\n");
    assert_eq!(bench.session.feed(command, 0), command.len());
}

#[tokio::test]
async fn randomkey_skips_tombstones_in_large_pages_and_stops_where_it_began() {
    let mut bench = Bench::new();
    let empty_until = |slot| Listed { next: Some((slot, Bytes::default())), ..Listed::default() };
    let last = Slot(SLOTS - 1);
    bench.session.feed(b"RANDOMKEY\r\n", 0);
    let (start, size) = answer_listing(&mut bench, empty_until(last)).await;
    assert!(size < PAGE_MAX);
    assert_eq!(answer_listing(&mut bench, Listed::default()).await, (last, PAGE_MAX));
    if start != Slot(0) {
        assert_eq!(answer_listing(&mut bench, empty_until(start)).await, (Slot(0), PAGE_MAX));
    }
    tokio::select! {
        Some(answers) = bench.answers.recv() => bench.session.answer(answers),
        event = bench.outlet.next(None) => panic!("the search went on: {event:?}"),
    }
    assert_eq!(bench.output(), "$-1\r\n");
}

/// Caching libraries read, write and delete thousands of keys in a single command.
#[tokio::test]
async fn a_command_with_many_keys_sends_its_requests_in_batches() {
    let mut bench = Bench::new();
    let keys: Vec<String> = (0..3000).map(|number| format!("k{number}")).collect();
    let input = format!("MGET {}\r\nPING\r\n", keys.join(" "));
    assert_eq!(bench.session.feed(input.as_bytes(), 0), input.len());
    let mut asked = 0;
    while asked < keys.len() {
        tokio::task::yield_now().await;
        let group = bench.asked();
        assert!(group.len() <= OPEN_MAX);
        for (request, ticket) in group {
            assert_eq!(*request.key, *keys[asked].as_bytes());
            ticket.answer(Answer::Outcome(shown(Few::default())));
            asked += 1;
        }
    }
    let answers = bench.answers.recv().await.expect("the command must get a reply");
    bench.session.answer(answers);
    assert_eq!(bench.output(), format!("*3000\r\n{}+PONG\r\n", "$-1\r\n".repeat(3000)));
}

#[test]
fn a_full_inbox_causes_immediate_overloaded_errors() {
    let mut bench = Bench::new();
    let (replies, _kept) = unbounded_channel();
    let fill = || Event::Info { ticket: Ticket { origin: Origin::default(), replies: replies.clone() } };
    while bench.outlet.refused() == (0, 0) {
        bench.session.server.inbox.offer_client(fill());
    }
    bench.session.feed(b"DEL a\r\n", 0);
    while let Ok(answers) = bench.answers.try_recv() {
        bench.session.answer(answers);
    }
    assert_eq!(
        bench.output(),
        "-OVERLOADED too much work is queued; try again later, or try another node\r\n"
    );
    assert_eq!(bench.session.feed(b"DEL a\r\n", 0), 7, "the keys should have been released");
    assert_eq!(bench.session.open, 1, "only the second command should be open");
}

/// Together, two hundred pipelines of a hundred commands each exceed the inbox's capacity. Even so, no command is
/// rejected, and each pipeline advances as its own responses arrive.
#[test]
fn many_deep_pipelines_complete_with_no_rejected_requests() {
    const COMMANDS: usize = 100;
    let (inbox, mut outlet) = inbox::new();
    let line = b"GET k\r\n";
    let mut clients: Vec<_> = (0..200).map(|_| (connection(&inbox), line.repeat(COMMANDS))).collect();
    let mut replies = 0;
    while replies < clients.len() * COMMANDS {
        for ((session, answers), input) in &mut clients {
            while let Ok(answers) = answers.try_recv() {
                session.answer(answers);
            }
            let used = session.feed(input, 0);
            input.drain(..used);
            assert!(session.open > 0 || input.is_empty(), "the session is stalled with unread input");
            let mut out = Vec::new();
            session.write(&mut out);
            let lines: Vec<&[u8]> = out.split_inclusive(|&byte| byte == b'\n').collect();
            assert!(lines.iter().all(|&line| line == b"$-1\r\n"), "{}", lines[0].escape_ascii());
            replies += lines.len();
        }
        while let Some(Event::Client(batch)) = outlet.take() {
            batch.into_tickets().for_each(|(_, ticket)| ticket.answer(Answer::Outcome(shown([].into()))));
        }
    }
    assert_eq!(outlet.refused(), (0, 0));
}

#[test]
fn a_small_budget_limits_the_bytes_in_flight() {
    let mut bench = Bench::new();
    bench.session.server.budget = crate::real::redis::budget::Budget::new(64 << 20);
    let line = format!("GET {}\r\n", "k".repeat(1018));
    let input = line.repeat(100);
    for _ in 0..2 {
        assert_eq!(bench.session.feed(input.as_bytes(), 0), 64 << 10);
        assert_eq!(bench.session.feed(input.as_bytes(), 0), 0);
        bench.asked().into_iter().for_each(|(_, ticket)| bench.deliver(ticket, "v"));
        bench.output();
    }
}

#[test]
fn a_closed_connection_releases_its_share_of_the_inbox() {
    let (inbox, mut outlet) = inbox::new();
    let mut leave = || {
        let (mut session, _answers) = connection(&inbox);
        let used = session.feed(&b"GET k\r\n".repeat(OPEN_MAX), 0);
        while outlet.take().is_some() {}
        used
    };
    let all = OPEN_MAX * 7;
    assert!((0..100).all(|_| leave() == all));
}

#[test]
fn later_requests_inherit_the_options_of_their_connection() {
    use crate::quorum::tally::Level;
    let mut bench = Bench::new();
    bench.session.feed(b"GET a\r\nKV.DEFAULTS R one PW 2\r\nKV.DEFAULTS PW 1 STRICT\r\nGET b\r\n", 0);
    bench.session.feed(b"KV.GET c R all\r\nSET d v\r\nKV.DEFAULTS RESET\r\nSET e v\r\n", 0);
    let options: Vec<Options> = bench.asked().into_iter().map(|asked| asked.0.options).collect();
    let set =
        Options { r: Some(Level::One), pw: Some(Level::Count(1)), sloppy: Some(false), ..Options::default() };
    let nearer = Options { r: Some(Level::All), ..set.clone() };
    assert_eq!(options, [Options::default(), set.clone(), nearer, set, Options::default()]);
}

#[test]
fn kv_defaults_returns_the_current_options() {
    let mut bench = Bench::new();
    bench.session.feed(b"KV.DEFAULTS TIMEOUT 5 DW 0\r\nKV.DEFAULTS RESET\r\n", 0);
    assert_eq!(bench.output(), "*4\r\n$2\r\ndw\r\n$1\r\n0\r\n$7\r\ntimeout\r\n$1\r\n5\r\n*0\r\n");
}

#[test]
fn unsatisfiable_defaults_are_rejected_and_have_no_effect() {
    let mut bench = Bench::new();
    for (line, field) in
        [("R 4", "r"), ("R 0", "r"), ("W 4", "w"), ("PR 5", "pr"), ("DW 4", "dw"), ("ZONES 4", "zones")]
    {
        bench.session.feed(format!("KV.DEFAULTS TIMEOUT 9 {line}\r\n").as_bytes(), 0);
        let output = bench.output();
        assert!(output.starts_with(&format!("-ERR {field} = ")), "{line}: {output}");
        assert!(output.contains(" is not valid") && output.contains("; allowed: "), "{line}: {output}");
    }
    bench.session.feed(b"KV.DEFAULTS\r\n", 0);
    assert_eq!(bench.output(), "*0\r\n", "a rejected command must not change the defaults");
    // The layout specifies more replicas than this node's configuration does.
    bench.outlet.set_replicas(5);
    bench.session.feed(b"KV.DEFAULTS R 5\r\nKV.DEFAULTS R 6\r\n", 0);
    let output = bench.output();
    assert!(output.starts_with("*2\r\n$1\r\nr\r\n$1\r\n5\r\n"), "{output}");
    assert!(output.contains("-ERR r = 6 is not valid with n = 5; allowed: 1 to 5, one, "), "{output}");
}

#[test]
fn an_error_indicates_whether_an_inherited_option_caused_it() {
    use crate::quorum::need::Knob;
    use crate::quorum::tally::Impossible;
    let mut bench = Bench::new();
    let zones = |knob| Rejection::Impossible { knob, why: Impossible::MoreThanZones { asked: 3, zones: 1 } };
    let blamed = "(set by KV.DEFAULTS on this connection)";
    bench.session.feed(b"KV.DEFAULTS ZONES 3 W all\r\n", 0);
    bench.output();
    for (line, rejection, told) in [
        ("GET k", zones(Knob::Zones), true),
        ("DEL k l", zones(Knob::Zones), true),
        ("KV.GET k ZONES 3", zones(Knob::Zones), false),
        ("SET k v", Rejection::Unavailable { knob: Knob::W, usable: 2, needed: 3 }, true),
        ("SET k v", Rejection::Unavailable { knob: Knob::Pw, usable: 2, needed: 3 }, false),
        ("GET k", Rejection::Timeout { knob: Knob::R, answers: 1, needed: 2 }, false),
        ("GET k", Rejection::Forming, false),
    ] {
        bench.session.feed(format!("{line}\r\n").as_bytes(), 0);
        let asked = bench.asked();
        for (_, ticket) in asked {
            ticket.answer(Answer::Outcome(Outcome::Rejected(rejection)));
            let answers = bench.answers.try_recv().expect("the response must have been sent");
            bench.session.answer(answers);
        }
        let output = bench.output();
        assert!(output.starts_with("-REJECTED"), "{output}");
        assert_eq!(output.contains(blamed), told, "{line}: {output}");
    }
}

#[test]
fn a_protocol_error_closes_the_connection_once_earlier_replies_are_sent() {
    let mut bench = Bench::new();
    bench.session.feed(b"GET a\r\n*1\r\n:1\r\nPING\r\n", 0);
    assert!(bench.session.is_closing() && !bench.session.is_idle());
    let asked = bench.asked().remove(0).1;
    bench.deliver(asked, "v");
    assert_eq!(bench.output(), "$1\r\nv\r\n-ERR Protocol error: expected '$', got ':'\r\n");
    assert!(bench.session.is_closing() && bench.session.is_idle());
}

impl Bench {
    /// Answers the next request and returns its key. Reads are answered with the value `v`.
    async fn next(&mut self) -> Bytes {
        loop {
            let asked = self.asked();
            self.unanswered.extend(asked);
            match self.unanswered.pop_front() {
                Some((request, ticket)) => {
                    let value = Found {
                        value: "v".into(),
                        stamp: Default::default(),
                        dot: Default::default(),
                        until: None,
                    };
                    ticket.answer(Answer::Outcome(match request.command.is_write() {
                        true => Outcome::Written {
                            dot: Default::default(),
                            acks: 2,
                            hints: 0,
                            durable: 2,
                            rounds: 1,
                            context: Bytes::default(),
                            result: 1,
                        },
                        false => shown([value].into()),
                    }));
                    return request.key;
                }
                None => tokio::task::yield_now().await,
            }
        }
    }

    /// Waits for the next response and passes it to the session.
    async fn hear(&mut self) {
        let answers = self.answers.recv().await.expect("the session holds a sender");
        self.session.answer(answers);
    }
}

#[tokio::test]
async fn commands_that_keep_many_values_in_memory_do_not_run_together() {
    let union = format!("SUNION{}\r\n", " s".repeat(200));
    let transaction = format!("MULTI\r\n{}EXEC\r\n", "GET k\r\n".repeat(100));
    assert_eq!(Bench::new().session.feed(union.repeat(3).as_bytes(), 0), 2 * union.len());
    let input = union.repeat(2) + &union[..union.len() / 2] + "\r\n" + &transaction;
    assert_eq!(Bench::new().session.feed(input.as_bytes(), 0), input.len() - "EXEC\r\n".len());
}

#[tokio::test]
async fn a_command_with_several_steps_keeps_its_place_and_its_keys() {
    let mut bench = Bench::new();
    let input = b"KV.DEFAULTS R one W all\r\nKV.WITH R 2 DO GETSET k w\r\nPING\r\nGET k\r\n";
    bench.session.feed(input, 0);
    assert_eq!(bench.session.open, 1, "the read of the same key must wait");
    bench.output();
    assert_eq!(bench.next().await, "k".into());
    assert_eq!(bench.next().await, "k".into());
    bench.hear().await;
    assert_eq!(bench.output(), "$1\r\nv\r\n+PONG\r\n");
    bench.session.feed(b"", 0);
    assert_eq!(bench.asked().len(), 1);
}

#[tokio::test]
async fn the_steps_of_a_command_inherit_its_options() {
    use crate::quorum::tally::Level;
    let mut bench = Bench::new();
    bench.session.feed(b"KV.DEFAULTS R one W all\r\nKV.WITH R 2 DO GETSET k w\r\n", 0);
    let asked = loop {
        match bench.asked().pop() {
            Some((request, _)) => break request,
            None => tokio::task::yield_now().await,
        }
    };
    assert_eq!((asked.options.r, asked.options.w), (Some(Level::Count(2)), Some(Level::All)));
}

/// `redis-py` wraps every pipeline in a transaction by default.
#[tokio::test]
async fn a_transaction_runs_in_order_at_exec() {
    let mut bench = Bench::new();
    let input = b"MULTI\r\nSET b v\r\nGET a\r\nINCR b\r\nPING\r\nEXEC\r\nGET b\r\n";
    bench.session.feed(input, 0);
    assert_eq!(bench.session.open, 1, "the read must wait for the transaction");
    assert_eq!(bench.output(), "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    let keys = [bench.next().await, bench.next().await, bench.next().await];
    assert_eq!(keys, ["b", "a", "b"].map(Bytes::from));
    bench.hear().await;
    assert_eq!(bench.output(), "*4\r\n+OK\r\n$1\r\nv\r\n:1\r\n+PONG\r\n");
}

#[test]
fn an_invalid_or_discarded_transaction_does_nothing() {
    let mut bench = Bench::new();
    bench.session.feed(b"EXEC\r\nMULTI\r\nSET k v\r\nMULTI\r\nDISCARD\r\nMULTI\r\nSET k v\r\n", 0);
    bench.session.feed(b"SET k v NX\r\nGET k\r\nEXEC\r\nPING\r\n", 0);
    assert!(bench.asked().is_empty());
    let refused = condition(b"k", &StrongPrefixes::default()).expect_err("the key is not strong");
    let refused = format!("-{refused}\r\n");
    let replies = [
        "-ERR EXEC without MULTI\r\n+OK\r\n+QUEUED\r\n-ERR MULTI calls can not be nested\r\n+OK\r\n",
        "+OK\r\n+QUEUED\r\n",
        &refused,
        "+QUEUED\r\n-EXECABORT Transaction discarded because of previous errors.\r\n+PONG\r\n",
    ];
    assert_eq!(bench.output(), replies.concat());
}

#[test]
fn a_rejected_exec_discards_the_transaction() {
    let mut bench = Bench::new();
    bench.session.feed(b"MULTI\r\nSET k v\r\nEXEC x\r\nEXEC\r\n", 0);
    let aborted = "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command";
    assert_eq!(bench.output(), format!("+OK\r\n+QUEUED\r\n{aborted}\r\n-ERR EXEC without MULTI\r\n"));
    assert!(bench.asked().is_empty());
}

#[test]
fn a_node_can_refuse_transactions() {
    let mut bench = Bench::new();
    bench.session.server.settings.transactions = Transactions::Refused;
    bench.session.feed(b"MULTI\r\nSET k v\r\nEXEC\r\nPING\r\n", 0);
    let output = bench.output();
    assert!(output.starts_with("+OK\r\n+QUEUED\r\n-EXECABORT this node refuses transactions"), "{output}");
    assert!(output.ends_with("+PONG\r\n") && bench.asked().is_empty());
}

#[test]
fn hello_changes_the_dialect_of_later_replies_only() {
    let mut bench = Bench::new();
    bench.session.feed(b"HELLO 3\r\nQUIT\r\nPING\r\n", 0);
    let output = bench.output();
    assert!(output.starts_with("%7\r\n"), "{output}");
    assert!(output.ends_with("+OK\r\n"), "{output}");
    assert!(bench.session.is_closing() && bench.session.is_idle());
}

#[test]
fn hello_with_an_invalid_name_does_not_change_the_dialect() {
    let mut bench = Bench::new();
    bench.session.feed(b"*4\r\n$5\r\nHELLO\r\n$1\r\n3\r\n$7\r\nSETNAME\r\n$3\r\na b\r\nHELLO\r\n", 0);
    let output = bench.output();
    assert!(
        output.starts_with("-ERR Client names cannot contain") && output.contains("\r\n*14\r\n"),
        "{output}"
    );
}

/// Returns a connection to a node with the users `default` (all rights) and `reader`. Each user's password is the same
/// as the username.
fn guarded() -> Bench {
    let mut bench = Bench::new();
    let user = |name: &str, right| User {
        name: name.into(),
        right,
        prefixes: Vec::new(),
        hash: hash(name.as_bytes()),
    };
    let users = [user("default", Right::Admin), user("reader", Right::Read)].to_vec();
    bench.session.server.users = users.into();
    bench.session.user = bench.session.server.users.newcomer();
    bench
}

#[test]
fn an_unauthenticated_client_can_run_only_handshake_commands() {
    let mut bench = guarded();
    bench.session.feed(b"GET k\r\nPING\r\nACL WHOAMI\r\nKV.WITH R 1 DO GET k\r\nMULTI\r\n", 0);
    assert_eq!(bench.output(), "-NOAUTH Authentication required.\r\n".repeat(5));
    bench.session.feed(b"HELLO 3\r\nAUTH wrong\r\nAUTH reader default\r\nHELLO 3 AUTH reader no\r\n", 0);
    let output = bench.output();
    assert!(output.starts_with("-NOAUTH HELLO must be called"), "{output}");
    assert_eq!(
        output.matches("-WRONGPASS invalid username-password pair or user is disabled.\r\n").count(),
        3
    );
    assert!(!bench.session.is_known() && bench.asked().is_empty());
    bench.session.feed(b"AUTH default\r\nGET k\r\nRESET\r\nGET k\r\n", 0);
    assert_eq!(bench.asked().len(), 1);
    assert!(!bench.session.is_known(), "RESET should log the client out");
}

#[test]
fn a_user_can_run_only_permitted_commands() {
    let mut bench = guarded();
    bench.session.feed(b"HELLO 2 AUTH reader reader\r\n", 0);
    assert!(bench.output().starts_with("*14\r\n"));
    let denied =
        |name: &str| format!("-NOPERM User reader has no permissions to run the '{name}' command\r\n");
    for (line, name) in [
        ("SET k v", "set"),
        ("FLUSHALL", "flushall"),
        ("KV.WITH W 1 DO DEL k", "del"),
        ("KV.CLUSTER STATUS", "kv.cluster"),
        ("CONFIG GET *", "config"),
        ("ACL LIST", "acl|list"),
    ] {
        bench.session.feed(format!("{line}\r\n").as_bytes(), 0);
        assert_eq!(bench.output(), denied(name), "{line}");
    }
    bench.session.feed(b"ACL WHOAMI\r\nKV.WITH R 1 DO GET k\r\nMULTI\r\nSET k v\r\nEXEC\r\n", 0);
    assert_eq!(bench.output(), "$6\r\nreader\r\n");
    assert_eq!(bench.asked().len(), 1, "only the read should reach the node");
    bench.session.feed(b"AUTH default\r\nACL USERS\r\n", 0);
    assert!(bench.session.user.right == Right::Admin);
}

#[test]
fn an_unauthenticated_client_cannot_exhaust_memory() {
    let mut bench = guarded();
    let long = format!("*2\r\n$4\r\nAUTH\r\n$1000000\r\n{}", "x".repeat(100));
    bench.session.feed(long.as_bytes(), 0);
    assert_eq!(bench.output(), "-ERR Protocol error: unauthenticated bulk length\r\n");
    assert!(bench.session.is_closing());
    let mut bench = guarded();
    assert_eq!(bench.session.feed(b"GET k\r\n", STRANGER_MAX), 0, "unread replies should block new input");
    bench.session.feed(format!("AUTH default\r\n{long}").as_bytes(), 0);
    assert!(!bench.session.is_closing());
}

#[test]
fn only_the_bytes_after_a_reset_count_as_unauthenticated() {
    let mut bench = guarded();
    let round = format!("AUTH default\r\nECHO {}\r\nRESET\r\n", "x".repeat(STRANGER_MAX / 2));
    for _ in 0..20 {
        assert_eq!(bench.session.feed(round.as_bytes(), 0), round.len());
        assert!(bench.output().ends_with("+RESET\r\n"));
    }
    assert!(bench.session.has_been_known() && !bench.session.is_closing());
    bench.session.feed(&b"\n".repeat(UNAUTHENTICATED_MAX), 0);
    assert!(bench.session.is_closing());
}

#[test]
fn a_conditional_write_requires_a_configured_strong_prefix() {
    let mut bench = Bench::new();
    bench.outlet.set_strong(StrongPrefixes::new(["lock:".into()]));
    bench.session.feed(b"SET cfg:k v NX\r\nSET lock:k v NX\r\n", 0);
    let output = bench.output();
    assert!(output.contains("use a key that begins with strong: or lock: ("), "{output}");
    let asked = bench.asked();
    assert_eq!(asked.iter().map(|(request, _)| &*request.key).collect::<Vec<_>>(), [b"lock:k"]);
}

/// The node receives a single read and a single write containing all the changes.
#[tokio::test]
async fn a_transaction_on_one_strong_key_is_a_single_change() {
    let mut bench = Bench::new();
    bench
        .session
        .feed(b"MULTI\r\nAPPEND strong:k x\r\nINCR strong:k\r\nPING\r\nSTRLEN strong:k\r\nEXEC\r\n", 0);
    assert_eq!(bench.output(), ["+OK\r\n", &"+QUEUED\r\n".repeat(4)].concat());
    assert_eq!([bench.next().await, bench.next().await], ["strong:k", "strong:k"].map(Bytes::from));
    bench.hear().await;
    let number = "-ERR value is not an integer or out of range";
    assert_eq!(bench.output(), format!("*4\r\n:2\r\n{number}\r\n+PONG\r\n:2\r\n"));
    assert!(bench.asked().is_empty());
}

/// Another client modifies the key between `WATCH` and `EXEC`, so the second read returns a different context.
#[tokio::test]
async fn a_transaction_does_nothing_if_a_watched_key_has_changed() {
    let mut bench = Bench::new();
    bench.session.feed(b"WATCH strong:k\r\nMULTI\r\nSET strong:k x\r\nWATCH strong:k\r\n", 0);
    bench.next().await;
    bench.hear().await;
    bench.session.feed(b"EXEC\r\n", 0);
    let (request, ticket) = loop {
        match bench.asked().pop() {
            Some(asked) => break asked,
            None => tokio::task::yield_now().await,
        }
    };
    assert!(!request.command.is_write());
    let Outcome::Found { values, is_deleted, sources, .. } = shown(Default::default()) else {
        panic!("expected a read outcome")
    };
    ticket.answer(Answer::Outcome(Outcome::Found { values, is_deleted, context: "7".into(), sources }));
    bench.hear().await;
    let refused = "-ERR WATCH inside MULTI is not allowed";
    assert_eq!(bench.output(), format!("+OK\r\n+OK\r\n+QUEUED\r\n{refused}\r\n*-1\r\n"));
    // The transaction has ended, so the key is no longer watched.
    bench.session.feed(b"WATCH strong:a\r\nMULTI\r\nSET strong:b x\r\n", 0);
    bench.next().await;
    bench.hear().await;
    bench.session.feed(b"EXEC\r\n", 0);
    bench.hear().await;
    let told = bench.output();
    assert!(told.contains("-UNSUPPORTED nothing was run: a transaction that watches 'strong:a'"), "{told}");
    assert!(bench.asked().is_empty());
}

#[tokio::test]
async fn a_pipelined_read_does_not_overtake_watch() {
    let mut bench = Bench::new();
    bench.session.feed(b"WATCH strong:k\r\nGET strong:k\r\n", 0);
    assert_eq!(bench.session.open, 1);
}

#[tokio::test]
async fn a_large_transaction_does_not_keep_other_commands_waiting() {
    let mut bench = Bench::new();
    let writes: String = (0..100).map(|number| format!("SET k{number} v\r\n")).collect();
    bench.session.feed(format!("MULTI\r\n{writes}EXEC\r\n").as_bytes(), 0);
    let mut other = Session::new(bench.session.server.clone(), Default::default(), unbounded_channel().0);
    other.feed(b"APPEND k99 v\r\n", 0);
    assert_eq!([bench.next().await, bench.next().await], ["k0", "k99"].map(Bytes::from));
}

#[tokio::test]
async fn single_step_and_multi_step_writes_to_a_key_wait_for_each_other() {
    for (first, second, steps) in [("APPEND k v", "DEL k", 2), ("SET k v", "APPEND k v", 1)] {
        let mut bench = Bench::new();
        let (replies, _answers) = unbounded_channel();
        let mut other = Session::new(bench.session.server.clone(), Default::default(), replies);
        for (session, line) in [(&mut bench.session, first), (&mut other, second)] {
            session.feed(format!("{line}\r\n").as_bytes(), 0);
            tokio::task::yield_now().await;
        }
        for _ in 0..steps {
            bench.next().await;
            assert!(bench.asked().is_empty(), "{second} should wait for {first}");
        }
        bench.hear().await;
        assert_eq!(bench.next().await, Bytes::from("k"));
    }
}

#[tokio::test]
async fn a_lifetime_in_a_transaction_counts_from_exec() {
    let mut bench = Bench::new();
    bench.session.feed(b"MULTI\r\nSET k v PX 1\r\n", 0);
    tokio::time::sleep(Duration::from_millis(5)).await;
    let before = crate::real::host::clock::wall();
    bench.session.feed(b"EXEC\r\n", 0);
    tokio::task::yield_now().await;
    let (request, _) = bench.asked().remove(0);
    assert_matches!(request.command, Command::Put { expiry: Expiry::At(until), .. } if until > before);
}

/// Inside a transaction, `WATCH` is rejected for any key, but the error does not abort the transaction.
#[tokio::test]
async fn watch_is_refused_inside_a_transaction() {
    let mut bench = Bench::new();
    bench.session.feed(b"MULTI\r\nWATCH k\r\nPING\r\nEXEC\r\n", 0);
    bench.hear().await;
    let refused = "-ERR WATCH inside MULTI is not allowed";
    assert_eq!(bench.output(), format!("+OK\r\n{refused}\r\n+QUEUED\r\n*1\r\n+PONG\r\n"));
    bench.session.feed(b"WATCH k\r\n", 0);
    assert!(bench.output().starts_with("-UNSUPPORTED WATCH needs a key that begins with strong:"));
}

#[test]
fn every_command_is_counted_once_and_the_last_one_is_listed() {
    let mut bench = Bench::new();
    // The write has to wait for the read, so it is parsed twice.
    let input = b"PING\r\n\r\nNOSUCH\r\nGET k\r\nSET k 2\r\n";
    let used = bench.session.feed(input, 0);
    let count = |bench: &Bench| bench.session.server.traffic.commands.get();
    assert_eq!(count(&bench), 4);
    let (_, ticket) = bench.asked().pop().expect("the read");
    bench.deliver(ticket, "");
    assert_eq!((bench.session.feed(&input[used..], 0), count(&bench)), (0, 4));
    let mut bench = Bench::new();
    bench.session.feed(b"HELLO 3\r\nGET secret\r\nclient info\r\n", 0);
    let (_, ticket) = bench.asked().pop().expect("the read");
    bench.deliver(ticket, "v");
    let output = bench.output();
    assert!(output.contains(" cmd=client|info user=default resp=3 "), "{output}");
}
