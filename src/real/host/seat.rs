//! [`Seat`]: the runtime on which a member runs, and the two threads that take turns driving it.
//!
//! The *member* thread normally drives the runtime. A task may ask this thread to leave the runtime and make a blocking
//! call (an *errand*), which saves the cost of waking another thread and being woken by it. No task runs in the
//! meantime. If the call does not return promptly, the *deputy* thread drives the runtime until it does. The Go runtime
//! handles system calls in the same way.

use std::boxed::Box;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;

/// How often the deputy checks on the member thread while there are errands. The deputy takes over if it finds the same
/// errand in progress twice in a row, so tasks are held up for at most twice this time.
const PATIENCE: Duration = Duration::from_millis(4);
/// The usual stack size of a main thread. Lua scripts run on the runtime's blocking threads and may recurse deeply.
const STACK_BYTES: usize = 8 << 20;

type Errand = Box<dyn FnOnce() + Send>;

/// A handle to a member's runtime. The runtime shuts down when the last handle is dropped.
#[derive(Clone, Debug)]
pub struct Seat {
    pub runtime: Handle,
    pub idle: Arc<Idle>,
    errands: UnboundedSender<Errand>,
}

/// The time in which no thread has run the tasks, because the runtime was waiting for events or for an errand. Tokio's
/// own busy time is of no use here: it omits all work that is followed by an errand instead of a wait for events.
#[derive(Debug, Default)]
pub struct Idle {
    since: Mutex<Option<Instant>>,
    nanos: AtomicU64,
}

impl Idle {
    /// Returns the total length of the idle periods that have ended.
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Ordering::Relaxed))
    }

    fn begin(&self) {
        self.since.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_with(Instant::now);
    }

    fn end(&self) {
        if let Some(since) = self.since.lock().unwrap_or_else(PoisonError::into_inner).take() {
            self.nanos.fetch_add(since.elapsed().as_nanos() as u64, Ordering::Relaxed);
        }
    }
}

impl Seat {
    /// Creates a runtime and starts its threads.
    pub fn spawn() -> io::Result<Seat> {
        let idle = Arc::new(Idle::default());
        let (parked, unparked) = (idle.clone(), idle.clone());
        let runtime = Builder::new_current_thread()
            .enable_all()
            .thread_stack_size(STACK_BYTES)
            .on_thread_park(move || parked.begin())
            .on_thread_unpark(move || unparked.end())
            .build()?;
        let (errands, queued) = unbounded_channel();
        let seat = Seat { runtime: runtime.handle().clone(), idle: idle.clone(), errands };
        let (report, started) = mpsc::channel();
        thread_named("member").spawn(move || {
            let (is_away, watched) = watch::channel(false);
            thread::scope(|scope| {
                match thread_named("deputy").spawn_scoped(scope, || stand_by(&runtime, &idle, watched)) {
                    Ok(deputy) => {
                        drop(report);
                        drive(&runtime, &idle, queued, is_away, deputy.thread());
                    }
                    Err(error) => drop(report.send(error)),
                }
            });
            // Connection attempts to unresponsive peers must not delay the shutdown.
            runtime.shutdown_background();
        })?;
        started.recv().map_or(Ok(seat), Err)
    }

    /// Makes a blocking call on the member thread, after the tasks that are ready have had their turn.
    pub fn run_errand(&self, errand: impl FnOnce() + Send + 'static) {
        // The send fails only if the member thread has panicked, in which case the runtime is shutting down.
        let _died = self.errands.send(Box::new(errand));
    }
}

fn thread_named(name: &str) -> thread::Builder {
    thread::Builder::new().name(name.into()).stack_size(STACK_BYTES)
}

/// The member thread: drives the runtime, and leaves it for each errand.
fn drive(
    runtime: &Runtime,
    idle: &Idle,
    mut errands: UnboundedReceiver<Errand>,
    is_away: watch::Sender<bool>,
    deputy: &Thread,
) {
    while let Some(errand) = runtime.block_on(errands.recv()) {
        idle.begin();
        is_away.send_replace(true);
        // `unpark` is cheap if errands are frequent, because the deputy is then asleep rather than parked.
        deputy.unpark();
        if catch_unwind(AssertUnwindSafe(errand)).is_err() {
            break;
        }
        idle.end();
        is_away.send_replace(false);
    }
    drop(is_away);
    deputy.unpark();
}

/// The deputy thread: drives the runtime during slow errands. Returns once the member thread has stopped driving.
fn stand_by(runtime: &Runtime, idle: &Idle, mut is_away: watch::Receiver<bool>) {
    loop {
        // A task that ran on this thread may have consumed the wake-up, so the deputy checks before it parks.
        if is_away.has_changed().is_ok_and(|has_changed| !has_changed) && !*is_away.borrow() {
            thread::park();
        }
        let was_away = *is_away.borrow_and_update();
        thread::sleep(PATIENCE);
        match is_away.has_changed() {
            Ok(false) if was_away => {
                idle.end();
                drop(runtime.block_on(is_away.changed()));
            }
            Ok(_) => {}
            Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    /// Returns the name of the thread on which the seat runs a new task.
    fn driver(seat: &Seat) -> Option<std::string::String> {
        let (sender, name) = mpsc::channel();
        seat.runtime.spawn(async move { sender.send(thread::current().name().map(Into::into)) });
        name.recv_timeout(LONG).ok().flatten()
    }

    #[test]
    fn the_deputy_runs_the_tasks_until_a_slow_errand_ends() {
        let seat = Seat::spawn().expect("two threads");
        for _ in 0..20 {
            let ((began, has_begun), (end, ended)) = (mpsc::channel(), mpsc::channel::<()>());
            seat.run_errand(|| {});
            seat.run_errand(move || began.send(()).map_or((), |()| ended.recv().unwrap_or(())));
            has_begun.recv_timeout(LONG).expect("the errand begins");
            assert_eq!(driver(&seat).as_deref(), Some("deputy"));
            drop(end);
            let since = std::time::Instant::now();
            while driver(&seat).as_deref() != Some("member") {
                assert!(since.elapsed() < LONG, "the member thread never returns");
            }
        }
    }

    #[test]
    fn work_before_an_errand_counts_as_busy_and_the_errand_itself_as_idle() {
        const SPAN: Duration = Duration::from_millis(50);
        let (began, seat) = (Instant::now(), Seat::spawn().expect("two threads"));
        let (own, (end, ended)) = (seat.clone(), mpsc::channel());
        seat.runtime.spawn(async move {
            thread::sleep(SPAN);
            own.run_errand(|| thread::sleep(2 * SPAN));
            own.run_errand(move || end.send(()).unwrap_or(()));
        });
        ended.recv_timeout(LONG).expect("both errands run");
        assert!(driver(&seat).is_some());
        let (idle, all) = (seat.idle.total(), began.elapsed());
        assert!(idle >= SPAN && all - idle >= SPAN, "idle for {idle:?} of {all:?}");
    }

    #[test]
    fn the_tasks_are_dropped_with_the_seat_or_if_an_errand_panics() {
        for panics in [false, true] {
            let mut seat = Some(Seat::spawn().expect("two threads"));
            let (held, dropped) = mpsc::channel::<()>();
            seat.as_ref().expect("a seat").runtime.spawn(async move {
                let _held = held;
                core::future::pending::<()>().await;
            });
            match &seat {
                Some(seat) if panics => seat.run_errand(|| std::panic::resume_unwind(Box::new(()))),
                _ => drop(seat.take()),
            }
            assert_eq!(dropped.recv_timeout(LONG), Err(mpsc::RecvTimeoutError::Disconnected));
        }
    }
}
