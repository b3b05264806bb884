//! Readers for the fields of `node.toml`. Each reader checks a value's type and range. If the check fails, the error
//! lists the allowed values.

use std::borrow::ToOwned;
use std::format;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::string::{String, ToString};

use toml::{Spanned, Value};

use crate::base::id::{Address, NodeId};
use crate::base::limits::NAME_MAX;
use crate::base::time::{Duration, SPANS};
use crate::file::Problem;

/// A value of any type, with its position in the file. The readers below check the type themselves so that type errors
/// are reported in the same way as invalid values.
pub type Field = Spanned<Value>;

/// Returns the error for an invalid `field`, listing the `allowed` values.
pub fn refuse<T>(field: &Field, allowed: impl Into<String>) -> Result<T, Problem> {
    let message = match field.get_ref() {
        Value::Table(_) | Value::Array(_) => {
            format!("a value of type {} is not allowed here", field.get_ref().type_str())
        }
        value => format!("{value} is not allowed here"),
    };
    Err(Problem::at(field.span(), message, allowed))
}

fn text(field: &Field) -> &str {
    field.get_ref().as_str().unwrap_or_default()
}

/// Reads a name: a non-empty string of limited length.
pub fn name(field: &Field) -> Result<String, Problem> {
    match text(field) {
        name if (1..=NAME_MAX).contains(&name.len()) => Ok(name.to_owned()),
        _ => refuse(field, format!("a string of 1 to {NAME_MAX} bytes")),
    }
}

/// Reads an integer in `range`.
pub fn whole<T: TryFrom<i64>>(field: &Field, range: RangeInclusive<i64>) -> Result<T, Problem> {
    let number = field.get_ref().as_integer().filter(|number| range.contains(number));
    match number.and_then(|number| T::try_from(number).ok()) {
        Some(number) => Ok(number),
        None => refuse(field, format!("a whole number from {} to {}", range.start(), range.end())),
    }
}

/// Reads `true` or `false`.
pub fn truth(field: &Field) -> Result<bool, Problem> {
    field.get_ref().as_bool().map_or_else(|| refuse(field, "true or false"), Ok)
}

/// Reads an address to listen on.
pub fn socket(field: &Field) -> Result<SocketAddr, Problem> {
    match listen_address(text(field)) {
        Some(address) => Ok(address),
        None => refuse(field, "an IP address and port, such as \"127.0.0.1:6379\""),
    }
}

/// Parses an IP address and port to listen on. Port 0 is rejected, because clients would not know which port the system
/// had assigned.
pub fn listen_address(text: &str) -> Option<SocketAddr> {
    text.parse().ok().filter(|address: &SocketAddr| address.port() > 0)
}

/// Reads an address of the form `host:port`. The host may be a name or an IP address.
pub fn host(field: &Field) -> Result<Address, Problem> {
    let text = text(field);
    match is_host(text) {
        true => Ok(Address(text.into())),
        false => refuse(field, "a host and a port, such as \"node1:7379\""),
    }
}

/// Returns whether `text` has the form `host:port`.
pub fn is_host(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    let port = parts.and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    let is_one_name = !text.contains([',', ' ', '/']);
    text.len() <= NAME_MAX && is_one_name && port.is_some_and(|(host, port)| !host.is_empty() && port > 0)
}

/// Reads a node identifier as printed by `INFO`: `n` followed by a number, or 16 hexadecimal digits.
pub fn identity(field: &Field) -> Result<NodeId, Problem> {
    let text = text(field);
    let number = match text.strip_prefix('n') {
        Some(digits) => digits.parse().ok(),
        None => u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16),
    };
    // Each identifier has only one valid spelling, so `n05` is rejected.
    match number.map(NodeId).filter(|node| node.to_string() == text) {
        Some(node) => Ok(node),
        None => refuse(field, "a node identifier as shown by INFO: \"n5\" or 16 hexadecimal digits"),
    }
}

/// Reads a duration, which may be zero.
pub fn span_or_zero(field: &Field) -> Result<Duration, Problem> {
    Duration::parse(text(field)).map_or_else(|| refuse(field, SPANS), Ok)
}

/// Reads a non-zero duration.
pub fn span(field: &Field) -> Result<Duration, Problem> {
    let span = Duration::parse(text(field)).filter(|&span| span > Duration::ZERO);
    span.map_or_else(|| refuse(field, format!("more than 0s: {SPANS}")), Ok)
}
