//! The only module that uses the encoding library. Other modules call the wrappers here, such as [`encode_into`] and
//! [`decode`], and derive the re-exported [`Encode`] and [`Decode`] traits. Replacing the library would therefore
//! affect only this file and [`integers`](crate::base::integers). (Every format has its own version number, so old
//! data would remain recognisable.)
//!
//! The library, bincode 2, is no longer maintained and has three weaknesses:
//!
//! - Without a memory limit, a forged length can make bincode panic or abort the process, so this module always sets a
//!   limit.
//! - Bincode accepts trailing bytes, so `decode` checks that the value consumes the entire input.
//! - Decoding a recursive type can overflow the stack, so no encodable type is recursive.

use alloc::sync::Arc;
use alloc::vec::Vec;

pub use bincode::{BorrowDecode, Decode, Encode};

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::integers::{IntegerReader, IntegerWriter};
use crate::base::limits::DECODE_LIMIT;
use crate::base::name::Name;

type Config = bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    bincode::config::Limit<DECODE_LIMIT>,
>;

const CONFIG: Config = bincode::config::standard().with_limit::<DECODE_LIMIT>();

/// The error returned when the input is not a valid encoding of the requested type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Malformed;

impl core::fmt::Display for Malformed {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("malformed encoding")
    }
}

/// A writer that passes each chunk of encoded output to a closure.
struct Sink<F>(F);

impl<F: FnMut(&[u8])> bincode::enc::write::Writer for Sink<F> {
    // Most chunks have a small, fixed length, so inlining reduces each copy to a single instruction.
    #[inline(always)]
    fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
        (self.0)(bytes);
        Ok(())
    }
}

/// Appends the encoding of `value` to `buffer`.
pub fn encode_into<T: Encode>(value: &T, buffer: &mut Vec<u8>) {
    encode_with(value, |bytes| buffer.extend_from_slice(bytes));
}

/// Streams the encoding of `value` to `take` in chunks, without buffering it all in memory.
pub fn encode_with<T: Encode>(value: &T, take: impl FnMut(&[u8])) {
    bincode::encode_into_writer(value, Sink(take), CONFIG)
        .expect("encoding our own types into memory cannot fail");
}

/// Returns the encoding of `value`.
pub fn encode<T: Encode>(value: &T) -> Vec<u8> {
    let mut buffer = Vec::new();
    encode_into(value, &mut buffer);
    buffer
}

/// The bytes that a decoder has yet to read.
struct Unread<'a>(&'a [u8]);

impl bincode::de::read::Reader for Unread<'_> {
    #[inline(always)]
    fn read(&mut self, bytes: &mut [u8]) -> Result<(), bincode::error::DecodeError> {
        use bincode::de::read::BorrowReader;
        self.take_bytes(bytes.len()).map(|taken| bytes.copy_from_slice(taken))
    }

    /// Returns all the remaining bytes rather than only `len`, so that an [`IntegerReader`] can parse them in place.
    #[inline(always)]
    fn peek_read(&mut self, len: usize) -> Option<&[u8]> {
        (len <= self.0.len()).then_some(self.0)
    }

    #[inline(always)]
    fn consume(&mut self, len: usize) {
        self.0 = self.0.get(len..).unwrap_or_default();
    }
}

impl<'a> bincode::de::read::BorrowReader<'a> for Unread<'a> {
    #[inline(always)]
    fn take_bytes(&mut self, len: usize) -> Result<&'a [u8], bincode::error::DecodeError> {
        match self.0.split_off(..len) {
            Some(taken) => Ok(taken),
            None => Err(bincode::error::DecodeError::UnexpectedEnd { additional: len - self.0.len() }),
        }
    }
}

type Decoder<'a> = bincode::de::DecoderImpl<Unread<'a>, Config, ()>;

