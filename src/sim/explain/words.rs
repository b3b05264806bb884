//! Short descriptions of messages and stored data.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::OpId;
use crate::base::time::WallTime;
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::causal::types::view::View;
use crate::member::gossip::Gossip;
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::message::{Held, Message, NO_REPLY};
use crate::node::request::{Command, Outcome};
use crate::node::timer::Timer;
use crate::node::wire;
use crate::quorum::ballot::{Answer, Ask};
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::quorum::write::Ack;
use crate::repair::exchange::{Exchange, TransferPage};
use crate::sim::drive::narrate;
use crate::sim::report::story;
use crate::sim::world::World;
use crate::sim::world::clock::virtual_time;
use crate::sim::world::event::Event;
use crate::sim::world::operation::{End, shown};

fn for_round(ballot: RegisterBallot) -> String {
    format!(" for round {} by {}", ballot.round, ballot.node)
}

/// Returns a description of a node's data for a key, such as `1 and 2`.
pub fn data(siblings: &Siblings) -> String {
    let mut values: Vec<String> = Vec::new();
    for version in siblings.versions() {
        let described = |value| story::shown(value) + &expiry(siblings.version_until(version));
        values.push(version.value.as_deref().map_or("a deletion".into(), described));
    }
    let typed = siblings.holds_parts().and_then(|holds| siblings.view(holds));
    values.extend(typed.iter().map(|view| format!("{{{}}}{}", elements(view), expiry(siblings.until()))));
    match values.is_empty() {
        true if siblings.clock().is_empty() => "nothing".into(),
        true => "no value".into(),
        false => values.join(" and "),
    }
}

fn expiry(until: Option<WallTime>) -> String {
    until.map_or_default(|until| format!(" until {}", virtual_time(until)))
}

fn elements(view: &View) -> String {
    let elements: Vec<String> = match view {
        View::Leaf(_) => shown(view).iter().map(|member| story::shown(member)).collect(),
        View::Map(fields) => fields
            .iter()
            .map(|(name, leaf)| format!("{}={}", story::shown(name), elements(&View::Leaf(leaf.clone()))))
            .collect(),
    };
    elements.join(" ")
}

/// Returns each actor's latest dot, which may belong to a removal, and then the dots of the data, oldest first.
pub fn dots(siblings: &Siblings) -> Vec<Dot> {
    let versions = siblings.versions().iter().map(|version| (version.stamp, version.dot));
    let mut all: Vec<_> =
        versions.chain(siblings.parts().iter().map(|part| (part.stamp, part.dot))).collect();
    all.sort_unstable();
    siblings.clock().entries().iter().copied().chain(all.into_iter().map(|(_, dot)| dot)).collect()
}

/// Returns the data in a message that concerns `key`.
pub fn payload<'a>(message: &'a Message, key: &Bytes) -> Option<&'a Siblings> {
    match message {
        Message::Store { siblings, .. }
        | Message::Hint { siblings, .. }
        | Message::Fetched { held: Held::Siblings(siblings) | Held::Hints(siblings), .. } => Some(siblings),
        Message::Register { ask, .. } => {
            if let RegisterAsk::Accept(state) = &**ask {
                Some(state)
            } else {
                None
            }
        }
        Message::Registered { answer, .. } => {
            if let RegisterAnswer::Holds { state, .. } = &**answer {
                Some(state)
            } else {
                None
            }
        }
        Message::Exchange(page) | Message::Tagged(_, page) => {
            page.entries().iter().find(|(name, _)| name == key).map(|(_, siblings)| &**siblings)
        }
        _ => None,
    }
}

/// Returns the ID of the message's operation and whether the message is a response. The ID is unique only within the
/// node that started the operation.
pub fn operation(message: &Message) -> Option<(OpId, bool)> {
    let op = message.op()?;
    (op != NO_REPLY).then_some((op, message.is_response()))
}

/// Returns the key of a single-key message, or `None` for a response or any other message.
pub fn key(message: &Message) -> Option<&Bytes> {
    match message {
        Message::Forward(forwarding) | Message::ForwardUntil(forwarding, _) => Some(&forwarding.request.key),
        Message::Store { key, .. }
        | Message::Hint { key, .. }
        | Message::Fetch { key, .. }
        | Message::Register { key, .. } => Some(key),
        _ => None,
    }
}

