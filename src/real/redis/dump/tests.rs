//! Tests for the payload format. `tests/clients/migration.py` also tests it against a running Redis server.

use base64::prelude::{BASE64_STANDARD, Engine};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;

const MAX: usize = 1 << 18;
const WORDS: &str = "-1 0 12 -128 4095 -4096 -32768 8388607 -2147483648 9223372036854775807 text \
    abababababababababababababab";
/// What Redis 6.2 dumps after `HSET k WORDS`.
const ZIPLIST: &str = "DcNAQ0BaBFoAAAA7IAMTDAAA/v8D8QL9Av6AA8D/DwTAAPAgAweABPD//38F0CAhA4AG4P+AAAp/CgR0ZXh0\
    BhxhYuAQAQFi/wkAN2rXOasAY9M=";
/// What Redis 8.8 dumps after `SADD k WORDS`.
const LISTPACK: &str = "FMM8QFQGVAAAAAwA8yAFHIAF8QCAA9AAAt+AAt//AgABDAHP/wLy//9/BPT/gAAKfwmEdGV4dAWcYWLgEQEB\
    Hf8OAO4Apa/CAKLT";
/// What Redis 8.8 dumps after `SADD k -5 70000`.
const INTSET: &str = "CxAEAAAAAgAAAPv///9wEQEADgAu1zQFdJ40Lw==";
/// What Redis 8.8 dumps for a string of 1,000 `x`s.
const COMPRESSED: &str = "AMMSQ+gBeHjg/wDg/wDg/wDgwwABeHgOAOBCOuk+oDjo";

fn payload(text: &str) -> Vec<u8> {
    BASE64_STANDARD.decode(text).expect("the sample is valid Base64")
}

#[test]
fn the_payloads_of_old_and_new_servers_are_decoded() {
    let mut words: Vec<Bytes> = WORDS.split(' ').map(Bytes::from).collect();
    let mut fields: Vec<_> =
        words.chunks(2).map(|it| (it[0].clone(), Leaf::Register(it[1].clone()))).collect();
    fields.sort_by(|one, other| one.0.cmp(&other.0));
    words.sort();
    assert_eq!(decode(&payload(ZIPLIST), MAX), Ok(Content::Map(fields)));
    assert_eq!(decode(&payload(LISTPACK), MAX), Ok(Content::Set(words)));
    assert_eq!(decode(&payload(INTSET), MAX), Ok(Content::Set(vec!["-5".into(), "70000".into()])));
}

#[test]
fn decoding_stops_at_the_size_limit() {
    for (sample, size) in [(COMPRESSED, 1000), (INTSET, 2 * OVERHEAD + 7)] {
        assert!(decode(&payload(sample), size).is_ok());
        assert_eq!(decode(&payload(sample), size - 1), Err(Flaw::TooLarge));
    }
}

#[test]
fn a_hash_that_is_too_large_as_text_keeps_its_counters() {
    let hash =
        Content::Map(vec![("a".into(), Leaf::Counter(i64::MIN)), ("b".into(), Leaf::Register("01".into()))]);
    let (dumped, size) = (encode(&hash).expect("a Redis value"), 2 * OVERHEAD + 4);
    assert_eq!([size, size - 1].map(|max| decode(&dumped, max)), [Ok(hash), Err(Flaw::TooLarge)]);
}

#[test]
fn empty_repeated_and_surplus_elements_are_malformed() {
    for body in [&[SET, 0][..], &[SET, 2, 0, 0], &[HASH, 2, 0, 0, 0, 1, 1], &[HASH, 1, 0], &[STRING, 0, 0]] {
        assert_eq!(decode(&seal(body.to_vec()), MAX), Err(Flaw::Malformed), "{body:?}");
    }
}

#[test]
fn a_hash_that_redis_cannot_store_has_no_payload() {
    for leaves in [vec![Leaf::Set(vec!["m".into()])], vec![Leaf::Counter(1), Leaf::Register("v".into())]] {
        assert_eq!(encode(&Content::Map(leaves.into_iter().map(|leaf| ("f".into(), leaf)).collect())), None);
    }
}

proptest! {
    #[test]
    fn damage_fails_the_checksum_and_a_forged_checksum_causes_no_panic(
        sample in select(&[ZIPLIST, LISTPACK, INTSET, COMPRESSED][..]), at: Index, bits in 1..=u8::MAX,
    ) {
        let mut bytes = payload(sample);
        *at.get_mut(&mut bytes) ^= bits;
        prop_assert_eq!(decode(&bytes, MAX), Err(Flaw::Checksum));
        bytes.truncate(bytes.len() - 10);
        if let Ok(content) = decode(&seal(bytes), MAX) {
            prop_assert_eq!(decode(&encode(&content).expect("a Redis value"), MAX), Ok(content));
        }
    }
}
