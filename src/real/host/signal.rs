//! The signals that the process handles.

use std::io::Read;
use std::thread;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tracing::{info, warn};

/// Waits for SIGTERM, SIGINT or, if `until_eof` is true, EOF on standard input. The handlers are installed at once,
/// so a signal that arrives before the first poll counts too.
pub fn stop(until_eof: bool) -> impl Future<Output = ()> {
    let (terminate, interrupt) = (of(SignalKind::terminate()), of(SignalKind::interrupt()));
    let eof = end_of_input(until_eof);
    async {
        tokio::select! {
            () = terminate => {}
            () = interrupt => {}
            Ok(()) = eof => {}
        }
    }
}

/// Keeps SIGHUP, which many tools send to request a reload, from killing the process. `kvnode dev` must not call this
/// function: it has to end with its terminal, and its nodes then stop because their input ends.
pub fn survive_hangups() -> std::io::Result<()> {
    let mut hangups = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            info!(
                "ignoring SIGHUP: TLS certificates, keys and authorities are reloaded automatically; all other \
                 settings, including passwords and secrets, need a restart"
            );
        }
    });
    Ok(())
}

/// Keeps SIGXFSZ from killing the process without a word. A write beyond `ulimit -f` then fails, and the node says why.
pub fn survive_large_files() -> std::io::Result<()> {
    // The handler stays installed after its stream is dropped.
    signal(SignalKind::from_raw(Signal::XFSZ.as_raw())).map(drop)
}

fn of(kind: SignalKind) -> impl Future<Output = ()> {
    let stream = signal(kind).inspect_err(|error| warn!("cannot install a signal handler: {error}"));
    async {
        let Ok(mut stream) = stream else { return core::future::pending().await };
        stream.recv().await;
    }
}

/// Uses a separate thread to wait for EOF on standard input. The read cannot be cancelled, so on a runtime thread it
/// would delay process exit.
fn end_of_input(wanted: bool) -> oneshot::Receiver<()> {
    let (ended, end) = oneshot::channel();
    if wanted {
        thread::spawn(move || {
            let mut ignored = [0u8; 64];
            while std::io::stdin().read(&mut ignored).is_ok_and(|bytes| bytes > 0) {}
            let _stopped_otherwise = ended.send(());
        });
    }
    end
}
