//! Transparent huge pages, which a node does not use.
//!
//! The allocator requests them because they save a few percent of CPU time. However, the first access to such a page
//! waits until the kernel has found and cleared 2 MiB. That can take milliseconds, during which the node serves no
//! requests. Redis disables huge pages too.

/// The allocator's own setting. If an operator has set it, it decides.
#[cfg(target_os = "linux")]
const SETTING: &str = "MIMALLOC_ALLOW_THP";

/// Disables transparent huge pages for this process.
pub fn disable() {
    #[cfg(target_os = "linux")]
    if std::env::var_os(SETTING).is_none()
        && let Err(error) = rustix::thread::disable_transparent_huge_pages(true)
    {
        tracing::debug!("cannot disable transparent huge pages: {error}");
    }
}
