//! The HTTP server.
//!
//! The health and readiness checks are open to anyone. The node serves other requests only on connections that would
//! also be allowed to send Redis commands ([`Entrance`]). If users are configured, those requests must also include a
//! username and password.

use std::io;
use std::path::PathBuf;
use std::time::Duration;
use std::vec::Vec;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use crate::real::admin::request::{Request, Response, parse};
use crate::real::admin::snapshot::Camera;
use crate::real::admin::{metrics, status};
use crate::real::host::listen::Serve;
use crate::real::host::socket::Stream;
use crate::real::host::strangers::Proof;
use crate::real::redis::server::Server;
use crate::real::redis::users::Users;
use crate::real::tls::entrance::Entrance;
use crate::real::tls::mutual::Certificates;
use crate::real::tls::transport::Transport;

/// The maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 64;
/// The maximum lifetime of a connection.
const PATIENCE: Duration = Duration::from_secs(10);
/// The cluster status page. Its script polls `/status` every second.
const PAGE: &str = include_str!("page.html");

#[derive(Clone, Debug)]
pub struct Admin {
    users: Users,
    entrance: Entrance,
    /// The certificates of the peer port.
    peers: Option<Certificates>,
    camera: Camera,
}

impl Serve for Admin {
    fn max(&self) -> usize {
        CONNECTIONS_MAX
    }

    /// Serves one request. The connection is always treated as unauthenticated (see `Strangers`), so it can be closed
    /// at any time to make room for a new one.
    async fn serve(self, stream: Stream, _proof: Proof, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            _ = tokio::time::timeout(PATIENCE, self.converse(stream)) => {}
            _ = stop.wait_for(|&stop| stop) => {}
        }
    }

    fn refusal(&self) -> &'static [u8] {
        b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    }
}

impl Admin {
    pub fn new(server: Server, peers: Option<Certificates>, data: PathBuf) -> Admin {
        let (users, entrance) = (server.users.clone(), server.entrance.clone());
        Admin { users, entrance, peers, camera: Camera::new(server, data) }
    }

    async fn converse(&self, stream: Stream) -> io::Result<()> {
        let mut transport = self.entrance.enter(stream).await?;
        let mut input = Vec::new();
        let response = loop {
            if transport.read_buf(&mut input).await? == 0 {
                return Ok(());
            }
            match parse(&input) {
                Ok(None) => {}
                Ok(Some(request)) => break self.respond(&request, &transport).await,
                Err(refusal) => break refusal,
            }
        };
        transport.write_all(&response.bytes()).await?;
        transport.shutdown().await
    }

    async fn respond(&self, request: &Request, transport: &Transport) -> Response {
        let path = request.path.as_str();
        if path == "/health" {
            return Response::text("200 OK", "healthy");
        }
        if path == "/ready" {
            return match self.camera.snapshot().await {
                Some(now) if now.report.is_ready() => Response::text("200 OK", "ready"),
                Some(now) if now.report.is_refilling => Response::text(
                    "503 Service Unavailable",
                    "not ready: replacing a lost disk; `kvnode cluster status` shows the progress",
                ),
                _ => Response::text("503 Service Unavailable", "not ready"),
            };
        }
        if let Some(objection) = self.entrance.objection(transport) {
            return Response::text("403 Forbidden", objection);
        }
        let is_known = request.login.as_ref().is_some_and(|login| self.users.find(login).is_ok());
        if !self.users.is_empty() && !is_known {
            return Response::text("401 Unauthorized", "a username and password are required");
        }
        let response = match path {
            "/" => return Response { status: "200 OK", kind: "text/html; charset=utf-8", body: PAGE.into() },
            "/metrics" => {
                let expiries = self.expiries().await;
                self.camera.snapshot().await.map(|now| metrics::response(&now, expiries))
            }
            "/status" => self.camera.snapshot().await.map(|now| status::response(&now)),
            _ => {
                return Response::text(
                    "404 Not Found",
                    "the available paths are /, /health, /ready, /metrics and /status",
                );
            }
        };
        response.unwrap_or_else(|| Response::text("503 Service Unavailable", "the node is not responding"))
    }

    /// Returns when each port's certificate expires. Snapshots omit this, so `/ready` never waits for handshakes.
    async fn expiries(&self) -> metrics::Expiries {
        let peer = match &self.peers {
            Some(certificates) => certificates.expiry().await,
            None => None,
        };
        [("client", self.entrance.expiry().await), ("peer", peer)]
    }
}
