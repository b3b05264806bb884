//! The read-only HTTP port, which operators and their tools use to monitor a node.

pub mod http;
pub mod metrics;
pub mod request;
pub mod snapshot;
pub mod status;
