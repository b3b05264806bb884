//! [`Renewed`]: TLS settings that are reloaded when their files change.

use std::boxed::Box;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::string::ToString;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::server::Acceptor;
use tracing::{info, warn};

use crate::real::host::socket::Stream;
use crate::real::host::strangers::network_of;
use crate::real::tls::pem::{Credentials, Files, PemError};
use crate::real::tls::transport::Transport;

/// The minimum interval between checks for file changes.
const RELOAD_EVERY: Duration = Duration::from_secs(1);

/// The TLS settings of a port.
pub trait Settings: Sized + Send + 'static {
    /// The name used in log messages for the parties that connect to the port.
    const OTHERS: &str;

    /// Returns new settings that reflect the changed files.
    fn renew(&self, content: &Credentials) -> Result<Self, PemError>;

    /// Returns the settings for incoming connections.
    fn accepting(&self) -> Arc<ServerConfig>;
}

/// A handle to the current settings. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Renewed<S> {
    loaded: Arc<Mutex<Loaded<S>>>,
    /// A queue for each network with handshakes in progress. Only the first handshake of a queue waits for `loaded`, so
    /// a flood from one network does not hold up the others.
    queues: Arc<Mutex<BTreeMap<IpAddr, Weak<Mutex<()>>>>>,
}

impl<S: Settings> Renewed<S> {
    /// Reads the files and passes their contents to `derive` to produce the initial settings.
    pub fn new(
        files: Files,
        derive: impl FnOnce(&Credentials) -> Result<S, PemError>,
    ) -> Result<Renewed<S>, PemError> {
        let content = files.read()?;
        let settings = derive(&content)?;
        content.warn_if_outdated(S::OTHERS);
        let loaded = Loaded {
            files,
            seen: Instant::now(),
            settings,
            content: Ok(content.clone()),
            in_use: content,
            is_deferred: false,
        };
        Ok(Renewed { loaded: Arc::new(Mutex::new(loaded)), queues: Arc::default() })
    }

    /// Calls `work` with the current settings.
    ///
    /// Both the file I/O and `work` run on a separate thread, because an RSA signature takes about a millisecond. The
    /// lock serialises callers, so a flood of handshakes occupies at most one core.
    pub async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&S) -> T + Send + 'static,
    ) -> io::Result<T> {
        let mut loaded = self.loaded.clone().lock_owned().await;
        Ok(spawn_blocking(move || work(loaded.settings())).await?)
    }

    /// Returns the [expiry](Credentials::expiry) of the certificate that a new connection would receive.
    pub async fn expiry(&self) -> Option<u64> {
        let mut loaded = self.loaded.clone().lock_owned().await;
        let look = move || {
            // Without new connections, nothing else would notice a renewal.
            loaded.settings();
            loaded.in_use.expiry()
        };
        spawn_blocking(look).await.ok()?
    }

    /// Completes the handshake initiated by the other end.
    pub async fn accept(&self, stream: Stream) -> io::Result<Transport> {
        let network = network_of(stream.peer_addr()?.ip());
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let handshake = self.in_turn(network, |settings| hello.into_stream(settings.accepting())).await?;
        Ok(Transport::Tls(Box::new(handshake.await?.into())))
    }

    /// Like [`Renewed::with`], but first waits for the earlier calls on behalf of `network`.
    async fn in_turn<T: Send + 'static>(
        &self,
        network: IpAddr,
        work: impl FnOnce(&S) -> T + Send + 'static,
    ) -> io::Result<T> {
        let mut queues = self.queues.lock().await;
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = queues.get(&network).and_then(Weak::upgrade).unwrap_or_default();
        queues.insert(network, Arc::downgrade(&queue));
        drop(queues);
        let _first = queue.lock().await;
        self.with(work).await
    }
}

/// The TLS settings in use, and the files they were loaded from.
#[derive(Debug)]
struct Loaded<S> {
    files: Files,
    /// When the files were last read.
    seen: Instant,
    /// The contents of the files as of the last read. If these contents are unusable, `settings` still reflects the
    /// previous ones.
    content: Result<Credentials, PemError>,
    settings: S,
    /// The contents from which `settings` was derived.
    in_use: Credentials,
    /// Whether `content` was put aside because of its dates. It may become valid without changing.
    is_deferred: bool,
}

impl<S: Settings> Loaded<S> {
    /// Returns the settings for a new connection. Rereads the files unless they were read recently.
    fn settings(&mut self) -> &S {
        if self.seen.elapsed() >= RELOAD_EVERY {
            self.seen = Instant::now();
            self.reload();
        }
        &self.settings
    }

    /// Replaces the settings if the files have changed. Warns only once if the new files cannot be used.
    fn reload(&mut self) {
        let content = self.files.read();
        let has_changed = content != self.content;
        if !has_changed && !self.is_deferred {
            return;
        }
        self.content = content;
        // If the certificate in use is outdated too, there is nothing to protect, and new authorities must still apply.
        let outdated = self.content.as_ref().ok().and_then(Credentials::outdated);
        let outdated = outdated.filter(|_| self.in_use.outdated().is_none());
        self.is_deferred = outdated.is_some();
        let content = self.content.clone();
        let renewed = match outdated {
            Some(why) => Err(why),
            None => content.and_then(|content| self.adopt(content)).map_err(|error| error.to_string()),
        };
        match renewed {
            Ok(()) => {
                let file = self.files.certificate.display();
                info!("new {} will receive the updated certificate from {file}", S::OTHERS);
                self.in_use.warn_if_outdated(S::OTHERS);
            }
            Err(why) if has_changed || !self.is_deferred => {
                warn!("{} will keep receiving the previous certificate: {why}", S::OTHERS);
                self.reload_authorities();
            }
            Err(_) => {}
        }
    }

    /// Combines the authorities on disk with the certificate in use. An authority may have been removed because its key
    /// has leaked, so that must not wait for a better certificate.
    fn reload_authorities(&mut self) {
        let mixed = self.content.clone().map(|content| self.in_use.with_authorities_of(content));
        if mixed.as_ref() == Ok(&self.in_use) || !self.in_use.has_authorities() {
            return;
        }
        match mixed.and_then(|mixed| self.adopt(mixed)) {
            Ok(()) => info!("the updated authorities apply to new {}", S::OTHERS),
            Err(error) => warn!("the previous authorities still apply to {}: {error}", S::OTHERS),
        }
    }

    fn adopt(&mut self, content: Credentials) -> Result<(), PemError> {
        (self.settings, self.in_use) = (self.settings.renew(&content)?, content);
        Ok(())
    }
}
