//! Compaction drops overwritten and deleted entries and limits the number of tables that a read has to search. `pick`
//! contains a pure function that decides what to compact. `merge` combines the entries of several tables. A
//! [`super::job::Job`] divides this work into short time slices.

pub mod merge;
pub mod pick;
