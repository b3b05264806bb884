//! Multi-node tests on a zero-latency network. Each test controls every frame, sync and timer.

mod boot;
mod bounds;
mod changes;
mod copies;
mod costs;
mod damage;
mod duplicates;
mod formats;
mod forming;
mod hints;
mod knobs;
mod late;
mod lifetime;
mod listing;
mod membership;
mod names;
mod orders;
mod overload;
mod quorum;
mod reads;
mod rebuild;
mod repair;
mod retries;
mod scaling;
mod siblings;
mod silence;
mod stand_in;
#[cfg(feature = "real")]
mod status;
mod strong;
mod sweep;
mod table;
mod transfer;
mod trees;
mod types;
mod zones;
