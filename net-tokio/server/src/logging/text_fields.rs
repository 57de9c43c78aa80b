//! Formats the message and the fields of a text line, so that a name from a client cannot add a field,
//! start a line or move a terminal's cursor.

use std::fmt::{self, Write as _};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{FormatFields, Writer};
use verdict_core::printable::{escape, is_unprintable};

/// Writes the message, and then `name=value` for each field. A value is quoted if it is a string, or if
/// a reader could take it for anything but one word.
pub(super) struct TextFields;

impl<'writer> FormatFields<'writer> for TextFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut line = Line::default();
        fields.record(&mut line);
        writer.write_str(&escape(line.0.trim_start()))
    }
}

/// The text of a line, before its control characters are escaped.
#[derive(Default)]
struct Line(String);

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            return self.record_debug(field, &format_args!("{value}"));
        }
        write!(self.0, " {}={value:?}", field.name()).expect("a string accepts any text");
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let name = field.name();
        let text = format!("{value:?}");
        let written = if name == "message" && is_only_a_message(&text) {
            write!(self.0, " {text}")
        } else if name != "message" && is_one_word(&text) {
            write!(self.0, " {name}={text}")
        } else {
            write!(self.0, " {name}={text:?}")
        };
        written.expect("a string accepts any text");
    }
}

fn is_one_word(text: &str) -> bool {
    !text.contains(|it: char| it.is_whitespace() || is_unprintable(it) || "\"'\\=".contains(it))
}

/// Returns whether a message has no word like a field, and leaves no quote open. The names of settings
/// and options have dots, dashes or capitals, which those of fields have not.
fn is_only_a_message(text: &str) -> bool {
    let is_field = |word: &str| {
        let name = word.split_once('=').map(|(name, _)| name);
        name.is_some_and(|it| it.chars().all(|it| it.is_ascii_lowercase() || "_\"'\\".contains(it)))
    };
    let quotes = text.matches('"').count();
    !text.split(char::is_whitespace).any(is_field)
        && quotes.is_multiple_of(2)
        && (quotes == 0 || !text.contains('\\'))
        && !text.ends_with('\\')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn logged(log: impl FnOnce()) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt()
            .fmt_fields(TextFields)
            .with_ansi(false)
            .without_time()
            .with_level(false)
            .with_target(false)
            .with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(lines.finish(), log);
        std::fs::read_to_string(file.path()).unwrap()
    }

    /// Returns the names of the fields that a logfmt reader finds.
    fn field_names(line: &str) -> Vec<String> {
        let word = regex::Regex::new(r#"(?:"(?:\\.|[^"\\])*"|[^\s"])+"#).unwrap();
        let names = word.find_iter(line).filter_map(|it| it.as_str().split_once('='));
        let names = names.map(|(name, _)| name.to_owned());
        names.filter(|it| ["by", "group", "member", "last"].contains(&it.as_str())).collect()
    }

    #[test]
    fn ordinary_names_are_not_quoted() {
        let line = logged(|| {
            tracing::info!(group = %"shop.readers-1", by = "User:a", count = 3, "set a.b=1 for \"x\"");
        });
        assert_eq!(line, "set a.b=1 for \"x\" group=shop.readers-1 by=\"User:a\" count=3\n");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn name_adds_no_field_and_no_line(
            name in r#"(by=|group=|[ a"'\\=\r\n\t\x1b\x{2028}\x{a0}]){0,8}"#
        ) {
            let line = logged(|| {
                tracing::info!(group = %name, member = name.as_str(), last = 1, "from {name}");
            });
            prop_assert!(!line.strip_suffix('\n').unwrap().contains(is_unprintable), "{line:?}");
            prop_assert_eq!(field_names(&line), ["group", "member", "last"], "{}", line);
        }
    }
}
