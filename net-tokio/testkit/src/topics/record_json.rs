//! Parses the JSON form of a record, in input files and in the control API.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use verdict_core::batch::RecordHeader;

use super::read::ScannedRecord;
use crate::raw_json::{self, Members};

/// A record that a test writes or reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Members")]
#[non_exhaustive]
pub struct TestRecord {
    /// The key.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<RecordHeader>,
    /// The partition. By default, it is chosen from the key as the Java producer does.
    pub partition: Option<i32>,
    /// The timestamp in milliseconds since the Unix epoch. By default, it is the current time.
    pub timestamp: Option<i64>,
}

/// The error for an unreadable or invalid input file.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The file cannot be read.
    #[error("failed to read {path}: {1}", path = .0.display())]
    Io(PathBuf, std::io::Error),
    /// The line with this number is invalid.
    #[error("{path}, line {1}: {2}", path = .0.display())]
    Line(PathBuf, usize, String),
    /// The file has no records.
    #[error("{} has no records", .0.display())]
    Empty(PathBuf),
}

/// The error for a JSON object that does not describe a record.
#[derive(Debug, thiserror::Error)]
pub enum RecordJsonError {
    #[error(
        "unknown field `{0}`; expected key, value, key_base64, value_base64, headers, partition or timestamp"
    )]
    UnknownField(String),
    #[error("a record needs a field `value` or `value_base64`; use null for a tombstone")]
    NoValue,
    #[error("`{0}` and `{0}_base64` cannot be used together")]
    Conflict(&'static str),
    #[error("`{0}_base64` must be a string in base64")]
    Base64(&'static str),
    #[error("`{0}` must be a whole number that is not negative")]
    Number(&'static str),
    #[error("`headers` must be an object, or a list of objects with `key` and `value`")]
    Headers,
    #[error("the status is {0}; only committed records can be copied")]
    NotCommitted(Value),
}

impl TestRecord {
    /// Creates a record with a key and a value.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), value: Some(value.into()), ..Self::default() }
    }

    /// Reads a JSON Lines file with one record per line.
    ///
    /// # Errors
    /// Fails if the file is unreadable, has an invalid line, or has no records.
    pub fn read_file(path: &Path) -> Result<Vec<Self>, InputError> {
        let text =
            std::fs::read_to_string(path).map_err(|error| InputError::Io(path.into(), error))?;
        let lines = (1..)
            .zip(text.trim_start_matches('\u{feff}').lines())
            .filter(|(_, line)| !line.trim().is_empty());
        let records = lines.map(|(number, line)| {
            serde_json::from_str(line).map_err(|error| {
                let problem = error.to_string().replace(" at line 1 column", " at column");
                InputError::Line(path.into(), number, problem)
            })
        });
        let records: Vec<Self> = records.collect::<Result<_, _>>()?;
        if records.is_empty() { Err(InputError::Empty(path.into())) } else { Ok(records) }
    }
}

impl TryFrom<Map<String, Value>> for TestRecord {
    type Error = RecordJsonError;

    fn try_from(mut fields: Map<String, Value>) -> Result<Self, RecordJsonError> {
        let has_value = fields.contains_key("value") || fields.contains_key("value_base64");
        let partition = take_number(&mut fields, "partition")?.map(i32::try_from).transpose();
        let record = Self {
            key: take_bytes(&mut fields, "key")?,
            value: take_bytes(&mut fields, "value")?,
            headers: parse_headers(fields.remove("headers").unwrap_or_default())?,
            partition: partition.map_err(|_| RecordJsonError::Number("partition"))?,
            timestamp: take_number(&mut fields, "timestamp")?,
        };
        // `topic consume` and the control API add these fields, and their records may be written again.
        if let Some(status) = fields.remove("status")
            && status != "committed"
        {
            return Err(RecordJsonError::NotCommitted(status));
        }
        fields.retain(|name, _| !["offset", "topic", "producer_id"].contains(&name.as_str()));
        match fields.into_iter().next() {
            Some((name, _)) => Err(RecordJsonError::UnknownField(name)),
            None if has_value => Ok(record),
            None => Err(RecordJsonError::NoValue),
        }
    }
}

impl TryFrom<Members> for TestRecord {
    type Error = RecordJsonError;

    fn try_from(Members(members): Members) -> Result<Self, RecordJsonError> {
        let field = |(name, raw): (String, Box<RawValue>)| {
            let value =
                if name == "headers" { headers_as_written(&raw) } else { as_written(&name, &raw) };
            (name, value)
        };
        members.into_iter().map(field).collect::<Map<_, _>>().try_into()
    }
}

/// Parses a field. A key or a value becomes a string with the user's own text.
fn as_written(name: &str, raw: &RawValue) -> Value {
    if matches!(name, "key" | "value") && raw.get() != "null" {
        return raw_json::text(raw).into();
    }
    serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().into())
}

