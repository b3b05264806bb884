//! The command interpreter for `kvsim debug`.

use std::format;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::string::{String, ToString};
use std::vec::Vec;

use serde_json::json;
use toml::{Table, Value};

use super::condition::{CONDITIONS, Condition, key, node};
use super::session::{Edit, Interrupted, Session};
use super::{Reply, address, compare, data, show, why};
use crate::base::time::{Duration, Instant, SPANS};
use crate::sim::drive::sequel::Sequel;
use crate::sim::explain::words;
use crate::sim::report::{failure, story};
use crate::sim::scenario::Scenario;
use crate::sim::scenario::swarm::draws;
use crate::sim::world::fault::{Action, Fault};
use crate::sim::world::{Change, World};

/// The syntax and description of each command.
pub const COMMANDS: [(&str, &str); 31] = [
    ("next [COUNT]", "step forward one or more events"),
    ("next n3", "go to the next event on a node"),
    ("back [COUNT]", "step back one or more events"),
    ("goto #120", "jump to just after an event"),
    ("goto 1.5s", "jump to a point in time"),
    ("goto end", "go to the end of the run"),
    ("until CONDITION", "run forward until a condition becomes true"),
    ("since CONDITION", "rewind to when a condition last became true"),
    ("show", "show the cluster and its state hash"),
    ("show n3", "show a node's view of the cluster and what it is waiting for"),
    ("show KEY", "show each node's data for a key"),
    ("frames [n3]", "list the frames in flight, or only those to or from a node"),
    ("diff MOMENT [MOMENT]", "show what changed between a moment and now, or between two moments"),
    ("address", "print a command that reopens this moment, including all changes"),
    ("pending [COUNT]", "list the next scheduled events"),
    ("why n3 has KEY", "show how a node got its data for a key"),
    ("why n2 down n5", "show why n2 believes that n5 is down"),
    ("why op 17", "show how an operation got its result"),
    ("why c4", "show how a client's last operation got its result"),
    ("omit", "skip the next event"),
    ("delay 10ms", "delay the next event"),
    ("fault KIND = { ... }", "inject a fault, such as: fault crash = { node = \"n2\", on = \"now\" }"),
    ("reseed 7", "generate different latencies and operations from now on"),
    ("reboot NODE", "cut power to a running node and restart it immediately"),
    ("calm", "stop the clients and end all faults, as in a healed copy"),
    ("service", "at the end of the run, continue with the requests of the `service` check"),
    ("epilogue", "at the end of the run, continue with its epilogue"),
    ("extend 90s", "at the end of the run, let it continue until that time"),
    ("undo", "undo the last change and rewind to where it was made"),
    ("verdict", "show how the run ends with and without the changes"),
    ("help", "list the commands and conditions"),
];

/// The run being debugged and the text of its scenario file.
pub struct Debugger {
    pub session: Session,
    pub text: String,
    /// The command line that opens this run.
    pub opening: String,
    /// The number of columns available for output.
    pub width: usize,
    /// The event at which `goto TIME` stopped, and that time. The event may be much earlier.
    pub target: Option<(u64, Instant)>,
}

type Answer = Result<Reply, String>;

impl Debugger {
    /// Runs a command and returns its output. If the core panics, the session rewinds to just before the panic.
    pub fn obey(&mut self, line: &str) -> Answer {
        let start = self.session.events();
        catch_unwind(AssertUnwindSafe(|| self.perform(line))).unwrap_or_else(|payload| {
            let event = self.session.events();
            let (moment, error) = match payload.is::<Interrupted>() {
                true => (event, format!("interrupted at #{event}; the command began at #{start}")),
                false => (
                    event.saturating_sub(1),
                    format!("the core panicked during event #{event}. You are now just before that event"),
                ),
            };
            // This replay must not be interrupted, because nothing would catch that.
            let interrupt = core::mem::take(&mut self.session.interrupt);
            self.session.go_to(moment);
            self.session.interrupt = interrupt;
            Err(error)
        })
    }

