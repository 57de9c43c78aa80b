//! Encodes responses on the broker side.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use kacrab_protocol::generated::ApiVersionsResponseData;

use super::apis::has_tagged_response_header;
use super::fetch::ZeroCopyParts;
use super::flexible;
use super::frame::{SIZE_BYTES, write_frame};
use super::generated_apis::generated_messages;
use super::{Response, WireError};

/// Appends a response to `out` as a size-prefixed frame, in the version of its request.
///
/// The record bytes of a Fetch response are copied once, directly into `out`.
///
/// # Errors
///
/// Fails if the response has a field that this version cannot represent, exceeds the maximum frame
/// size, or still refers to file regions (see [`Response::read_files`]). Each of these is a bug in
/// the broker. On error, `out` is unchanged.
pub fn encode_response(
    version: i16,
    correlation_id: i32,
    response: &Response,
    out: &mut BytesMut,
) -> Result<(), WireError> {
    if !response.files().is_empty() {
        return Err(WireError::NotSendable(
            "the response refers to file regions that have not been read",
        ));
    }
    encode(version, correlation_id, response, out, &mut ZeroCopyParts::copy_all())
}

/// The size, the correlation id and the empty tagged fields.
const HEADER_BYTES_MAX: usize = SIZE_BYTES + 5;

/// Record buffers of at least this size are shared instead of copied.
const SHARED_BYTES_MIN: usize = 4096;

/// A response frame as a sequence of buffers.
#[derive(Debug, Default)]
pub struct FrameParts {
    /// The buffers in send order. File regions are sent between them.
    pub parts: Vec<Bytes>,
    /// For each entry of [`FetchResponse::files`](super::FetchResponse::files), in order, the
    /// number of bytes of `parts` that precede it.
    pub files_at: Vec<usize>,
}

/// Like [`encode_response`], but returns the frame as a sequence of buffers. The batches of a Fetch
/// response are shared or left in their files. The bytes between them are written to `out`, which
/// must be empty, and then split off.
///
/// # Errors
///
/// See [`encode_response`]. File regions are not an error here.
pub fn encode_response_parts(
    version: i16,
    correlation_id: i32,
    response: &Response,
    out: &mut BytesMut,
) -> Result<FrameParts, WireError> {
    let mut shared = ZeroCopyParts::from_size(SHARED_BYTES_MIN, response.files());
    encode(version, correlation_id, response, out, &mut shared)?;
    let mut parts = Vec::with_capacity(2 * shared.parts.len() + 1);
    let mut taken = 0;
    for (at, part) in shared.parts {
        let before = out.split_to(at - taken).freeze();
        taken = at;
        parts.extend([before, part].into_iter().filter(|part| !part.is_empty()));
    }
    if !out.is_empty() {
        parts.push(out.split().freeze());
    }
    Ok(FrameParts { parts, files_at: shared.files_at })
}

fn encode(
    version: i16,
    correlation_id: i32,
    response: &Response,
    out: &mut BytesMut,
    shared: &mut ZeroCopyParts<'_>,
) -> Result<(), WireError> {
    let api_key = response.key();
    let unencodable = |source| WireError::Unencodable { api_key, version, source };
    if let Response::Fetch(fetch) = response {
        out.reserve(fetch.max_frame_bytes(version, shared).map_err(unencodable)?);
    }
    // A buffer that grows would hold the configs of all topics up to three times.
    if let Response::DescribeConfigs(data) = response {
        out.reserve(HEADER_BYTES_MAX + data.encoded_len(version).map_err(unencodable)?);
    }
    let start = out.len();
    write_frame(out, |out| {
        out.put_i32(correlation_id);
        if has_tagged_response_header(api_key, version) {
            out.put_u8(0);
        }
        write_body(version, response, out, shared).map_err(unencodable)
    })?;
    let Some(size) = (out.len() - start - SIZE_BYTES)
        .checked_add(shared.skipped_bytes)
        .and_then(|size| size.checked_add(shared.file_bytes))
        .and_then(|size| i32::try_from(size).ok())
    else {
        out.truncate(start);
        return Err(WireError::NotSendable("the frame exceeds 2 GiB"));
    };
    out[start..start + SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
    Ok(())
}

fn write_body(
    version: i16,
    response: &Response,
    out: &mut BytesMut,
    shared: &mut ZeroCopyParts<'_>,
) -> Result<(), kacrab_protocol::ProtocolError> {
    macro_rules! write {
        ($($name:ident $request:ident $response:ident,)*) => {
            match response {
                $(Response::$name(data) => data.write(out, version),)*
                Response::Produce(data) => data.write(out, version),
                Response::Fetch(fetch) => fetch.write(out, version, shared),
                Response::StreamsGroupHeartbeat(data) => flexible::write(&**data, out, version),
                Response::UnregisterController(data) => flexible::write(data, out, version),
                Response::StreamsGroupDescribe(data) => flexible::write(data, out, version),
                Response::StreamsGroupTopologyDescriptionUpdate(data) => flexible::write(data, out, version),
                Response::TxnOffsetCommit(data) => data.write(out, version),
                Response::DeleteGroups(data) => data.write(out, version),
                Response::ApiVersions(data) => {
                    for_version(data, version).write(out, version.min(LAST_GENERATED))
                }
                Response::ApiVersionsUnsupported(data) => data.write(out, 0),
            }
        };
    }
    generated_messages!(write)
}

/// The highest ApiVersions version that the generated encoder supports. A v5 response has the same
/// layout.
pub(super) const LAST_GENERATED: i16 = 4;

/// Omits features whose minimum version is 0 before v4, because older clients may fail on them
/// (KAFKA-17011).
fn for_version(data: &ApiVersionsResponseData, version: i16) -> Cow<'_, ApiVersionsResponseData> {
    if version >= 4 || data.supported_features.iter().all(|feature| feature.min_version != 0) {
        return Cow::Borrowed(data);
    }
    let mut data = data.clone();
    data.supported_features.retain(|feature| feature.min_version != 0);
    Cow::Owned(data)
}