/// Converts headers to the form of a list, which keeps their order.
fn headers_as_written(raw: &RawValue) -> Value {
    let children = raw_json::children(raw).into_iter();
    let fields = |header: &RawValue| -> Value {
        raw_json::children(header)
            .iter()
            .map(|(name, raw)| (name.clone(), as_written(name, raw)))
            .collect()
    };
    match raw.get().as_bytes().first() {
        Some(b'{') => children
            .map(|(key, raw)| serde_json::json!({ "key": key, "value": as_written("value", &raw) }))
            .collect(),
        Some(b'[') => children.map(|(_, header)| fields(&header)).collect(),
        _ => as_written("headers", raw),
    }
}

/// Returns a string as it is, and any other JSON value except null in its serialized form.
fn to_bytes(value: Value) -> Option<Bytes> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.into()),
        other => Some(other.to_string().into()),
    }
}

fn take_bytes(
    fields: &mut Map<String, Value>,
    name: &'static str,
) -> Result<Option<Bytes>, RecordJsonError> {
    match (fields.remove(name), fields.remove(&format!("{name}_base64"))) {
        (Some(_), Some(_)) => Err(RecordJsonError::Conflict(name)),
        (plain, None) => Ok(plain.and_then(to_bytes)),
        (None, Some(encoded)) => {
            let bytes = encoded.as_str().and_then(|text| STANDARD.decode(text).ok());
            bytes.map(|bytes| Some(bytes.into())).ok_or(RecordJsonError::Base64(name))
        }
    }
}

fn take_number(
    fields: &mut Map<String, Value>,
    name: &'static str,
) -> Result<Option<i64>, RecordJsonError> {
    let parse =
        |value: Value| value.as_i64().filter(|it| *it >= 0).ok_or(RecordJsonError::Number(name));
    fields.remove(name).filter(|value| !value.is_null()).map(parse).transpose()
}

fn parse_headers(headers: Value) -> Result<Vec<RecordHeader>, RecordJsonError> {
    let from_object = |header: Value| {
        let Value::Object(mut fields) = header else { return Err(RecordJsonError::Headers) };
        let (key, value) = (take_bytes(&mut fields, "key")?, take_bytes(&mut fields, "value")?);
        key.filter(|_| fields.is_empty())
            .map(|key| RecordHeader { key, value })
            .ok_or(RecordJsonError::Headers)
    };
    match headers {
        Value::Null => Ok(Vec::new()),
        Value::Object(all) => Ok(all
            .into_iter()
            .map(|(key, value)| RecordHeader { key: key.into(), value: to_bytes(value) })
            .collect()),
        Value::Array(all) => all.into_iter().map(from_object).collect(),
        _ => Err(RecordJsonError::Headers),
    }
}

impl From<ScannedRecord> for TestRecord {
    fn from(ScannedRecord { partition, record, .. }: ScannedRecord) -> Self {
        Self {
            key: record.key,
            value: record.value,
            headers: record.headers,
            partition: Some(partition.partition),
            timestamp: Some(record.timestamp),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<TestRecord, String> {
        serde_json::from_str(json).map_err(|error| error.to_string())
    }

    #[test]
    fn value_is_a_string_json_base64_or_null() {
        let value = |json| parse(json).unwrap().value;
        assert_eq!(value(r#"{"value": "a\"b"}"#).unwrap(), "a\"b");
        assert_eq!(value(r#"{"value": {"id": [1]}}"#).unwrap(), r#"{"id": [1]}"#);
        assert_eq!(value(r#"{"value_base64": "AP8="}"#).unwrap(), &[0, 255][..]);
        assert_eq!(value(r#"{"value": null}"#), None);
    }

    #[test]
    fn headers_are_an_object_or_a_list() {
        let object = parse(r#"{"value": 1, "headers": {"a": "b"}}"#).unwrap();
        let list =
            parse(r#"{"value": 1, "headers": [{"key": "a", "value_base64": "Yg=="}]}"#).unwrap();
        assert_eq!((object.headers.len(), &object), (1, &list));
    }

    #[test]
    fn invalid_record_is_rejected_with_the_cause() {
        for (json, cause) in [
            (r#"{"id": "order-1"}"#, "unknown field `id`"),
            (r#"{"key": "k"}"#, "needs a field `value`"),
            (r#"{"value": 1, "value_base64": "AA=="}"#, "cannot be used together"),
            (r#"{"value_base64": "!"}"#, "base64"),
            (r#"{"value": 1, "partition": -1}"#, "`partition`"),
            (r#"{"value": 1, "partition": 4294967296}"#, "`partition`"),
            (r#"{"value": 1, "headers": [{"name": "a"}]}"#, "`headers`"),
        ] {
            assert!(parse(json).unwrap_err().contains(cause), "{json}");
        }
    }
}
