//! The bodies of the fuzz targets (`core/fuzz/`). They are compiled in every build and run by a
//! test.
//!
//! Each takes arbitrary bytes and must not panic or allocate out of proportion to the input. A
//! message that decodes must survive a round trip.

use alloc::format;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::schema::canonical;
use super::schema::generate::SplitMix64;
use super::{
    APIS, DecodeLimits, Request, SIZE_BYTES, client, decode_request, encode_response, split_frame,
};
use crate::batch::{ValidatedRecords, ValidationLimits, validate};

/// Decodes arbitrary bytes as a request frame.
#[inline] // Only callers compile the comparison and formatting of every message type.
pub fn decode_any_request(data: &[u8]) {
    let limits = DecodeLimits::default();
    let mut received = BytesMut::from(data);
    // Random bytes rarely start with a valid size, so also decode them without a size prefix.
    let _ = split_frame(&mut received, &limits);
    let Ok(decoded) = decode_request(Bytes::copy_from_slice(data), &limits) else { return };
    // A rejected record set and a request without a body cannot make a round trip.
    let comparable =
        !matches!(decoded.request, Request::Produce(_) | Request::ApiVersionsUnsupported);
    let header = &decoded.header;
    let id = Some(&*header.client_id);
    let again = client::encode_request(&decoded.request, header.version, header.correlation_id, id);
    if let (true, Ok(mut frame)) = (comparable, again) {
        let frame = frame.split_off(SIZE_BYTES);
        let read = decode_request(frame, &limits).expect("an encoded request must decode");
        if read != decoded {
            // A quota of NaN is not equal to itself, but it prints the same.
            let before = format!("{decoded:?}");
            assert_eq!(format!("{read:?}"), before, "the request changed in a round trip");
        }
    }
}

/// Decodes arbitrary bytes as a response. The first byte selects the API and the second the
/// version.
#[inline] // Only callers compile the comparison and formatting of every message type.
pub fn decode_any_response(data: &[u8]) {
    let [api, version, rest @ ..] = data else { return };
    let api = &APIS[usize::from(*api) % APIS.len()];
    let versions = (api.max - api.min + 1).unsigned_abs();
    let version = api.min + (u16::from(*version) % versions).cast_signed();
    let frame = Bytes::copy_from_slice(rest);
    let Ok((correlation_id, response)) = client::decode_response(api.key, version, frame) else {
        return;
    };
    let mut out = BytesMut::new();
    let _ = encode_response(version, correlation_id, &response, &mut out);
}

/// Validates arbitrary bytes as a Produce record set. A valid batch must be returned unchanged.
pub fn screen_any_records(data: &[u8]) {
    let records = Bytes::copy_from_slice(data);
    if let ValidatedRecords::Batch(batch) =
        validate(Some(records.clone()), 9, &ValidationLimits::default())
    {
        assert_eq!(batch.bytes(), &records, "validation must not modify a batch");
    }
}

/// Generates a request body that any correct implementation decodes and encodes unchanged.
#[doc(hidden)]
#[must_use]
pub fn canonical_request(key: i16, version: i16, seed: u64) -> Vec<u8> {
    canonical::request(key, version, &mut SplitMix64(seed))
}

/// Like [`canonical_request`], for a response.
#[doc(hidden)]
#[must_use]
pub fn canonical_response(key: i16, version: i16, seed: u64) -> Vec<u8> {
    canonical::response(key, version, &mut SplitMix64(seed))
}
