//! [`Condition`]: a predicate on the events or the state of a run.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::node::fact::Fact;
use crate::sim::drive::narrate;
use crate::sim::explain::watched::Watched;
use crate::sim::explain::words;
use crate::sim::judge::ghost::newest_replicas;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::host::host_of;

/// The syntax and meaning of each condition.
pub const CONDITIONS: [(&str, &str); 6] = [
    ("n3 has KEY", "a node has data or a hint for a key"),
    ("KEY changes", "a key's data changes on any node"),
    ("KEY differs", "running replicas of a key have different data"),
    ("n2 down n5", "n2 believes that n5 is down"),
    ("fact NAME", "a fact occurs, such as hint_stored"),
    ("event TEXT", "an event's description contains the text, for example: event fault"),
];

#[derive(Clone, Debug)]
enum What {
    Has(usize, Bytes),
    Changes,
    Differs(Bytes),
    /// The first host considers the second one down, under any of its identities.
    Down(usize, usize),
    Fact(Fact, u64),
    Event(String),
    /// Matches any event on the given node.
    On(usize),
}

#[derive(Clone, Debug)]
pub struct Condition {
    what: What,
    /// Tracks each node's data for the key named in the condition.
    watched: Option<Watched>,
    /// Whether the condition was true when it was last checked.
    was: bool,
}

/// Converts a node name such as `n3` to a zero-based index.
pub fn node(world: &World, name: &str) -> Result<usize, String> {
    let number = name.strip_prefix('n').and_then(|number| number.parse::<u64>().ok());
    let nodes = world.hosts().len();
    number
        .and_then(|number| {
            host_of(NodeId(number)).filter(|&host| {
                host < nodes && (world.scenario().random_ids || number <= world.hosts()[host].id().0)
            })
        })
        .ok_or_else(|| format!("{name} is not a node: expected a name from n1 to n{nodes}"))
}

/// Parses a key as the reports print it. The escapes also let a key contain a space (`\x20`) or a semicolon (`\x3b`).
pub fn key(typed: &str) -> Bytes {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let (mut key, mut rest) = (Vec::new(), typed.as_bytes());
    loop {
        let (byte, later) = match rest {
            [b'\\', b'x', high, low, later @ ..] if let Some((high, low)) = digit(high).zip(digit(low)) => {
                ((16 * high + low) as u8, later)
            }
            [b'\\', b'n', later @ ..] => (b'\n', later),
            [b'\\', b'r', later @ ..] => (b'\r', later),
            [b'\\', b't', later @ ..] => (b'\t', later),
            [b'\\', byte @ (b'\\' | b'\'' | b'"'), later @ ..] | [byte, later @ ..] => (*byte, later),
            [] => return Bytes::from(&key[..]),
        };
        key.push(byte);
        rest = later;
    }
}

impl Condition {
    /// Parses a condition from a list of words.
    pub fn parse(world: &World, words: &[&str]) -> Result<Condition, String> {
        let (what, of) = match *words {
            [who, "has", of] => (What::Has(node(world, who)?, key(of)), Some(key(of))),
            [of, "changes"] => (What::Changes, Some(key(of))),
            [of, "differs"] => (What::Differs(key(of)), Some(key(of))),
            [who, "down", whom] => (What::Down(node(world, who)?, node(world, whom)?), None),
            ["fact", name] => {
                let fact = Fact::ALL.iter().copied().find(|fact| fact.name() == name);
                let names = || Fact::ALL.iter().map(|fact| fact.name()).collect::<Vec<_>>().join(", ");
                let fact = fact.ok_or_else(|| format!("unknown fact {name}: expected one of {}", names()))?;
                (What::Fact(fact, 0), None)
            }
            ["event", ..] => (What::Event(words[1..].join(" ")), None),
            _ => {
                let forms: Vec<&str> = CONDITIONS.iter().map(|(form, _)| *form).collect();
                return Err(format!("expected a condition: {}", forms.join(", ")));
            }
        };
        Ok(Condition { what, watched: of.map(Watched::new), was: false })
    }

    /// Starts observing a world from its current state.
    pub fn begin(&mut self, world: &World) {
        // This initial call records the current data. Otherwise, all data would appear to have changed.
        self.is_met(world);
        self.was = self.is_met(world);
    }

    /// Returns whether the condition was true when it was last checked.
    pub fn holds(&self) -> bool {
        self.was
    }

    /// Returns a condition that is met by any event on `node`. Nodes are numbered from 0.
    pub fn on(node: usize) -> Condition {
        Condition { what: What::On(node), watched: None, was: false }
    }

    /// Returns whether the next event itself meets the condition.
    pub fn before(&self, world: &World) -> bool {
        let Some((_, event)) = world.next_event() else { return false };
        match &self.what {
            What::Event(text) => {
                narrate::describe(world, event).contains(text.as_str())
                    || words::event(world, event).contains(text.as_str())
            }
            What::On(node) => words::node(world, event) == Some(*node),
            _ => false,
        }
    }

    /// Returns whether the condition became true during the last event. `is_wanted` is what [`Condition::before`]
    /// returned for that event.
    pub fn after(&mut self, world: &World, is_wanted: bool) -> bool {
        let is_met = self.is_met(world) || is_wanted;
        let was = std::mem::replace(&mut self.was, is_met);
        is_met && (!was || self.is_momentary())
    }

    /// Returns whether the condition is about an event rather than a state.
    pub fn is_momentary(&self) -> bool {
        matches!(self.what, What::Changes | What::Fact(..) | What::Event(_) | What::On(_))
    }

    fn is_met(&mut self, world: &World) -> bool {
        let changed = self.watched.as_mut().is_some_and(|watched| !watched.changed(world).is_empty());
        let data = |node: usize| self.watched.as_ref().map_or("", |watched| watched.data(node));
        match &mut self.what {
            What::Has(node, key) => {
                let core = world.hosts()[*node].node.as_ref();
                core.is_some_and(|core| data(*node) != "nothing" || core.keeps_hint(key))
            }
            What::Changes => changed,
            What::Differs(key) => {
                let replicas = newest_replicas(world, key).iter().filter_map(|&id| host_of(id));
                let mut held = replicas.filter(|node| world.hosts()[*node].is_up()).map(data);
                let first = held.next();
                held.any(|other| Some(other) != first)
            }
            What::Down(node, whom) => {
                let core = world.hosts()[*node].node.as_ref();
                core.is_some_and(|core| core.down().any(|id| host_of(id) == Some(*whom)))
            }
            What::Fact(fact, before) => {
                let count = world.facts().find(|(other, _)| other == fact).map_or(0, |(_, count)| count);
                std::mem::replace(before, count) < count
            }
            What::Event(_) | What::On(_) => false,
        }
    }
}
