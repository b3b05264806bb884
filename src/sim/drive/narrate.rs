//! Narrates a run event by event, so that a reader can follow a single request or node.
//!
//! Each event gets one line, which shows its number, time and kind, followed by the node, client or fault involved. For
//! a frame delivery, the line also shows the message. The line is written before the event is processed. Narration does
//! not affect the run.
//!
//! ```text
//! #1207 2.001334518s deliver n3 -> n1 Stored { op: OpId(12), ack: Some(OnDisk), beside: None }
//! ```

use std::format;
use std::string::String;

use crate::base::id::ClusterId;
use crate::node::wire;
use crate::sim::world::World;
use crate::sim::world::event::Event;

/// Returns the line that describes the next event, or `None` if no events remain.
pub fn next(world: &World) -> Option<String> {
    let (at, event) = world.next_event()?;
    Some(format!("#{} {at} {}", world.events() + 1, describe(world, event)))
}

/// Describes a pending event, without its number and time.
pub fn describe(world: &World, event: &Event) -> String {
    let (kind, whom) = event.label();
    let cluster = world.scenario().nodes[0].cluster;
    let operation = |ordinal| match &world.clients[whom as usize].open {
        Some(open) if open.ordinal == ordinal => format!("(op {})", open.index + 1),
        _ => "(an abandoned operation)".into(),
    };
    match event {
        Event::Deliver { from, to, frame, .. } | Event::Garbled { from, to, frame, .. } => {
            format!("{kind} n{} -> n{} {}", from + 1, to + 1, message(cluster, frame))
        }
        Event::Closed { from, to } => format!("{kind} n{} -> n{}", from + 1, to + 1),
        Event::Start { .. }
        | Event::Ready { .. }
        | Event::Wake { .. }
        | Event::Supervise { .. }
        | Event::Reboot { .. } => {
            format!("{kind} n{}", whom + 1)
        }
        Event::Maintain { work, .. } => format!("{kind} n{} {}", whom + 1, work.told()),
        Event::Synced { sync, .. } => format!("{kind} n{} sync {sync}", whom + 1),
        Event::Slice { job, .. } => format!("{kind} n{} {job:?}", whom + 1),
        Event::Issue { .. } | Event::Impatience { .. } => format!("{kind} client {whom}"),
        Event::List => "list keys".into(),
        Event::Request { ordinal, .. } => format!("{kind} client {whom} {}", operation(*ordinal)),
        Event::Answer { ordinal, outcome, .. } => match outcome {
            Some(outcome) => format!("{kind} client {whom} {} {outcome:?}", operation(*ordinal)),
            None => format!("{kind} client {whom} {} connection refused", operation(*ordinal)),
        },
        Event::Fault { index }
        | Event::Aim { index }
        | Event::Strike { index }
        | Event::Order { index }
        | Event::Heal { index }
        | Event::Copy { index } => {
            format!("{kind} {index} {}", world.faults()[*index].action.kind())
        }
        Event::Calm => kind.into(),
    }
}

fn message(cluster: ClusterId, frame: &[u8]) -> String {
    match wire::decode(cluster, frame) {
        Ok((_, message)) => format!("{message:?}"),
        Err(error) => format!("{} bytes: {error}", frame.len()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::vec::Vec;

    use super::*;
    use crate::sim::drive::run::{run, run_told};
    use crate::sim::scenario::Scenario;

    #[test]
    fn narration_describes_every_event_and_does_not_change_the_run() {
        let text = "[cluster]\nnodes = 3\n[run]\nduration = \"3s\"\n[network]\nloss = \"1%\"\n[clients]\ncount = 2\n\
                    [[fault]]\ncrash = { at = \"1s\", for = \"500ms\", node = \"n2\" }\n";
        let scenario = Arc::new(Scenario::read(text, "told").expect("a scenario"));
        let plain = run(scenario.clone(), 7, false, &mut |_| {});
        let mut lines = Vec::new();
        let told = run_told(scenario, 7, false, &mut |_| {}, &mut |world| lines.extend(next(world)));
        assert_eq!(
            (plain.world.trace_hash(), plain.state_hash()),
            (told.world.trace_hash(), told.state_hash())
        );
        assert_eq!(lines.len() as u64, told.world.events());
        for (index, line) in lines.iter().enumerate() {
            assert!(line.starts_with(&format!("#{} ", index + 1)), "{line}");
        }
        for words in
            [" start n1", " -> n2 Gossip(", " fault 0 crash", " heal 0 crash", " answer client ", " calm"]
        {
            assert!(lines.iter().any(|line| line.contains(words)), "{words}");
        }
    }
}