#[inline(always)]
fn decode_all<'a, T>(
    bytes: &'a [u8],
    decode: impl FnOnce(&mut Decoder<'a>) -> Result<T, bincode::error::DecodeError>,
) -> Result<T, Malformed> {
    use bincode::de::Decoder as _;
    let mut decoder = Decoder::new(Unread(bytes), CONFIG, ());
    match decode(&mut decoder) {
        Ok(value) if decoder.reader().0.is_empty() => Ok(value),
        _ => Err(Malformed),
    }
}

/// Decodes a value that must span all of `bytes`. This function is safe on arbitrary input: [`DECODE_LIMIT`] bounds
/// what it allocates.
#[inline]
pub fn decode<T: Decode<()>>(bytes: &[u8]) -> Result<T, Malformed> {
    decode_all(bytes, T::decode)
}

/// Like [`decode`], but returns a value that borrows from `bytes`.
#[inline]
pub fn decode_borrowed<'a, T: BorrowDecode<'a, ()>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    decode_all(bytes, T::borrow_decode)
}

/// Like [`decode_borrowed`], but ignores the bytes that follow the value.
pub fn decode_prefix<'a, T: BorrowDecode<'a, ()>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    T::borrow_decode(&mut Decoder::new(Unread(bytes), CONFIG, ())).map_err(|_| Malformed)
}

/// Encodes a type with its `write_integers` and `read_integers` functions. The bytes are the same as for a struct of
/// integers and lists of integers, but encoding and decoding are several times faster.
macro_rules! encode_as_integers {
    ($type:ty) => {
        impl bincode::Encode for $type {
            fn encode<E: bincode::enc::Encoder>(
                &self,
                encoder: &mut E,
            ) -> Result<(), bincode::error::EncodeError> {
                $crate::base::codec::encode_integers(encoder, |writer| self.write_integers(writer))
            }
        }

        impl<Context> bincode::Decode<Context> for $type {
            #[inline]
            fn decode<D: bincode::de::Decoder<Context = Context>>(
                decoder: &mut D,
            ) -> Result<$type, bincode::error::DecodeError> {
                $crate::base::codec::decode_integers(decoder, <$type>::read_integers)
            }
        }

        bincode::impl_borrow_decode!($type);
    };
}

pub(crate) use encode_as_integers;

#[inline(always)]
pub fn encode_integers<E: bincode::enc::Encoder>(
    encoder: &mut E,
    write: impl FnOnce(&mut IntegerWriter),
) -> Result<(), bincode::error::EncodeError> {
    use bincode::enc::write::Writer;
    let mut writer = IntegerWriter::default();
    write(&mut writer);
    let (earlier, latest) = writer.bytes();
    if !earlier.is_empty() {
        encoder.writer().write(earlier)?;
    }
    encoder.writer().write(latest)
}

#[inline(always)]
pub fn decode_integers<D: bincode::de::Decoder, T>(
    decoder: &mut D,
    read: impl FnOnce(&mut IntegerReader) -> Option<T>,
) -> Result<T, bincode::error::DecodeError> {
    use bincode::de::read::Reader;
    let bytes = decoder.reader().peek_read(0).unwrap_or_default();
    let mut reader = IntegerReader::new(bytes);
    let Some(value) = read(&mut reader) else { return Err(bincode::error::DecodeError::Other("malformed")) };
    let (used, allocated) = (bytes.len() - reader.remaining(), reader.allocated());
    decoder.reader().consume(used);
    decoder.claim_bytes_read(size_of::<T>() + allocated)?;
    Ok(value)
}

/// Decodes the length of a list or a byte string.
#[inline(always)]
fn decode_len<D: bincode::de::Decoder>(decoder: &mut D) -> Result<usize, bincode::error::DecodeError> {
    decode_integers(decoder, |reader| reader.integer()?.try_into().ok())
}

