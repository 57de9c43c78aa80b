//! The lines of a Java properties file, read as `java.util.Properties.load` reads them.

mod escapes;

use alloc::string::String;
use alloc::vec::Vec;

use self::escapes::unescape;
use super::{ConfigError, FileError};

/// One setting of a properties file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The line it begins on, counted from 1.
    pub line: usize,
    /// Its name.
    pub name: String,
    /// Its value, "" when there is none.
    pub value: String,
}

/// What Java takes for white space here; anything else is part of a name or a value.
const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

/// The text of a properties file. Java reads each byte as the character of that number (Latin-1),
/// whatever the file was written in, so a folder's name means here what it means there. A mark that
/// an editor put in front is dropped; with the mark of UTF-16 the text is read as that.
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

/// The settings of a text, in order, and in its place each that cannot be read. `#` and `!` begin
/// comments; name and value are parted by `=`, `:` or white space; a line that ends in an odd number
/// of backslashes goes on in the next one; `\:`, `\t`, `\u0035` and their like are escapes.
#[must_use]
pub fn load(text: &str) -> Vec<Result<Entry, FileError>> {
    let mut entries = Vec::new();
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut lines = natural_lines(text).zip(1..);
    while let Some((first, line)) = lines.next() {
        let first = first.trim_start_matches(BLANKS);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = String::from(first);
        while goes_on(&logical) {
            logical.pop();
            match lines.next() {
                Some((next, _)) => logical.push_str(next.trim_start_matches(BLANKS)),
                None => break,
            }
        }
        let (name, value) = parts(&logical);
        entries.push(match (unescape(name), unescape(value)) {
            (Some(name), Some(value)) => Ok(Entry { line, name, value: value.trim().into() }),
            _ => Err(FileError::Line {
                line,
                error: ConfigError::BadEscape { name: unescape(name).unwrap_or(name.into()) },
            }),
        });
    }
    entries
}

/// The settings that [`load`] can read.
#[must_use]
pub fn entries(text: &str) -> Vec<Entry> {
    load(text).into_iter().flatten().collect()
}

/// Lines as they end on any system: in CR LF, LF or CR.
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

fn goes_on(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Name and value of a whole line, both with their escapes.
fn parts(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|c: char| {
        let parts = !is_escaped && (matches!(c, '=' | ':') || BLANKS.contains(&c));
        is_escaped = !is_escaped && c == '\\';
        parts
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    (name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS))
}

/// Splits `name=value` of a command line, with the separators a properties file has and no escapes.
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
    fn each_form_of_a_setting_is_read() {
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
            let expected = Entry { line: 1, name: name.into(), value: value.into() };
            assert_eq!(entries(text), [expected], "{text:?}");
        }
    }

    #[test]
    fn lines_are_counted_through_comments_and_joins_however_they_end() {
        for end in ["\n", "\r\n", "\r"] {
            let text = "# broker\n\n! old\na=1\\\n2\nb=3\n".replace('\n', end);
            let lines: Vec<usize> = entries(&text).iter().map(|entry| entry.line).collect();
            assert_eq!(lines, [4, 6], "{end:?}");
        }
    }

    #[test]
    fn an_escape_that_is_none_is_told_with_its_line() {
        let found = load("a=1\nb=\\u00zz\nc=\\u12");
        let told: Vec<String> = found
            .into_iter()
            .filter_map(|entry| entry.err().map(|error| std::format!("{error}")))
            .collect();
        assert_eq!(told.len(), 2);
        assert!(told[0].starts_with("line 2: b: "), "{told:?}");
    }

    #[test]
    fn each_byte_is_read_as_java_reads_it() {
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
