//! Layer 2: decides when enough nodes have responded. The logic consists of pure functions modelled on riak_kv's quorum
//! tally (`riak_kv_get_core`, `riak_kv_put_core`). A tally consumes events and reports when the request has succeeded
//! or can no longer succeed.

pub mod ballot;
pub mod need;
pub mod read;
pub mod register;
pub mod tally;
pub mod write;

#[cfg(test)]
mod golden;
