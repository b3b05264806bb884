//! kvsim: a Dynamo-style replicated key-value store, and the deterministic simulator that tests it.
//!
//! The node core ([`node`]) is a pure state machine that runs unchanged under two drivers. [`sim`] runs a whole cluster
//! in one process, with virtual time and injected faults. [`real`] runs a single node, using TCP, files and fsync. For
//! an introduction, read [`manual::architecture`].
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

// The modules are listed by layer, from lowest to highest. No module imports from a higher layer.
pub mod base;

pub mod causal;
pub mod disk;
pub mod ring;

pub mod member;
pub mod quorum;
pub mod repair;
pub mod storage;

pub mod node;

#[cfg(feature = "std")]
pub mod file;
#[cfg(feature = "real")]
pub mod real;
#[cfg(feature = "sim")]
pub mod sim;

#[cfg(any(feature = "sim", feature = "real"))]
pub mod cli;

pub mod manual;
