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

impl History {
    /// Parses a history, ignoring empty lines.
    ///
    /// # Errors
    ///
    /// Returns an error for the first line that is not a valid entry.
    pub fn from_json_lines(text: &str) -> Result<Self, HistoryParseError> {
        let mut entries: Vec<HistoryEntry> = Vec::new();
        for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let entry = serde_json::from_str(line);
            entries.push(entry.map_err(|why| HistoryParseError { line: at + 1, why })?);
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
    #[allow(clippy::disallowed_methods, reason = "the test maintains a file of the repository")]
    fn schema_file_describes_the_current_format() {
        let schema = schemars::schema_for!(HistoryEntry).to_value();
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/history.schema.json");
        if std::env::var_os("VERDICT_BLESS").is_some() {
            std::fs::write(file, format!("{schema:#}\n")).unwrap();
        }
        let stored: serde_json::Value =
            serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        assert!(stored == schema, "run this test with VERDICT_BLESS=1");
    }
}
