//! Opens and accepts the connections used by clients, peers and tools.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

/// How long an accepted connection may be idle before the operating system starts sending keepalive probes.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// The number of unanswered probes that end a connection. As in Redis, they take another [`KEEPALIVE`]. With the
/// defaults of Linux, the clients of a host that has vanished would occupy their places for twelve minutes.
const PROBES: u32 = 3;

/// How long an outgoing connection waits for a response from the other end before failing. Without this limit, TCP
/// could take minutes to retransmit data after a long partition heals.
pub const SILENCE: Duration = Duration::from_secs(10);

pub type Stream = TcpStream;

/// The error returned when a port cannot be opened.
#[derive(Debug)]
pub struct ListenError {
    /// The purpose of the port, such as `clients` or `peers`.
    what: &'static str,
    address: SocketAddr,
    error: io::Error,
}

impl fmt::Display for ListenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ListenError { what, address, error } = self;
        let advice = match error.kind() {
            io::ErrorKind::AddrInUse => "stop the process that uses this port, or choose another port",
            io::ErrorKind::AddrNotAvailable => {
                "use one of this machine's addresses; any other belongs in `advertise` or `advertise_client`"
            }
            io::ErrorKind::PermissionDenied => "choose a port above 1023",
            _ => "choose another address, or check the open-file limit (`ulimit -n`)",
        };
        write!(f, "cannot listen for {what} on {address}: {error}; {advice}")
    }
}

/// The number of connections that may wait to be accepted. When a node fails, its clients all reconnect at once, and
/// each one that finds the queue full loses a second.
const BACKLOG: i32 = 1_024;

/// A listening socket.
#[derive(Debug)]
pub struct Listener(TcpListener);

impl Listener {
    /// Opens a port. `what` describes its purpose in error messages. Port 0 selects any free port.
    pub async fn open(what: &'static str, address: SocketAddr) -> Result<Listener, ListenError> {
        // A second `listen` call only changes the length of the queue.
        let listener = TcpListener::bind(address)
            .await
            .and_then(|listener| SockRef::from(&listener).listen(BACKLOG).map(|()| listener));
        listener.map(Listener).map_err(|error| ListenError { what, address, error })
    }

    pub fn address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Waits for the next connection and returns it with its remote address.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let (stream, address) = self.0.accept().await?;
        // The connection still works if its socket options cannot be set.
        let _slower = tune(
            &stream,
            &TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / PROBES).with_retries(PROBES),
        );
        Ok((stream, address))
    }
}

/// Connects to `address` (`host:port`), timing out after `patience`. Once open, the connection fails if the other end
/// does not respond for [`SILENCE`].
pub async fn connect(address: &str, patience: Duration) -> io::Result<Stream> {
    let stream = tokio::time::timeout(patience, TcpStream::connect(address)).await??;
    tune(&stream, &TcpKeepalive::new().with_time(SILENCE / 2).with_interval(SILENCE / 4))?;
    fail_after(&stream, SILENCE)?;
    Ok(stream)
}

/// Makes a connection fail, and discard its unsent data, once the other end has acknowledged nothing for `silence`.
/// This function has no effect on systems other than Linux.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn fail_after(stream: &Stream, silence: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_user_timeout(Some(silence))?;
    Ok(())
}

/// Disables Nagle's algorithm, which would only delay small requests and replies. Enables keepalive so that a
/// connection is dropped if the other end vanishes without closing it.
fn tune(stream: &TcpStream, keepalive: &TcpKeepalive) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(keepalive)
}
