//! [`Transport`]: a connection to a node, with or without TLS.

use std::boxed::Box;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::vec::Vec;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::real::host::socket::Stream;

/// The first byte of every TLS handshake. No Redis command, HTTP request or peer greeting begins with it.
const HANDSHAKE: u8 = 0x16;

/// Waits for the first byte of a connection and returns whether it starts a TLS handshake. The byte is not consumed.
pub async fn begins_handshake(stream: &Stream) -> io::Result<bool> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(first == [HANDSHAKE])
}

#[derive(Debug)]
pub enum Transport {
    Plain(Stream),
    Tls(Box<TlsStream<Stream>>),
}

/// The result of [`Transport::exchange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchanged {
    /// The number of output bytes accepted for sending.
    Sent(usize),
    /// The number of bytes received. Zero means that the other end has shut down its write side.
    Received(usize),
}

impl Transport {
    /// Returns the certificate presented by the other end. The certificate's signature was verified during the
    /// handshake.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        match self {
            Transport::Plain(_) => None,
            Transport::Tls(stream) => stream.get_ref().1.peer_certificates()?.first(),
        }
    }

    /// Returns whether the other end is on the same machine and connected through a loopback address.
    pub fn is_local(&self) -> bool {
        self.socket().peer_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
    }

    /// Closes the connection and discards what has not been sent yet.
    pub fn abort(self) {
        let _closes_anyway = self.socket().set_zero_linger();
    }

    fn socket(&self) -> &Stream {
        match self {
            Transport::Plain(stream) => stream,
            Transport::Tls(stream) => stream.get_ref().0,
        }
    }

    /// Sends a prefix of `output` or appends received bytes to `input`, whichever becomes possible first.
    pub async fn exchange(
        &mut self,
        output: &[u8],
        mut input: Option<&mut Vec<u8>>,
    ) -> io::Result<Exchanged> {
        poll_fn(|context| {
            if output.is_empty() {
                // With TLS, some accepted bytes may still be buffered.
                if let Poll::Ready(Err(error)) = Pin::new(&mut *self).poll_flush(context) {
                    return Poll::Ready(Err(error));
                }
            } else if let Poll::Ready(sent) = Pin::new(&mut *self).poll_write(context, output) {
                return Poll::Ready(sent.map(Exchanged::Sent));
            }
            match &mut input {
                Some(input) => pin!(self.read_buf(*input)).poll(context).map_ok(Exchanged::Received),
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Sends as many bytes as possible without blocking. Returns `WouldBlock` if no bytes can be sent.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(stream) => stream.try_write(bytes),
            Transport::Tls(stream) => {
                // A no-op waker is enough, because the next call to `exchange` replaces it.
                let mut context = Context::from_waker(Waker::noop());
                match Pin::new(&mut **stream).poll_write(&mut context, bytes) {
                    Poll::Ready(sent) => sent,
                    Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
                }
            }
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_flush(context),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(context),
        }
    }
}
