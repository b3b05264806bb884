//! Parses HTTP/1.1 requests and formats responses. Only `GET` is supported, and each connection carries one request.

use std::borrow::ToOwned;
use std::format;
use std::string::String;
use std::vec::Vec;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::base::bytes::Bytes;
use crate::real::redis::users::Login;

/// The maximum length of a request, in bytes.
const REQUEST_MAX: usize = 8 << 10;
/// The maximum number of header fields in a request.
const FIELDS_MAX: usize = 64;
/// The maximum combined length of a username and password, in bytes.
const LOGIN_MAX: usize = 512;

/// A request to read the resource at `path`.
#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    pub path: String,
    /// The username and password, if provided.
    pub login: Option<Login>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code and reason phrase, such as `200 OK`.
    pub status: &'static str,
    pub kind: &'static str,
    pub body: String,
}

impl Response {
    pub fn text(status: &'static str, body: &str) -> Response {
        Response { status, kind: "text/plain; charset=utf-8", body: format!("{body}\n") }
    }

    pub fn bytes(&self) -> Vec<u8> {
        let Response { status, kind, body } = self;
        // Browsers prompt for a password only if this header field is present.
        let login =
            if status.starts_with("401") { "WWW-Authenticate: Basic realm=\"kvnode\"\r\n" } else { "" };
        let length = body.len();
        // The status page's styles and script are inline. The content security policy blocks all content from other
        // origins.
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n{login}Connection: close\r\n\
             Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\nX-Frame-Options: DENY\r\n\
             Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; \
             connect-src 'self'\r\n\r\n{body}"
        )
        .into_bytes()
    }
}

/// Parses the request in `bytes`. Returns `None` if the request is incomplete. If the request is rejected, returns the
/// error response to send.
pub fn parse(bytes: &[u8]) -> Result<Option<Request>, Response> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut request = httparse::Request::new(&mut fields);
    match request.parse(bytes) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) if bytes.len() < REQUEST_MAX => return Ok(None),
        Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
            return Err(Response::text("431 Request Header Fields Too Large", "the request is too long"));
        }
        Err(error) => return Err(Response::text("400 Bad Request", &format!("{error}"))),
    }
    if request.method != Some("GET") {
        return Err(Response::text("405 Method Not Allowed", "this port accepts only GET requests"));
    }
    let path = request.path.unwrap_or_default();
    let path = path.split('?').next().unwrap_or_default().to_owned();
    let field = request.headers.iter().find(|field| field.name.eq_ignore_ascii_case("authorization"));
    Ok(Some(Request { path, login: field.and_then(|field| login(field.value)) }))
}

/// Parses the value of the `Authorization` header field.
fn login(value: &[u8]) -> Option<Login> {
    let (scheme, encoded) = value.split_at_checked(6)?;
    if !scheme.eq_ignore_ascii_case(b"basic ") {
        return None;
    }
    let mut decoded = [0; LOGIN_MAX];
    let length = BASE64_STANDARD.decode_slice(encoded.trim_ascii(), &mut decoded).ok()?;
    let colon = decoded[..length].iter().position(|&byte| byte == b':')?;
    Some(Login { name: Bytes::new(&decoded[..colon]), password: Bytes::new(&decoded[colon + 1..length]) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(request: &[u8]) -> &'static str {
        parse(request).expect_err("the request is rejected").status
    }

    #[test]
    fn only_complete_requests_are_parsed() {
        let text = b"GET /status?a=b HTTP/1.1\r\nHost: a\r\nauthorization: Basic b3BzOmE6Yg==\r\n\r\n";
        for cut in 0..text.len() {
            assert_eq!(parse(&text[..cut]), Ok(None), "{cut}");
        }
        let login = Login { name: "ops".into(), password: "a:b".into() };
        assert_eq!(parse(text), Ok(Some(Request { path: "/status".into(), login: Some(login) })));
        for wrong in
            ["Basic", "Basic ?", "Bearer b3BzOmE6Yg==", "Basic b3Bz", &format!("Basic {}", "A".repeat(4000))]
        {
            let text = format!("GET / HTTP/1.1\r\nAuthorization: {wrong}\r\n\r\n");
            assert_eq!(
                parse(text.as_bytes()),
                Ok(Some(Request { path: "/".into(), login: None })),
                "{wrong}"
            );
        }
    }

    #[test]
    fn unsupported_requests_are_refused() {
        assert!(status(b"POST / HTTP/1.1\r\n\r\n").starts_with("405"));
        assert!(status(b"*1\r\n$4\r\nPING\r\n").starts_with("400"));
        assert!(status(&[b'x'; REQUEST_MAX]).starts_with("431"));
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(FIELDS_MAX + 1));
        assert!(status(many.as_bytes()).starts_with("431"));
    }
}
