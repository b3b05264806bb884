//! Tests with real `kvnode` processes on this machine, through a Redis client.
//!
//! - `cluster`: three nodes during writes, a kill, a restart and a clean stop, and the clusters of `kvnode dev`.
//! - `locks`: a lock that clients take turns holding while nodes are killed, paused and replaced.
//! - `members`: nodes that join, leave and return without their data while a client writes.
//! - `many_cores`: processes that run several members.
//! - `lost_disk`: a node that starts again with an empty directory.
//! - `duplicate`: a second process with the identity of a running node.
//! - `refusals`: failed starts, which must not change anything.
//! - `knobs`: the consistency options of requests, connections and configuration files. These tests start no processes.
//! - `types`: counters, sets, registers and maps.
//! - `redis`: Redis commands and their replies, listings of keys, and cluster clients.
//! - `large`: values of the largest size that can be configured.
//! - `garbage`: invalid input on both ports.
//! - `crowds`: thousands of connections, and clients that do not read their replies.
//! - `faulty_disk`: a disk that hangs, and a disk that is full.
//! - `admin`: the HTTP port.
//! - `backup`: backups of running nodes, and restoring one node or a whole cluster.
//! - `bench`: the load that `kvnode bench` generates.
//! - `deploy`: the files in the `deploy` directory.
//! - `top`: what `kvnode top` shows.
//! - `strangers`: nodes without the right secret, and clients without a password.
//! - `tls`: clients and tools that use TLS, client certificates, and certificate renewal.
//! - `peer_tls`: nodes that authenticate each other with certificates.

mod admin;
mod backup;
mod bench;
mod cluster;
mod crowds;
mod deploy;
mod duplicate;
mod faulty_disk;
mod garbage;
mod kit;
mod knobs;
mod large;
mod locks;
mod lost_disk;
mod many_cores;
mod members;
mod peer_tls;
mod redis;
mod refusals;
mod strangers;
mod tls;
mod top;
mod types;
