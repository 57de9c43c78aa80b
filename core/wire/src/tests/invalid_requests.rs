//! Tests which inputs close the connection and which are tolerated.

use std::vec::Vec;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;

use super::{every_version, request_frame};
use crate::schema::canonical;
use crate::schema::generate::SplitMix64;
use crate::{
    DecodeLimits, Request, SchemaError, WireError, client, decode_request, fuzz, split_frame,
};

fn split(bytes: &[u8]) -> Result<Option<Bytes>, WireError> {
    let limits = DecodeLimits { max_request_bytes: 100, ..DecodeLimits::default() };
    split_frame(&mut BytesMut::from(bytes), &limits)
}

#[test]
fn incomplete_frame_waits_for_its_last_byte() {
    assert!(split(&[]).unwrap().is_none());
    assert!(split(&[0, 0, 0]).unwrap().is_none());
    assert!(split(&[0, 0, 0, 2, 1]).unwrap().is_none());
    assert_eq!(split(&[0, 0, 0, 2, 1, 2, 3]).unwrap().unwrap(), &[1, 2][..]);
}

#[test]
fn invalid_frame_size_is_rejected_before_the_body_arrives() {
    for size in [0, -1, i32::MIN, 101, i32::MAX] {
        let rejected = split(&size.to_be_bytes());
        assert!(matches!(rejected, Err(WireError::FrameSize { size: s, max: 100 }) if s == size));
    }
    assert!(split(&100_i32.to_be_bytes()).unwrap().is_none());
}

fn decode(frame: &[u8]) -> Result<Request, WireError> {
    decode_request(Bytes::copy_from_slice(frame), &DecodeLimits::default()).map(|d| d.request)
}

#[test]
fn unsupported_api_key_is_reported_in_the_error() {
    for key in [4, 5, 6, 7, 52, 59, 82, -1, i16::MAX] {
        let rejected = decode(&request_frame(key, 0, &[]));
        assert!(matches!(rejected, Err(WireError::UnknownApi { api_key }) if api_key == key));
    }
}

#[test]
fn unsupported_version_is_reported_in_the_error() {
    for (key, version) in [(0, 2), (0, 0), (0, 14), (1, 3), (1, 19), (22, 6), (27, 0), (61, 1)] {
        let rejected = decode(&request_frame(key, version, &[0; 64]));
        assert!(matches!(rejected, Err(WireError::UnsupportedVersion { api_key, version: v, .. })
                if api_key == key && v == version));
    }
}

#[test]
fn unsupported_api_versions_version_is_accepted_without_reading_its_body() {
    for version in [6, 99, i16::MAX, -1, i16::MIN] {
        // This body is invalid in every version of ApiVersions.
        let request = decode(&request_frame(18, version, &[0xff; 9])).unwrap();
        assert_eq!(request, Request::ApiVersionsUnsupported);
    }
}

#[test]
fn null_client_id_is_decoded_as_empty() {
    let frame = client::encode_request(&Request::ApiVersionsUnsupported, 0, 3, None).unwrap();
    let decoded = decode_request(frame.slice(4..), &DecodeLimits::default()).unwrap();
    assert_eq!(&*decoded.header.client_id, "");
}

#[test]
fn request_truncated_at_any_byte_is_rejected() {
    let mut random = SplitMix64(11);
    for (api, version) in every_version() {
        let body = canonical::request(api.key, version, &mut random);
        let frame = request_frame(api.key, version, &body);
        for length in 0..frame.len() {
            assert!(decode(&frame[..length]).is_err(), "api {} v{version} at {length}", api.key);
        }
    }
}

/// Bodies whose first array is null although the schema does not allow it.
const NULL_ARRAYS: &[(i16, i16, &[u8], &str)] = &[
    // Metadata v0 requests all topics with an empty array. Null was added in v1.
    (3, 0, &[0xff, 0xff, 0xff, 0xff], "topics"),
    // Produce v9: no transactional id, acks -1, 1000 ms, null topics.
    (0, 9, &[0, 0xff, 0xff, 0, 0, 3, 0xe8, 0, 0], "topic_data"),
    // Produce v3, the same.
    (0, 3, &[0xff, 0xff, 0xff, 0xff, 0, 0, 3, 0xe8, 0xff, 0xff, 0xff, 0xff], "topic_data"),
    (27, 1, &[0, 0], "markers"),
    (65, 0, &[0, 0], "transactional_ids"),
    (61, 0, &[0, 0], "topics"),
    (21, 0, &[0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0], "topics"),
];

