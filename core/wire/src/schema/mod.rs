//! Validates a message body against its schema before anything is allocated.
//!
//! The generated decoders never trust a declared length, but they treat a null array as empty, and
//! they reserve forty bytes for each declared tagged field. This pass allocates nothing. It rejects
//! nulls that the schema does not allow, lengths that exceed the remaining bytes, and more elements
//! than [`max_elements`](crate::DecodeLimits::max_elements). The decoded message is then at most a small
//! multiple of the frame size, so a tiny request cannot exhaust memory (`docs/protocol.md` §1.4).

pub(super) mod canonical;
pub(super) mod definition;
pub(super) mod generate;
mod requests;
mod responses;
mod share;

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use thiserror::Error;

use self::definition::{MAX, MessageSchema, SchemaField, SchemaFieldType};
use super::{streams, unregister_controller};
use crate::codec::{STRING_BYTES_MAX, put_compact_string, put_string, put_uvarint, read_varint};
use crate::text::replace_invalid;

/// The schemas of all requests or of all responses.
type Schemas = [&'static [MessageSchema]; 4];

const REQUESTS: Schemas =
    [requests::SHAPES, share::requests::SHAPES, streams::REQUESTS, unregister_controller::REQUESTS];
const RESPONSES: Schemas = [
    responses::SHAPES,
    share::responses::SHAPES,
    streams::RESPONSES,
    unregister_controller::RESPONSES,
];

fn find_schema(schemas: Schemas, key: i16) -> Option<&'static MessageSchema> {
    schemas.into_iter().flatten().find(|schema| schema.key == key)
}

/// Returns the schemas of the request and the response of an API, for the simulator.
#[must_use]
pub fn schemas_of(key: i16) -> Option<(&'static MessageSchema, &'static MessageSchema)> {
    find_schema(REQUESTS, key).zip(find_schema(RESPONSES, key))
}

