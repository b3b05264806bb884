//! The `kvnode` commands other than `serve`. These commands start a local test cluster; reconfigure, benchmark and
//! monitor a running cluster; and back up, restore and inspect data directories.

pub mod backup;
pub mod bench;
pub mod cluster;
pub mod data;
pub mod dev;
pub mod findings;
pub mod inquiry;
pub mod remote;
pub mod restore;
pub mod top;
