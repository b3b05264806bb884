//! Layer 4: the real driver. It runs the same core as the simulator, but with real TCP connections, files and syncs.
//!
//! One thread, the [`owner`](host::owner), holds the node and its disk handle. The owner passes one input at a time to
//! the node, as the simulator does. Other tasks and threads supply the inputs and execute the effects:
//!
//! ```text
//! clients --RESP--> client + session --+                  +--> link --frames--> peers
//! peers  --frames--> peer -------------+--> inbox --> owner --> sync (one thread) ---+
//!                                      |                  +--> jobs (two threads) ---+
//!                                      +<-- Synced, JobDone -------------------------+
//! ```
//!
//! [`admin`] exposes the node's state to operators over HTTP.
//!
//! An additional thread closes deleted files ([`close`](host::close)) so that the owner does not wait while the file
//! system frees their blocks.
//!
//! Every queue is bounded. When the inbox is full, clients get an `-OVERLOADED` error, and frames from peers are
//! dropped. The core tolerates dropped frames, just as it tolerates an unreliable network. Sync and job completions are
//! always accepted, because only a few are in progress at any time.

pub mod admin;
pub mod config;
pub mod hex;
pub mod host;
pub mod peers;
pub mod redis;
pub mod tls;
pub mod tools;
