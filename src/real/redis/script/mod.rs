//! Lua scripts (`EVAL`). A script can access a single key, which must be a [register](crate::causal::register). The
//! script runs on a copy of the value, and its changes are committed atomically, provided that the register is still at
//! the revision that the script saw. If another client has modified the register in the meantime, the script is rerun.
//! Either all of a script's changes take effect or none do, and no other client sees an intermediate state.

pub mod json;
pub mod lua;
pub mod pattern;
pub mod random;
pub mod scripts;
pub mod work;
