//! Layer 0: types shared by all other layers. This layer depends on no other.

pub mod bytes;
pub mod checksum;
pub mod chosen;
pub mod codec;
pub mod few;
pub mod id;
pub mod integers;
pub mod invariant;
pub mod limits;
pub mod map;
pub mod name;
pub mod preload;
pub mod recent;
pub mod rng;
pub mod site;
pub mod sorted;
pub mod sorted_queue;
pub mod time;
