//! Output templates and escape sequences, in the notation of kcat and rpk.

use std::io::Write;
use std::str::FromStr;

use bytes::Bytes;
use verdict_client::records::LogEntry;
use verdict_core::types::TopicPartition;

/// Replaces `\n`, `\t`, `\r`, `\0`, `\\` and `\xNN`. Any other backslash stays.
pub(super) fn unescape(text: &str) -> Bytes {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while !rest.is_empty() {
        let digit = |at: usize| char::from(*rest.get(at)?).to_digit(16);
        let (byte, length) = match (rest, digit(2).zip(digit(3))) {
            ([b'\\', b'n', ..], _) => (b'\n', 2),
            ([b'\\', b't', ..], _) => (b'\t', 2),
            ([b'\\', b'r', ..], _) => (b'\r', 2),
            ([b'\\', b'0', ..], _) => (0, 2),
            ([b'\\', b'\\', ..], _) => (b'\\', 2),
            ([b'\\', b'x', ..], Some((high, low))) => ((high * 16 + low) as u8, 4),
            _ => (rest[0], 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
    bytes.into()
}

/// The form in which `consume` prints a record: each field's letter, with the text before it.
#[derive(Clone, Debug)]
pub(super) struct Template {
    fields: Vec<(Bytes, char)>,
    end: Bytes,
}

impl FromStr for Template {
    type Err = &'static str;

    fn from_str(mut text: &str) -> Result<Self, Self::Err> {
        let mut fields = Vec::new();
        while let Some((before, after)) = text.split_once('%') {
            let letter = after.chars().next().filter(|letter| "svktpoTdhSVKxc%".contains(*letter));
            fields.push((
                unescape(before),
                letter.ok_or("unknown field after %; --help lists the fields")?,
            ));
            text = &after[1..];
            if text.starts_with('{') {
                return Err(
                    "fields have no modifiers; use --output json, or write a brace as \\x7b",
                );
            }
        }
        if fields.is_empty() {
            return Err("expected a field such as %v; for JSON, use --output json");
        }
        Ok(Self { fields, end: unescape(text) })
    }
}

impl Template {
    pub(super) fn write(
        &self,
        out: &mut dyn Write,
        partition: &TopicPartition,
        entry: &LogEntry,
    ) -> std::io::Result<()> {
        let record = &entry.record;
        let length = |field: &Option<Bytes>| field.as_ref().map_or(-1, |it| it.len() as i64);
        for (before, letter) in &self.fields {
            out.write_all(before)?;
            match letter {
                's' | 'v' => out.write_all(record.value.as_deref().unwrap_or_default())?,
                'k' => out.write_all(record.key.as_deref().unwrap_or_default())?,
                'S' | 'V' => write!(out, "{}", length(&record.value))?,
                'K' => write!(out, "{}", length(&record.key))?,
                't' => write!(out, "{}", partition.topic)?,
                'p' => write!(out, "{}", partition.partition)?,
                'o' => write!(out, "{}", entry.offset)?,
                'T' | 'd' => write!(out, "{}", record.timestamp)?,
                'x' => write!(out, "{}", entry.producer_id)?,
                'c' => write!(out, "{}", entry.status.name())?,
                'h' => {
                    let headers = record.headers.iter();
                    let pairs = headers.map(|it| {
                        [&it.key[..], it.value.as_deref().unwrap_or(b"NULL")].join(&b'=')
                    });
                    out.write_all(&pairs.collect::<Vec<_>>().join(&b','))?;
                }
                _ => out.write_all(b"%")?,
            }
        }
        out.write_all(&self.end)
    }
}