#[test]
fn null_in_non_nullable_array_is_rejected() {
    for (key, version, body, field) in NULL_ARRAYS {
        match decode(&request_frame(*key, *version, body)) {
            Err(WireError::BadShape { fault: SchemaError::Null(name), .. }) => {
                assert_eq!(name, *field);
            }
            other => panic!("api {key} v{version}: {other:?}"),
        }
    }
    // A nullable array decodes as `None`.
    let Request::Metadata(all) = decode(&request_frame(3, 1, &[0xff; 4])).unwrap() else {
        panic!("unexpected request type")
    };
    assert_eq!(all.topics, None);
}

#[test]
fn length_beyond_the_remaining_bytes_is_rejected() {
    // Declares two billion transactional ids that are not in the body.
    let body = [0xff, 0xff, 0xff, 0xff, 0x07, 1, 1, 1];
    let rejected = decode(&request_frame(65, 0, &body));
    assert!(matches!(
        rejected,
        Err(WireError::BadShape { fault: SchemaError::TooLong("transactional_ids"), .. })
    ));
    // Four billion tagged fields after an empty array.
    let body = [1, 0xff, 0xff, 0xff, 0xff, 0x0f];
    let rejected = decode(&request_frame(65, 0, &body));
    assert!(matches!(
        rejected,
        Err(WireError::BadShape { fault: SchemaError::TooLong("tagged fields"), .. })
    ));
}

#[test]
fn element_count_above_the_limit_is_rejected() {
    // Three empty ids.
    let body = [4, 1, 1, 1, 0];
    let frame = request_frame(65, 0, &body);
    let limits = DecodeLimits { max_elements: 3, ..DecodeLimits::default() };
    assert!(decode_request(frame.clone(), &limits).is_ok());
    let limits = DecodeLimits { max_elements: 2, ..DecodeLimits::default() };
    let rejected = decode_request(frame, &limits);
    assert!(matches!(
        rejected,
        Err(WireError::BadShape { fault: SchemaError::TooManyElements("transactional_ids"), .. })
    ));
}

#[test]
fn unknown_tagged_fields_are_tolerated() {
    // DescribeTransactions, no ids, tag 77 with two bytes.
    assert!(decode(&request_frame(65, 0, &[1, 1, 77, 2, 9, 9])).is_ok());
}

#[test]
fn fuzz_target_accepts_a_quota_that_is_not_a_number() {
    // AlterClientQuotas with one entry, no entity, and one operation on the key "k".
    let mut body = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, b'k'].to_vec();
    body.extend(f64::NAN.to_be_bytes());
    body.extend([0, 0]);
    let frame = request_frame(49, 0, &body);
    assert!(decode(&frame).is_ok());
    fuzz::decode_any_request(&frame);
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(data: Vec<u8>) {
        fuzz::decode_any_request(&data);
        fuzz::decode_any_response(&data);
        fuzz::screen_any_records(&data);
    }

    #[test]
    fn corrupted_request_never_panics(seed: u64, pick: usize, at: usize, with: u8) {
        let all: Vec<_> = every_version().collect();
        let (api, version) = all[pick % all.len()];
        let body = canonical::request(api.key, version, &mut SplitMix64(seed));
        let mut frame = request_frame(api.key, version, &body).to_vec();
        let at = at % frame.len();
        frame[at] = with;
        fuzz::decode_any_request(&frame);
    }
}

#[test]
fn fuzz_targets_pass_on_random_inputs() {
    let mut random = SplitMix64(12);
    let all: Vec<_> = every_version().collect();
    for _ in 0..4_000 {
        let (api, version) = all[random.below(all.len() as u64) as usize];
        let mut body = canonical::request(api.key, version, &mut random);
        for _ in 0..random.below(4) {
            if !body.is_empty() {
                let at = random.below(body.len() as u64) as usize;
                body[at] = random.next() as u8;
            }
        }
        fuzz::decode_any_request(&request_frame(api.key, version, &body));
        let noise: Vec<u8> = (0..random.below(60)).map(|_| random.next() as u8).collect();
        fuzz::decode_any_request(&noise);
        fuzz::decode_any_response(&noise);
    }
}
