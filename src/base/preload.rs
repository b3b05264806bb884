//! Prefetching without `unsafe`.

/// The size of a CPU cache line on most machines, in bytes.
pub const CACHE_LINE: usize = 64;

/// Loads `values` into the CPU cache before a search. Each step of a search depends on the previous one, so the
/// search would otherwise incur its cache misses one at a time. The loads in this function are independent, so their
/// cache misses overlap.
#[inline]
pub fn preload(values: impl Iterator<Item = u64>) {
    core::hint::black_box(values.fold(0, |all, value| all ^ value));
}
