//! Tests with several nodes on a network without latency. Each test controls every frame, sync and timer.

mod boot;
mod bounds;
mod changes;
mod costs;
mod damage;
mod hints;
mod knobs;
mod lifetime;
mod listing;
mod membership;
mod names;
mod overload;
mod quorum;
mod reads;
mod rebuild;
mod repair;
mod retries;
mod siblings;
mod silence;
mod stand_in;
mod sweep;
mod table;
mod transfer;
mod trees;
mod types;
mod zones;
