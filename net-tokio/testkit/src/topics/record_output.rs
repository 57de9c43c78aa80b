//! Writes a record in the JSON form that [`record_json`](super::record_json) parses. The fields are in alphabetical order.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value};
use verdict_core::batch::RecordHeader;

use super::TestRecord;
use super::read::ScannedRecord;

/// Where a consumer has found a record.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the fields are those of `topic consume`")]
pub struct RecordOrigin<'a> {
    pub topic: &'a str,
    pub offset: i64,
    pub status: &'a str,
    pub producer_id: Option<i64>,
}

struct RecordOutput<'a>(&'a TestRecord, Option<RecordOrigin<'a>>);

struct HeaderOutput<'a>(&'a RecordHeader);

/// Writes text as it is, and other bytes in base64 under another name.
fn put_bytes<M: SerializeMap>(
    map: &mut M,
    name: &str,
    bytes: Option<&Bytes>,
) -> Result<(), M::Error> {
    match bytes.map(|it| str::from_utf8(it).map_err(|_| it)).transpose() {
        Ok(text) => map.serialize_entry(name, &text),
        Err(binary) => map.serialize_entry(&format!("{name}_base64"), &STANDARD.encode(binary)),
    }
}

impl Serialize for HeaderOutput<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        put_bytes(&mut map, "key", Some(&self.0.key))?;
        put_bytes(&mut map, "value", self.0.value.as_ref())?;
        map.end()
    }
}

impl Serialize for RecordOutput<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(record, origin) = self;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("headers", &Vec::from_iter(record.headers.iter().map(HeaderOutput)))?;
        put_bytes(&mut map, "key", record.key.as_ref())?;
        if let Some(origin) = origin {
            map.serialize_entry("offset", &origin.offset)?;
        }
        map.serialize_entry("partition", &record.partition)?;
        if let Some(origin) = origin {
            map.serialize_entry("producer_id", &origin.producer_id)?;
            map.serialize_entry("status", origin.status)?;
        }
        map.serialize_entry("timestamp", &record.timestamp)?;
        if let Some(origin) = origin {
            map.serialize_entry("topic", origin.topic)?;
        }
        put_bytes(&mut map, "value", record.value.as_ref())?;
        map.end()
    }
}

impl TestRecord {
    /// Returns the fields of the record in the form of an input file.
    #[must_use]
    pub fn to_json(&self) -> Map<String, Value> {
        match serde_json::to_value(RecordOutput(self, None)) {
            Ok(Value::Object(fields)) => fields,
            other => unreachable!("a record is an object with text keys: {other:?}"),
        }
    }

    /// Returns the record as `topic consume` prints it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_origin<'a>(&'a self, origin: RecordOrigin<'a>) -> impl Serialize {
        RecordOutput(self, Some(origin))
    }
}

impl ScannedRecord {
    /// Returns the record in the form of an input file, with its offset.
    pub(crate) fn to_json(&self) -> Value {
        let mut fields = TestRecord::from(self.clone()).to_json();
        fields.insert("offset".to_owned(), self.offset.into());
        fields.into()
    }
}
