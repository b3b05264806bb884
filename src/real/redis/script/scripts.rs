//! [`Scripts`]: the scripts that clients have sent to this node. Clients can refer to these scripts by their SHA-1
//! hashes.

use std::collections::{HashMap, VecDeque};
use std::string::String;
use std::sync::{Mutex, PoisonError};

use sha1::{Digest, Sha1};

use crate::base::bytes::Bytes;
use crate::real::hex;

/// The maximum number of cached scripts. If a script has been evicted, the client resends it.
const SCRIPTS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub struct Scripts(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    by_hash: HashMap<String, Bytes>,
    /// The script hashes, oldest first.
    order: VecDeque<String>,
}

impl Scripts {
    /// Caches a script and returns its hash.
    pub fn add(&self, code: &Bytes) -> String {
        let hash = sha1_hex(code);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.by_hash.insert(hash.clone(), code.clone()).is_none() {
            known.order.push_back(hash.clone());
        }
        if known.order.len() > SCRIPTS_MAX
            && let Some(oldest) = known.order.pop_front()
        {
            known.by_hash.remove(&oldest);
        }
        hash
    }

    /// Looks up a script by its hash, ignoring case.
    pub fn find(&self, hash: &[u8]) -> Option<Bytes> {
        let hash = String::from_utf8_lossy(hash).to_ascii_lowercase();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).by_hash.get(&hash).cloned()
    }

    pub fn clear(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Known::default();
    }
}

/// Returns the SHA-1 hash of `text` as 40 hexadecimal digits.
pub fn sha1_hex(text: &[u8]) -> String {
    hex::print(&Sha1::digest(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::format;

    #[test]
    fn the_oldest_script_is_evicted_first() {
        let scripts = Scripts::default();
        let hash = scripts.add(&"return 1".into());
        assert_eq!(hash, "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
        assert_eq!(scripts.find(hash.to_uppercase().as_bytes()), Some("return 1".into()));
        (0..SCRIPTS_MAX).for_each(|number| drop(scripts.add(&format!("return {number} ").as_str().into())));
        assert_eq!(scripts.find(hash.as_bytes()), None);
    }
}
