//! The cluster's shared secret, which each node uses to prove that it belongs to the cluster.

use std::fmt;
use std::io;
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use rand::rand_core::TryRng;
use rand::rngs::SysRng;

use crate::real::hex;

#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl Secret {
    /// Returns a new random secret.
    pub fn random() -> io::Result<Secret> {
        let mut bytes = [0; 32];
        SysRng.try_fill_bytes(&mut bytes).map_err(io::Error::other)?;
        Ok(Secret(bytes))
    }

    /// Parses the output of `kvnode secret`.
    pub fn parse(text: &str) -> Option<Secret> {
        hex::parse(text).map(Secret)
    }

    pub fn text(&self) -> String {
        hex::print(&self.0)
    }

    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Redacts the secret, because debug output may end up in a log.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The secrets that a node accepts from its peers. During rotation, there are two.
#[derive(Clone, Debug, Default)]
pub struct Secrets(Arc<[Secret]>);

impl Secrets {
    pub fn all(&self) -> &[Secret] {
        &self.0
    }
}

impl From<Vec<Secret>> for Secrets {
    fn from(secrets: Vec<Secret>) -> Secrets {
        Secrets(secrets.into())
    }
}
