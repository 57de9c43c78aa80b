//! What a record is told by from others, on both sides.

use std::str::FromStr;

use verdict_core::batch::Record;

/// What a record of the input and the one that is made of it have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum By {
    /// Their key.
    #[default]
    Key,
    /// A header.
    Header(String),
    /// A field of their value, which is JSON; dots lead into what is nested.
    Json(String),
    /// Nothing: there are as many of them.
    Count,
}

impl FromStr for By {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "key" => Ok(Self::Key),
            None if text == "count" => Ok(Self::Count),
            Some(("header", name)) if !name.is_empty() => Ok(Self::Header(name.to_owned())),
            Some(("json", path)) if !path.is_empty() => Ok(Self::Json(path.to_owned())),
            _ => Err("it is key, header:NAME, json:FIELD or count".to_owned()),
        }
    }
}

impl By {
    /// What this record is told by; nothing if it lacks that.
    pub(crate) fn of(&self, record: &Record) -> Option<String> {
        // Numbers and the like are told apart, too.
        let text = |bytes: &[u8]| match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => bytes.escape_ascii().to_string(),
        };
        match self {
            Self::Key => record.key.as_deref().map(text),
            Self::Header(name) => {
                let mut headers = record.headers.iter();
                let header = headers.find(|header| header.key == name.as_bytes())?;
                header.value.as_deref().map(text)
            }
            Self::Json(path) => {
                let value = serde_json::from_slice(record.value.as_deref()?).ok()?;
                let found = path.split('.').try_fold(&value, |value: &serde_json::Value, name| {
                    value.get(name).or_else(|| value.get(name.parse::<usize>().ok()?))
                });
                Some(match found? {
                    serde_json::Value::String(text) => text.clone(),
                    other => other.to_string(),
                })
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
    fn keys_that_are_numbers_are_told_apart() {
        let of = |number: u64| {
            let key = Some(Bytes::copy_from_slice(&number.to_be_bytes()));
            By::Key.of(&Record { offset_delta: 0, timestamp: 0, key, value: None, headers: vec![] })
        };
        assert_ne!(of(200), of(201));
    }

    #[test]
    fn a_record_is_told_by_key_header_or_field() {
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
            assert_eq!(by.parse::<By>().expect("good").of(&record).as_deref(), expected, "{by}");
        }
        for bad in ["", "keys", "header:", "json", "field:x"] {
            assert!(bad.parse::<By>().is_err(), "{bad}");
        }
    }
}
