//! Tests batches against Kafka's validation rules.

use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;

use super::*;
use crate::error::ErrorCode;
use crate::types::{NO_SEQUENCE, TxnDecision, TxnMarker};

const VERSION: i16 = 11;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn text(text: &'static str) -> Option<Bytes> {
    Some(Bytes::from_static(text.as_bytes()))
}

fn batch_of(values: &[&'static str]) -> CheckedBatch {
    let builder = BatchBuilder::new(1_000).producer(7, 0, 0);
    values.iter().fold(builder, |builder, value| builder.record(None, text(value), &[])).build()
}

fn validate_bytes(bytes: &[u8]) -> ValidatedRecords {
    validate(Some(Bytes::copy_from_slice(bytes)), VERSION, &ValidationLimits::default())
}

/// Returns the batch's bytes with `patches` applied and the CRC recomputed.
fn patched(batch: &CheckedBatch, patches: &[(usize, &[u8])]) -> Vec<u8> {
    let mut bytes = batch.bytes().to_vec();
    for (at, with) in patches {
        bytes[*at..at + with.len()].copy_from_slice(with);
    }
    let crc = crc32c::crc32c(&bytes[BatchHeader::CRC_START..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Returns the batch with its payload replaced by the given compressed records.
fn with_compressed_payload(batch: &CheckedBatch, codec: i16, records: &[u8]) -> Bytes {
    let mut header = *batch.header();
    header.attributes.0 |= codec;
    header.batch_length = (BatchHeader::LENGTH - BatchHeader::LOG_OVERHEAD + records.len()) as i32;
    header.crc = crc_of(&header, records);
    let mut bytes = BytesMut::new();
    header.encode(&mut bytes);
    bytes.extend_from_slice(records);
    bytes.freeze()
}

fn code(validated: &ValidatedRecords) -> ErrorCode {
    match validated {
        ValidatedRecords::Batch(_) => ErrorCode::None,
        ValidatedRecords::Empty => ErrorCode::from(&BatchError::EMPTY),
        ValidatedRecords::Fault(error) => ErrorCode::from(error),
    }
}

fn expect_error(validated: ValidatedRecords) -> BatchError {
    match validated {
        ValidatedRecords::Fault(error) => error,
        other => panic!("expected a batch error, got {other:?}"),
    }
}

#[test]
fn commit_marker_matches_kafka_bytes() {
    let marker = TxnMarker {
        producer_id: 1,
        producer_epoch: 2,
        decision: TxnDecision::Commit,
        coordinator_epoch: 3,
        transaction_version: 2,
    };
    let batch = control_batch(&marker, 0x0102_0304_0506_0708);
    let golden = "0000000000000000\
        00000042\
        ffffffff\
        02\
        665f4398\
        0030\
        00000000\
        0102030405060708\
        0102030405060708\
        0000000000000001\
        0002\
        ffffffff\
        00000001\
        20\
        00\
        00\
        00\
        08\
        00000001\
        0c\
        000000000003\
        00";
    assert_eq!(hex(batch.bytes()), golden);
    assert_eq!(parse_marker(&batch), Some((TxnDecision::Commit, 3)));
    let abort = control_batch(&TxnMarker { decision: TxnDecision::Abort, ..marker }, 0);
    assert_eq!(parse_marker(&abort), Some((TxnDecision::Abort, 3)));
    assert_eq!(batch.header().base_sequence, NO_SEQUENCE);
}

#[test]
fn data_batch_is_not_parsed_as_marker() {
    assert_eq!(parse_marker(&batch_of(&["a"])), None);
}

#[test]
fn store_at_shares_large_payload_and_keeps_crc() {
    let batch = batch_of(&["a", "b"]);
    let stored = batch.clone().store_at(40, 3, None);
    assert_eq!((stored.base_offset(), stored.last_offset()), (40, 41));
    assert_eq!(stored.header().crc, batch.header().crc);
    assert!(stored.parts()[1].is_empty(), "a small batch is copied into one buffer");
    let large = BatchBuilder::new(0).record(None, Some(Bytes::from(vec![7; 5_000])), &[]).build();
    assert_eq!(large.clone().store_at(0, 0, None).parts()[1].as_ptr(), large.payload().as_ptr());
    let again = batches(stored.to_bytes()).next().expect("one").expect("CRC is valid");
    assert_eq!(StoredBatch::from(again), stored);
}

#[test]
fn wrong_max_timestamp_is_corrected() {
    let wrong_timestamp = patched(&batch_of(&["a"]), &[(35, &9_999_i64.to_be_bytes())]);
    let ValidatedRecords::Batch(batch) = validate_bytes(&wrong_timestamp) else {
        panic!("expected a valid batch")
    };
    let stored = batch.store_at(0, 0, None);
    assert_eq!(stored.header().max_timestamp, 1_000);
    assert!(batches(stored.to_bytes()).next().expect("one").is_ok());
}

#[test]
fn malformed_lengths_and_counts_get_expected_error_codes() {
    let three = batch_of(&["a", "b", "c"]);
    let one = batch_of(&["abc"]);
    let int = i32::to_be_bytes;
    let cases: Vec<(&str, Vec<u8>, ErrorCode)> = vec![
        ("count 4 of 3", patched(&three, &[(57, &int(4))]), ErrorCode::InvalidRecord),
        ("count 2 of 3", patched(&three, &[(57, &int(2))]), ErrorCode::InvalidRecord),
        ("count 0", patched(&three, &[(57, &int(0))]), ErrorCode::InvalidRecord),
        ("count -1", patched(&three, &[(57, &int(-1))]), ErrorCode::InvalidRecord),
        ("delta 3 of 2", patched(&three, &[(23, &int(3))]), ErrorCode::InvalidRecord),
        ("delta -1", patched(&three, &[(23, &int(-1))]), ErrorCode::InvalidRecord),
        ("delta max", patched(&three, &[(23, &int(i32::MAX))]), ErrorCode::InvalidRecord),
        (
            "both too high",
            patched(&three, &[(57, &int(9)), (23, &int(8))]),
            ErrorCode::InvalidRecord,
        ),
        ("base offset 5", patched(&three, &[(0, &5_i64.to_be_bytes())]), ErrorCode::InvalidRecord),
        ("length -1", patched(&one, &[(8, &int(-1))]), ErrorCode::CorruptMessage),
        ("length 0", patched(&one, &[(8, &int(0))]), ErrorCode::CorruptMessage),
        ("length 48", patched(&one, &[(8, &int(48))]), ErrorCode::CorruptMessage),
        ("length 49", patched(&one, &[(8, &int(49))]), ErrorCode::CorruptMessage),
        ("length 2^30", patched(&one, &[(8, &int(1 << 30))]), ErrorCode::InvalidRecord),
        ("length 2^31-1", patched(&one, &[(8, &int(i32::MAX))]), ErrorCode::CorruptMessage),
        ("record length -1", patched(&one, &[(61, &[1])]), ErrorCode::InvalidRecord),
        ("record length 0", patched(&one, &[(61, &[0])]), ErrorCode::InvalidRecord),
        ("record length of two bytes", patched(&one, &[(61, &[200])]), ErrorCode::InvalidRecord),
        ("offset delta 1 of 0", patched(&one, &[(64, &[2])]), ErrorCode::InvalidRecord),
        ("codec 5", patched(&one, &[(22, &[5])]), ErrorCode::UnsupportedCompressionType),
        ("codec 7", patched(&one, &[(22, &[7])]), ErrorCode::UnsupportedCompressionType),
        ("not gzip", patched(&one, &[(22, &[1])]), ErrorCode::InvalidRecord),
        ("reserved bits", patched(&one, &[(21, &[2])]), ErrorCode::None),
        ("control", patched(&one, &[(22, &[0x20])]), ErrorCode::InvalidRecord),
        ("no sequence", patched(&one, &[(53, &int(-1))]), ErrorCode::InvalidRecord),
        ("magic 0", patched(&one, &[(16, &[0])]), ErrorCode::InvalidRecord),
        ("magic 1", patched(&one, &[(16, &[1])]), ErrorCode::InvalidRecord),
        ("magic 3", patched(&one, &[(16, &[3])]), ErrorCode::CorruptMessage),
        ("magic -1", patched(&one, &[(16, &[255])]), ErrorCode::CorruptMessage),
        (
            "producer id -2, no sequence",
            patched(&one, &[(43, &(-2_i64).to_be_bytes()), (53, &int(-1))]),
            ErrorCode::None,
        ),
        ("no records", BatchBuilder::new(0).build().bytes().to_vec(), ErrorCode::InvalidRecord),
        ("two batches", [one.bytes().as_ref(), one.bytes()].concat(), ErrorCode::InvalidRecord),
        ("trailing partial batch", [one.bytes(), &one.bytes()[..30]].concat(), ErrorCode::None),
        ("five trailing zeros", [one.bytes().as_ref(), &[0; 5]].concat(), ErrorCode::None),
        (
            "thirty trailing zeros",
            [one.bytes().as_ref(), &[0; 30]].concat(),
            ErrorCode::CorruptMessage,
        ),
    ];
    for (case, bytes, expected) in cases {
        let validated = validate_bytes(&bytes);
        assert_eq!(code(&validated), expected, "{case}: {validated:?}");
    }
}

#[test]
fn truncated_batch_is_treated_as_empty() {
    let whole = batch_of(&["abcdef"]);
    for length in 0..whole.size() {
        assert_eq!(
            validate_bytes(&whole.bytes()[..length]),
            ValidatedRecords::Empty,
            "{length} bytes"
        );
    }
    assert_eq!(validate(None, VERSION, &ValidationLimits::default()), ValidatedRecords::Empty);
}

#[test]
fn batch_error_reports_its_scope() {
    let one = BatchBuilder::new(0).producer(7, 0, 0).transactional().record(None, None, &[]);
    let one = one.build();
    let mut bad_crc = one.bytes().to_vec();
    bad_crc[17] ^= 1;
    let found = expect_error(validate_bytes(&bad_crc));
    assert_eq!((found.scope(), found.size), (BatchErrorScope::AfterSize, one.size()));
    assert!(found.transactional, "the transactional flag is reported despite a bad CRC");
    assert_eq!(found.header.map(|header| header.producer_id), Some(7));

    let found = expect_error(validate_bytes(&patched(&one, &[(0, &[1])])));
    assert_eq!(found.scope(), BatchErrorScope::BeforeSize);
    let found = expect_error(validate_bytes(&patched(&one, &[(8, &[0; 4])])));
    assert_eq!((found.scope(), found.transactional), (BatchErrorScope::Request, false));
    let found = expect_error(validate_bytes(&[one.bytes().as_ref(), one.bytes()].concat()));
    assert_eq!((found.scope(), found.transactional), (BatchErrorScope::Shape, true));
    let short = expect_error(validate_bytes(&patched(&one, &[(8, &20_i32.to_be_bytes())])[..32]));
    assert_eq!((short.reason, short.transactional), (BatchErrorReason::TooShort(32), true));
}

#[test]
fn zstd_requires_produce_v7() {
    let one = batch_of(&["abc"]);
    let records = kacrab_protocol::compression::zstd::compress_with_level(&one.payload(), None);
    let bytes = with_compressed_payload(&one, 4, &records.expect("compresses"));
    let limits = ValidationLimits::default();
    let old = expect_error(validate(Some(bytes.clone()), 6, &limits));
    assert_eq!(ErrorCode::from(&old), ErrorCode::UnsupportedCompressionType);
    assert!(matches!(validate(Some(bytes), 7, &limits), ValidatedRecords::Batch(_)));
}

#[test]
fn compressed_records_are_validated_like_uncompressed() {
    let plain = batch_of(&["a", "b"]);
    let gzip = |payload: &[u8]| {
        kacrab_protocol::compression::gzip::compress_with_level(payload, None).expect("compresses")
    };
    let ValidatedRecords::Batch(good) =
        validate_bytes(&with_compressed_payload(&plain, 1, &gzip(&plain.payload())))
    else {
        panic!("expected a valid batch")
    };
    let all: Vec<_> = records(&good).collect::<Result<_, _>>().expect("reads");
    assert_eq!(all, records(&plain).collect::<Result<Vec<_>, _>>().expect("reads"));

    let mut trailing = plain.payload().to_vec();
    trailing.push(0);
    let found = expect_error(validate_bytes(&with_compressed_payload(&plain, 1, &gzip(&trailing))));
    assert_eq!(found.reason, BatchErrorReason::TrailingBytes(1));
}

#[test]
fn decompression_enforces_batch_and_record_limits() {
    let value = Bytes::from(vec![b'x'; 100_000]);
    let batch = BatchBuilder::new(0).record(None, Some(value), &[]).build();
    let small = kacrab_protocol::compression::gzip::compress_with_level(&batch.payload(), None);
    let bytes = with_compressed_payload(&batch, 1, &small.expect("compresses"));
    let mut limits =
        ValidationLimits { max_decompressed_batch_bytes: 99_999, ..Default::default() };
    let found = expect_error(validate(Some(bytes.clone()), VERSION, &limits));
    assert_eq!(found.reason, BatchErrorReason::DecompressedTooLarge);
    limits = ValidationLimits { max_decompressed_record_bytes: 99_999, ..Default::default() };
    let found = expect_error(validate(Some(bytes), VERSION, &limits));
    assert_eq!(found.reason, BatchErrorReason::RecordTooLarge(0));
}

#[test]
fn batch_iterator_stops_at_incomplete_or_corrupt_batch() {
    let one = batch_of(&["a"]);
    let two = [one.bytes().as_ref(), one.bytes()].concat();
    let mut cut = batches(Bytes::copy_from_slice(&two[..two.len() - 1]));
    assert_eq!(cut.by_ref().count(), 1);
    assert_eq!(cut.rest().len(), one.size() - 1);
    let mut corrupt = two.clone();
    let last = corrupt.len() - 2;
    corrupt[last] ^= 1;
    let found: Vec<_> = batches(corrupt.into()).map(|batch| batch.is_ok()).collect();
    assert_eq!(found, [true, false]);
}

/// Five records "verdict verdict verdict verdict verdict", sent by Kafka's console producer and
/// stored by Apache Kafka 4.4.0.
const WRITTEN_BY_KAFKA: [(Compression, &str); 4] = [
    (
        Compression::Gzip,
        "00000000000000000000006600000000024505144a000100000004000001a22a50076e000001a22a\
        5007760000000000000007000000000000000000051f8b08000000000000ff8b62606060f42b4b2d\
        4ac94c2e512040334431083091a49a8524d56c24a9e6205e350036cd48c8e6000000",
    ),
    (
        Compression::Snappy,
        "000000000000000000000074000000000204a6e234000200000004000001a22a500f59000001a22a\
        500ff300000000000000080000000000000000000582534e41505059000000000100000001000000\
        2fea01345a000000014e76657264696374207a080014005c00b20202ae2f0008b40204b62f000006\
        b62f000008a62f00",
    ),
    (
        Compression::Lz4,
        "000000000000000000000070000000000281ca7cc5000300000004000001a22a50157b000001a22a\
        5015a900000000000000090000000000000000000504224d1860408230000000ef5a000000014e76\
        6572646963742008000c5f005a005c022e001a1f042e001a1f062e001a1f082e0012506469637400\
        00000000",
    ),
    (
        Compression::Zstd,
        "0000000000000000000000650000000002951e5265000400000004000001a22a501b25000001a22a\
        501b74000000000000000a0000000000000000000528b52ffd0058440100c85a000000014e766572\
        6469637420005c009a010204069e01080500013401f306265b2a135e5394010000",
    ),
];

fn unhex(text: &str) -> Bytes {
    let digits: Vec<u8> =
        text.chars().map(|digit| digit.to_digit(16).expect("a hex digit") as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

#[test]
fn batches_compressed_by_kafka_are_readable_and_valid() {
    for (codec, text) in WRITTEN_BY_KAFKA {
        let bytes = unhex(text);
        let batch = batches(bytes.clone()).next().expect("one").expect("CRC is valid");
        assert_eq!(batch.header().compression(), Some(codec));
        let all: Vec<_> = records(&batch).collect::<Result<_, _>>().expect("reads");
        assert_eq!(all.len(), 5, "{codec:?}");
        for record in all {
            assert_eq!(
                record.value.as_deref(),
                Some(&b"verdict verdict verdict verdict verdict"[..])
            );
        }
        assert!(matches!(validate_bytes(&bytes), ValidatedRecords::Batch(_)), "{codec:?}");
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = validate_bytes(&bytes);
        for batch in batches(bytes.into()).flatten() {
            let _ = records(&batch).count();
        }
    }

    #[test]
    fn arbitrary_changes_never_panic(
        at in 0..200_usize,
        with in any::<u8>(),
        again in 0..200_usize,
    ) {
        let mut bytes = batch_of(&["aaaaaaaaaa", "bbbbbbbbbbbbb", "ccccccccccccccc"]).bytes().to_vec();
        let length = bytes.len();
        bytes[at % length] = with;
        bytes[again % length] ^= with;
        let crc = crc32c::crc32c(&bytes[BatchHeader::CRC_START..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        if let ValidatedRecords::Batch(batch) = validate_bytes(&bytes) {
            prop_assert_eq!(records(&batch).filter(Result::is_ok).count(), 3);
        }
    }
}

#[test]
fn recompression_preserves_records_and_summary() {
    let mut builder = BatchBuilder::new(1_000).producer(7, 1, 5);
    for _ in 0..5 {
        builder.push(Some(b"key"), Some(&[9; 200]), &[]);
    }
    let plain = builder.build();
    let all = |batch: &CheckedBatch| -> Vec<_> { records(batch).map(Result::unwrap).collect() };
    for from in 0..5 {
        let from = Compression::of(from).unwrap();
        let first = recompressed(&plain, from, None).unwrap();
        for to in 0..5 {
            let to = Compression::of(to).unwrap();
            let second = recompressed(&first, to, None).unwrap();
            assert_eq!(second.header().compression(), Some(to));
            assert_eq!(all(&second), all(&plain), "{from:?} to {to:?}");
            assert_eq!(second.facts(), plain.facts());
            let found = validate(Some(second.bytes().clone()), 12, &ValidationLimits::default());
            assert!(matches!(found, ValidatedRecords::Batch(_)), "{from:?} to {to:?}: {found:?}");
        }
    }
}

#[test]
fn recompression_clears_attributes_clients_may_not_set() {
    let plain = batch_of(&["a", "b"]);
    let bytes = patched(&plain, &[(21, &0x7fd0_i16.to_be_bytes())]);
    let ValidatedRecords::Batch(odd) = validate_bytes(&bytes) else {
        panic!("expected the batch to be accepted, as in Kafka")
    };
    let compressed = recompressed(&odd, Compression::of(1).unwrap(), None).unwrap();
    assert_eq!(compressed.header().attributes.0, BatchAttributes::TRANSACTIONAL | 1);
}
