//! Lets the `kvnode` tools send a command to a running node's client port.

use std::env;
use std::format;
use std::fs;
use std::io::{self, Write};
use std::string::{String, ToString};
use std::time::Duration;
use std::vec::Vec;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::real::config::environment::{PASSWORD, USER};
use crate::real::redis::users::DEFAULT;
use crate::real::tools::remote::Remote;

/// The timeout for connecting to a node and, separately, for receiving its reply.
const PATIENCE: Duration = Duration::from_secs(2);

/// Sends the command in `line` and returns the reply text. Fails if the node replies with an error. The error kind is
/// `PermissionDenied` if the node requires different credentials, `ResourceBusy` if the node is overloaded, and `Other`
/// if the node rejects the command. Every error begins with the node's address.
pub async fn ask(node: &Remote, line: &str) -> io::Result<String> {
    exchange(node, line).await.map_err(|error| {
        let advice = match () {
            _ if is_refusal(&error) => "",
            // rustls has no variant of its own for this error.
            _ if error.to_string().contains("CaUsedAsEndEntity") => {
                "; the node presents a CA certificate: give it one with `basicConstraints=CA:FALSE`"
            }
            _ if node.has_tls() => {
                "; check that --node is the client address of a running node, and that the --tls options match the \
                 node's `[tls]` settings"
            }
            _ => "; check that --node is the client address of a running node",
        };
        io::Error::new(error.kind(), format!("{node}: {error}{advice}"))
    })
}

/// Returns whether `error` is the node's own reply.
pub fn is_refusal(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ResourceBusy | io::ErrorKind::Other
    )
}

async fn exchange(node: &Remote, line: &str) -> io::Result<String> {
    let mut stream = node.connect(PATIENCE).await?;
    let mut request = Vec::new();
    let has_password = log_in(&mut request)?;
    request.extend_from_slice(format!("{line}\r\nQUIT\r\n").as_bytes());
    stream.write_all(&request).await?;
    stream.flush().await?;
    let mut reply = String::new();
    tokio::time::timeout(PATIENCE, stream.read_to_string(&mut reply)).await??;
    // The reply to `AUTH` is ignored unless the password was wrong. A node without passwords also rejects `AUTH` but
    // still answers the command. If there is only one reply, the node refused the connection, and that reply is the
    // error.
    let (_, rest) = reply.split_once("\r\n").unwrap_or_default();
    let is_answer = !has_password || reply.starts_with("-WRONGPASS ") || rest.is_empty();
    text_of(if is_answer { &reply } else { rest })
}

/// Appends a login command with the username and password from the environment. Returns false if no password is set.
/// A password on the command line would be visible to every user on the machine.
pub fn log_in(out: &mut Vec<u8>) -> io::Result<bool> {
    let Ok(mut password) = env::var(PASSWORD) else { return Ok(false) };
    if let Some(path) = password.strip_prefix("file:") {
        password = fs::read_to_string(path).map_err(|error| {
            io::Error::other(format!(
                "cannot read {path}: {error}; set {PASSWORD} to a file that this user may read"
            ))
        })?;
    }
    let user = env::var(USER).unwrap_or_else(|_| DEFAULT.to_string());
    command(out, &[b"AUTH", user.as_bytes(), password.trim_end_matches(['\r', '\n']).as_bytes()]);
    Ok(true)
}

/// Appends a command whose arguments may contain arbitrary bytes.
pub fn command(out: &mut Vec<u8>, words: &[&[u8]]) {
    let infallible = "writing to a vector cannot fail";
    write!(out, "*{}\r\n", words.len()).expect(infallible);
    for word in words {
        write!(out, "${}\r\n", word.len()).expect(infallible);
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// Extracts the text from `reply`, which is encoded in the Redis protocol.
fn text_of(reply: &str) -> io::Result<String> {
    let broken = || io::Error::new(io::ErrorKind::InvalidData, "the response is not a valid kvnode reply");
    let (head, rest) = reply.split_once("\r\n").ok_or_else(broken)?;
    match head.split_at_checked(1) {
        Some(("$", length)) => {
            let length = length.parse().map_err(|_| broken())?;
            rest.get(..length).map(String::from).ok_or_else(broken)
        }
        Some(("-", error)) => {
            let is_denied = ["NOAUTH ", "WRONGPASS ", "NOPERM "].iter().any(|code| error.starts_with(code));
            if is_denied {
                let error = error.trim_end_matches('.');
                let advice = format!("{error}: set {PASSWORD} (and {USER} if the user is not `{DEFAULT}`)");
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, advice));
            }
            if error.starts_with("OVERLOADED ") {
                return Err(io::Error::new(io::ErrorKind::ResourceBusy, error));
            }
            match error.strip_prefix("DENIED ") {
                Some(error) => Err(io::Error::other(format!("{error}: see the --tls options"))),
                None => Err(io::Error::other(error.trim_start_matches("ERR "))),
            }
        }
        _ => Err(broken()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_reply_text_is_returned() {
        assert_eq!(text_of("$5\r\na\r\nbc\r\n+OK\r\n").expect("a string"), "a\r\nbc");
        assert_eq!(text_of("-ERR no\r\n+OK\r\n").expect_err("an error").to_string(), "no");
        let denied = text_of("-NOAUTH Authentication required.\r\n").expect_err("an error");
        assert_eq!(denied.kind(), io::ErrorKind::PermissionDenied);
        for broken in ["", "$9\r\nshort\r\n", "$x\r\n", "+OK\r\n", "HTTP/1.1 400"] {
            assert!(text_of(broken).is_err(), "{broken}");
        }
    }
}
