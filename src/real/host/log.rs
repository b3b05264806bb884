//! [`LogWriter`]: keeps a node running while its log cannot be written.
//!
//! Standard error may be a full pipe, or a file on the disk whose stall the node is about to report. A separate thread
//! therefore writes the lines. The caller waits briefly for each line, so that lines are neither reordered with other
//! output nor lost when the process exits. Once a line is late, no caller waits until the thread has caught up.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::time::{Duration, Instant};
use std::vec::Vec;
use std::{format, thread};

const PATIENCE: Duration = Duration::from_millis(100);
const EXIT_PATIENCE: Duration = Duration::from_secs(5);
/// The number of lines that may wait. Further lines are dropped and counted.
const QUEUED_MAX: usize = 1_024;

/// A line of the log. Dropping the sender tells the caller that the line has been written.
type QueuedLine = (Vec<u8>, Sender<()>);

#[derive(Debug)]
pub struct LogWriter {
    lines: SyncSender<QueuedLine>,
    arrears: Arc<Arrears>,
}

#[derive(Debug, Default)]
struct Arrears {
    is_late: AtomicBool,
    dropped: AtomicU64,
}

impl LogWriter {
    pub fn spawn(sink: impl Write + Send + 'static) -> io::Result<LogWriter> {
        let (lines, queued) = mpsc::sync_channel(QUEUED_MAX);
        let arrears = Arc::new(Arrears::default());
        let shared = arrears.clone();
        thread::Builder::new().name("log".into()).spawn(move || drain(&queued, sink, &shared))?;
        Ok(LogWriter { lines, arrears })
    }

    /// Gives the queued lines a last chance before the process exits.
    pub fn finish(&self) {
        let began = Instant::now();
        while self.arrears.is_late.load(Ordering::Relaxed) && began.elapsed() < EXIT_PATIENCE {
            thread::sleep(PATIENCE);
        }
    }
}

/// Writes the queued lines. Errors are ignored, because there is nowhere to report them.
fn drain(queued: &Receiver<QueuedLine>, mut sink: impl Write, arrears: &Arrears) {
    while let Ok(first) = queued.recv() {
        for (line, _written) in [first].into_iter().chain(queued.try_iter()) {
            let _unreported = sink.write_all(&line);
        }
        let dropped = arrears.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            let notice = format!("WARN {dropped} log lines were dropped while standard error was blocked\n");
            let _unreported = sink.write_all(notice.as_bytes());
        }
        arrears.is_late.store(false, Ordering::Relaxed);
    }
}

impl Write for &LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (written, is_written) = mpsc::channel();
        if self.lines.try_send((line.to_vec(), written)).is_err() {
            self.arrears.dropped.fetch_add(1, Ordering::Relaxed);
        } else if !self.arrears.is_late.load(Ordering::Relaxed)
            && is_written.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout)
        {
            self.arrears.is_late.store(true, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::string::String;

    use super::*;

    #[test]
    fn a_full_pipe_blocks_no_caller_and_the_dropped_lines_are_counted() {
        const LINES: usize = 4 * QUEUED_MAX;
        let (reader, writer) = io::pipe().expect("a pipe");
        let log = LogWriter::spawn(writer).expect("a thread");
        for number in 0..LINES {
            (&log).write_all(format!("{number:01000}\n").as_bytes()).expect("it never fails");
        }
        drop(log);
        let lines: Vec<String> = BufReader::new(reader).lines().map_while(Result::ok).collect();
        let (notices, kept): (Vec<_>, Vec<_>) = lines.iter().partition(|line| line.starts_with("WARN"));
        let dropped = notices.iter().filter_map(|line| line.split(' ').nth(1)?.parse::<usize>().ok());
        assert!(kept.is_sorted() && (QUEUED_MAX..LINES).contains(&kept.len()), "{}", kept.len());
        assert_eq!(kept.len() + dropped.sum::<usize>(), LINES);
    }
}
