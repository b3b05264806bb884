//! Converts secrets and hashes to and from hexadecimal.

use std::fmt::Write;
use std::string::String;

/// Parses exactly 64 hexadecimal digits.
pub fn parse(text: &str) -> Option<[u8; 32]> {
    if text.len() != 64 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let mut bytes = [0; 32];
    for (at, byte) in bytes.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[2 * at..2 * at + 2], 16).ok()?;
    }
    Some(bytes)
}

pub fn print(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        let _infallible = write!(text, "{byte:02x}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_strings_of_exactly_64_digits_are_accepted() {
        let bytes = core::array::from_fn(|at| at as u8 * 8 + 3);
        assert_eq!(parse(&print(&bytes)), Some(bytes));
        assert_eq!(parse(&print(&bytes).to_uppercase()), Some(bytes));
        for wrong in ["", &"0".repeat(63), &"0".repeat(65), &"+1".repeat(32), &"é".repeat(32)] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