/// Implements byte-string encoding for a type, using its `to_bytes` and `from_bytes` functions.
macro_rules! encode_as_bytes {
    ($type:ty) => {
        impl bincode::Encode for $type {
            fn encode<E: bincode::enc::Encoder>(
                &self,
                encoder: &mut E,
            ) -> Result<(), bincode::error::EncodeError> {
                <[u8] as bincode::Encode>::encode(&self.to_bytes(), encoder)
            }
        }

        impl<Context> bincode::Decode<Context> for $type {
            fn decode<D: bincode::de::Decoder<Context = Context>>(
                decoder: &mut D,
            ) -> Result<$type, bincode::error::DecodeError> {
                $crate::base::codec::decode_bytes(decoder, |bytes| {
                    <$type>::from_bytes(bytes).map_err(|_| bincode::error::DecodeError::Other("malformed"))
                })
            }
        }

        bincode::impl_borrow_decode!($type);
    };
}

pub(crate) use encode_as_bytes;

impl Encode for Bytes {
    fn encode<E: bincode::enc::Encoder>(&self, encoder: &mut E) -> Result<(), bincode::error::EncodeError> {
        let bytes: &[u8] = self;
        bytes.encode(encoder)
    }
}

/// Decodes a byte string and passes it to `take` without an intermediate copy.
///
/// This works because the input is always a single contiguous in-memory buffer.
pub fn decode_bytes<D: bincode::de::Decoder, T>(
    decoder: &mut D,
    take: impl FnOnce(&[u8]) -> Result<T, bincode::error::DecodeError>,
) -> Result<T, bincode::error::DecodeError> {
    use bincode::de::read::Reader;
    let len = decode_len(decoder)?;
    decoder.claim_container_read::<u8>(len)?;
    let Some(bytes) = decoder.reader().peek_read(len) else {
        return Err(bincode::error::DecodeError::UnexpectedEnd { additional: len });
    };
    let taken = take(&bytes[..len])?;
    decoder.reader().consume(len);
    Ok(taken)
}

impl<C> Decode<C> for Bytes {
    fn decode<D: bincode::de::Decoder<Context = C>>(
        decoder: &mut D,
    ) -> Result<Bytes, bincode::error::DecodeError> {
        decode_bytes(decoder, |bytes| Ok(Bytes::new(bytes)))
    }
}

impl Encode for Name {
    fn encode<E: bincode::enc::Encoder>(&self, encoder: &mut E) -> Result<(), bincode::error::EncodeError> {
        let text: &str = self;
        text.encode(encoder)
    }
}

impl<C> Decode<C> for Name {
    fn decode<D: bincode::de::Decoder<Context = C>>(
        decoder: &mut D,
    ) -> Result<Name, bincode::error::DecodeError> {
        decode_bytes(decoder, |bytes| {
            let text = core::str::from_utf8(bytes);
            text.map(Name::from).map_err(|inner| bincode::error::DecodeError::Utf8 { inner })
        })
    }
}

impl<T: Encode, const K: usize> Encode for Few<T, K> {
    fn encode<E: bincode::enc::Encoder>(&self, encoder: &mut E) -> Result<(), bincode::error::EncodeError> {
        self.as_slice().encode(encoder)
    }
}

/// Decodes a list. Like the decoder for `Vec`, it checks the declared length against the limit before allocating.
fn decode_few<D: bincode::de::Decoder, T, const K: usize>(
    decoder: &mut D,
    entry: impl Fn(&mut D) -> Result<T, bincode::error::DecodeError>,
) -> Result<Few<T, K>, bincode::error::DecodeError> {
    let len = decode_len(decoder)?;
    decoder.claim_container_read::<T>(len)?;
    let mut few = Few::with_capacity(len);
    for _ in 0..len {
        decoder.unclaim_bytes_read(size_of::<T>());
        few.push(entry(decoder)?);
    }
    Ok(few)
}

impl<C, T: Decode<C>, const K: usize> Decode<C> for Few<T, K> {
    fn decode<D: bincode::de::Decoder<Context = C>>(
        decoder: &mut D,
    ) -> Result<Few<T, K>, bincode::error::DecodeError> {
        decode_few(decoder, T::decode)
    }
}

