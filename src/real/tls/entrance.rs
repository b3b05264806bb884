//! [`Entrance`]: the admission policy for a node's client and HTTP ports.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio_rustls::rustls::ServerConfig;
use tracing::warn;

use crate::real::host::socket::Stream;
use crate::real::tls::pem::{Credentials, Files, PemError};
use crate::real::tls::renewal::{Renewed, Settings};
use crate::real::tls::transport::{Transport, begins_handshake};

/// The policy for new connections. By default, a node rejects TLS connections and accepts all others.
#[derive(Clone, Debug, Default)]
pub struct Entrance(Arc<Rules>);

#[derive(Debug, Default)]
struct Rules {
    tls: Option<Renewed<Arc<ServerConfig>>>,
    /// Whether remote clients must use TLS and, if `clients_ca` is set, present a certificate.
    is_strict: bool,
    demands_certificate: bool,
    /// Whether the warning about rejecting a TLS client has already been logged.
    has_warned: AtomicBool,
}

impl Entrance {
    /// Returns the policy for a node that supports TLS. If `is_strict` is false, TLS and certificates are optional.
    pub fn with_tls(files: Files, is_strict: bool) -> Result<Entrance, PemError> {
        let demands_certificate = files.authorities.is_some();
        let tls = Some(Renewed::new(files, Credentials::for_clients)?);
        Ok(Entrance(Arc::new(Rules { tls, is_strict, demands_certificate, ..Rules::default() })))
    }

    pub fn supports_tls(&self) -> bool {
        self.0.tls.is_some()
    }

    /// See [`Renewed::expiry`].
    pub async fn expiry(&self) -> Option<u64> {
        self.0.tls.as_ref()?.expiry().await
    }

    /// Returns whether remote clients must present a certificate.
    pub fn demands_certificate(&self) -> bool {
        self.0.is_strict && self.0.demands_certificate
    }

    /// Waits for the client's first byte and, if that byte starts a TLS handshake, completes the handshake.
    pub async fn enter(&self, stream: Stream) -> io::Result<Transport> {
        if !begins_handshake(&stream).await? {
            return Ok(Transport::Plain(stream));
        }
        let Some(tls) = &self.0.tls else {
            if !self.0.has_warned.swap(true, Ordering::Relaxed) {
                let address = stream.peer_addr()?;
                warn!("refused {address}, which attempted TLS: set `tls.certificate` and `tls.key`");
            }
            return Err(io::ErrorKind::Unsupported.into());
        };
        tls.accept(stream).await
    }

    /// Returns the reason for rejecting requests on this connection, or `None` if requests are allowed. Requests on
    /// local connections are always allowed.
    pub fn objection(&self, transport: &Transport) -> Option<&'static str> {
        if !self.0.is_strict || transport.is_local() {
            return None;
        }
        match transport {
            Transport::Plain(_) => Some("this node requires TLS for remote connections"),
            Transport::Tls(_) => {
                let is_missing = self.demands_certificate() && transport.certificate().is_none();
                is_missing.then_some("this node requires a client certificate")
            }
        }
    }
}

impl Settings for Arc<ServerConfig> {
    const OTHERS: &str = "clients";

    fn renew(&self, content: &Credentials) -> Result<Self, PemError> {
        content.for_clients()
    }

    fn accepting(&self) -> Arc<ServerConfig> {
        self.clone()
    }
}
