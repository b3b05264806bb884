//! Ends the process if one event of a run never ends. A thread cannot be stopped, so the run cannot get a verdict.
//!
//! The watchdog counts the processor time of the run's thread, which a busy or suspended machine does not inflate. A
//! simulation never waits, so it can hang only by computing. Without Linux's `/proc`, there is no watchdog.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{eprintln, fs, process, thread};

use super::load::Loaded;
use crate::sim::drive::pulse::Pulse;
use crate::sim::scenario::verdict::Verdict;

/// The processor time that one event may take.
const PATIENCE: Duration = Duration::from_secs(60);
/// The least number of times that the watchdog must find the same event.
const LOOKS: u32 = 60;
/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Calls `run`, which simulates `loaded` with `seed` on this thread.
pub(super) fn watch<T>(loaded: &Loaded, seed: u64, run: impl FnOnce() -> T) -> T {
    let (name, arguments) = (loaded.scenario.name.0.clone(), loaded.arguments(seed));
    let _watching = spawn(PATIENCE, move |event| {
        eprintln!(
            "kvsim: scenario {name}, seed {seed}: event {event} of the run or of a copy has not ended after \
             {PATIENCE:?} of processor time, so a node or the judge is probably in an endless loop\n\n    \
             kvsim run {arguments}"
        );
        process::exit(Verdict::Liveness.exit_code().into());
    });
    run()
}

/// Watches this thread until the result is dropped.
fn spawn(patience: Duration, alarm: impl FnOnce(u64) + Send + 'static) -> Option<Sender<()>> {
    let stat = Path::new("/proc").join(fs::read_link("/proc/thread-self").ok()?).join("stat");
    let (pulse, every) = (Pulse::of_this_thread(), patience / LOOKS);
    let (watching, ended) = mpsc::channel();
    let look = move || {
        let mut tally = Tally::default();
        while ended.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
            match pulse.event().zip(user_time(&stat)) {
                Some((event, time)) if tally.note(event, time, every) >= patience => return alarm(event),
                Some(_) => {}
                None => tally = Tally::default(),
            }
        }
    };
    thread::Builder::new().name("watchdog".into()).spawn(look).ok().map(|_| watching)
}

/// Returns a thread's time in user mode. Its time in the kernel would include swapping.
fn user_time(stat: &Path) -> Option<Duration> {
    let text = fs::read_to_string(stat).ok()?;
    let (_, after_name) = text.rsplit_once(')')?;
    Some(TICK * after_name.split_whitespace().nth(11)?.parse::<u32>().ok()?)
}

/// The processor time spent on the latest event.
#[derive(Default)]
struct Tally {
    event: u64,
    /// The thread's total time at the last look.
    time: Duration,
    spent: Duration,
}

impl Tally {
    /// Returns the time spent on `event`. One look adds at most `most`, because the pause of a virtual machine may be
    /// charged to the thread that was running.
    fn note(&mut self, event: u64, time: Duration, most: Duration) -> Duration {
        let more = time.saturating_sub(self.time).min(most);
        let spent = if event == self.event { self.spent + more } else { Duration::ZERO };
        *self = Tally { event, time, spent };
        spent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starvation_pauses_and_earlier_events_do_not_count() {
        let (mut tally, seconds) = (Tally::default(), Duration::from_secs);
        let looks = [(1, 50), (1, 51), (1, 51), (1, 900), (2, 901)];
        let spent = looks.map(|(event, time)| tally.note(event, seconds(time), seconds(1)).as_secs());
        assert_eq!(spent, [0, 1, 1, 2, 0]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn an_endless_event_raises_the_alarm_only_while_its_thread_runs() {
        let (alarm, alarms) = mpsc::channel();
        let _watching = spawn(TICK * 3, move |event| alarm.send(event).expect("the test waits"));
        let _beat = crate::sim::drive::pulse::Beat::begin(7);
        assert_eq!(alarms.recv_timeout(TICK * 10), Err(RecvTimeoutError::Timeout));
        let began = std::time::Instant::now();
        let mut polls = (0u64..).take_while(|poll| poll % 100_000 > 0 || began.elapsed() < PATIENCE);
        assert_eq!(polls.find_map(|_| alarms.try_recv().ok()), Some(7));
    }
}
