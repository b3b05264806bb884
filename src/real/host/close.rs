//! Closes deleted files on a separate thread.
//!
//! When the last descriptor for a deleted file is closed, the file system frees the file's blocks. On ext4, that can
//! take up to 14 ms for an 8 MiB log or table, and a compaction can delete a dozen such files in one go while writes
//! wait. The caller therefore only unlinks the file, which takes a tenth of a millisecond, and lets a background thread
//! close the descriptor. A crash between the two steps is harmless, because the file system frees unlinked files during
//! recovery.

use std::io;
use std::sync::mpsc::{self, Sender, SyncSender};
use std::thread;

/// The maximum number of files waiting to be closed. At this limit, the caller blocks. Each file ties up a descriptor,
/// and many systems allow only about a thousand descriptors per process.
const WAITING_MAX: usize = 128;

enum Task<T> {
    Close(T),
    /// A request for notification once all previously submitted files are closed.
    Tell(Sender<()>),
}

/// A handle to the thread that closes files. Dropping the handle blocks until all files are closed.
#[derive(Debug)]
pub struct Closer<T: Send + 'static>(SyncSender<Task<T>>);

impl<T: Send + 'static> Closer<T> {
    pub fn spawn() -> io::Result<Closer<T>> {
        let (sender, tasks) = mpsc::sync_channel(WAITING_MAX);
        thread::Builder::new().name("close".into()).spawn(move || {
            for task in tasks {
                match task {
                    Task::Close(file) => drop(file),
                    Task::Tell(waiter) => drop(waiter.send(())),
                }
            }
        })?;
        Ok(Closer(sender))
    }

    /// Passes `file` to the thread, which closes it.
    pub fn close(&self, file: T) {
        let _closed = self.0.send(Task::Close(file));
    }

    /// Waits until all files passed to `close` so far are closed.
    pub fn wait(&self) {
        let (sender, told) = mpsc::channel();
        if self.0.send(Task::Tell(sender)).is_ok() {
            let _told = told.recv();
        }
    }
}

impl<T: Send + 'static> Drop for Closer<T> {
    fn drop(&mut self) {
        self.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread::ThreadId;
    use std::time::Duration;
    use std::vec::Vec;

    /// A file that is slow to close and reports which thread closed it. It stays open while the second channel does.
    struct Slow(Sender<ThreadId>, mpsc::Receiver<()>);

    impl Drop for Slow {
        fn drop(&mut self) {
            let _released = self.1.recv_timeout(Duration::from_secs(30));
            thread::sleep(Duration::from_millis(20));
            let _said = self.0.send(thread::current().id());
        }
    }

    #[test]
    fn wait_blocks_until_the_thread_has_closed_all_files() {
        let (sender, dropped) = mpsc::channel();
        let closer = Closer::spawn().expect("the thread starts");
        let close = || {
            let (hold, held) = mpsc::channel();
            closer.close(Slow(sender.clone(), held));
            hold
        };
        let holds = [close(), close(), close()];
        assert!(dropped.try_recv().is_err(), "the caller should not close the files itself");
        drop(holds);
        closer.wait();
        let mut by: Vec<ThreadId> = dropped.try_iter().collect();
        assert_eq!(by.len(), 3);
        drop(close());
        drop(closer);
        by.extend(dropped.try_iter());
        assert_eq!(by.len(), 4, "dropping the closer should block until all files are closed");
        assert!(by.iter().all(|id| *id != thread::current().id()));
    }
}
