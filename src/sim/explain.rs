//! Explains why a run fails: which events led to the failure, and which of them were necessary.
//!
//! - [`causes`] finds the cause of each event.
//! - [`words`] provides short descriptions of messages and of a node's data for a key.
//! - [`watched`] detects changes to a node's data.
//! - [`record`] lists what happened to one key during a run.
//! - [`trial`] reruns a failing simulation with an event omitted or delayed, and [`needed`] uses such trials to find
//!   the events on which the failure depends.
//! - [`chances`] finds the steps in which the nodes of a stuck cluster did nothing.
//! - [`outage`] simulates the power failure assumed by a failed audit.
//! - [`diagram`] renders the recorded interactions between clients and nodes as text, and [`drawing`] renders them as
//!   SVG.
//! - [`narrative`] summarises the most important events in prose.
//! - [`explanation`] combines the results into text, a web page or JSON.

mod awaited;
mod beliefs;
pub mod causes;
pub mod chances;
pub mod diagram;
pub mod drawing;
pub mod explanation;
mod files;
mod legend;
mod moves;
pub mod narrative;
pub mod needed;
pub mod outage;
pub mod record;
mod stalls;
pub mod trial;
pub mod watched;
pub mod words;
