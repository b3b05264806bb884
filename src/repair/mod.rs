//! Layer 2: replica repair. Hints deliver writes to replicas that were unavailable, Merkle trees find all other
//! differences, and a refetch restores data lost from a disk.

pub mod allowance;
pub mod compare;
pub mod exchange;
pub mod hint;
pub mod merkle;
pub mod page;
pub mod page_floor;
pub mod refetch;
pub mod wanted;
