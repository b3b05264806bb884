//! Encryption for connections between two nodes. Frames that are sent together are also encrypted together, in records
//! of up to 64 KiB:
//!
//! ```text
//! offset  bytes  little-endian
//!      0      2  the length of the rest of the record
//!      2      …  the encrypted bytes, followed by a 16-byte tag
//! ```
//!
//! A record can be decrypted only at its original position in its original connection. On a connection without a
//! secret, frames are sent without records, either through TLS or unencrypted.

use std::boxed::Box;
use std::io;
use std::vec::Vec;

use snow::TransportState;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The length of an encrypted record's authentication tag, in bytes.
pub const TAG: usize = 16;
const HEAD: usize = 2;
/// The length of an empty record, in bytes.
pub const EMPTY: usize = HEAD + TAG;
/// The maximum plaintext length per record, in bytes.
const TEXT_MAX: usize = u16::MAX as usize - TAG;
/// The buffer space reserved for each read, in bytes.
const READ: usize = 64 << 10;

/// Returns the capacity to keep for a buffer that has just held `used` bytes. The pages of a transfer can reuse the
/// buffer without growing it, and the next small frame frees the memory.
pub fn spare_capacity(used: usize) -> usize {
    (2 * used).clamp(2 * READ, 16 * READ)
}

/// A connection's session keys. Without keys, bytes pass through unchanged.
#[derive(Debug, Default)]
pub struct Keys {
    noise: Option<Box<TransportState>>,
    /// The buffer for the next record to send.
    record: Vec<u8>,
}

impl From<TransportState> for Keys {
    fn from(noise: TransportState) -> Keys {
        Keys { noise: Some(Box::new(noise)), record: Vec::new() }
    }
}

impl Keys {
    /// Sends `text`. If this call fails or is cancelled, the connection must be closed.
    pub async fn send(&mut self, stream: &mut (impl AsyncWrite + Unpin), text: &[u8]) -> io::Result<()> {
        let Some(noise) = &mut self.noise else {
            stream.write_all(text).await?;
            // With TLS, some written bytes may still be buffered.
            return stream.flush().await;
        };
        for part in text.chunks(TEXT_MAX) {
            stream.write_all(seal(noise, part, &mut self.record)?).await?;
        }
        Ok(())
    }

    /// Returns an empty record, which proves that this node has the keys.
    pub fn proof(&mut self) -> io::Result<&[u8]> {
        match &mut self.noise {
            Some(noise) => seal(noise, &[], &mut self.record),
            None => Ok(&[]),
        }
    }

    /// Checks the empty record that proves the other end has the keys.
    pub fn check(&mut self, proof: &[u8; EMPTY]) -> io::Result<()> {
        let Some(noise) = &mut self.noise else { return Ok(()) };
        noise.read_message(&proof[HEAD..], &mut []).map_err(io::Error::other)?;
        Ok(())
    }
}

fn seal<'a>(noise: &mut TransportState, text: &[u8], record: &'a mut Vec<u8>) -> io::Result<&'a [u8]> {
    record.resize(HEAD + text.len() + TAG, 0);
    let length = noise.write_message(text, &mut record[HEAD..]).map_err(io::Error::other)?;
    record[..HEAD].copy_from_slice(&(length as u16).to_le_bytes());
    Ok(record)
}

/// The receiving side of a connection.
#[derive(Debug)]
pub struct Incoming<S> {
    stream: S,
    noise: Option<Box<TransportState>>,
    /// Bytes received but not yet decrypted.
    sealed: Vec<u8>,
}

impl<S: AsyncRead + Unpin> Incoming<S> {
    pub fn new(stream: S, keys: Keys) -> Incoming<S> {
        Incoming { stream, noise: keys.noise, sealed: Vec::new() }
    }

    /// Waits for more bytes, decrypts all complete records, and appends their contents to `text`. Returns the number of
    /// bytes received, or zero once the connection has closed. The buffers grow only as bytes arrive.
    pub async fn read(&mut self, text: &mut Vec<u8>) -> io::Result<usize> {
        let Some(noise) = &mut self.noise else {
            text.reserve(READ);
            return self.stream.read_buf(text).await;
        };
        self.sealed.reserve(READ);
        let bytes = self.stream.read_buf(&mut self.sealed).await?;
        let mut used = 0;
        while let Some((&length, rest)) = self.sealed[used..].split_first_chunk::<HEAD>() {
            let length = usize::from(u16::from_le_bytes(length));
            let Some(record) = rest.get(..length) else { break };
            let start = text.len();
            text.resize(start + length, 0);
            let opened = noise.read_message(record, &mut text[start..]);
            text.truncate(start + opened.map_err(|_| io::Error::other("a record was modified in transit"))?);
            used += HEAD + length;
        }
        self.sealed.drain(..used);
        Ok(bytes)
    }

    /// Returns whether everything received so far has been decrypted.
    pub fn is_empty(&self) -> bool {
        self.sealed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::peers::greeting::{answer, greet};
    use crate::real::peers::secret::{Secret, Secrets};

    /// Encrypts `texts` and returns the resulting records and the keys that decrypt them.
    async fn sent(texts: &[Vec<u8>]) -> (Vec<u8>, Keys) {
        let secrets = Secrets::from([Secret::random().expect("random numbers are available")].to_vec());
        let (mut one, mut other) = tokio::io::duplex(1 << 20);
        let (sender, receiver) =
            tokio::join!(greet(&mut one, secrets.all().first()), answer(&mut other, &secrets));
        let (mut sender, mut records) = (sender.expect("both ends have the same secret"), Vec::new());
        for text in texts {
            sender.send(&mut records, text).await.expect("writing to a buffer cannot fail");
        }
        (records, receiver.expect("both ends have the same secret"))
    }

    async fn opened(records: &[u8], keys: Keys) -> io::Result<Vec<u8>> {
        let (mut incoming, mut text) = (Incoming::new(records, keys), Vec::new());
        while incoming.read(&mut text).await? > 0 {}
        assert!(incoming.is_empty());
        Ok(text)
    }

    #[tokio::test]
    async fn data_of_any_length_can_be_decrypted() {
        let texts = [1, 0, TEXT_MAX, TEXT_MAX + 1, 300_000].map(|length| std::vec![length as u8; length]);
        let (records, keys) = sent(&texts).await;
        assert!(
            !records.windows(100).any(|some| some.iter().all(|&byte| byte == some[0])),
            "the records should be encrypted"
        );
        assert!(opened(&records, keys).await.expect("nothing was changed") == texts.concat());
    }

    #[tokio::test]
    async fn changed_repeated_and_reordered_records_are_refused() {
        let texts = [b"one".to_vec(), b"two".to_vec()];
        let length = EMPTY + 3;
        for change in 0..5 {
            let (mut records, keys) = sent(&texts).await;
            match change {
                0 => {}
                1 => records[length - 1] ^= 1,
                2 => records[HEAD] ^= 1,
                3 => records.copy_within(..length, length),
                _ => records.rotate_left(length),
            }
            assert_eq!(opened(&records, keys).await.is_ok(), change == 0, "change {change}");
        }
    }
}
