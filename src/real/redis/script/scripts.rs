//! [`Scripts`]: this node's cache of client scripts, keyed by SHA-1 hash.

use std::string::String;
use std::sync::{Mutex, PoisonError};

use sha1::{Digest, Sha1};

use crate::base::bytes::Bytes;
use crate::base::recent::Recent;
use crate::real::hex;

/// The cache keeps at least this many scripts. If a script has been evicted, the client resends it.
const SCRIPTS_KEPT: usize = 1024;
/// It keeps fewer scripts if they take up this many bytes, and never holds much more than twice as many bytes.
const BYTES_KEPT: usize = 4 << 20;
/// The maximum length of a script, in bytes.
const SCRIPT_MAX: usize = 64 << 10;

#[derive(Debug, Default)]
pub struct Scripts(Mutex<ScriptCache>);

#[derive(Debug, Default)]
struct ScriptCache {
    scripts: Recent<String, Bytes>,
    /// The size of the scripts in the young generation.
    young_bytes: usize,
}

impl ScriptCache {
    fn insert(&mut self, hash: String, code: Bytes) {
        if self.young_bytes >= BYTES_KEPT || self.scripts.young_len() >= SCRIPTS_KEPT {
            self.scripts.age();
            self.young_bytes = 0;
        }
        let (before, bytes) = (self.scripts.young_len(), code.len());
        self.scripts.insert(hash, code, SCRIPTS_KEPT);
        self.young_bytes += if self.scripts.young_len() > before { bytes } else { 0 };
    }
}

impl Scripts {
    /// Caches a script and returns its hash.
    pub fn add(&self, code: &Bytes) -> Result<String, String> {
        if code.len() > SCRIPT_MAX {
            return Err(std::format!("ERR a script can be at most {SCRIPT_MAX} bytes long"));
        }
        let hash = sha1_hex(code);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(hash.clone(), code.clone());
        Ok(hash)
    }

    /// Looks up a script by its hash, ignoring case. This counts as a use, which delays the eviction of the script.
    pub fn find(&self, hash: &[u8]) -> Option<Bytes> {
        let hash = String::from_utf8_lossy(hash).to_ascii_lowercase();
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let code = cache.scripts.get(&hash)?.clone();
        cache.insert(hash, code.clone());
        Some(code)
    }

    pub fn clear(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = ScriptCache::default();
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
    fn a_script_in_use_is_not_evicted() {
        let scripts = Scripts::default();
        let hash = scripts.add(&"return".into()).expect("a short script");
        for number in 0..3 * SCRIPTS_KEPT {
            scripts.add(&format!("return {number}").as_str().into()).expect("a short script");
            assert!(scripts.find(hash.as_bytes()).is_some(), "{number}");
        }
    }

    #[test]
    fn large_scripts_are_evicted_sooner_but_not_by_the_use_of_one() {
        let scripts = Scripts::default();
        let add = |byte| scripts.add(&std::vec![byte; SCRIPT_MAX].into()).expect("an admissible script");
        let (first, hot) = (add(0), add(1));
        (0..500).for_each(|_| drop(scripts.find(hot.as_bytes())));
        assert!(scripts.find(first.as_bytes()).is_some());
        (2..200).for_each(|byte| drop(add(byte)));
        assert_eq!(scripts.find(first.as_bytes()), None);
    }

    #[test]
    fn the_oldest_script_is_evicted_first() {
        let scripts = Scripts::default();
        let hash = scripts.add(&"return 1".into()).expect("a short script");
        assert!(scripts.add(&std::vec![b' '; SCRIPT_MAX + 1].into()).is_err());
        assert_eq!(hash, "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
        assert_eq!(scripts.find(hash.to_uppercase().as_bytes()), Some("return 1".into()));
        (0..2 * SCRIPTS_KEPT)
            .for_each(|number| drop(scripts.add(&format!("return {number} ").as_str().into())));
        assert_eq!(scripts.find(hash.as_bytes()), None);
    }
}
