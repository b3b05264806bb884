//! Layer 4: the simulator. It runs a whole cluster in one process, in virtual time, with faults determined by a seed.
//!
//! - [`scenario`]: the specification of a run and its possible verdicts.
//! - [`world`]: the simulated nodes with their disks and clocks, the network, the clients, and a single event queue.
//! - [`judge`]: inspects a world and decides whether the store keeps its promises. The world does not depend on the
//!   judge.
//! - [`drive`]: runs a world to completion, periodically checks that a copy of the world can recover, and finds where
//!   two runs with the same seed diverge.
//! - [`report`]: presents the results in human-readable and machine-readable form.
//! - [`shrink`]: finds the smallest run that fails in the same way as a given run.
//! - [`debug`]: steps forwards and backwards through a run and can alter its course.
//! - [`explain`]: finds the events without which a run would not fail.

pub mod debug;
pub mod drive;
pub mod explain;
pub mod judge;
pub mod report;
pub mod scenario;
pub mod shrink;
pub mod world;
