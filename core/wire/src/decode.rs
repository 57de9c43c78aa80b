//! Decodes requests on the broker side.

use bytes::Bytes;
use kacrab_protocol::generated as kafka;
use kacrab_protocol::generated::ApiKey;

use super::frame::{HeaderKind, read_header};
use super::generated_apis::generated_messages;
use super::{
    ApiVersionsRequest, DecodeLimits, ProduceRequest, Request, RequestHeader,
    TxnOffsetCommitRequest, WireError, delete_groups, flexible, schema, streams,
    unregister_controller,
};

/// A decoded request and its header.
#[derive(Clone, Debug, PartialEq)]
pub struct DecodedRequest {
    /// The header.
    pub header: RequestHeader,
    /// The request.
    pub request: Request,
}

/// Decodes a frame without its size prefix. As in Kafka, trailing bytes after the body are ignored.
///
/// The request's strings and record sets are slices of the frame, unless a string is not UTF-8. As in
/// Kafka, its malformed sequences then become U+FFFD.
///
/// # Errors
///
/// On any error the connection must be closed without a response (`docs/protocol.md` §1.4).
pub fn decode_request(frame: Bytes, limits: &DecodeLimits) -> Result<DecodedRequest, WireError> {
    CheckedRequest::new(frame, limits)?.decode(limits)
}

/// A frame that matches its schema. Nothing has been built from it yet.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct CheckedRequest {
    pub header: RequestHeader,
    /// `None` for an unsupported version of ApiVersions.
    body: Option<Bytes>,
    /// An upper bound on the memory for the frame and its decoded form. Decoding invalid text raises it.
    pub input_bytes: usize,
    /// An upper bound on the memory for that, the request's work and its response. It omits the
    /// stored state that a response [describes](super::Response::state_memory_bytes).
    pub memory_bytes: usize,
}

/// The memory for each part of a request, in bytes. `core/tests/request_memory` checks it for every API.
#[derive(Clone, Copy)]
struct MemoryFactors {
    /// For a byte that is not part of a record set.
    byte: usize,
    /// For an element of an array of strings, (next field) of numbers, and (last field) of anything else.
    string: usize,
    number: usize,
    element: usize,
}

impl MemoryFactors {
    const INPUT: Self = Self { byte: 2, string: 64, number: 8, element: 256 };
    const TOTAL: Self = Self { byte: 12, string: 1_280, number: 1_280, element: 1_280 };

    /// Returns the factors for the input, and those for the total. The defaults cover the most expensive API.
    /// They would reject or delay large requests of correct clients in the APIs whose size is a product, such
    /// as groups times partitions.
    fn of(api_key: i16) -> (Self, Self) {
        let sliced = Self { byte: 1, string: 32, ..Self::INPUT };
        match ApiKey::from_i16(api_key) {
            Some(ApiKey::OffsetFetch) => (
                Self { element: 136, ..sliced },
                Self { byte: 5, number: 192, element: 192, ..Self::TOTAL },
            ),
            Some(ApiKey::DescribeConfigs) => (sliced, Self { string: 32, ..Self::TOTAL }),
            Some(ApiKey::SyncGroup) => (sliced, Self { byte: 5, ..Self::TOTAL }),
            Some(ApiKey::WriteTxnMarkers) => {
                (Self { element: 96, ..sliced }, Self { element: 256, ..Self::TOTAL })
            }
            // Its many short arrays each reserve room for four elements.
            _ if api_key == streams::DESCRIPTION_UPDATE => {
                (Self { byte: 3, string: 128, number: 16, element: 640 }, Self::TOTAL)
            }
            _ => (Self::INPUT, Self::TOTAL),
        }
    }

    const fn apply(self, frame_bytes: usize, contents: schema::Contents) -> usize {
        contents.record_bytes
            + (frame_bytes - contents.record_bytes) * self.byte
            + contents.strings * self.string
            + contents.numbers * self.number
            + (contents.elements - contents.strings - contents.numbers) * self.element
    }
}

