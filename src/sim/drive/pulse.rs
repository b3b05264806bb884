//! [`Pulse`]: shows other threads which event a thread is simulating, so that they can notice an endless one.
//!
//! The pulse belongs to the thread, so it covers the copies of a world too. No simulation ever reads it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

std::thread_local! {
    static OWN: Pulse = Pulse::default();
}

/// The number of the current event, or zero between events.
#[derive(Clone, Debug, Default)]
pub struct Pulse(Arc<AtomicU64>);

impl Pulse {
    pub fn of_this_thread() -> Pulse {
        OWN.with(Pulse::clone)
    }

    pub fn event(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|&event| event > 0)
    }
}

/// Shows an event in this thread's pulse until it is dropped.
pub struct Beat(());

impl Beat {
    pub fn begin(event: u64) -> Beat {
        OWN.with(|pulse| pulse.0.store(event, Ordering::Relaxed));
        Beat(())
    }
}

impl Drop for Beat {
    fn drop(&mut self) {
        OWN.with(|pulse| pulse.0.store(0, Ordering::Relaxed));
    }
}
