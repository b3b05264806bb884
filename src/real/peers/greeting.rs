//! The greeting at the start of a connection between two nodes. If the cluster has a secret, each node proves that it
//! knows the secret, and the two agree on session keys. No input is parsed as a frame until the greeting is complete.
//!
//! ```text
//! from the node that connects    "kvp"  its version  1 if it has a secret, else 0  [the first Noise message]
//! from the node that accepts     0 or the refusal's number  the common version     [the second Noise message]
//! from the node that connects                                                      [an empty record]
//! ```
//!
//! The parts in brackets are sent only if the nodes have a secret. The Noise messages follow the `NNpsk0` pattern. Each
//! connection has fresh session keys, so recorded traffic is useless: an attacker who replays the first message cannot
//! compute the empty record that must follow.

use std::fmt;
use std::io;
use std::string::ToString;

use snow::{Builder, HandshakeState};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::real::peers::record::{EMPTY, Keys, TAG};
use crate::real::peers::secret::{Secret, Secrets};

const MAGIC: [u8; 3] = *b"kvp";
/// The newest version of the protocol for the greeting and subsequent records. Two nodes use the newest version that
/// both support.
const VERSION: u8 = 1;
const NOISE: &str = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";
/// The length of the first Noise message, which consists of a public key and the tag of an empty plaintext.
const FIRST: usize = 32 + TAG;
/// The length of the second Noise message. This message also contains the negotiated version so that an attacker cannot
/// force a downgrade.
const SECOND: usize = FIRST + 1;

/// The reason two nodes cannot communicate. Both nodes report the same message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The other end speaks a different protocol.
    Protocol,
    /// The two nodes have no protocol version in common.
    Version,
    /// Only one of the two nodes has a secret.
    OneSecret,
    /// The two nodes have different secrets.
    Secrets,
    /// One node requires a certificate, and the other has none.
    OneCertificate,
    /// The connecting node's certificate is valid but was not issued for a peer.
    Name,
}

impl Refusal {
    /// The refusal reasons that can be sent to the peer, in the order of their wire codes. The codes start at 1.
    const SENT: [Refusal; 5] =
        [Refusal::Version, Refusal::OneSecret, Refusal::Secrets, Refusal::OneCertificate, Refusal::Name];
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refusal::Protocol => "the other end is not a kvnode peer port",
            Refusal::Version => "the two nodes have no protocol version in common: upgrade the older node",
            Refusal::OneSecret => {
                "only one of the two nodes has a secret: set the same `secret` in both configurations"
            }
            Refusal::Secrets => {
                "the secrets differ: set the same `secret` in both configurations"
            }
            Refusal::OneCertificate => {
                "only one of the two nodes has a certificate for peers: set `[peer_tls]` on all nodes"
            }
            Refusal::Name => {
                "the connecting node's certificate lacks the expected peer name: set the same `peer_tls.name` on \
                 all nodes"
            }
        })
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, refusal.to_string())
    }
}

/// Greets the node that accepted the connection and returns the session keys.
pub async fn greet(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    secret: Option<&Secret>,
) -> io::Result<Keys> {
    let [k, v, p] = MAGIC;
    let hello = [k, v, p, VERSION, u8::from(secret.is_some())];
    let noise = secret.map(|secret| builder(secret, &hello)?.build_initiator()).transpose();
    let mut noise = noise.map_err(io::Error::other)?;
    let mut message = [0; 5 + FIRST];
    message[..5].copy_from_slice(&hello);
    let mut length = 5;
    if let Some(noise) = &mut noise {
        length += noise.write_message(&[], &mut message[5..]).map_err(io::Error::other)?;
    }
    stream.write_all(&message[..length]).await?;

    let [refusal, version] = read(stream).await?;
    if refusal > 0 {
        let refusal = Refusal::SENT.get(usize::from(refusal) - 1);
        return Err((*refusal.unwrap_or(&Refusal::Protocol)).into());
    }
    if !(1..=VERSION).contains(&version) {
        return Err(Refusal::Version.into());
    }
    let Some(mut noise) = noise else { return Ok(Keys::default()) };
    let mut confirmed = [0];
    let second: [u8; SECOND] = read(stream).await?;
    if noise.read_message(&second, &mut confirmed).is_err() || confirmed != [version] {
        return Err(Refusal::Secrets.into());
    }
    let mut keys = Keys::of(noise)?;
    stream.write_all(keys.proof()?).await?;
    Ok(keys)
}

