//! [`Name`]: a short string, such as an address or a zone name.

use core::fmt;
use core::ops::Deref;

use smol_str::SmolStr;

use crate::base::limits::NAME_MAX;

/// A short string. Strings of up to 23 bytes are stored inline, so cloning or decoding them does not allocate. Longer
/// strings are shared between clones.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(SmolStr);

impl Name {
    /// Returns whether the name has a valid length.
    pub fn is_valid(&self) -> bool {
        (1..=NAME_MAX).contains(&self.len())
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl<T: Into<SmolStr>> From<T> for Name {
    fn from(text: T) -> Name {
        Name(text.into())
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;
    use crate::base::codec::{Malformed, decode, encode};

    #[test]
    fn a_name_is_valid_only_within_the_length_limits() {
        let is_valid = |length: usize| Name::from(&*"n".repeat(length)).is_valid();
        assert!(is_valid(1) && is_valid(NAME_MAX));
        assert!(!is_valid(0) && !is_valid(NAME_MAX + 1));
    }

    /// The message and file formats predate this type, so a name must be encoded exactly like a `String`.
    #[test]
    fn names_are_encoded_as_strings() {
        for text in ["", "z", "127.0.0.1:7001", &"long".repeat(60)] {
            let name = Name::from(text);
            let bytes = encode(&name);
            assert_eq!(bytes, encode(&String::from(text)));
            assert_eq!(decode::<Name>(&bytes), Ok(name));
        }
        assert_eq!(decode::<Name>(&encode(&[0xffu8, 0xfe].to_vec())), Err(Malformed));
        assert_eq!(decode::<Name>(&encode(&u64::MAX)), Err(Malformed));
    }
}
