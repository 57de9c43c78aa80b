//! Parses Java properties files the same way as `java.util.Properties.load`.

mod escapes;

use alloc::string::String;
use alloc::vec::Vec;

use self::escapes::unescape;
use super::{ConfigError, FileError};

/// One key-value pair of a properties file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyEntry {
    /// The line on which the entry starts, counting from 1.
    pub line: usize,
    /// The property name.
    pub name: String,
    /// The value, or "" if there is none.
    pub value: String,
}

/// The characters that Java treats as whitespace. Any other character is part of a name or value.
const WHITESPACE: [char; 3] = [' ', '\t', '\u{c}'];

/// Decodes the bytes of a properties file.
///
/// Like Java, this reads the file as Latin-1 regardless of its actual encoding, so that a directory
/// name refers to the same path as in Kafka. A byte order mark is dropped. If it is a UTF-16 mark,
/// the file is read as UTF-16.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
        char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => rest.iter().copied().map(char::from).collect(),
    }
}

/// Parses a properties file and returns one result per entry, in file order.
///
/// `#` and `!` start comments. Name and value are separated by `=`, `:` or whitespace. A line that
/// ends in an odd number of backslashes continues on the next line. Escapes such as `\:`, `\t` and
/// `\u0035` are resolved.
#[must_use]
pub fn load(text: &str) -> Vec<Result<PropertyEntry, FileError>> {
    let mut entries = Vec::new();
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut lines = natural_lines(text).zip(1..);
    while let Some((first, line)) = lines.next() {
        let first = first.trim_start_matches(WHITESPACE);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = String::from(first);
        while has_continuation(&logical) {
            logical.pop();
            match lines.next() {
                Some((next, _)) => logical.push_str(next.trim_start_matches(WHITESPACE)),
                None => break,
            }
        }
        let (name, value) = split_logical_line(&logical);
        entries.push(match (unescape(name), unescape(value)) {
            (Some(name), Some(value)) => {
                Ok(PropertyEntry { line, name, value: value.trim().into() })
            }
            _ => Err(FileError::Line {
                line,
                error: ConfigError::BadEscape { name: unescape(name).unwrap_or(name.into()) },
            }),
        });
    }
    entries
}

/// Returns the entries that [`load`] can parse, skipping invalid ones.
#[must_use]
pub fn entries(text: &str) -> Vec<PropertyEntry> {
    load(text).into_iter().flatten().collect()
}

/// Splits text into lines that end in CR LF, LF or CR.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    core::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = rest.find(['\n', '\r']).unwrap_or(rest.len());
        let (line, after) = rest.split_at(end);
        let after_both = after.strip_prefix("\r\n");
        rest = after_both.or_else(|| after.get(1..)).unwrap_or_default();
        Some(line)
    })
}

fn has_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a logical line into name and value, without resolving escapes.
fn split_logical_line(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|c: char| {
        let parts = !is_escaped && (matches!(c, '=' | ':') || WHITESPACE.contains(&c));
        is_escaped = !is_escaped && c == '\\';
        parts
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(WHITESPACE);
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(WHITESPACE))
}

/// Splits a `name=value` command-line argument. Accepts the same separators as a properties file,
/// but no escapes.
#[must_use]
pub fn split(line: &str) -> (&str, &str) {
    let end = line.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
    let Some((name, rest)) = end.and_then(|end| line.split_at_checked(end)) else {
        return (line, "");
    };
    let rest = rest.trim_start();
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_entry_syntaxes_are_parsed() {
        let table = [
            ("a=1", "a", "1"),
            ("a = 1 ", "a", "1"),
            ("a: 1", "a", "1"),
            ("a 1", "a", "1"),
            ("a", "a", ""),
            ("a=b=c", "a", "b=c"),
            ("  a=x y", "a", "x y"),
            ("a=1,\\\n   2", "a", "1,2"),
            ("a=1,\\\r\n\t2", "a", "1,2"),
            ("a=1,\\\n# no comment", "a", "1,# no comment"),
            ("a=1\\", "a", "1"),
            ("a=c:\\\\", "a", "c:\\"),
            ("a=PLAINTEXT\\://h\\:1", "a", "PLAINTEXT://h:1"),
            ("a\\ b\\=c=d", "a b=c", "d"),
            ("a=\\u0035\\t\\q", "a", "5\tq"),
            ("a=\\ud83d\\ude00", "a", "\u{1f600}"),
            ("\u{feff}a=1", "a", "1"),
        ];
        for (text, name, value) in table {
            let expected = PropertyEntry { line: 1, name: name.into(), value: value.into() };
            assert_eq!(entries(text), [expected], "{text:?}");
        }
    }

    #[test]
    fn line_numbers_account_for_comments_continuations_and_line_endings() {
        for end in ["\n", "\r\n", "\r"] {
            let text = "# broker\n\n! old\na=1\\\n2\nb=3\n".replace('\n', end);
            let lines: Vec<usize> = entries(&text).iter().map(|entry| entry.line).collect();
            assert_eq!(lines, [4, 6], "{end:?}");
        }
    }

    #[test]
    fn invalid_escape_is_reported_with_its_line_number() {
        let found = load("a=1\nb=\\u00zz\nc=\\u12");
        let errors: Vec<String> = found
            .into_iter()
            .filter_map(|entry| entry.err().map(|error| std::format!("{error}")))
            .collect();
        assert_eq!(errors.len(), 2);
        assert!(errors[0].starts_with("line 2: b: "), "{errors:?}");
    }

    #[test]
    fn bytes_are_decoded_as_latin1_unless_utf16_bom_is_present() {
        for (bytes, text) in [
            (&b"# f\xfcr\na=1"[..], "# f\u{fc}r\na=1"),
            (b"a=k\xc3\xa4se", "a=k\u{c3}\u{a4}se"),
            (b"\xef\xbb\xbfa=1", "a=1"),
            (b"\xff\xfea\0=\x001\0", "a=1"),
            (b"\xfe\xff\0a\0=\x001", "a=1"),
            (b"", ""),
        ] {
            assert_eq!(decode(bytes), text, "{bytes:?}");
        }
    }
}
