//! Certificates and keys in PEM files, and the TLS settings built from them.

use std::format;
use std::path::{Path, PathBuf};
use std::string::String;
use std::sync::Arc;
use std::time::Duration;
use std::vec::Vec;
use std::{fmt, fs};

use tokio_rustls::rustls::client::{
    Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{
    ClientCertVerifierBuilder, NoServerSessionStorage, ParsedCertificate, WantsServerCert,
    WebPkiClientVerifier,
};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ConfigBuilder, Error, InconsistentKeys, RootCertStore, ServerConfig,
};
use tracing::warn;

/// What a PEM file is used for. The same file can serve several purposes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Certificate,
    Key,
    /// CA certificates, which sign other certificates.
    Authorities,
}

/// Why a PEM file is unusable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PemError {
    pub purpose: Purpose,
    pub message: String,
    /// A description of what the file was expected to contain.
    pub expected: &'static str,
}

impl fmt::Display for PemError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; expected {}", self.message, self.expected)
    }
}

/// The contents of a PEM file.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    purpose: Purpose,
    path: PathBuf,
    bytes: Vec<u8>,
}

/// Redacts the contents, which may include a private key.
impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pem").field(&self.path).finish()
    }
}

impl Pem {
    pub fn read(purpose: Purpose, path: &Path) -> Result<Pem, PemError> {
        match fs::read(path) {
            Ok(bytes) => Ok(Pem { purpose, path: path.to_path_buf(), bytes }),
            Err(error) => {
                let message = format!("cannot read {}: {error}", path.display());
                Err(PemError { purpose, message, expected: "a readable PEM file" })
            }
        }
    }

    fn error(&self, what: impl fmt::Display, expected: &'static str) -> PemError {
        let message = format!("{}: {what}", self.path.display());
        PemError { purpose: self.purpose, message, expected }
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, PemError> {
        let all = CertificateDer::pem_slice_iter(&self.bytes).collect::<Result<Vec<_>, _>>();
        let all = all.ok().filter(|all| !all.is_empty());
        all.ok_or_else(|| self.error("no certificate found in this file", "`-----BEGIN CERTIFICATE-----`"))
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, PemError> {
        // The original error is discarded, because it could leak the key.
        PrivateKeyDer::from_pem_slice(&self.bytes).map_err(|_| {
            self.error("no private key found in this file", "a key in PEM format, without a passphrase")
        })
    }

    /// Returns the certificates in this file as trust anchors.
    fn authorities(&self) -> Result<Arc<RootCertStore>, PemError> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| self.error(error, "CA certificates"))?;
        }
        Ok(roots.into())
    }

    /// Returns a builder for a client certificate verifier that trusts the CAs in this file.
    fn verifier(&self) -> Result<ClientCertVerifierBuilder, PemError> {
        Ok(WebPkiClientVerifier::builder_with_provider(self.authorities()?, provider()))
    }

    /// Returns the error to report when this key cannot be used with `certificate`.
    fn unsuitable(&self, certificate: &Pem, error: &Error) -> PemError {
        let certificate = certificate.path.display();
        match error {
            Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => self.error(
                format_args!("this private key does not match the certificate in {certificate}"),
                "the key for which the certificate was issued",
            ),
            error => self.error(
                format_args!("this key cannot be used with the certificate in {certificate}: {error}"),
                "an RSA, ECDSA or Ed25519 key, and its certificate",
            ),
        }
    }
}

#[allow(
    deprecated,
    reason = "the successor to `ring` builds much more slowly and adds only post-quantum algorithms"
)]
fn provider() -> Arc<CryptoProvider> {
    ring::default_provider().into()
}

const VERSIONS: &str = "the provider supports the default TLS versions";

/// The paths to a node's TLS files.
#[derive(Clone, Debug)]
pub struct Files {
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub authorities: Option<PathBuf>,
}

