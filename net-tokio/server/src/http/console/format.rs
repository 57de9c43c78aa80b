//! Formats names, numbers, sizes and times for display.

use bytes::Bytes;
use jiff::Timestamp;
use maud::{Html, html};
use verdict_core::printable::escape;

/// The maximum number of characters of a name to display.
const NAME_CHARS_MAX: usize = 160;

/// Formats a client-chosen name: escapes invisible characters and truncates long names.
pub(super) fn display_name(name: &str) -> String {
    if name.is_empty() {
        return "(empty)".to_owned();
    }
    match name.char_indices().nth(NAME_CHARS_MAX) {
        Some((end, _)) => escape(&name[..end]) + "…",
        None => escape(name),
    }
}

/// Formats bytes as text. Bytes that are not UTF-8 and invisible characters are escaped.
pub(super) fn escaped_bytes(bytes: &[u8]) -> String {
    let chunks = bytes.utf8_chunks();
    chunks.map(|it| format!("{}{}", escape(it.valid()), it.invalid().escape_ascii())).collect()
}

/// Renders a key, a value or a header on one line.
pub(super) fn field(field: Option<&Bytes>) -> Html {
    html! { @match field { None => span.why { "null" }, Some(field) => code { (escaped_bytes(field)) } } }
}

/// Renders a value with its line breaks and tabs.
pub(super) fn multiline_field(value: Option<&Bytes>) -> Html {
    let Some(text) = value.and_then(|it| std::str::from_utf8(it).ok()) else { return field(value) };
    let line = |line: &str| line.split('\t').map(escape).collect::<Vec<_>>().join("\t");
    html! { code { (text.lines().map(line).collect::<Vec<_>>().join("\n")) } }
}

/// Indents a JSON object or array without changing its tokens. Returns `None` for other data.
pub(super) fn indented_json(data: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(data).ok()?.trim();
    if !text.starts_with(['{', '[']) {
        return None;
    }
    // The parser limits the depth, and thereby the size of the result.
    serde_json::from_str::<serde_json::Value>(text).ok()?;
    let mut lines = vec![String::new()];
    let mut depth = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    for character in text.chars() {
        if !in_string && matches!(character, '}' | ']') {
            depth -= 1;
            // An empty object or array stays on one line.
            if lines.pop_if(|line| line.trim().is_empty()).is_none() {
                lines.push("  ".repeat(depth));
            }
        }
        let line = lines.last_mut()?;
        if in_string || !character.is_whitespace() {
            line.push(character);
        }
        match character {
            '"' if !is_escaped => in_string = !in_string,
            ':' if !in_string => line.push(' '),
            '{' | '[' | ',' if !in_string => {
                depth += usize::from(character != ',');
                lines.push("  ".repeat(depth));
            }
            _ => {}
        }
        is_escaped = character == '\\' && !is_escaped;
    }
    Some(lines.iter().map(|line| escape(line)).collect::<Vec<_>>().join("\n"))
}

/// Formats a number with thousands separators.
pub(super) fn number(number: impl TryInto<u64>) -> String {
    let digits = number.try_into().unwrap_or(0).to_string();
    let mut grouped = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// Formats a committed offset, which may be negative.
pub(super) fn offset(offset: i64) -> String {
    if offset < 0 { offset.to_string() } else { number(offset) }
}

/// Formats a count with the singular or plural noun.
pub(super) fn count(count: impl TryInto<u64>, singular: &str, plural: &str) -> String {
    let count = count.try_into().unwrap_or(0);
    format!("{} {}", number(count), if count == 1 { singular } else { plural })
}

/// Formats a size with a binary unit.
pub(super) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 1_024 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1_024.0;
    let mut unit = UNITS[0];
    for next in &UNITS[1..] {
        if size < 1_024.0 {
            break;
        }
        (size, unit) = (size / 1_024.0, next);
    }
    if size < 10.0 { format!("{size:.1} {unit}") } else { format!("{size:.0} {unit}") }
}

/// Formats a duration with its two largest units.
pub(super) fn duration(ms: i64) -> String {
    let seconds = ms.max(0) / 1_000;
    let minutes = seconds / 60;
    let hours = seconds / 3_600;
    let days = seconds / 86_400;
    let (large, small) = match seconds {
        ..60 => return format!("{seconds} s"),
        60..3_600 => ((minutes, "min"), (seconds % 60, "s")),
        3_600..86_400 => ((hours, "h"), (minutes % 60, "min")),
        _ => ((days, "d"), (hours % 24, "h")),
    };
    let rest = if small.0 > 0 { format!(" {} {}", small.0, small.1) } else { String::new() };
    format!("{} {}{rest}", large.0, large.1)
}

/// Formats a timestamp in UTC. Includes the date if it differs from the date of `now_ms`.
pub(super) fn timestamp(ms: i64, now_ms: i64) -> String {
    const DAY_MS: i64 = 86_400_000;
    let is_today = ms.div_euclid(DAY_MS) == now_ms.div_euclid(DAY_MS);
    format_time(ms, if is_today { "%T UTC" } else { "%F %T UTC" })
}

/// Formats a timestamp in UTC, with its date and milliseconds.
pub(super) fn record_timestamp(ms: i64) -> String {
    format_time(ms, "%F %T%.3f UTC")
}

/// A client can set a time that no calendar has.
fn format_time(ms: i64, format: &str) -> String {
    Timestamp::from_millisecond(ms)
        .map_or_else(|_| ms.to_string(), |it| it.strftime(format).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_escaped() {
        assert_eq!(display_name("a\u{202e}b\nc"), "a\\u{202e}b\\nc");
        assert_eq!(display_name(""), "(empty)");
        assert_eq!(display_name(&"é".repeat(1_000)).chars().count(), NAME_CHARS_MAX + 1);
    }

    #[test]
    fn value_keeps_its_lines_and_escapes_other_control_characters() {
        let value = Bytes::from_static(b"a\tb\r\nc\x1b");
        assert_eq!(multiline_field(Some(&value)).into_string(), "<code>a\tb\nc\\u{1b}</code>");
    }

    #[test]
    fn numbers_sizes_and_durations_are_formatted() {
        assert_eq!(
            [number(0_u64), number(999_u64), number(1_234_567_u64)],
            ["0", "999", "1,234,567"]
        );
        assert_eq!([offset(i64::MIN), offset(1_000)], ["-9223372036854775808", "1,000"]);
        assert_eq!([bytes(1_023), bytes(1_536), bytes(5 << 40)], ["1023 B", "1.5 KiB", "5.0 TiB"]);
        assert_eq!(
            [duration(-5), duration(59_999), duration(3_599_000)],
            ["0 s", "59 s", "59 min 59 s"]
        );
        assert_eq!([duration(7_260_000), duration(180_000_000)], ["2 h 1 min", "2 d 2 h"]);
        assert_eq!(duration(600_000), "10 min");
    }

    #[test]
    fn timestamp_includes_the_date_unless_it_is_today() {
        let leap_day = 1_709_210_096_000;
        assert_eq!(timestamp(leap_day, leap_day), "12:34:56 UTC");
        assert_eq!(timestamp(leap_day, 0), "2024-02-29 12:34:56 UTC");
        assert_eq!(timestamp(-1, leap_day), "1969-12-31 23:59:59 UTC");
    }
}