/// Returns whether the message mentions the given key.
pub fn names(message: &Message, name: &Bytes) -> bool {
    match message {
        Message::Exchange(exchange) | Message::Tagged(_, exchange) => match &**exchange {
            Exchange::Keys(page) => page.listing.entries.iter().any(|(key, _)| key == name),
            Exchange::Want { keys, .. } => keys.contains(name),
            Exchange::Content { content, .. }
            | Exchange::ContentWithFloor { content, .. }
            | Exchange::Transferred { page: TransferPage { content, .. }, .. }
            | Exchange::TransferredWithFloor { page: TransferPage { content, .. }, .. } => {
                content.entries.iter().any(|(key, _)| key == name)
            }
            _ => false,
        },
        message => key(message) == Some(name),
    }
}

/// Returns whether the message contains data that the recipient may store.
pub fn carries_data(message: &Message) -> bool {
    match message {
        Message::Forward(_) | Message::ForwardUntil(..) | Message::Store { .. } | Message::Hint { .. } => {
            true
        }
        Message::Fetched { held, .. } => matches!(held, Held::Siblings(_) | Held::Hints(_)),
        Message::Register { ask, .. } => matches!(**ask, RegisterAsk::Accept(_)),
        Message::Registered { answer, .. } => matches!(**answer, RegisterAnswer::Holds { .. }),
        Message::Exchange(exchange) | Message::Tagged(_, exchange) => {
            matches!(**exchange, Exchange::Content { .. } | Exchange::ContentWithFloor { .. })
                || exchange.transferred().is_some()
        }
        _ => false,
    }
}

/// Returns whether nodes send messages of this kind even when the cluster is idle.
pub fn is_routine(message: &Message) -> bool {
    match message {
        Message::Exchange(exchange) => matches!(**exchange, Exchange::Groups { .. }),
        Message::TimeWanted(_) | Message::Time(..) => true,
        message => matches!(message, Message::Gossip(_) | Message::Attested(..) | Message::Notices(_)),
    }
}

/// Returns whether the sender of a message is waiting for the recipient to act on it.
pub fn calls_for_action(message: &Message) -> bool {
    match message {
        Message::Gossip(gossip) | Message::Attested(gossip, _) => gossip.wants_reply,
        // Matching hashes need no reply, and only the recipient can tell whether the hashes match.
        Message::Exchange(_) | Message::Tagged(..) => !is_routine(message),
        Message::LayoutWanted => true,
        message => operation(message).is_some_and(|(_, is_response)| !is_response),
    }
}

/// Describes the expiry of a timer.
pub fn timer(timer: Timer) -> &'static str {
    match timer {
        // These timers fire together.
        Timer::Duplicate
        | Timer::Heartbeat
        | Timer::Sweep
        | Timer::Proposal
        | Timer::Rebuild
        | Timer::Gossip => "it is time to gossip",
        Timer::Layout => "it is time to advance the layout change",
        Timer::Exchange => "it is time to compare hashes with another replica",
        Timer::Surplus => "it is time to remove data that has moved",
        Timer::Expiry => "it is time to delete expired keys",
        Timer::Handoff => "it is time to hand off hints",
        Timer::Scrub => "it is time to check a table",
        Timer::Jobs => "it is time to retry jobs",
        Timer::Reserve => "it is time to reserve disk space",
        Timer::Reclaim => "it is time to free disk space",
        Timer::Count | Timer::Recount => "it is time to compute hashes",
        Timer::Salvage => "it is time to continue a table repair",
        Timer::Probe => "it is time to probe unresponsive nodes",
        Timer::SaveTrees => "it is time to save hashes",
        Timer::Transfer => "it is time to continue a transfer",
        Timer::Tombstones => "it is time to remove tombstones",
        Timer::Op(_) => "an operation times out",
        Timer::Late(_) | Timer::Whole(_) => "a reply is overdue",
    }
}

