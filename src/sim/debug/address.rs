//! The address of a moment, such as `19; omit; 40:5be1c07a`.
//!
//! An address lists the moments at which the run was changed, each followed by its change, and then the moment itself.
//! The fingerprint after the colon comes from the trace hash. Without it, another build or an edited scenario would
//! silently show a different moment with the same number.

use std::format;
use std::string::String;

use super::session::{Edit, Session};
use crate::sim::world::{Change, World};

/// Returns the address of the current moment.
pub fn of(session: &Session) -> String {
    let edits = session.edits().iter().map(|(at, edit)| match edit {
        Edit::Next(Change::Omit) => format!("{at}; omit; "),
        Edit::Next(Change::Delay(by)) => format!("{at}; delay {}ns; ", by.0),
        Edit::Reseed(salt) => format!("{at}; reseed {salt}; "),
        Edit::Faults { typed, .. } => format!("{at}; fault {typed}; "),
    });
    format!("{}{}:{}", edits.collect::<String>(), session.events(), fingerprint(session.world()))
}

pub fn fingerprint(world: &World) -> String {
    format!("{:08x}", world.trace_hash() >> 32)
}

/// Returns the commands that lead from the beginning of a run to an address.
pub fn commands(address: &str) -> impl Iterator<Item = String> {
    address.split(';').map(str::trim).map(|part| match part.split(' ').next() {
        Some("omit" | "delay" | "fault" | "reseed" | "") => part.into(),
        _ => format!("goto {part}"),
    })
}

/// Returns an argument for a command line. It is in quotes if a shell would otherwise misread it.
pub fn quoted(text: &str) -> String {
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-+:@%".contains(letter));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}
