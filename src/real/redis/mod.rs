//! The client interface: the Redis protocol, the commands, and the replies.
//!
//! [`resp`] splits the input into words, and [`command`] parses them into an [`action`]. If the action sends requests
//! to the node, [`reply`] turns their outcomes into a reply. A [`session`] performs these steps for one connection but
//! leaves the socket I/O to [`client`]. A multi-step command is a [`task`], which runs in the background.
//!
//! [`table`] lists the commands, and [`commands`] implements them.

pub mod action;
pub mod attempts;
mod budget;
pub mod catalogue;
pub mod chance;
pub mod change;
pub mod client;
pub mod clients;
pub mod command;
pub mod commands;
pub mod condition;
pub mod dealer;
pub mod decimal;
pub mod deferred;
pub mod dump;
pub mod form;
pub mod full_reply;
pub mod glob;
pub mod handle;
pub mod held;
pub mod info;
pub mod inline;
pub mod keys;
pub mod kv;
pub mod lifetime;
pub mod one_key;
pub mod options;
pub mod overwrite;
pub mod parameters;
pub mod peek;
pub mod pending;
pub mod perform;
pub mod process;
pub mod replace;
pub mod reply;
pub mod resp;
pub mod scan;
pub mod script;
pub mod server;
pub mod session;
pub mod shape;
pub mod spec;
pub mod table;
pub mod task;
pub mod traffic;
pub mod transaction;
pub mod turns;
pub mod users;
pub mod view;
pub mod waves;
pub mod word;