impl Files {
    pub fn read(&self) -> Result<Credentials, PemError> {
        Ok(Credentials {
            certificate: Pem::read(Purpose::Certificate, &self.certificate)?,
            key: Pem::read(Purpose::Key, &self.key)?,
            authorities: match &self.authorities {
                Some(path) => Some(Pem::read(Purpose::Authorities, path)?),
                None => None,
            },
        })
    }
}

/// A node's TLS credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The certificate, followed by any intermediate certificates.
    certificate: Pem,
    key: Pem,
    /// The CAs that sign client or peer certificates.
    authorities: Option<Pem>,
}

impl Credentials {
    pub fn has_authorities(&self) -> bool {
        self.authorities.is_some()
    }

    pub fn with_authorities_of(&self, other: Credentials) -> Credentials {
        Credentials { authorities: other.authorities, ..self.clone() }
    }

    /// Returns the settings for client connections.
    ///
    /// The handshake succeeds even without a client certificate, so that the node can send the client a readable error.
    pub fn for_clients(&self) -> Result<Arc<ServerConfig>, PemError> {
        let builder = ServerConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().expect(VERSIONS);
        let builder = match &self.authorities {
            Some(file) => {
                let verifier = file.verifier()?.allow_unauthenticated().build();
                builder.with_client_cert_verifier(verifier.expect("there is at least one CA"))
            }
            None => builder.with_no_client_auth(),
        };
        let mut settings = self.present(builder)?;
        if self.authorities.is_some() {
            // A client that resumed its sessions would keep its access after its certificate had expired.
            settings.session_storage = Arc::new(NoServerSessionStorage {});
        }
        Ok(settings.into())
    }

    /// Returns the settings for incoming and outgoing peer connections. The node's own certificate must contain `name`.
    pub fn for_peers(&self, name: &ServerName) -> Result<(Arc<ServerConfig>, Arc<ClientConfig>), PemError> {
        let authorities = self.authorities.as_ref().expect("the configuration requires `peer_tls.ca`");
        let verifier = authorities.verifier()?.build().expect("there is at least one CA");
        let builder = ServerConfig::builder_with_provider(provider());
        let builder = builder.with_protocol_versions(&[&TLS13]).expect(VERSIONS);
        let mut accepting = self.present(builder.with_client_cert_verifier(verifier))?;
        if !has_name(&self.certificate.certificates()?[0], name) {
            return Err(self.certificate.error(
                format_args!("this certificate lacks the name DNS:{}, which peers require", name.to_str()),
                "a certificate with this name in its subjectAltName, or a different `peer_tls.name`",
            ));
        }
        let mut opening = client_settings(authorities, Some((self.certificate.clone(), self.key.clone())))?;
        // Resumed sessions are not reverified, so they would keep working even after the certificate had expired.
        accepting.send_tls13_tickets = 0;
        Arc::make_mut(&mut opening).resumption = Resumption::disabled();
        Ok((accepting.into(), opening))
    }