    fn perform(&mut self, line: &str) -> Answer {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [] => Ok(Reply::default()),
            ["next" | "n"] => self.go_by(1, u64::saturating_add),
            ["next" | "n", name] if name.starts_with('n') => {
                self.until(Condition::on(node(self.session.world(), name)?))
            }
            ["next" | "n", count] => self.go_by(number(count)?, u64::saturating_add),
            ["back" | "b"] => self.go_by(1, u64::saturating_sub),
            ["back" | "b", count] => self.go_by(number(count)?, u64::saturating_sub),
            ["goto" | "g", place] => {
                let reply = self.go_to(place)?;
                self.target = seconds(place).map(|at| (self.session.events(), at));
                Ok(reply)
            }
            ["until" | "u", ref words @ ..] => self.until(Condition::parse(self.session.world(), words)?),
            ["since" | "s", ref condition @ ..] => self.since(condition),
            ["show"] => Ok(self.look(show::cluster, data::cluster)),
            ["show", what] => self.show(what),
            ["frames"] => Ok(self.frames(None)),
            ["frames", name] => Ok(self.frames(Some(node(self.session.world(), name)?))),
            ["diff", from] => self.diff(from, &self.session.events().to_string()),
            ["diff", from, to] => self.diff(from, to),
            ["diff", ..] => Err("expected one or two moments, such as: diff #120 1.5s".into()),
            ["address"] => {
                let command =
                    format!("{} --at {}", self.opening, address::quoted(&address::of(&self.session)));
                Ok(Reply { text: format!("{command}\n"), data: json!({ "command": command }) })
            }
            ["pending"] => Ok(self.pending(10)),
            ["pending", count] => Ok(self.pending(number(count)? as usize)),
            ["why", ref question @ ..] => self.why(question),
            ["omit"] => self.change(Edit::Next(Change::Omit)),
            ["delay", by] => {
                let by = Duration::parse(by).ok_or(SPANS)?;
                self.change(Edit::Next(Change::Delay(by)))
            }
            ["fault", ..] => self.fault(line.trim_start().trim_start_matches("fault")),
            ["reseed", salt] => self.change(Edit::Reseed(number(salt)?)),
            ["reboot", name] => self.change(Edit::Reboot(node(self.session.world(), name)?)),
            ["calm"] => self.change(Edit::Calm),
            [name] if let Some(sequel) = Sequel::named(name) => self.change(Edit::Sequel(sequel)),
            ["extend", end] => self.change(Edit::Extend(Instant::ZERO + Duration::parse(end).ok_or(SPANS)?)),
            ["undo"] if self.session.undo() => Ok(self.place()),
            ["undo"] => Err("there is no change to undo".into()),
            ["verdict"] => Ok(self.verdict()),
            ["help", ..] => Ok(help()),
            [other, ..] => Err(usage(other)),
        }
    }

    /// Describes the current moment: the last event and the next one.
    pub fn place(&self) -> Reply {
        let world = self.session.world();
        let last = self.session.last().unwrap_or("at the beginning");
        let text = match world.pending().next() {
            _ if self.session.is_over() => format!("{last}\n  the run ends here\n"),
            Some((at, event)) => {
                format!("{last}\n  next: {} {}\n", story::exact(at), words::event(world, event))
            }
            None => format!("{last}\n"),
        };
        Reply { text, data: data::place(&self.session) }
    }

    fn look(&self, text: impl Fn(&World) -> String, data: impl Fn(&World) -> serde_json::Value) -> Reply {
        Reply { text: text(self.session.world()), data: data(self.session.world()) }
    }

    fn frames(&self, node: Option<usize>) -> Reply {
        self.look(|world| show::frames(world, node), |world| data::frames(world, node))
    }

    fn pending(&self, count: usize) -> Reply {
        self.look(|world| show::pending(world, count), |world| data::pending(world, count))
    }

    /// Describes a node or a key.
    fn show(&self, what: &str) -> Answer {
        let (world, key) = (self.session.world(), key(what));
        let is_name = what.strip_prefix('n').is_some_and(|number| number.parse::<u64>().is_ok());
        match node(world, what) {
            Ok(number) => {
                Ok(Reply { text: show::node(world, number), data: data::node(&world.hosts()[number]) })
            }
            Err(error) if is_name && world.history().iter().all(|one| one.key != key) => Err(error),
            Err(_) => Ok(Reply { text: show::key(world, &key), data: data::key(world, &key) }),
        }
    }

    fn go_by(&mut self, count: u64, direction: fn(u64, u64) -> u64) -> Answer {
        let event = direction(self.session.events(), count);
        self.session.go_to(event);
        Ok(self.place())
    }

    fn go_to(&mut self, place: &str) -> Answer {
        let (place, fingerprint) = place.split_once(':').unwrap_or((place, ""));
        match place.strip_prefix('#').unwrap_or(place).parse() {
            Ok(event) => self.session.go_to(event),
            Err(_) if place == "end" => self.session.go_to_end(),
            Err(_) => match seconds(place) {
                Some(at) => self.session.go_to_time(at),
                None => return Err(format!("{place} is not a moment: expected #120, 1.5s or end")),
            },
        }
        if !address::fingerprint(self.session.world()).starts_with(fingerprint) {
            return Err(format!(
                "this address is from a different run. Use the same scenario, seed and kvsim version, or omit \
                 :{fingerprint} to open moment {place} of this run"
            ));
        }
        Ok(self.place())
    }

    fn diff(&mut self, from: &str, to: &str) -> Answer {
        let now = self.session.events();
        let [old, new] = [from, to].map(|place| self.go_to(place).map(|_| self.session.world().clone()));
        self.session.go_to(now);
        let (old, new) = (old?, new?);
        Ok(Reply { text: compare::worlds(&old, &new), data: data::differences(&old, &new) })
    }

    /// Runs forward until the condition becomes true.
    fn until(&mut self, mut condition: Condition) -> Answer {
        let start = self.session.events();
        condition.begin(self.session.world());
        let never = match condition.holds() {
            true => "the condition was already met, and the run ends before it becomes true again",
            false => "the run ends before the condition is met",
        };
        loop {
            let is_wanted = condition.before(self.session.world());
            let goes_on = self.session.step();
            if !goes_on || condition.after(self.session.world(), is_wanted) {
                self.session.go_to(if goes_on { self.session.events() } else { start });
                return if goes_on { Ok(self.place()) } else { Err(never.into()) };
            }
        }
    }

    /// Rewinds to the last moment at which the condition became true. Searches backwards, one snapshot interval at a
    /// time.
    fn since(&mut self, words: &[&str]) -> Answer {
        let now = self.session.events();
        let parsed = Condition::parse(self.session.world(), words)?;
        // The search skips the current event, so that repeating the command visits one occurrence after another.
        let mut end = now.saturating_sub(parsed.is_momentary().into());
        let mut present = parsed.clone();
        present.begin(self.session.world());
        let is_past = !present.holds() && !present.is_momentary();
        let past = if is_past { "no longer true; it last became true here\n" } else { "" };
        for start in self.session.stretches() {
            let mut condition = parsed.clone();
            self.session.go_to(start);
            condition.begin(self.session.world());
            let mut found = None;
            while self.session.events() < end {
                let is_wanted = condition.before(self.session.world());
                if !self.session.step() {
                    break;
                }
                if condition.after(self.session.world(), is_wanted) {
                    found = Some(self.session.events());
                }
            }
            if let Some(found) = found {
                self.session.go_to(found);
                let Reply { text, data } = self.place();
                return Ok(Reply { text: format!("{past}{text}"), data });
            }
            end = start;
        }
        self.session.go_to(now);
        Err("this has not happened before".into())
    }

    fn why(&mut self, question: &[&str]) -> Answer {
        match *question {
            ["op", which] => match usize::try_from(number(which)?) {
                Ok(which @ 1..) => why::operation(&mut self.session, which - 1, self.width),
                _ => Err("operations are numbered from 1".into()),
            },
            [name, "has", typed] | [name, typed] => {
                let node = node(self.session.world(), name)?;
                Ok(why::data(&mut self.session, node, &key(typed), self.width))
            }
            [who, "down", whom] => {
                let world = self.session.world();
                let (nodes, condition) =
                    ((node(world, who)?, node(world, whom)?), Condition::parse(world, question)?);
                Ok(why::down(&mut self.session, nodes, condition, self.width))
            }
            [client] if client.starts_with('c') => {
                let (which, history) = (number(&client[1..])?, self.session.world().history());
                let last = history.iter().rposition(|operation| u64::from(operation.client) == which);
                let last = last.ok_or_else(|| format!("{client} has not started an operation yet"))?;
                why::operation(&mut self.session, last, self.width)
            }
            _ => Err("expected a question: why n3 has KEY, why n2 down n5, why op 17, or why c4".into()),
        }
    }

    fn change(&mut self, edit: Edit) -> Answer {
        if let Some(obstacle) = self.session.obstacle(&edit) {
            return Err(obstacle.into());
        }
        let discarded = self.session.edit(edit).into_iter();
        let discarded: Vec<String> =
            discarded.map(|(at, edit)| format!("`{}` after #{at}", address::command(&edit))).collect();
        let Reply { text, mut data } = self.place();
        let notices: String =
            discarded.iter().map(|edit| format!("discarded the later change {edit}\n")).collect();
        data["discarded"] = discarded.into();
        Ok(Reply {
            text: format!("change applied. Use `verdict` to see the new outcome\n{notices}{text}"),
            data,
        })
    }

    /// Injects a fault. The syntax is the same as in a scenario file, but `at` may be omitted.
    fn fault(&mut self, text: &str) -> Answer {
        let complain = |why: String| {
            format!("{why}\nexpected a fault such as crash = {{ node = \"n2\", for = \"1s\" }}")
        };
        let mut fault: Table =
            text.parse().map_err(|error: toml::de::Error| complain(error.message().into()))?;
        let now = self.session.world().now();
        let target = self.target.filter(|&(event, at)| event == self.session.events() && at >= now);
        // The moment at the target time includes all events at that time, so the fault comes just after it.
        let at = draws::span(Duration(target.map_or(now.0, |(_, at)| at.0.saturating_add(1))));
        fault.iter_mut().filter_map(|(_, body)| body.as_table_mut()).for_each(|body| {
            body.entry("at").or_insert(at.clone());
        });
        let typed = fault.iter().map(|(kind, body)| format!("{kind} = {body}")).collect::<Vec<_>>().join(" ");
        let mut table: Table = self.text.parse().expect("the text has already been parsed");
        for drawn in ["regression", "network", "rates", "swarm", "adversary", "expect"] {
            table.remove(drawn);
        }
        table.insert("fault".into(), Value::Array([Value::Table(fault)].into()));
        let scenario = Scenario::read(&table.to_string(), "debug").map_err(|wrong| {
            let allowed = wrong.allowed.map_or_default(|allowed| format!(", allowed: {allowed}"));
            complain(format!("{}{allowed}", wrong.message))
        })?;
        let copies_the_past =
            |fault: &Fault| matches!(fault.action, Action::Restore { age, .. } if fault.at < now + age);
        if scenario.faults.iter().any(copies_the_past) {
            return Err(
                "the copy has to be taken first: go back by at least its age, and give the fault an `at`"
                    .into(),
            );
        }
        let calm = Instant::ZERO + scenario.duration;
        if scenario.faults.iter().any(|fault| fault.at >= calm) {
            return Err(format!("all faults end at {calm}: go back, or give the fault an earlier `at`"));
        }
        let is_late = scenario.faults.iter().any(|fault| fault.at < now);
        let late = if is_late { "that time has passed, so the fault starts now\n" } else { "" };
        let Reply { text, data } = self.change(Edit::Faults { typed, faults: scenario.faults })?;
        Ok(Reply { text: format!("{late}{text}"), data })
    }

    fn verdict(&self) -> Reply {
        let original = self.session.end_with(&[]);
        let page = failure::page(&original, self.width);
        if self.session.edits().is_empty() {
            return Reply { text: page, data: json!({ "original": data::verdict(&original) }) };
        }
        let changed = self.session.end_with(self.session.edits());
        let text = format!(
            "without the changes\n{page}\nwith the changes\n{}\nat the end, without → with the changes\n{}",
            failure::page(&changed, self.width),
            compare::worlds(&original.world, &changed.world)
        );
        let data = json!({
            "original": data::verdict(&original),
            "changed": data::verdict(&changed),
            "differences": data::differences(&original.world, &changed.world),
        });
        Reply { text, data }
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("expected a number from 0 upwards, found `{text}`"))
}

