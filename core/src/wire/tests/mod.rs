//! Tests that encode and decode every API in every version.

mod error_responses;
mod golden;
mod invalid_requests;
mod round_trip;

use std::format;
use std::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::apis::{has_tagged_response_header, is_flexible};
use super::schema::canonical;
use super::schema::generate::SplitMix64;
use super::{
    APIS, ApiRange, DecodeLimits, Request, Response, client, decode_request, encode_response,
};

/// Returns every supported combination of API and version.
pub(crate) fn every_version() -> impl Iterator<Item = (&'static ApiRange, i16)> {
    APIS.iter().flat_map(|api| (api.min..=api.max).map(move |version| (api, version)))
}

/// Returns a random request that names one item of each kind and expects a response.
pub(crate) fn populated_request(key: i16, version: i16) -> Request {
    let body = canonical::populated_request(key, version, &mut SplitMix64(31));
    let frame = request_frame(key, version, &body);
    let mut request = decode_request(frame, &DecodeLimits::default()).unwrap().request;
    if let Request::Produce(produce) = &mut request {
        produce.acks = -1;
    }
    request
}

/// Encodes and decodes a response, and returns the non-zero error codes that the client sees.
pub(crate) fn decoded_errors(version: i16, response: &Response) -> Vec<i16> {
    let mut out = BytesMut::new();
    encode_response(version, 7, response, &mut out).unwrap();
    let frame = out.split_off(4).freeze();
    let (_, decoded) = client::decode_response(response.key(), version, frame).unwrap();
    // TxnOffsetCommit holds an `ErrorCode`; all others hold numbers in fields named `*error_code`.
    let text = format!("{decoded:?}");
    let fields = text.split("error_code: ").skip(1).map(|at| at.split(',').next().unwrap());
    let codes = fields.map(|code| code.parse().unwrap()).chain([super::code_of(&decoded)]);
    codes.filter(|code| *code != 0).collect()
}

/// Wraps a body in a request frame without a size prefix.
fn request_frame(key: i16, version: i16, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(7);
    frame.put_i16(3);
    frame.put_slice(b"tst");
    if is_flexible(key, version) {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    frame.freeze()
}

/// Wraps a body in a response frame without a size prefix.
fn response_frame(key: i16, version: i16, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i32(7);
    if has_tagged_response_header(key, version) {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    frame.freeze()
}

/// Prepends the size prefix to a frame.
fn sized(frame: &[u8]) -> Vec<u8> {
    let mut out = (frame.len() as u32).to_be_bytes().to_vec();
    out.extend_from_slice(frame);
    out
}
