//! Cross-checks the schemas against the independently generated `kafka-protocol` crate, which must
//! decode the generated bodies and re-encode them identically, and read our record batches.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
use kafka_protocol::records::{RecordBatchDecoder, TimestampType as TheirTimestampType};
use proptest::prelude::*;
use verdict_core::batch::{
    BatchBuilder, RecordHeader, TimestampType, ValidatedRecords, ValidationLimits, control_batch,
    records, validate,
};
use verdict_core::types::{TxnDecision, TxnMarker};
use verdict_core::wire::fuzz::{canonical_request, canonical_response};
use verdict_core::wire::{APIS, ApiRange};

const PRODUCE: i16 = 0;
/// Request versions that kafka-protocol 0.18 lists but cannot decode, because it lacks their topic
/// ids.
const REQUEST_GAPS: &[(i16, i16)] = &[(8, 10), (9, 10)];

fn every_version() -> impl Iterator<Item = (&'static ApiRange, i16)> {
    APIS.iter().flat_map(|api| (api.min..=api.max).map(move |version| (api, version)))
}

fn supported_api(key: i16, version: i16) -> Option<ApiKey> {
    let api = ApiKey::try_from(key).ok()?;
    let range = api.valid_versions();
    (range.min <= version && version <= range.max).then_some(api)
}

#[test]
fn kafka_protocol_crate_round_trips_every_request_it_supports() {
    let mut agreed = 0;
    for (api, version) in every_version().filter(|(api, _)| api.key != PRODUCE) {
        if REQUEST_GAPS.contains(&(api.key, version)) {
            continue;
        }
        let Some(key) = supported_api(api.key, version) else { continue };
        for _ in 0..20 {
            let body = canonical_request(api.key, version, agreed);
            let mut rest = Bytes::from(body.clone());
            let read = RequestKind::decode(key, &mut rest, version)
                .unwrap_or_else(|error| panic!("{} v{version}: {error}", api.name));
            assert!(rest.is_empty(), "{} v{version} has trailing bytes", api.name);
            let mut written = BytesMut::new();
            read.encode(&mut written, version).unwrap();
            assert_eq!(written, body, "{} v{version}", api.name);
            agreed += 1;
        }
    }
    assert!(agreed > 1_500, "only {agreed} requests were compared");
}

#[test]
fn kafka_protocol_crate_round_trips_every_response_it_supports() {
    let mut agreed = 0;
    for (api, version) in every_version() {
        let Some(key) = supported_api(api.key, version) else { continue };
        for _ in 0..20 {
            let body = canonical_response(api.key, version, agreed);
            let mut rest = Bytes::from(body.clone());
            let read = ResponseKind::decode(key, &mut rest, version)
                .unwrap_or_else(|error| panic!("{} v{version}: {error}", api.name));
            assert!(rest.is_empty(), "{} v{version} has trailing bytes", api.name);
            let mut written = BytesMut::new();
            read.encode(&mut written, version).unwrap();
            assert_eq!(written, body, "{} v{version}", api.name);
            agreed += 1;
        }
    }
    assert!(agreed > 1_500, "only {agreed} responses were compared");
}

#[test]
fn independent_decoder_reads_marker() {
    let marker = TxnMarker {
        producer_id: 1,
        producer_epoch: 2,
        decision: TxnDecision::Abort,
        coordinator_epoch: 3,
        transaction_version: 0,
    };
    let mut bytes = control_batch(&marker, 1_000).store_at(5, 9, None).to_bytes();
    let decoded = RecordBatchDecoder::decode(&mut bytes).expect("decodes");
    let record = &decoded.records[0];
    assert!(record.transactional && record.control);
    assert_eq!((record.producer_id, record.producer_epoch, record.sequence), (1, 2, -1));
    assert_eq!((record.offset, record.partition_leader_epoch, record.timestamp), (5, 9, 1_000));
    assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, 0][..]));
    assert_eq!(record.value.as_deref(), Some(&[0, 0, 0, 0, 0, 3][..]));
}

#[test]
fn log_append_time_updates_attribute_timestamp_and_crc() {
    let batch = BatchBuilder::new(1_000).record(None, None, &[]).record(None, None, &[]).build();
    let stored = batch.store_at(0, 3, Some(77));
    assert_eq!(stored.header().timestamp_type(), TimestampType::LogAppendTime);
    let decoded = RecordBatchDecoder::decode(&mut stored.to_bytes()).expect("CRC is valid");
    assert_eq!(decoded.records[1].timestamp_type, TheirTimestampType::LogAppend);
    let times: Vec<_> = records(&stored).map(|record| record.expect("reads").timestamp).collect();
    assert_eq!(times, [77, 77]);
}

fn any_bytes() -> impl Strategy<Value = Option<Bytes>> {
    prop::option::of(prop::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from))
}

type AnyRecord = (Option<Bytes>, Option<Bytes>, Vec<(Bytes, Option<Bytes>)>, i64);

fn any_record() -> impl Strategy<Value = AnyRecord> {
    let name = "[a-z]{0,9}".prop_map(Bytes::from);
    let headers = prop::collection::vec((name, any_bytes()), 0..3);
    (any_bytes(), any_bytes(), headers, 0..1_i64 << 40)
}

proptest! {
    #[test]
    fn built_batch_is_read_by_both_decoders(
        all in prop::collection::vec(any_record(), 1..20),
        sequence in 0..i32::MAX,
    ) {
        let mut builder = BatchBuilder::new(500).producer(7, 3, sequence).transactional();
        for (key, value, headers, time) in &all {
            let headers: Vec<_> = headers
                .iter()
                .map(|(key, value)| RecordHeader { key: key.clone(), value: value.clone() })
                .collect();
            builder = builder.at(*time).record(key.clone(), value.clone(), &headers);
        }
        let batch = builder.build();
        let validated = validate(Some(batch.bytes().clone()), 11, &ValidationLimits::default());
        prop_assert_eq!(validated, ValidatedRecords::Batch(batch.clone()));
        let ours: Vec<_> = records(&batch).collect::<Result<_, _>>().expect("reads");
        let theirs = RecordBatchDecoder::decode(&mut batch.bytes().clone()).expect("decodes");
        prop_assert_eq!(ours.len(), all.len());
        for ((our, their), (key, value, headers, time)) in
            ours.iter().zip(&theirs.records).zip(&all)
        {
            prop_assert_eq!((&our.key, &our.value, our.timestamp), (key, value, *time));
            prop_assert_eq!(our.headers.len(), headers.len());
            prop_assert_eq!((&their.key, &their.value, their.timestamp), (key, value, *time));
            prop_assert_eq!((their.producer_id, their.producer_epoch), (7, 3));
            prop_assert!(their.transactional && !their.control);
        }
    }
}
