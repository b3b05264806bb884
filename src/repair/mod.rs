//! Layer 2: repair of replicas. Hints carry writes to replicas that were unavailable, Merkle trees find all other
//! differences, and a refetch restores data that a disk has lost.

pub mod compare;
pub mod exchange;
pub mod hint;
pub mod merkle;
pub mod page;
pub mod refetch;
pub mod wanted;
