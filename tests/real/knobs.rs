//! Tests that set each consistency knob in the configuration file, on the connection and in the request. The most
//! specific setting must be in effect when the request reaches the node.

use kvsim::base::time::Duration as Span;
use kvsim::node::config::Config;
use kvsim::node::consistency::{Consistency, Durability, Options, Word};
use kvsim::node::request::{Outcome, Rejection, Request};
use kvsim::quorum::tally::Level;
use kvsim::real::config::{self, Overrides};
use kvsim::real::host::inbox::{self, Answer, Event, Outlet};
use kvsim::real::redis::server::Server;
use kvsim::real::redis::session::Session;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use tokio::sync::mpsc::unbounded_channel;

/// The knobs that a command accepts.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Looks {
    /// Read knobs: `r`, `pr`, `zones`, `sloppy` and `timeout`.
    Read,
    /// Write knobs: `w`, `pw`, `dw`, `zones`, `sloppy` and `timeout`.
    Write,
}

/// Commands, each with the set of knobs it accepts. `@` marks where the command's own options go.
const COMMANDS: &[(Looks, &str)] = &[
    (Looks::Read, "KV.GET k @"),
    (Looks::Read, "GET k"),
    (Looks::Read, "EXISTS k l"),
    (Looks::Read, "SMEMBERS k"),
    (Looks::Read, "HGET k f"),
    (Looks::Write, "KV.PUT k v @"),
    (Looks::Write, "KV.DEL k @"),
    (Looks::Write, "SET k v"),
    (Looks::Write, "DEL k l"),
    (Looks::Write, "INCR k"),
    (Looks::Write, "HSET k f v"),
    (Looks::Write, "KV.ASSIGN k v"),
];

