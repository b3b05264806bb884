//! [`Certificates`]: mutual TLS between nodes.
//!
//! A signature from the right CA is not enough, because the same CA may also sign client certificates. A peer's
//! certificate must also contain a name reserved for the cluster's nodes. Host names are not verified: all members are
//! equally trusted, and their addresses may change.

use std::boxed::Box;
use std::format;
use std::io::{self, ErrorKind};
use std::string::ToString;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{AlertDescription, CertificateError, ClientConfig, Error, ServerConfig};
use tracing::warn;

use crate::real::host::socket::Stream;
use crate::real::tls::pem::{Credentials, Files, PemError, has_name};
use crate::real::tls::renewal::{Renewed, Settings};
use crate::real::tls::transport::Transport;

/// The default name in peer certificates. It is a single label, so no wildcard matches it and no public CA will issue a
/// certificate for it.
pub const NAME: &str = "kvnode-peer";

/// A node's own certificate and the requirements for its peers' certificates.
#[derive(Clone, Debug)]
pub struct Certificates {
    name: ServerName<'static>,
    settings: Renewed<Mutual>,
}

#[derive(Clone, Debug)]
struct Mutual {
    name: ServerName<'static>,
    accepting: Arc<ServerConfig>,
    opening: Arc<ClientConfig>,
}

impl Mutual {
    fn new(content: &Credentials, name: &ServerName<'static>) -> Result<Mutual, PemError> {
        let (accepting, opening) = content.for_peers(name)?;
        Ok(Mutual { name: name.clone(), accepting, opening })
    }
}

impl Settings for Mutual {
    const OTHERS: &str = "peers";

    fn renew(&self, content: &Credentials) -> Result<Mutual, PemError> {
        content.check_chain()?;
        Mutual::new(content, &self.name)
    }

    fn accepting(&self) -> Arc<ServerConfig> {
        self.accepting.clone()
    }
}

impl Certificates {
    /// Reads the TLS files, which must include the CA certificates.
    pub fn new(files: Files, name: ServerName<'static>) -> Result<Certificates, PemError> {
        let settings = Renewed::new(files, |content| {
            let settings = Mutual::new(content, &name)?;
            if let Err(error) = content.check_chain() {
                warn!("peers will probably reject this node: {error}");
            }
            Ok(settings)
        })?;
        Ok(Certificates { name, settings })
    }

    /// Performs the handshake on an outgoing connection. If the other node rejects this node's certificate, the
    /// handshake still succeeds, but the first read fails.
    pub async fn open(&self, stream: Stream) -> io::Result<Transport> {
        let connector = TlsConnector::from(self.settings.with(|mutual| mutual.opening.clone()).await?);
        match connector.connect(self.name.clone(), stream).await {
            Ok(stream) => Ok(Transport::Tls(Box::new(stream.into()))),
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                let text =
                    "the TLS handshake was not answered: check that the node is running and has `[peer_tls]`";
                Err(io::Error::new(ErrorKind::ConnectionAborted, text))
            }
            Err(error) => Err(explained(error)),
        }
    }

    /// See [`Renewed::expiry`].
    pub async fn expiry(&self) -> Option<u64> {
        self.settings.expiry().await
    }

    /// Performs the handshake on an incoming connection. Also returns whether the other end is a peer, so that the
    /// caller can tell a non-peer why it is being rejected.
    pub async fn accept(&self, stream: Stream) -> io::Result<(Transport, bool)> {
        let transport = self.settings.accept(stream).await.map_err(explained)?;
        let is_peer = transport.certificate().is_some_and(|certificate| has_name(certificate, &self.name));
        Ok((transport, is_peer))
    }
}

/// Answers a TLS handshake on behalf of a node without a certificate. Silence would look like a proxy whose node is
/// down.
pub async fn decline(mut stream: Stream) -> io::Result<()> {
    const ACCESS_DENIED: [u8; 7] = [21, 3, 3, 0, 2, 2, 49];
    // Closing a connection with unread data resets it, which may discard the alert.
    let _hello = stream.read(&mut [0; 4 << 10]).await?;
    stream.write_all(&ACCESS_DENIED).await
}

/// Returns whether an [explained] error blames one node's certificate.
pub fn is_about_a_certificate(error: &io::Error) -> bool {
    error.to_string().contains("node's certificate")
}

/// Converts a TLS error into a message that says whose certificate is at fault and how to fix the problem. Other errors
/// are returned unchanged.
pub fn explained(error: io::Error) -> io::Error {
    const TIME: &str = "has expired or is not yet valid: renew it, and check the clocks on both nodes";
    const AUTHORITY: &str = "was issued by an unknown CA: add that CA to `peer_tls.ca` on all nodes";
    const USAGE: &str = "has a restricted extendedKeyUsage: issue it for both serverAuth and clientAuth";
    const NAMELESS: &str = "lacks the expected peer name: set the same `peer_tls.name` on all nodes";
    const OTHER: &str = "was rejected: compare the files in `[peer_tls]` on both nodes";

    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) else { return error };
    let text = match cause {
        Error::InvalidCertificate(why) => {
            let problem = match why {
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYetContext { .. } => TIME,
                CertificateError::UnknownIssuer | CertificateError::BadSignature => AUTHORITY,
                CertificateError::InvalidPurposeContext { .. } => USAGE,
                CertificateError::NotValidForNameContext { .. } => NAMELESS,
                _ => OTHER,
            };
            format!("the other node's certificate {problem} ({why})")
        }
        Error::AlertReceived(AlertDescription::AccessDenied) => {
            "the other node has no certificate for peers: set `[peer_tls]` on all nodes".into()
        }
        Error::AlertReceived(alert) => {
            let problem = match alert {
                AlertDescription::CertificateExpired => TIME,
                AlertDescription::UnknownCA | AlertDescription::DecryptError => AUTHORITY,
                AlertDescription::UnsupportedCertificate => USAGE,
                _ => OTHER,
            };
            format!("this node's certificate {problem} ({alert:?})")
        }
        other => format!("TLS failed; the other end might not be a kvnode using `[peer_tls]` ({other})"),
    };
    io::Error::new(ErrorKind::PermissionDenied, text)
}