/// Returns the zero-based index of the node on which an event will occur.
pub fn node(world: &World, event: &Event) -> Option<usize> {
    match *event {
        Event::Deliver { to, .. } | Event::Closed { to, .. } | Event::Garbled { to, .. } => Some(to as usize),
        Event::Start { node }
        | Event::Ready { node, .. }
        | Event::Wake { node, .. }
        | Event::Synced { node, .. }
        | Event::Slice { node, .. }
        | Event::Reboot { node }
        | Event::Maintain { node, .. }
        | Event::Supervise { node, .. } => Some(node as usize),
        Event::Request { client, .. } => {
            let operation = world.history().iter().rev().find(|operation| operation.client == client)?;
            (operation.node as usize).checked_sub(1)
        }
        _ => None,
    }
}

/// Describes a pending event.
pub fn event(world: &World, event: &Event) -> String {
    match event {
        Event::Deliver { from, to, frame, .. } => {
            let (from, to) = (from + 1, to + 1);
            match wire::decode(world.scenario().nodes[0].cluster, frame) {
                Ok((_, frame)) => {
                    let key = key(&frame).map_or_default(|key| format!("{}: ", key.escape_ascii()));
                    format!("n{from} to n{to}: {key}{}", message(&frame))
                }
                Err(error) => format!("n{from} to n{to}: {error}"),
            }
        }
        Event::Request { client, .. } | Event::Answer { client, .. } => {
            let operation = world.history().iter().rev().find(|operation| operation.client == *client);
            let (node, request) = operation.map_or((0, String::new()), |one| (one.node, story::request(one)));
            match event {
                Event::Answer { outcome, .. } => {
                    let outcome = outcome.as_deref().map_or("connection refused".into(), ended);
                    format!("n{node} to c{client}: {request}: {outcome}")
                }
                _ => format!("c{client} to n{node}: {request}"),
            }
        }
        event => narrate::describe(world, event),
    }
}

/// Describes a message without mentioning its sender, recipient or key.
pub fn message(message: &Message) -> String {
    match message {
        Message::Gossip(gossip) | Message::Attested(gossip, _) => news(gossip),
        Message::Stopping => "announces that it is stopping".into(),
        Message::Leavers(_) => "the former members that may still have hints".into(),
        Message::TimeWanted(_) => "asks for the time".into(),
        Message::Time(..) => "tells the time".into(),
        Message::Notices(_) => "notices about scaling".into(),
        Message::LayoutWanted => "asks for the layouts".into(),
        Message::Layouts(history) => format!("the layouts up to version {}", history.id().version),
        Message::Decision(step) => decision(step),
        Message::Forward(forwarding) | Message::ForwardUntil(forwarding, _) => {
            format!("forwards {}", command(&forwarding.request.command))
        }
        Message::Ping(_) => "asks whether its earlier frames have been handled".into(),
        Message::Pong(_) => "has handled the earlier frames".into(),
        Message::DeadlineWanted { .. } => "asks whether the forwarded write is still wanted".into(),
        Message::Forwarded { outcome: Some(outcome), .. } => format!("forwarded: {}", ended(outcome)),
        Message::Forwarded { outcome: None, .. } => "has no record of the forwarded write".into(),
        Message::Store { op, siblings, .. } if *op == NO_REPLY => {
            format!("asks to store {} (no reply needed)", data(siblings))
        }
        Message::Store { siblings, .. } => format!("asks to store {}", data(siblings)),
        Message::Stored { ack, .. } => match ack {
            Some(Ack::InMemory) => "stored in memory",
            Some(Ack::OnDisk | Ack::OnNewDisk) => "stored on disk",
            None => "refuses to store it",
        }
        .into(),
        Message::Hint { target, siblings, .. } => format!("asks to keep {} for {target}", data(siblings)),
        Message::Hinted { durable, .. } => {
            if *durable { "keeps the hint" } else { "refuses the hint" }.into()
        }
        Message::Fetch { digest, .. } => {
            if *digest { "asks for a fingerprint" } else { "asks for the data" }.into()
        }
        Message::Fetched { held, .. } => match held {
            Held::Siblings(siblings) => format!("has {}", data(siblings)),
            Held::Digest(Some(digest)) => format!("has the fingerprint {:08x}", digest >> 96),
            Held::Digest(None) => "has nothing".into(),
            Held::Refused => "refuses the read".into(),
            Held::Hints(siblings) => format!("has a hint containing {}", data(siblings)),
        },
        Message::Register { ask, .. } => match &**ask {
            RegisterAsk::Look => "asks for the data".into(),
            RegisterAsk::Promise(ballot) => format!("asks for a promise{}", for_round(*ballot)),
            RegisterAsk::Accept(state) => {
                format!("asks to accept {}{}", data(state), state.ballot().map_or_default(for_round))
            }
        },
        Message::Registered { answer, .. } => match &**answer {
            RegisterAnswer::Holds { state, is_vote } if *is_vote || state.is_empty() => {
                format!("has accepted {}", data(state))
            }
            RegisterAnswer::Holds { state, .. } => format!("has a copy of {}", data(state)),
            RegisterAnswer::Accepted => "accepts it".into(),
            RegisterAnswer::Refused(ballot) => {
                format!("refuses: promised round {} to {}", ballot.round, ballot.node)
            }
            RegisterAnswer::Unable => "cannot vote now".into(),
        },
        Message::Exchange(exchange) | Message::Tagged(_, exchange) => step_of_repair(exchange).into(),
        Message::List { .. } => "asks for a list of keys".into(),
        Message::Listed { .. } => "the listed keys".into(),
    }
}

