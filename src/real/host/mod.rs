//! A real node's runtime environment: its owner, its threads, and the machine's disk, clocks and sockets.

pub mod backup;
pub mod callers;
pub mod clock;
pub mod close;
pub mod cluster;
pub mod descriptors;
pub mod disk;
pub mod error;
pub mod folder;
pub mod histogram;
pub mod inbox;
pub mod info;
pub mod jobs;
pub mod journal;
pub mod listen;
pub mod member;
pub mod orders;
pub mod owner;
pub mod report;
pub mod serve;
pub mod signal;
pub mod socket;
pub mod strangers;
pub mod sync;
pub mod topology;
pub mod usage;