/// A mismatch between a message body and its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SchemaError {
    /// The body is truncated inside a field.
    #[error("the body is truncated in field {0}")]
    Short(&'static str),
    /// A length or count exceeds the remaining bytes.
    #[error("the length of field {0} exceeds the remaining bytes")]
    TooLong(&'static str),
    /// A non-nullable field is null.
    #[error("field {0} is not nullable in this version")]
    Null(&'static str),
    /// A varint is longer than five bytes or exceeds 31 bits.
    #[error("field {0} has an invalid varint length")]
    BadLength(&'static str),
    /// The number of array elements and tagged fields exceeds the limit.
    #[error("field {0} exceeds the maximum number of elements in one message")]
    TooManyElements(&'static str),
}

/// The parts of a message from which a broker builds more than their size.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Contents {
    /// The array elements and tagged fields, apart from single bytes.
    pub(super) elements: usize,
    /// Those of the elements that are strings.
    pub(super) strings: usize,
    /// Those of the elements that are numbers or UUIDs.
    pub(super) numbers: usize,
    /// The bytes of record sets, which are never copied more than once.
    pub(super) record_bytes: usize,
}

/// Validates a request body.
pub(super) fn check_request(
    key: i16,
    version: i16,
    body: &[u8],
    elements: usize,
) -> Result<Contents, SchemaError> {
    check(REQUESTS, key, version, body, elements)
}

/// Validates a response body.
pub(super) fn check_response(
    key: i16,
    version: i16,
    body: &[u8],
    elements: usize,
) -> Result<(), SchemaError> {
    check(RESPONSES, key, version, body, elements).map(drop)
}

/// Returns the first flexible version of an API.
pub(super) fn flexible_from(key: i16) -> Option<i16> {
    find_schema(REQUESTS, key).map(|schema| schema.flexible)
}

fn check(
    schemas: Schemas,
    key: i16,
    version: i16,
    body: &[u8],
    elements: usize,
) -> Result<Contents, SchemaError> {
    let Some(schema) = find_schema(schemas, key) else { return Ok(Contents::default()) };
    let mut validator = SchemaValidator::new(schema, version, body, elements);
    validator.fields(schema.fields)?;
    Ok(Contents {
        elements: elements - validator.elements - validator.single_bytes,
        strings: validator.strings,
        numbers: validator.numbers,
        record_bytes: validator.record_bytes,
    })
}

/// Returns a request body in which every string is UTF-8, or `None` if the body has no invalid string
/// or does not match its schema.
pub(super) fn with_valid_text(
    key: i16,
    version: i16,
    body: &[u8],
    elements: usize,
) -> Option<Bytes> {
    let schema = find_schema(REQUESTS, key)?;
    let mut validator = SchemaValidator::new(schema, version, body, elements);
    validator.edits = Some(Vec::new());
    validator.fields(schema.fields).ok()?;
    let edits = validator.edits.filter(|edits| !edits.is_empty())?;
    Some(apply(body, &edits).freeze())
}

/// Replaces a value and its length. The positions count from the end of the body or tagged field.
struct Edit {
    start: usize,
    end: usize,
    bytes: BytesMut,
}

fn apply(original: &[u8], edits: &[Edit]) -> BytesMut {
    let mut out = BytesMut::new();
    let mut copied = 0;
    for edit in edits {
        out.extend_from_slice(&original[copied..original.len() - edit.start]);
        out.extend_from_slice(&edit.bytes);
        copied = original.len() - edit.end;
    }
    out.extend_from_slice(&original[copied..]);
    out
}

struct SchemaValidator<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    /// The number of further elements allowed.
    elements: usize,
    /// The number of elements that were single bytes.
    single_bytes: usize,
    strings: usize,
    numbers: usize,
    record_bytes: usize,
    /// If it is set, collects the edits that make every string UTF-8.
    edits: Option<Vec<Edit>>,
}

impl<'a> SchemaValidator<'a> {
    const fn new(schema: &MessageSchema, version: i16, rest: &'a [u8], elements: usize) -> Self {
        let flexible = version >= schema.flexible;
        Self {
            rest,
            version,
            flexible,
            elements,
            single_bytes: 0,
            strings: 0,
            numbers: 0,
            record_bytes: 0,
            edits: None,
        }
    }

    fn fields(&mut self, fields: &'static [SchemaField]) -> Result<(), SchemaError> {
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.value(field, &field.kind, self.version >= field.null_from)?;
            }
        }
        if self.flexible { self.tagged(fields) } else { Ok(()) }
    }

    fn value(
        &mut self,
        field: &SchemaField,
        kind: &'static SchemaFieldType,
        null: bool,
    ) -> Result<(), SchemaError> {
        match kind {
            SchemaFieldType::Fixed(size) => self.skip(field.name, *size),
            SchemaFieldType::Str | SchemaFieldType::Blob => {
                let wide = matches!(kind, SchemaFieldType::Blob);
                let start = self.rest.len();
                match self.length(field.name, wide)? {
                    Some(length) => {
                        if self.edits.is_some() && !wide {
                            self.edit_string(start, length);
                        }
                        if wide && field.name == "records" {
                            self.record_bytes += length;
                        }
                        self.skip(field.name, length)
                    }
                    None if null => Ok(()),
                    None => Err(SchemaError::Null(field.name)),
                }
            }
            SchemaFieldType::Array(element) => match self.length(field.name, true)? {
                Some(count) => self.array(field, element, count),
                None if null => Ok(()),
                None => Err(SchemaError::Null(field.name)),
            },
            // A nullable struct starts with a presence byte.
            SchemaFieldType::Struct(fields) if field.null_from != MAX => {
                let [presence] = self.take(field.name)?;
                match presence.cast_signed() {
                    ..0 if null => Ok(()),
                    ..0 => Err(SchemaError::Null(field.name)),
                    _ => self.fields(fields),
                }
            }
            SchemaFieldType::Struct(fields) => self.fields(fields),
        }
    }

    fn array(
        &mut self,
        field: &SchemaField,
        element: &'static SchemaFieldType,
        count: usize,
    ) -> Result<(), SchemaError> {
        // Every element takes at least one byte.
        if count > self.rest.len() {
            return Err(SchemaError::TooLong(field.name));
        }
        self.charge(field.name, count)?;
        if let SchemaFieldType::Fixed(size) = element {
            *(if *size == 1 { &mut self.single_bytes } else { &mut self.numbers }) += count;
            return self.skip(field.name, size.saturating_mul(count));
        }
        if matches!(element, SchemaFieldType::Str) {
            self.strings += count;
        }
        (0..count).try_for_each(|_| match element {
            // Nullability applies to the array, not to its elements.
            SchemaFieldType::Struct(fields) => self.fields(fields),
            _ => self.value(field, element, false),
        })
    }

    /// Checks the tagged fields at the end of a struct. Known tags are validated and unknown ones
    /// are skipped (KIP-482).
    fn tagged(&mut self, fields: &'static [SchemaField]) -> Result<(), SchemaError> {
        const NAME: &str = "tagged fields";
        let count = self.varint(NAME)? as usize;
        // A tag and its size take at least two bytes.
        if count > self.rest.len() / 2 {
            return Err(SchemaError::TooLong(NAME));
        }
        self.charge(NAME, count)?;
        for _ in 0..count {
            let tag = self.varint(NAME)?;
            let start = self.rest.len();
            let size = self.varint(NAME)? as usize;
            let Some((data, rest)) = self.rest.split_at_checked(size) else {
                return Err(SchemaError::TooLong(NAME));
            };
            let known = fields.iter().find(|f| f.tag == Some(tag) && f.is_in(self.version));
            if let Some(field) = known {
                let earlier_edits = self.edits.as_ref().map(Vec::len);
                self.rest = data;
                self.value(field, &field.kind, self.version >= field.null_from)?;
                if let Some(earlier_edits) = earlier_edits {
                    self.edit_tagged(earlier_edits, data, start, rest.len());
                }
            }
            self.rest = rest;
        }
        Ok(())
    }

    /// Replaces the string in the next `length` bytes, unless it is UTF-8. Its length is at `start`.
    #[cold]
    fn edit_string(&mut self, start: usize, length: usize) {
        let Some((string, rest)) = self.rest.split_at_checked(length) else { return };
        // Kafka does not decode a longer string.
        if length > STRING_BYTES_MAX || core::str::from_utf8(string).is_ok() {
            return;
        }
        let write = if self.flexible { put_compact_string } else { put_string };
        let mut bytes = BytesMut::new();
        write(&mut bytes, &replace_invalid(string));
        self.edits.get_or_insert_default().push(Edit { start, end: rest.len(), bytes });
    }

    /// Combines the edits within a tagged field into one that also corrects its size, which is at `start`.
    #[cold]
    fn edit_tagged(&mut self, earlier_edits: usize, data: &[u8], start: usize, end: usize) {
        let Some(edits) = self.edits.as_mut().filter(|edits| edits.len() > earlier_edits) else {
            return;
        };
        let data = apply(data, &edits.split_off(earlier_edits));
        let mut bytes = BytesMut::new();
        put_uvarint(&mut bytes, u32::try_from(data.len()).unwrap_or(u32::MAX));
        bytes.extend_from_slice(&data);
        edits.push(Edit { start, end, bytes });
    }

    /// Reads a length or count. As in Kafka, any negative value means null and returns `None`.
    fn length(&mut self, name: &'static str, wide: bool) -> Result<Option<usize>, SchemaError> {
        if self.flexible {
            return match self.varint(name)? {
                0 => Ok(None),
                raw if i32::try_from(raw - 1).is_ok() => Ok(Some((raw - 1) as usize)),
                _ => Err(SchemaError::BadLength(name)),
            };
        }
        let length = if wide {
            i32::from_be_bytes(self.take(name)?)
        } else {
            i32::from(i16::from_be_bytes(self.take(name)?))
        };
        Ok(usize::try_from(length).ok())
    }

    fn varint(&mut self, name: &'static str) -> Result<u32, SchemaError> {
        let fault = if self.rest.len() < 5 { SchemaError::Short } else { SchemaError::BadLength };
        // Bits beyond the 32nd are discarded.
        read_varint(&mut self.rest, 5).map(|value| value as u32).ok_or_else(|| fault(name))
    }

    fn take<const N: usize>(&mut self, name: &'static str) -> Result<[u8; N], SchemaError> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(SchemaError::Short(name))?;
        self.rest = rest;
        Ok(*head)
    }

    fn skip(&mut self, name: &'static str, size: usize) -> Result<(), SchemaError> {
        self.rest = self.rest.get(size..).ok_or(SchemaError::TooLong(name))?;
        Ok(())
    }

    fn charge(&mut self, name: &'static str, count: usize) -> Result<(), SchemaError> {
        self.elements =
            self.elements.checked_sub(count).ok_or(SchemaError::TooManyElements(name))?;
        Ok(())
    }
}
