//! Tests for the disk contract and the storage engine. Some tests run on both the simulated disk and the real one.
//! Crash, torn-write and bit-flip tests run on the simulated disk and check the result against a model.

mod amplification;
mod closed;
mod contract;
mod crash;
mod damage;
mod driver;
mod failing;
mod flips;
mod forged;
#[path = "../fuzz/forgery.rs"]
mod forgery;
mod full;
mod history;
mod inspect;
mod kept;
mod large;
mod model;
mod pitfalls;
mod scenario;
