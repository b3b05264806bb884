//! The engine behind `kvsim debug`: moves through a run in both directions, shows the state at any moment, and changes
//! the future.
//!
//! - A [`session`] is a run that can move to any moment, forwards or backwards. The number of a moment is the number of
//!   events before it.
//! - A [`condition`] is something that becomes true during a run, such as "n2 believes that n5 is down".
//! - [`show`] describes the cluster, a node or a key.
//! - [`compare`] lists the differences between two moments, or between the ends of two runs.
//! - An [`address`] lets other people open a moment.
//! - [`why`] lists the events that led to a state.
//! - [`command`] interprets what the user types.

pub mod address;
pub mod command;
pub mod compare;
pub mod condition;
pub mod session;
pub mod show;
pub mod why;