    /// Checks that a peer with the same authorities would accept this node's certificate, whichever node connects.
    /// [`Credentials::outdated`] covers the certificate's own dates.
    pub fn check_chain(&self) -> Result<(), PemError> {
        let Some(authorities) = &self.authorities else { return Ok(()) };
        let verifier = authorities.verifier()?.build().expect("there is at least one CA");
        let (chain, roots, now) =
            (self.certificate.certificates()?, authorities.authorities()?, UnixTime::now());
        let algorithms = provider().signature_verification_algorithms.all;
        let verdict = verifier.verify_client_cert(&chain[0], &chain[1..], now).and_then(|_| {
            let own = ParsedCertificate::try_from(&chain[0])?;
            verify_server_cert_signed_by_trust_anchor(&own, &roots, &chain[1..], now, algorithms)
        });
        match verdict {
            Err(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => Err(self.certificate.error(
                "no authority in `peer_tls.ca` has issued this certificate",
                "a certificate from one of these authorities; add a new authority on all nodes first",
            )),
            // The node does not try rejected files again, so it must not reject a chain that is about to become valid.
            Ok(()) | Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => Ok(()),
            Err(_) if self.outdated().is_some() => Ok(()),
            Err(error) => Err(self.certificate.error(
                error,
                "a certificate for both serverAuth and clientAuth, followed by valid intermediate certificates",
            )),
        }
    }

    fn present(
        &self,
        builder: ConfigBuilder<ServerConfig, WantsServerCert>,
    ) -> Result<ServerConfig, PemError> {
        let settings = builder.with_single_cert(self.certificate.certificates()?, self.key.key()?);
        settings.map_err(|error| self.key.unsuitable(&self.certificate, &error))
    }

    /// Logs a warning if the certificate is not currently valid. `others` names the parties that receive the
    /// certificate.
    pub fn warn_if_outdated(&self, others: &str) {
        if let Some(why) = self.outdated() {
            warn!("{why}: {others} will refuse it");
        }
    }

    /// Describes why the certificate or its issuer is not currently valid, or returns `None` if both are.
    pub fn outdated(&self) -> Option<String> {
        // Clients may not need the rest of the chain, which often contains an expired cross-signed root.
        let (chain, path) = (self.certificate.certificates().ok()?, self.certificate.path.display());
        let mut named = ["certificate", "intermediate certificate"].into_iter().zip(&chain);
        named.find_map(|(name, it)| Some(format!("the {name} in {path} {}", outdated(it, UnixTime::now())?)))
    }

    /// Returns when the certificate or one of its intermediates expires, whichever is first, in seconds since 1970.
    pub fn expiry(&self) -> Option<u64> {
        // The library reveals a certificate's last valid moment only in the error for a later time.
        let never = UnixTime::since_unix_epoch(Duration::MAX);
        let end = |certificate: &CertificateDer<'_>| match objection(certificate, never)? {
            CertificateError::ExpiredContext { not_after, .. } => Some(not_after.as_secs()),
            CertificateError::Expired => Some(0),
            _ => None,
        };
        self.certificate.certificates().ok()?.iter().filter_map(end).min()
    }
}

/// Returns whether `certificate` was issued for `name`.
pub fn has_name(certificate: &CertificateDer<'_>, name: &ServerName) -> bool {
    ParsedCertificate::try_from(certificate).is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok())
}

/// Returns the settings for connecting to nodes whose certificates are signed by a CA in `ca`. `identity` is the
/// client's certificate and key.
pub fn client_settings(ca: &Pem, identity: Option<(Pem, Pem)>) -> Result<Arc<ClientConfig>, PemError> {
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder.with_safe_default_protocol_versions().expect(VERSIONS);
    let builder = builder.with_root_certificates(ca.authorities()?);
    let Some((certificate, key)) = identity else { return Ok(builder.with_no_client_auth().into()) };
    let settings = builder.with_client_auth_cert(certificate.certificates()?, key.key()?);
    settings.map(Arc::new).map_err(|error| key.unsuitable(&certificate, &error))
}

/// Describes why `certificate` is not valid at `now`, or returns `None` if it is valid.
fn outdated(certificate: &CertificateDer<'_>, now: UnixTime) -> Option<&'static str> {
    match objection(certificate, now)? {
        // `Expired` stands for a validity period that ends before it begins.
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => Some("has expired"),
        CertificateError::NotValidYetContext { .. } => Some("is not yet valid"),
        _ => None,
    }
}

/// Returns the first error from verifying `certificate` at `now`. Verification checks the validity period first. A
/// certificate that passes this check then fails a later one, because there is no trust anchor.
fn objection(certificate: &CertificateDer<'_>, now: UnixTime) -> Option<CertificateError> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    let algorithms = provider().signature_verification_algorithms.all;
    let none = RootCertStore::empty();
    match verify_server_cert_signed_by_trust_anchor(&certificate, &none, &[], now, algorithms) {
        Err(Error::InvalidCertificate(error)) => Some(error),
        _ => None,
    }
}
