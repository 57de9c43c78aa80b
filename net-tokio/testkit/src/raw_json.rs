//! Reads the members of JSON values as text, so that numbers and the order of fields stay as written.

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The members of an object, in order and including repeated names.
pub(crate) struct Members(pub(crate) Vec<(String, Box<RawValue>)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Returns the members of an object, or the items of an array with their indexes as names.
pub(crate) fn children(value: &RawValue) -> Vec<(String, Box<RawValue>)> {
    if let Ok(Members(members)) = serde_json::from_str(value.get()) {
        return members;
    }
    let items: Vec<Box<RawValue>> = serde_json::from_str(value.get()).unwrap_or_default();
    items.into_iter().enumerate().map(|(index, item)| (index.to_string(), item)).collect()
}

/// Returns the content of a string, and any other value as it was written.
pub(crate) fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Returns a text that is the same for all spellings of a value. A number with more digits than a
/// double holds stays as written.
pub(crate) fn canonical(value: &RawValue) -> String {
    let has_many_digits = value.get().bytes().filter(u8::is_ascii_digit).count() > 15;
    match serde_json::from_str::<serde_json::Value>(value.get()) {
        Ok(parsed) if !(parsed.is_number() && has_many_digits) => parsed.to_string(),
        _ => value.get().to_owned(),
    }
}
