//! Layer 2: cluster membership and failure detection.

pub mod belief;
pub mod departed;
pub mod detector;
pub mod gossip;
pub mod health;
pub mod keepers;
pub mod links;
pub mod load;
pub mod meter;
pub mod neighbours;
pub mod notices;
pub mod roster;
pub mod rumour;
pub mod view;

#[cfg(test)]
mod party_tests;