/// Parses a time such as `1.5s` or `300ms`.
fn seconds(text: &str) -> Option<Instant> {
    // The times of events are printed in whole microseconds, and such a time has to include its event.
    let digits = text.strip_suffix('s').and_then(|number| number.split_once('.')).map(|(_, digits)| digits);
    let is_printed = digits.is_some_and(|it| it.len() == 6 && it.bytes().all(|byte| byte.is_ascii_digit()));
    Some(Instant::ZERO + Duration::parse(text)? + Duration(if is_printed { 999 } else { 0 }))
}

/// Explains why a line that begins with `word` is not a command.
fn usage(word: &str) -> String {
    let forms = COMMANDS.iter().map(|(form, _)| *form).filter(|form| form.split(' ').next() == Some(word));
    match forms.collect::<Vec<_>>().join(", or ") {
        forms if forms.is_empty() => format!("unknown command: {word}. `help` lists all commands"),
        forms => format!("expected: {forms}"),
    }
}

fn help() -> Reply {
    let list = |title: &str, rows: &[(&str, &str)]| {
        let rows: String = rows.iter().map(|(form, what)| format!("  {form:22}{what}\n")).collect();
        format!("{title}\n{rows}")
    };
    let text = list("commands", &COMMANDS) + &list("conditions", &CONDITIONS);
    Reply { text, data: json!({ "commands": COMMANDS, "conditions": CONDITIONS }) }
}
