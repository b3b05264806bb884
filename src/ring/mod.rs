//! Layer 1: computes the owners of each key as a pure function of the layout. This module uses consistent hashing with
//! virtual nodes (DeCandia et al., "Dynamo", SOSP 2007, sections 4.2 and 6.2) over fixed slots, as in strategy 3 of
//! that paper.

pub mod history;
pub mod layout;
pub mod owners;
pub mod pins;
pub mod placement;
pub mod preference;
pub mod slots;
pub mod spread;
pub mod strong;
pub mod token;
pub mod trades;
