//! An address, such as `19; omit; 40:5be1c07a`, identifies a moment in a run.
//!
//! An address lists each change to the run and the moment of that change, and ends with the target moment. The
//! fingerprint after the colon is derived from the trace hash. Without the fingerprint, the same address could silently
//! open a different moment in another build or after the scenario has been edited.

use std::format;
use std::string::String;

use super::session::{Edit, Session};
use crate::sim::world::{Change, World};

/// Returns the address of the current moment.
pub fn of(session: &Session) -> String {
    let edits = session.edits().iter().map(|(at, edit)| format!("{at}; {}; ", command(edit)));
    format!("{}{}:{}", edits.collect::<String>(), session.events(), fingerprint(session.world()))
}

/// Returns the command that makes a change.
pub fn command(edit: &Edit) -> String {
    match edit {
        Edit::Next(Change::Omit) => "omit".into(),
        Edit::Next(Change::Delay(by)) => format!("delay {}ns", by.0),
        Edit::Reseed(salt) => format!("reseed {salt}"),
        Edit::Calm => "calm".into(),
        Edit::Sequel(sequel) => sequel.name().into(),
        Edit::Extend(end) => format!("extend {}ns", end.0),
        Edit::Reboot(node) => format!("reboot n{}", node + 1),
        Edit::Faults { typed, .. } => format!("fault {typed}"),
    }
}

pub fn fingerprint(world: &World) -> String {
    format!("{:08x}", world.trace_hash() >> 32)
}

/// Returns the commands that lead from the start of a run to the moment at `address`.
pub fn commands(address: &str) -> impl Iterator<Item = String> {
    address.split(';').map(str::trim).map(|part| match part.split(' ').next() {
        Some(
            "omit" | "delay" | "fault" | "reseed" | "calm" | "service" | "epilogue" | "extend" | "reboot"
            | "",
        ) => part.into(),
        _ => format!("goto {part}"),
    })
}

/// Quotes a command-line argument if the shell would otherwise misinterpret it.
pub fn quoted(text: &str) -> String {
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-+:@%".contains(letter));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}
