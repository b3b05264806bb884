//! [`Remote`]: a handle that the `kvnode` tools use to connect to a node's client port.

use std::boxed::Box;
use std::fmt;
use std::format;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::real::peers::names::{self, Name};
use crate::real::tls::pem::{Pem, PemError, Purpose, client_settings};
use crate::real::tls::transport::Transport;

/// The TLS command-line options.
#[derive(Clone, Debug, Default, Args)]
pub struct Tls {
    /// Connect with TLS. FILE contains the certificate of the CA that signed the nodes' certificates (PEM).
    #[arg(long, global = true, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// The client certificate to present if the nodes require one (PEM). Requires --tls-ca and --tls-key.
    #[arg(long, global = true, value_name = "FILE")]
    tls_certificate: Option<PathBuf>,
    /// The private key for the certificate (PEM).
    #[arg(long, global = true, value_name = "FILE")]
    tls_key: Option<PathBuf>,
}

impl Tls {
    /// Returns a handle to the client port at `address`, which has the form `host:port`.
    pub fn remote(&self, address: &str) -> io::Result<Remote> {
        let failed = |error: PemError| io::Error::other(error.to_string());
        let read = |purpose, path: &PathBuf| Pem::read(purpose, path).map_err(failed);
        let tls = match (&self.tls_ca, &self.tls_certificate, &self.tls_key) {
            (None, None, None) => None,
            (Some(ca), None, None) => {
                Some(client_settings(&read(Purpose::Authorities, ca)?, None).map_err(failed)?)
            }
            (Some(ca), Some(certificate), Some(key)) => {
                let identity = (read(Purpose::Certificate, certificate)?, read(Purpose::Key, key)?);
                Some(client_settings(&read(Purpose::Authorities, ca)?, Some(identity)).map_err(failed)?)
            }
            _ => {
                return Err(io::Error::other(
                    "--tls-certificate and --tls-key must be used together and require --tls-ca",
                ));
            }
        };
        let paths = [("ca", &self.tls_ca), ("certificate", &self.tls_certificate), ("key", &self.tls_key)];
        let option = |(name, path): (&str, &Option<PathBuf>)| {
            Some(format!(" --tls-{name} {}", quoted(path.as_ref()?)))
        };
        Ok(Remote {
            address: address.to_string(),
            tls,
            options: paths.into_iter().filter_map(option).collect(),
        })
    }
}

/// Returns `path` as one word for a shell.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    match text.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it)) {
        true => text.into(),
        false => format!("'{}'", text.replace('\'', "'\\''")),
    }
}

#[derive(Clone, Debug)]
pub struct Remote {
    address: String,
    tls: Option<Arc<ClientConfig>>,
    /// The command-line options that produced `tls`, each preceded by a space.
    options: String,
}

/// Creates a handle to a local node, which does not need TLS.
impl From<SocketAddr> for Remote {
    fn from(address: SocketAddr) -> Remote {
        Remote { address: address.to_string(), tls: None, options: String::new() }
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl Remote {
    /// Returns a handle to the node at `address`, with the same TLS settings.
    pub fn at(&self, address: &str) -> Remote {
        Remote { address: address.to_string(), ..self.clone() }
    }

    /// Returns the options with which another command reaches this node. Without the TLS options, that command would
    /// send the password unencrypted.
    pub fn options(&self) -> String {
        format!("--node {self}{}", self.options)
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Connects to the node, giving each of its addresses `patience` to answer.
    pub async fn connect(&self, patience: Duration) -> io::Result<Transport> {
        let stream = Name::new(self.address.clone(), names::system).connect(patience).await?;
        let Some(tls) = &self.tls else { return Ok(Transport::Plain(stream)) };
        let host = self.address.rsplit_once(':').unwrap_or_default().0.trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_string()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(tls.clone()).connect(name, stream);
        Ok(Transport::Tls(Box::new(tokio::time::timeout(patience, stream).await??.into())))
    }
}
