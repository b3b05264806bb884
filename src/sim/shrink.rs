//! Finds the smallest run that fails in the same way as a given run.
//!
//! - A [`failure`] identifies what is wrong with a run. The shrinker accepts a smaller run only if it reproduces the
//!   same failure.
//! - [`listing`] converts a run into a [`plan`]: a scenario without random clients or faults. A plan lists every
//!   operation and every fault so that the shrinker can remove each one individually.
//! - [`counts`] restates percentages and percentiles so that they keep their meaning in a short run.
//! - If a failure needs a whole [`load`], the plan keeps its client groups, and the shrinker lightens them.
//! - [`rewrite`] simplifies a plan as a whole, for example by shortening pauses or removing nodes.
//! - [`focus`] proposes plans that keep only a few operations, and [`variants`] proposes random plans.
//! - An [`attempt`] runs a smaller plan, and the [`shrinker`] keeps trying until no smaller plan reproduces the
//!   failure. [`haste`] ends each run as soon as its result is clear.
//!
//! A plan also records the run's [timing](crate::sim::world::timing), so the remaining frames keep their latencies when
//! operations are removed.

pub mod attempt;
pub mod counts;
pub mod failure;
pub mod faults;
pub mod focus;
pub mod haste;
pub mod listing;
pub mod load;
pub mod plan;
pub mod rewrite;
pub mod shrinker;
pub mod variants;