/// Describes the outcome of a request.
pub fn ended(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Listed(_) => "the listed keys".into(),
        Outcome::Typed { view: view @ View::Map(_), .. } => format!("found {{{}}}", elements(view)),
        outcome => story::result(&End::from(outcome.clone())),
    }
}

fn command(command: &Command) -> String {
    match command {
        Command::Get { .. } => "a get".into(),
        Command::Put { value, .. } => format!("a put of {}", story::shown(value)),
        Command::Delete { .. } => "a delete".into(),
        Command::Alter(_) => "a getset".into(),
        Command::Edit { edits } => match edits.len() {
            1 => "an edit".to_string(),
            count => format!("{count} edits"),
        },
    }
}

fn step_of_repair(exchange: &Exchange) -> &'static str {
    match exchange {
        Exchange::Groups { .. } | Exchange::Slots(_) | Exchange::Leaves(_) => "compares hashes",
        Exchange::Keys(_) => "lists keys whose data may differ",
        Exchange::Compared { .. } => "asks for more hashes",
        Exchange::More(_) => "asks for more keys",
        Exchange::Want { .. } => "asks for data that differs",
        Exchange::Refetch { .. } => "asks for lost data",
        Exchange::Content { .. } | Exchange::ContentWithFloor { .. } => "returns lost data",
        Exchange::Transfer { .. } => "asks for its missing slots",
        Exchange::Transferred { .. } | Exchange::TransferredWithFloor { .. } => "transfers slots",
        Exchange::Census { .. } => "compares hashes for a sweep",
        Exchange::Agreed { .. } => "confirms equal hashes",
    }
}

fn decision(Decision { next, step, .. }: &Decision) -> String {
    let verb = match step {
        DecisionStep::Ask(Ask::Promise) => "asks for a promise on",
        DecisionStep::Ask(Ask::Accept(_)) => "proposes",
        DecisionStep::Answer(Answer::Promised { accepted: None, .. }) => "promises, with no earlier vote on",
        DecisionStep::Answer(Answer::Promised { .. }) => "promises, with its earlier vote on",
        DecisionStep::Answer(Answer::Accepted { .. }) => "votes for",
        DecisionStep::Answer(Answer::Refused(_)) => "refuses a ballot for",
    };
    format!("{verb} layout {}", next.version)
}

fn news(gossip: &Gossip) -> String {
    let accused: Vec<String> = gossip.accusations.iter().map(|one| one.accused.to_string()).collect();
    let accused =
        if accused.is_empty() { String::new() } else { format!(", suspects {}", accused.join(" ")) };
    let asks = if gossip.wants_reply { " and a request for news" } else { "" };
    format!("news about members{asks}{accused}")
}
