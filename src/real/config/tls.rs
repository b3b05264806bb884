//! Reads the settings in `[tls]` and `[peer_tls]`.

use std::format;
use std::path::PathBuf;

use serde::Deserialize;
use tokio_rustls::rustls::pki_types::DnsName;

use crate::base::limits::NAME_MAX;
use crate::file::Problem;
use crate::real::config::field::{Field, name, refuse};
use crate::real::tls::entrance::Entrance;
use crate::real::tls::mutual::{Certificates, NAME};
use crate::real::tls::pem::{Files, PemError, Purpose};

/// The settings in `[tls]`. Each is the path to a PEM file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    certificate: Field,
    key: Field,
    clients_ca: Option<Field>,
}

/// The settings in `[peer_tls]`: the paths to three PEM files, and the name that identifies a peer certificate.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerTable {
    certificate: Field,
    key: Field,
    ca: Field,
    name: Option<Field>,
}

/// Reads the TLS files and returns the admission policy for client connections.
pub fn entrance(table: &Option<Table>, is_strict: bool) -> Result<Entrance, Problem> {
    let Some(Table { certificate, key, clients_ca }) = table else { return Ok(Entrance::default()) };
    load(certificate, key, clients_ca.as_ref(), |files| Entrance::with_tls(files, is_strict))
}

/// Reads the TLS files for inter-node connections.
pub fn certificates(table: &PeerTable) -> Result<Certificates, Problem> {
    let marker = match &table.name {
        Some(field) => DnsName::try_from(name(field)?).or_else(|_| refuse(field, "a DNS name"))?,
        None => DnsName::try_from(NAME).expect("the default is a DNS name"),
    };
    load(&table.certificate, &table.key, Some(&table.ca), |files| Certificates::new(files, marker.into()))
}

/// Calls `read` with the paths given in the fields. On failure, the error points to the field that names the offending
/// file.
fn load<T>(
    certificate: &Field,
    key: &Field,
    authorities: Option<&Field>,
    read: impl FnOnce(Files) -> Result<T, PemError>,
) -> Result<T, Problem> {
    let files = Files {
        certificate: path(certificate)?,
        key: path(key)?,
        authorities: authorities.map(path).transpose()?,
    };
    read(files).map_err(|error| {
        let field = match error.purpose {
            Purpose::Certificate => Some(certificate),
            Purpose::Key => Some(key),
            Purpose::Authorities => authorities,
        };
        Problem { span: field.map(Field::span), message: error.message, allowed: Some(error.expected.into()) }
    })
}

/// Reads the path to a PEM file. If the field seems to hold the contents instead, the error omits the value and the
/// position, because the report would otherwise copy a private key to the log.
fn path(field: &Field) -> Result<PathBuf, Problem> {
    if field.get_ref().as_str().is_some_and(|text| text.contains("-----BEGIN") || text.len() > NAME_MAX) {
        return Err(Problem {
            span: None,
            message: "a setting in `[tls]` or `[peer_tls]` seems to hold the contents of a file".into(),
            allowed: Some(format!("the path to a PEM file, of at most {NAME_MAX} bytes")),
        });
    }
    name(field).map(PathBuf::from)
}
