//! Layer 1: causality. Determines which versions of a value supersede others.

pub mod ballot;
pub mod clock;
pub mod context;
pub mod done;
pub mod dot;
pub mod lifetime;
pub mod register;
pub mod renumber;
pub mod siblings;
pub mod types;