/// Responds to the connecting node's greeting and returns the session keys. Until the other end has proved that it
/// knows one of the `secrets`, the connection uses only fixed-size buffers.
pub async fn answer(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    secrets: &Secrets,
) -> io::Result<Keys> {
    let hello: [u8; 5] = read(stream).await?;
    let [k, v, p, version, has_secret] = hello;
    if [k, v, p] != MAGIC {
        return Err(Refusal::Protocol.into());
    }
    let version = version.min(VERSION);
    if version == 0 {
        return refuse(stream, Refusal::Version).await;
    }
    if (has_secret == 0) != secrets.all().is_empty() {
        return refuse(stream, Refusal::OneSecret).await;
    }
    if secrets.all().is_empty() {
        stream.write_all(&[0, version]).await?;
        return Ok(Keys::default());
    }
    let first: [u8; FIRST] = read(stream).await?;
    let heard = |secret| {
        let mut noise = builder(secret, &hello).ok()?.build_responder().ok()?;
        noise.read_message(&first, &mut []).is_ok().then_some(noise)
    };
    let Some(mut noise) = secrets.all().iter().find_map(heard) else {
        return refuse(stream, Refusal::Secrets).await;
    };
    let mut message = [0; 2 + SECOND];
    message[1] = version;
    noise.write_message(&[version], &mut message[2..]).map_err(io::Error::other)?;
    stream.write_all(&message).await?;
    let mut keys = Keys::of(noise)?;
    let proof: [u8; EMPTY] = read(stream).await?;
    keys.check(&proof)?;
    Ok(keys)
}

/// Waits for the connecting node's greeting and rejects the connection. Always returns an error.
pub async fn turn_away(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    refusal: Refusal,
) -> io::Result<Keys> {
    let _hello: [u8; 5] = read(stream).await?;
    refuse(stream, refusal).await
}

async fn refuse(stream: &mut (impl AsyncWrite + Unpin), refusal: Refusal) -> io::Result<Keys> {
    let number = Refusal::SENT.iter().position(|&sent| sent == refusal).map_or(0, |at| at + 1);
    // The other end may already have closed the connection.
    let _best_effort = stream.write_all(&[number as u8, VERSION]).await;
    Err(refusal.into())
}

async fn read<const N: usize>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Prepares one side of the Noise handshake. The handshake fails if an attacker tampers with `hello` in transit.
fn builder<'a>(secret: &'a Secret, hello: &'a [u8]) -> Result<Builder<'a>, snow::Error> {
    Builder::new(NOISE.parse()?).psk(0, secret.bytes())?.prologue(hello)
}

impl Keys {
    fn of(noise: HandshakeState) -> io::Result<Keys> {
        noise.into_transport_mode().map(Keys::from).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::peers::record::Incoming;
    use std::vec::Vec;
    use tokio::io::duplex;

    fn secrets(count: usize) -> Vec<Secret> {
        (0..count).map(|_| Secret::random().expect("random numbers are available")).collect()
    }

    /// Runs the greeting between two nodes and returns each node's result.
    async fn meet(opening: &Secrets, accepting: &Secrets) -> (io::Result<Keys>, io::Result<Keys>) {
        let (mut one, mut other) = duplex(1 << 10);
        tokio::join!(greet(&mut one, opening.all().first()), answer(&mut other, accepting))
    }

    #[tokio::test]
    async fn nodes_with_a_common_secret_understand_each_other() {
        let both = secrets(2);
        let [old, new] = [0, 1].map(|at| Secrets::from([both[at].clone()].to_vec()));
        let changing = Secrets::from([both[1].clone(), both[0].clone()].to_vec());
        let none = Secrets::default();
        for (opening, accepting, refusal) in [
            (&old, &old, None),
            (&old, &changing, None),
            (&changing, &new, None),
            (&none, &none, None),
            (&old, &new, Some(Refusal::Secrets)),
            (&changing, &old, Some(Refusal::Secrets)),
            (&old, &none, Some(Refusal::OneSecret)),
            (&none, &old, Some(Refusal::OneSecret)),
        ] {
            let (opened, accepted) = meet(opening, accepting).await;
            let said = |result: io::Result<Keys>| result.err().map(|error| error.to_string());
            let expected = refusal.map(|refusal| refusal.to_string());
            assert_eq!((said(opened), said(accepted)), (expected.clone(), expected));
        }
    }

    /// An attacker records everything a node sends on one connection and replays it on a new one.
    #[tokio::test]
    async fn a_replayed_connection_is_refused() {
        let secrets = Secrets::from(secrets(1));
        let ((mut one, mut tapped), (mut wire, mut other)) = (duplex(1 << 10), duplex(1 << 10));
        let speaking = async {
            let mut keys = greet(&mut one, secrets.all().first()).await?;
            keys.send(&mut one, b"frame").await
        };
        let recording = async {
            let first: [u8; 5 + FIRST] = read(&mut tapped).await?;
            wire.write_all(&first).await?;
            let second: [u8; 2 + SECOND] = read(&mut wire).await?;
            tapped.write_all(&second).await?;
            let rest: [u8; 2 * EMPTY + 5] = read(&mut tapped).await?;
            wire.write_all(&rest).await?;
            io::Result::Ok([&first[..], &rest].concat())
        };
        let (said, recorded, heard) = tokio::join!(speaking, recording, answer(&mut other, &secrets));
        said.expect("both nodes have the same secret");
        let mut text = Vec::new();
        Incoming::new(other, heard.expect("both nodes have the same secret"))
            .read(&mut text)
            .await
            .expect("the frame was sent");
        assert_eq!(text, b"frame");

        let (mut attacker, mut node) = duplex(1 << 10);
        attacker.write_all(&recorded.expect("everything was forwarded")).await.expect("the pipe has room");
        assert!(answer(&mut node, &secrets).await.is_err());
    }
}
