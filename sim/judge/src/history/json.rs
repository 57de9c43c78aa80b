//! The text format of a history: one JSON object per line, in event order.
//!
//! Each line is an [`HistoryEntry`] with `at_us`, `client`, `event` (the event's name in snake case) and
//! the event's fields, named as in [`Event`](super::Event):
//!
//! ```json
//! {"at_us":1200,"client":3,"event":"sent","app":7,"part":0,"txn":null,"pid":4,"epoch":0,"sequence":0}
//! {"at_us":1900,"client":3,"event":"send_ended","app":7,"outcome":"ok","offset":12}
//! ```
//!
//! A fetch contains its batches in decoded form, so the checker needs neither a broker nor a codec.

use serde::de::Error as _;
use serde_json::Value;

use super::{History, HistoryEntry};

/// A line that could not be parsed as a history entry.
#[derive(Debug)]
pub struct HistoryParseError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The parse error.
    pub why: serde_json::Error,
}

impl core::fmt::Display for HistoryParseError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "line {}: {}", self.line, self.why)
    }
}

impl core::error::Error for HistoryParseError {}

/// Parses an entry. A misspelled optional field would silently take its default, so the line may
/// have only the fields that the entry has. serde cannot check that for a flattened enum.
fn parse_entry(line: &str) -> serde_json::Result<HistoryEntry> {
    let entry = serde_json::from_str(line)?;
    match unknown_field(&serde_json::from_str(line)?, &serde_json::to_value(&entry)?) {
        Some(message) => Err(serde_json::Error::custom(message)),
        None => Ok(entry),
    }
}

fn unknown_field(given: &Value, parsed: &Value) -> Option<String> {
    match (given, parsed) {
        (Value::Array(given), Value::Array(parsed)) => {
            given.iter().zip(parsed).find_map(|(given, parsed)| unknown_field(given, parsed))
        }
        (Value::Object(given), Value::Object(parsed)) => {
            given.iter().find_map(|(name, value)| match parsed.get(name) {
                Some(parsed) => unknown_field(value, parsed),
                // An empty list may be left out when an entry is written.
                None if value.as_array().is_some_and(Vec::is_empty) => None,
                None => {
                    let known: Vec<&str> = parsed.keys().map(String::as_str).collect();
                    Some(format!("unknown field {name:?}, expected one of: {}", known.join(", ")))
                }
            })
        }
        _ => None,
    }
}

impl History {
    /// Parses a history, ignoring empty lines.
    ///
    /// # Errors
    ///
    /// Returns an error for the first line that is not a valid entry.
    pub fn from_json_lines(text: &str) -> Result<Self, HistoryParseError> {
        let mut entries: Vec<HistoryEntry> = Vec::new();
        for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            entries.push(parse_entry(line).map_err(|why| HistoryParseError { line: at + 1, why })?);
        }
        Ok(Self { entries })
    }

    /// Writes the history as JSON lines.
    ///
    /// # Errors
    ///
    /// Returns any error from the writer.
    pub fn write_json_lines(&self, out: &mut impl std::io::Write) -> std::io::Result<()> {
        for entry in &self.entries {
            serde_json::to_writer(&mut *out, entry)?;
            out.write_all(b"\n")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_error_reports_the_line_number() {
        let text = "{\"at_us\":1,\"client\":0,\"event\":\"crashed\"}\n\nnonsense\n";
        let bad = History::from_json_lines(text).expect_err("line 3 is not valid JSON");
        assert_eq!(bad.line, 3);
    }

    #[test]
    fn misspelled_optional_field_is_rejected_at_any_depth() {
        let sent = r#"{"at_us":1,"client":3,"event":"sent","app":7,"part":0,"txn":1,"pid":4,"epoch":0,"sequence":0}"#;
        let fetched = r#"{"at_us":2,"client":0,"event":"fetched","part":0,"committed":true,"from":0,"asked_us":1,"high_watermark":0,"last_stable":0,"log_start":0,"aborted":[],"batches":[],"is_final":true,"broker":0}"#;
        let asked = r#"{"at_us":1,"client":3,"event":"crashed"}"#;
        assert!(History::from_json_lines(&[sent, fetched, asked].join("\n")).is_ok());
        for wrong in [sent.replace("txn", "transaction"), asked.replace('}', r#","broker":1}"#)] {
            let error = History::from_json_lines(&wrong).unwrap_err().to_string();
            assert!(error.contains("unknown field"), "{error}");
        }
        let nested =
            unknown_field(&serde_json::json!({"a": [{"b": 1}]}), &serde_json::json!({"a": [{}]}));
        assert!(nested.is_some());
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the test maintains a file of the repository")]
    fn schema_file_describes_the_current_format() {
        let schema = schemars::schema_for!(HistoryEntry).to_value();
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/history.schema.json");
        if std::env::var_os("VERDICT_BLESS").is_some() {
            std::fs::write(file, format!("{schema:#}\n")).unwrap();
        }
        let stored: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        assert!(stored == schema, "run this test with VERDICT_BLESS=1");
    }
}
