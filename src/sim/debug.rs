//! The engine behind `kvsim debug`. It steps forwards and backwards through a run, shows the state at any moment, and
//! alters what happens next.
//!
//! - A [`session`] is a run that can seek forwards or backwards to any moment. A moment is identified by the number of
//!   events that precede it.
//! - A [`condition`] is a predicate that becomes true during a run, such as "n2 believes that n5 is down".
//! - [`show`] describes the cluster, a node or a key.
//! - [`compare`] lists the differences between two moments, or between the final states of two runs.
//! - An [`address`] identifies a moment so that it can be shared.
//! - [`why`] lists the events that led to a state.
//! - [`data`] gives the same answers as JSON.
//! - [`command`] interprets user input, and [`complete`] suggests its next word.

use std::string::String;

use serde_json::Value;

pub mod address;
pub mod command;
pub mod compare;
pub mod complete;
pub mod condition;
pub mod data;
pub mod session;
pub mod show;
pub mod why;

/// The answer to a command, for people and for scripts.
#[derive(Debug, Default)]
pub struct Reply {
    pub text: String,
    pub data: Value,
}
