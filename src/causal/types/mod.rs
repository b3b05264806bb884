//! Convergent types. Replicas merge values of these types automatically, so concurrent writes produce no siblings.
//!
//! There are three types: a *counter* that can be incremented and decremented, a *set* in which an addition wins over a
//! concurrent removal, and a *register* that returns the last value written. Almeida, Shoker and Baquero describe these
//! types in "Delta State Replicated Data Types" (2018, section 7). A key can also hold a map, in which each field has
//! one of these types. Every value consists of parts, each with a dot covered by the key's clock. The types differ only
//! in which parts a write replaces. A single commutative, associative and idempotent merge function therefore works for
//! plain siblings and for all of these types.
//!
//! | write | the new part contains | replaced parts, if the coordinator has seen them |
//! |---|---|---|
//! | add a member | the member | parts with the same member |
//! | remove a member | no new part; the clock covers the removal | parts with the same member |
//! | assign | the value | parts of the register |
//! | count | the running total of the actor's increments | the actor's own part |
//! | clear a counter | the total that each actor had reached | the running totals, and any records that the new one supersedes |
//! | set the key's expiry time | the new expiry time | parts with previous expiry times |
//!
//! A part that the coordinator has not seen survives the write. This is why an addition wins over a concurrent removal
//! and why an increment survives a concurrent delete.

pub mod cleared;
pub mod counter;
pub mod edit;
pub mod part;
pub mod view;
