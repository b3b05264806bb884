//! Explains why a run fails: which events led to the failure, and which of them were necessary for it.
//!
//! - [`causes`] finds the event that caused each event.
//! - [`words`] describes messages, and the data that a node has for a key, in a few words.
//! - [`watched`] detects changes to the data of a node.
//! - [`record`] lists what happened to one key during a run.
//! - [`trial`] reruns a failing simulation with an event left out or delayed, and [`needed`] uses such trials to find
//!   the events on which the failure depends.
//! - [`diagram`] shows the listed events between clients and nodes as text, and [`drawing`] shows them as SVG.
//! - [`narrative`] tells the most important of these events in sentences.
//! - [`explanation`] puts all of this together, as text, as a page, or as JSON.

pub mod causes;
pub mod diagram;
pub mod drawing;
pub mod explanation;
pub mod narrative;
pub mod needed;
pub mod record;
pub mod trial;
pub mod watched;
pub mod words;
