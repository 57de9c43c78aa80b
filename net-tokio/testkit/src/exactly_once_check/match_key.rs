//! The match key, which links an output record to its input record.

use crate::raw_json;
use serde_json::value::RawValue;
use std::str::FromStr;

use verdict_core::batch::Record;

/// The part of a record that an input record and its output record have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MatchKey {
    /// The record key.
    #[default]
    Key,
    /// The value of the named header.
    Header(String),
    /// A field of the record value, which must be JSON. Dots separate the names of nested fields.
    Json(String),
    /// No key: only the numbers of records are compared.
    Count,
}

impl FromStr for MatchKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "key" => Ok(Self::Key),
            None if text == "count" => Ok(Self::Count),
            Some(("header", name)) if !name.is_empty() => Ok(Self::Header(name.to_owned())),
            Some(("json", path)) if !path.is_empty() => Ok(Self::Json(path.to_owned())),
            _ => {
                Err("invalid match key; expected key, header:NAME, json:FIELD or count".to_owned())
            }
        }
    }
}

/// Converts bytes to text. Invalid UTF-8 is escaped instead of replaced, so that binary keys stay
/// distinct.
pub(super) fn text(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

impl MatchKey {
    /// Returns the match key of a record, or `None` if the record lacks it.
    pub(crate) fn extract(&self, record: &Record) -> Option<String> {
        match self {
            Self::Key => record.key.as_deref().map(text),
            Self::Header(name) => {
                let mut headers = record.headers.iter();
                let header = headers.find(|header| header.key == name.as_bytes())?;
                header.value.as_deref().map(text)
            }
            Self::Json(path) => {
                let mut value: Box<RawValue> =
                    serde_json::from_slice(record.value.as_deref()?).ok()?;
                for name in path.split('.') {
                    value = raw_json::children(&value).into_iter().rfind(|(it, _)| it == name)?.1;
                }
                Some(
                    serde_json::from_str(value.get())
                        .unwrap_or_else(|_| raw_json::canonical(&value)),
                )
            }
            Self::Count => Some(String::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use verdict_core::batch::RecordHeader;

    use super::*;

    #[test]
    fn binary_keys_stay_distinct() {
        let of = |number: u64| {
            let key = Some(Bytes::copy_from_slice(&number.to_be_bytes()));
            MatchKey::Key.extract(&Record {
                offset_delta: 0,
                timestamp: 0,
                key,
                value: None,
                headers: vec![],
            })
        };
        assert_ne!(of(200), of(201));
    }

    #[test]
    fn match_key_is_extracted_from_key_header_or_json_field() {
        let header = RecordHeader { key: "id".into(), value: Some("h".into()) };
        let value = Bytes::from_static(br#"{"order":{"id":17},"lines":["a","b"]}"#);
        let record = Record {
            offset_delta: 0,
            timestamp: 0,
            key: Some("k".into()),
            value: Some(value),
            headers: vec![header],
        };
        for (by, expected) in [
            ("key", Some("k")),
            ("header:id", Some("h")),
            ("header:none", None),
            ("json:order.id", Some("17")),
            ("json:lines.1", Some("b")),
            ("json:order.name", None),
            ("count", Some("")),
        ] {
            assert_eq!(
                by.parse::<MatchKey>().expect("valid match key").extract(&record).as_deref(),
                expected,
                "{by}"
            );
        }
        for bad in ["", "keys", "header:", "json", "field:x"] {
            assert!(bad.parse::<MatchKey>().is_err(), "{bad}");
        }
    }
}