/// Formats `options` as command arguments.
fn words(options: &Options) -> String {
    let Options { r, w, pr, pw, dw, zones, sloppy, timeout } = options;
    let words = [
        r.map(|level| format!("R {level}")),
        w.map(|level| format!("W {level}")),
        pr.map(|level| format!("PR {level}")),
        pw.map(|level| format!("PW {level}")),
        dw.map(|durability| format!("DW {durability}")),
        zones.map(|count| format!("ZONES {count}")),
        sloppy.map(|sloppy| if sloppy { "SLOPPY" } else { "STRICT" }.to_owned()),
        timeout.map(|timeout| format!("TIMEOUT {}", timeout.as_millis())),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Loads a node configuration from a file that sets `options`. Each key has seven replicas, so every replica count in
/// these tests is valid.
fn configured(options: &Options) -> Config {
    let Options { r, w, pr, pw, dw, zones, sloppy, timeout } = options;
    let lines = [
        r.map(|level| format!("replication.r = {}", toml(&level.to_string()))),
        w.map(|level| format!("replication.w = {}", toml(&level.to_string()))),
        pr.map(|level| format!("replication.pr = {}", toml(&level.to_string()))),
        pw.map(|level| format!("replication.pw = {}", toml(&level.to_string()))),
        dw.map(|durability| format!("replication.dw = {}", toml(&durability.to_string()))),
        zones.map(|count| format!("replication.zones = {count}")),
        sloppy.map(|sloppy| format!("replication.sloppy = {sloppy}")),
        timeout.map(|timeout| format!("limits.request_timeout = '{}ms'", timeout.as_millis())),
    ];
    let text = "cluster = 'c'\ndata = 'd'\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\nreplication.n = 7\n";
    let lines: Vec<String> = lines.into_iter().flatten().collect();
    let text = format!("{text}{}", lines.join("\n"));
    config::read(&text, &Overrides::default()).unwrap_or_else(|problem| panic!("{text}: {problem:?}")).node
}

/// Formats a level as a TOML value: a number or a string.
fn toml(level: &str) -> String {
    level.parse::<u8>().map_or_else(|_| format!("'{level}'"), |number| number.to_string())
}

/// A client connection and the receiving end of the node's inbox.
struct Connection {
    session: Session,
    outlet: Outlet,
}

impl Connection {
    fn to(node: &Config) -> Connection {
        let (inbox, outlet) = inbox::new();
        // The replies are discarded, because the test checks only the requests.
        let (replies, _) = unbounded_channel();
        let server = Server::new(inbox, node.clone().into(), Default::default());
        Connection { session: Session::new(server, Default::default(), replies), outlet }
    }

    fn say(&mut self, line: &str) {
        let line = format!("{line}\r\n");
        assert_eq!(self.session.feed(line.as_bytes(), 0), line.len());
    }

    /// Sends `line`, replies to the resulting requests on the node's behalf, and returns those requests.
    fn ask(&mut self, line: &str) -> Vec<Request> {
        self.say(line);
        let take = || self.outlet.take();
        let mut requests = Vec::new();
        for event in std::iter::from_fn(take) {
            let Event::Client(batch) = event else { panic!("{event:?}") };
            for (request, ticket) in batch.into_tickets() {
                let stopping = Outcome::Rejected(Rejection::Stopping);
                self.session.answer(vec![(ticket.origin, Answer::Outcome(stopping))]);
                requests.push(request);
            }
        }
        let mut out = Vec::new();
        self.session.write(&mut out);
        assert!(!requests.is_empty(), "{line}: {}", out.escape_ascii());
        requests
    }
}

/// Returns the subset of `options` that a command of kind `looks` accepts.
fn sayable(options: &Options, looks: Looks) -> Options {
    let Options { zones, sloppy, timeout, .. } = *options;
    let none = Options { zones, sloppy, timeout, ..Options::default() };
    match looks {
        Looks::Read => Options { r: options.r, pr: options.pr, ..none },
        Looks::Write => Options { w: options.w, pw: options.pw, dw: options.dw, ..none },
    }
}

/// Returns `command` with `options`, passed either inline or via `KV.WITH`.
fn line(command: &str, options: &Options) -> String {
    match (words(options), command.strip_suffix('@')) {
        (words, Some(command)) => format!("{command}{words}"),
        (words, None) if words.is_empty() => command.to_owned(),
        (words, None) => format!("KV.WITH {words} DO {command}"),
    }
}

/// Runs every command. `node` holds the options from the node's configuration file, and `connection` holds those set on
/// the connection. Each command gets the subset of `request` that it accepts. In every request that reaches the node,
/// each knob must take its value from the most specific of the three sources.
fn check(request: &Options, connection: &Options, node: &Options) {
    let config = configured(node);
    let mut client = Connection::to(&config);
    client.say(&format!("KV.DEFAULTS {}", words(connection)));
    let built_in = configured(&Options::default()).consistency;
    for &(looks, command) in COMMANDS {
        let own = sayable(request, looks);
        // The precedence is spelt out here so that the test also checks `Options::or` and `Options::resolve`.
        let expected = Consistency {
            r: own.r.or(connection.r).or(node.r).unwrap_or(built_in.r),
            w: own.w.or(connection.w).or(node.w).unwrap_or(built_in.w),
            pr: own.pr.or(connection.pr).or(node.pr).unwrap_or(built_in.pr),
            pw: own.pw.or(connection.pw).or(node.pw).unwrap_or(built_in.pw),
            dw: own.dw.or(connection.dw).or(node.dw).unwrap_or(built_in.dw),
            zones: own.zones.or(connection.zones).or(node.zones).unwrap_or(built_in.zones),
            sloppy: own.sloppy.or(connection.sloppy).or(node.sloppy).unwrap_or(built_in.sloppy),
            timeout: own.timeout.or(connection.timeout).or(node.timeout).unwrap_or(built_in.timeout),
        };
        let line = line(command, &own);
        for asked in client.ask(&line) {
            let got = asked.options.resolve(&config.consistency);
            assert_eq!(got, expected, "{line}, connection {connection:?}, node {node:?}");
        }
    }
    client.say("KV.DEFAULTS RESET");
    assert_eq!(client.ask("GET k")[0].options, Options::default());
}

/// Returns two different settings for each knob. Both also differ from the default, except for `sloppy`, which has only
/// two possible settings.
fn knobs() -> Vec<[Options; 2]> {
    let none = Options::default;
    let two = |make: &dyn Fn(u8) -> Options| [make(4), make(5)];
    let level = Level::Count;
    vec![
        two(&|n| Options { r: Some(level(n)), ..none() }),
        two(&|n| Options { w: Some(level(n)), ..none() }),
        two(&|n| Options { pr: Some(level(n)), ..none() }),
        two(&|n| Options { pw: Some(level(n)), ..none() }),
        two(&|n| Options { dw: Some(Durability::Replicas(level(n))), ..none() }),
        two(&|n| Options { zones: Some(n), ..none() }),
        two(&|n| Options { timeout: Some(Span::from_millis(n.into())), ..none() }),
        [false, true].map(|sloppy| Options { sloppy: Some(sloppy), ..none() }),
    ]
}

#[test]
fn each_knob_works_wherever_it_is_set_and_does_not_affect_the_others() {
    let none = Options::default();
    for [one, other] in &knobs() {
        check(&none, &none, one);
        check(&none, one, &none);
        check(one, &none, &none);
        check(&none, one, other);
        check(one, other, &none);
        check(one, &none, other);
        check(other, one, other);
    }
    // Knobs set in different places are independent.
    for [request, _] in &knobs() {
        for [connection, _] in &knobs() {
            check(request, connection, &none);
        }
    }
}

/// A named consistency level, such as `quorum`, overrides R, W and `sloppy` from less specific settings, but leaves the
/// other knobs unchanged.
#[test]
fn the_most_specific_consistency_level_applies() {
    let farther = Options { r: Some(Level::One), pr: Some(Level::One), ..Options::of(Word::Available) };
    let mut client = Connection::to(&configured(&farther));
    let mut reached = |line: &str| client.ask(line)[0].options.resolve(&configured(&farther).consistency);
    let (one, all) = (reached("GET k"), reached("KV.GET k CONSISTENCY quorum"));
    assert_eq!((one.r, one.sloppy), (Level::One, true));
    assert_eq!(all, Consistency { r: Level::Quorum, sloppy: false, ..one });
    client.say("KV.DEFAULTS CONSISTENCY quorum");
    let mut reached = |line: &str| client.ask(line)[0].options.resolve(&configured(&farther).consistency);
    assert_eq!(reached("GET k"), all);
    assert_eq!(reached("KV.WITH CONSISTENCY available DO GET k"), Consistency { sloppy: true, ..all });
}

fn levels() -> impl Strategy<Value = Level> {
    let named = [Level::One, Level::Quorum, Level::All, Level::LocalQuorum, Level::EachQuorum];
    prop_oneof![(1u8..8).prop_map(Level::Count), select(named.to_vec())]
}

/// Generates arbitrary options.
fn options() -> impl Strategy<Value = Options> {
    let durability = prop_oneof![Just(Durability::AsAcknowledged), levels().prop_map(Durability::Replicas)];
    let timeout = (1u64..60_001).prop_map(Span::from_millis);
    let levels = (of(levels()), of(levels()), of(levels()), of(levels()));
    (levels, of(durability), of(0u8..8), of(any::<bool>()), of(timeout)).prop_map(
        |((r, w, pr, pw), dw, zones, sloppy, timeout)| Options { r, w, pr, pw, dw, zones, sloppy, timeout },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn the_most_specific_setting_of_each_knob_applies(
        request in options(), connection in options(), node in options(),
    ) {
        check(&request, &connection, &node);
    }
}