impl<'de, C, T: BorrowDecode<'de, C>, const K: usize> BorrowDecode<'de, C> for Few<T, K> {
    fn borrow_decode<D: bincode::de::BorrowDecoder<'de, Context = C>>(
        decoder: &mut D,
    ) -> Result<Few<T, K>, bincode::error::DecodeError> {
        decode_few(decoder, T::borrow_decode)
    }
}

/// A list that has been added to an existing format. An empty list takes no bytes, so old data remains valid. Any other
/// list begins with a zero byte, and the field after the list must therefore never begin with one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Extension<T>(pub Arc<[T]>);

impl<T> Default for Extension<T> {
    fn default() -> Self {
        Extension(Arc::default())
    }
}

impl<T: Encode> Encode for Extension<T> {
    fn encode<E: bincode::enc::Encoder>(&self, encoder: &mut E) -> Result<(), bincode::error::EncodeError> {
        if self.0.is_empty() { Ok(()) } else { (0u8, &*self.0).encode(encoder) }
    }
}

impl<C, T: Decode<C>> Decode<C> for Extension<T> {
    fn decode<D: bincode::de::Decoder<Context = C>>(
        decoder: &mut D,
    ) -> Result<Self, bincode::error::DecodeError> {
        use bincode::de::read::Reader;
        match decoder.reader().peek_read(1) {
            Some([0, ..]) => <(u8, Vec<T>)>::decode(decoder).map(|(_, list)| Extension(list.into())),
            _ => Ok(Extension::default()),
        }
    }
}

impl<'de, C, T: Decode<C>> BorrowDecode<'de, C> for Extension<T> {
    fn borrow_decode<D: bincode::de::BorrowDecoder<'de, Context = C>>(
        decoder: &mut D,
    ) -> Result<Self, bincode::error::DecodeError> {
        Self::decode(decoder)
    }
}

bincode::impl_borrow_decode!(Bytes);
bincode::impl_borrow_decode!(Name);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_bytes_are_rejected() {
        let mut bytes = encode(&7u32);
        assert_eq!(decode::<u32>(&bytes), Ok(7));
        bytes.push(0);
        assert_eq!(decode::<u32>(&bytes), Err(Malformed));
    }

    #[test]
    fn a_forged_length_is_rejected_without_allocating() {
        let forged = encode(&u64::MAX);
        assert_eq!(decode::<Bytes>(&forged), Err(Malformed));
        assert_eq!(decode::<Vec<u64>>(&forged), Err(Malformed));
    }

    #[derive(Debug, PartialEq)]
    struct Pair([u64; 2]);

    impl Pair {
        fn write_integers(&self, writer: &mut IntegerWriter) {
            writer.put(self.0);
        }

        fn read_integers(reader: &mut IntegerReader) -> Option<Pair> {
            Some(Pair([reader.integer()?, reader.integer()?]))
        }
    }

    encode_as_integers!(Pair);

    #[test]
    fn integers_are_encoded_as_bincode_encodes_them() {
        let edges = [0, 250, 251, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, u64::MAX];
        for (one, other) in edges.into_iter().flat_map(|one| edges.map(|other| (one, other))) {
            let bytes = encode(&(one, other));
            assert_eq!(encode(&Pair([one, other])), bytes);
            assert_eq!(decode(&bytes), Ok(Pair([one, other])));
            (0..bytes.len()).for_each(|len| assert_eq!(decode::<Pair>(&bytes[..len]), Err(Malformed)));
        }
        assert_eq!(decode::<Pair>(&[254, 0]), Err(Malformed));
    }

    #[test]
    fn a_prefix_is_decoded_whatever_follows_it() {
        assert_eq!(decode_prefix::<u32>(&encode(&(300u32, "rest"))), Ok(300));
        assert_eq!(decode_prefix::<u32>(&encode(&300u32)[..2]), Err(Malformed));
    }

    #[test]
    fn bytes_round_trip() {
        let value = Bytes::from("value");
        assert_eq!(decode::<Bytes>(&encode(&value)), Ok(value));
    }
}
