//! Drives a [`World`](crate::sim::world::World) from its first event to its verdict.
//!
//! - [`run`] executes the whole sequence: a phase with clients and faults, a calm phase in which the cluster recovers,
//!   and the verdict. [`narrate`] describes a run event by event, and its [`pulse`] reveals an event that never ends.
//! - [`heal`] periodically checks whether the cluster would recover if all faults ended; [`stuck`] explains why a
//!   cluster does not recover.
//! - [`service`] checks that a recovered cluster serves clients through every node, and [`cleanup`] that it frees the
//!   space that it no longer needs. [`rest`] checks that its work ends and its warnings clear. An [`epilogue`] checks
//!   that the cluster and its keys survive further maintenance.
//! - [`twin`] runs two worlds in lockstep to verify determinism; [`difference`] finds the first field in which they
//!   differ.

pub mod casualty;
pub mod cleanup;
pub mod conclude;
pub mod difference;
pub mod epilogue;
pub mod heal;
pub mod narrate;
pub mod operator;
pub mod pulse;
pub mod rest;
pub mod run;
pub mod sequel;
pub mod service;
pub mod simulation;
pub mod stuck;
pub mod twin;
