//! [`Trust`]: how nodes prove to each other that they belong to the cluster.
//!
//! A node with both a certificate and a secret accepts either credential, so a running cluster can switch from one to
//! the other. With certificates, the greeting follows the TLS handshake and involves no secret.

use std::io;

use crate::real::host::socket::Stream;
use crate::real::peers::greeting::{self, Refusal};
use crate::real::peers::record::Keys;
use crate::real::peers::secret::Secrets;
use crate::real::tls::mutual::{Certificates, decline, explained};
use crate::real::tls::transport::{Transport, begins_handshake};

/// The credentials that a node accepts from its peers. By default, connections are neither authenticated nor encrypted.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    pub secrets: Secrets,
    pub certificates: Option<Certificates>,
}

impl From<Secrets> for Trust {
    fn from(secrets: Secrets) -> Trust {
        Trust { secrets, certificates: None }
    }
}

impl Trust {
    /// Returns the number of credentials that this node can present. A node without credentials requires none from its
    /// peers.
    pub fn proofs(&self) -> usize {
        self.secrets.all().len() + usize::from(self.certificates.is_some())
    }

    /// Sets up an outgoing connection after the peer has refused `refusals` attempts. The peer may accept only one of
    /// this node's credentials, so this node offers the next credential after each refusal. The certificate is offered
    /// first so that certificate problems appear in the log while the secret still works.
    pub async fn open(&self, mut stream: Stream, refusals: usize) -> io::Result<(Transport, Keys)> {
        let secret = match (&self.certificates, refusals % self.proofs().max(1)) {
            (Some(certificates), 0) => {
                let mut transport = certificates.open(stream).await?;
                let keys = greeting::greet(&mut transport, None).await.map_err(explained)?;
                return Ok((transport, keys));
            }
            (Some(_), turn) => self.secrets.all().get(turn - 1),
            (None, turn) => self.secrets.all().get(turn),
        };
        let keys = greeting::greet(&mut stream, secret).await?;
        Ok((Transport::Plain(stream), keys))
    }

    /// Sets up an incoming connection. Fails unless the other end belongs to the cluster.
    pub async fn accept(&self, mut stream: Stream) -> io::Result<(Transport, Keys)> {
        let keys = match (&self.certificates, begins_handshake(&stream).await?) {
            (Some(certificates), true) => {
                let (mut transport, is_peer) = certificates.accept(stream).await?;
                let keys = match is_peer {
                    true => greeting::answer(&mut transport, &Secrets::default()).await?,
                    false => greeting::turn_away(&mut transport, Refusal::Name).await?,
                };
                return Ok((transport, keys));
            }
            (None, true) => {
                let _best_effort = decline(stream).await;
                return Err(Refusal::OneCertificate.into());
            }
            (Some(_), false) if self.secrets.all().is_empty() => {
                greeting::turn_away(&mut stream, Refusal::OneCertificate).await?
            }
            (_, false) => greeting::answer(&mut stream, &self.secrets).await?,
        };
        Ok((Transport::Plain(stream), keys))
    }
}
