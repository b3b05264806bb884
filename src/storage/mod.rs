//! Layer 2: a node's storage engine, a log-structured merge tree (O'Neil, Cheng, Gawlick, O'Neil 1996) modelled on
//! LevelDB. The engine knows nothing about the ring or quorums and treats keys and values as opaque bytes.
//!
//! The write path:
//!
//! 1. [`Engine::put`] adds the write to the next frame of the commit log (`wal`) and to the memtable. The write is
//!    visible immediately and becomes durable once [`Engine::durable`] reaches its position.
//! 2. When the memtable is full, it is frozen and its log is closed. A flush job then writes the memtable to level 0 as
//!    a sorted table.
//! 3. Compaction jobs merge level 0 into a base level and push data down from any oversized level
//!    (`compaction/pick.rs`).
//!
//! The manifest alone defines the set of live tables and logs. The engine survives a crash between any two disk
//! operations because it always follows the same order: write the new file, sync it, sync its directory entry, append
//! an edit to the manifest, sync the edit, and only then use the new file and remove the old files. A crash can
//! therefore leave unreferenced files, but never a reference to an incomplete file. Unreferenced files are removed when
//! the store is next opened.
//!
//! Every byte on disk is covered by a checksum, and each checksum is bound to a file and an offset. Data that fails its
//! checksum is never served: a store with a damaged log or manifest cannot be opened, and a read that needs a damaged
//! block fails with a [`ReadError`]. Damage is never reported as "not found".
//!
//! The engine never blocks on background work. It hands syncs and jobs to its driver ([`Engine::poll_sync`],
//! [`Engine::poll_job`]) and receives their results. The simulator can therefore crash a node while syncs and jobs are
//! in progress.

mod cache;
mod compaction;
mod config;
mod engine;
mod error;
mod frame;
mod headroom;
pub mod inspect;
mod job;
mod journal;
mod key;
mod levels;
mod limits;
mod manifest;
mod memtable;
mod reclaim;
mod record;
mod recovery;
mod reserve;
mod statistics;
mod table;
mod tail;
mod wal;

pub use cache::ReadEvents;
pub use config::Config;
pub use engine::ingest::IngestBatch;
pub use engine::scan::OnDamage;
pub use engine::{Engine, JobId, SyncRequest, SyncTicket};
pub use error::{OpenError, Operation, Poisoned, ReadError, RepairError, WriteError};
pub use job::Job;
pub use job::progress::{JobError, JobResult, Progress};
pub use journal::Journal;
pub use limits::{KEY_MAX, VALUE_MAX};
pub use recovery::{Recovery, make_room};
pub use reserve::{FILE as RESERVE, release as release_reserve};
pub use statistics::Statistics;
pub use table::KeyRange;
pub use table::prefetch::ScanSize;
pub use table::suspect::Suspect;
pub use tail::LogTail;
pub use wal::Position;