impl CheckedRequest {
    /// Checks a frame without its size prefix.
    ///
    /// # Errors
    ///
    /// See [`decode_request`].
    pub fn new(frame: Bytes, limits: &DecodeLimits) -> Result<Self, WireError> {
        let frame_bytes = frame.len();
        if frame_bytes > limits.max_request_bytes as usize {
            let size = i32::try_from(frame_bytes).unwrap_or(i32::MAX);
            return Err(WireError::FrameSize { size, max: limits.max_request_bytes });
        }
        let mut body = frame;
        let (header, kind) = read_header(&mut body, limits)?;
        if matches!(kind, HeaderKind::ApiVersionsUnsupported) {
            return Ok(Self {
                header,
                body: None,
                input_bytes: frame_bytes,
                memory_bytes: frame_bytes,
            });
        }
        let RequestHeader { api_key, version, .. } = header;
        let contents = schema::check_request(api_key, version, &body, limits.max_elements)
            .map_err(|fault| WireError::BadShape { api_key, version, fault })?;
        let (input, total) = MemoryFactors::of(api_key);
        Ok(Self {
            header,
            body: Some(body),
            input_bytes: input.apply(frame_bytes, contents),
            memory_bytes: total.apply(frame_bytes, contents),
        })
    }

    /// Builds the request.
    ///
    /// # Errors
    ///
    /// See [`decode_request`].
    pub fn decode(&mut self, limits: &DecodeLimits) -> Result<DecodedRequest, WireError> {
        let header = self.header.clone();
        let Some(body) = &self.body else {
            return Ok(DecodedRequest { header, request: Request::ApiVersionsUnsupported });
        };
        match decode_body(header.api_key, header.version, body.clone(), limits) {
            Ok(request) => Ok(DecodedRequest { header, request }),
            Err(error) => {
                decode_with_valid_text(header, body, limits, error, &mut self.input_bytes)
            }
        }
    }
}

/// Decodes a body again after replacing its invalid strings, which the decoders reject. Returns
/// `error` if the body has none.
#[cold]
fn decode_with_valid_text(
    header: RequestHeader,
    body: &[u8],
    limits: &DecodeLimits,
    error: WireError,
    input_bytes: &mut usize,
) -> Result<DecodedRequest, WireError> {
    let RequestHeader { api_key, version, .. } = header;
    let body = schema::with_valid_text(api_key, version, body, limits.max_elements).ok_or(error)?;
    *input_bytes += body.len();
    let request = decode_body(api_key, version, body, limits)?;
    Ok(DecodedRequest { header, request })
}

fn decode_body(
    api_key: i16,
    version: i16,
    mut body: Bytes,
    limits: &DecodeLimits,
) -> Result<Request, WireError> {
    let frame_bytes = body.len();
    let bad_body = |source| WireError::BadBody { api_key, version, source };
    let key = match (ApiKey::from_i16(api_key), api_key) {
        (_, streams::HEARTBEAT) => {
            return Ok(flexible::read(&body, version)
                .map(|it| Request::StreamsGroupHeartbeat(alloc::boxed::Box::new(it)))?);
        }
        (_, streams::DESCRIBE) => {
            return Ok(flexible::read(&body, version).map(Request::StreamsGroupDescribe)?);
        }
        (_, streams::DESCRIPTION_UPDATE) => {
            return Ok(flexible::read(&body, version)
                .map(Request::StreamsGroupTopologyDescriptionUpdate)?);
        }
        (_, unregister_controller::KEY) => {
            return Ok(flexible::read(&body, version).map(Request::UnregisterController)?);
        }
        (Some(key), _) => key,
        (None, _) => return Err(WireError::UnknownApi { api_key }),
    };

    macro_rules! read {
        ($($name:ident $request:ident $response:ident,)*) => {
            match key {
                $(ApiKey::$name => kafka::$request::read(&mut body, version).map(Request::$name),)*
                ApiKey::Fetch => kafka::FetchRequestData::read(&mut body, version).map(Request::Fetch),
                ApiKey::Produce => kafka::ProduceRequestData::read(&mut body, version).map(|data| {
                    Request::Produce(ProduceRequest::validated(
                        data,
                        version,
                        &limits.screen,
                        frame_bytes,
                    ))
                }),
                ApiKey::TxnOffsetCommit => {
                    TxnOffsetCommitRequest::read(&mut body, version).map(Request::TxnOffsetCommit)
                }
                // v3 changes only the response.
                ApiKey::DeleteGroups => {
                    kafka::DeleteGroupsRequestData::read(&mut body, version.min(delete_groups::GENERATED))
                        .map(Request::DeleteGroups)
                }
                ApiKey::ApiVersions => {
                    ApiVersionsRequest::read(&mut body, version).map(Request::ApiVersions)
                }
                _ => return Err(WireError::UnknownApi { api_key }),
            }
        };
    }
    generated_messages!(read).map_err(bad_body)
}
