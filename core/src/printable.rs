//! Makes text from clients, files and other brokers safe to print. Commands, the log and the console all use it.

use alloc::string::String;

/// Returns whether a character starts a line, controls a terminal, reorders the text around it or is invisible.
/// The joiners U+200C and U+200D are printable, because Persian words and emoji need them.
#[must_use]
pub fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
        // XML cannot contain these two, not even as references.
        || matches!(character, '\u{fffe}' | '\u{ffff}')
}

/// Replaces each [unprintable](is_unprintable) character with an escape such as `\n` or `\u{1b}`.
/// A backslash stays, so escaping twice does no harm.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unprintable(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_change_the_layout_are_escaped() {
        assert_eq!(
            escape("a\r\n\u{1b}[2J\u{85}\u{2028}\u{202e}\u{2066}\u{200b}"),
            r"a\r\n\u{1b}[2J\u{85}\u{2028}\u{202e}\u{2066}\u{200b}"
        );
    }

    #[test]
    fn ordinary_and_escaped_text_is_unchanged() {
        for text in ["zoë's \"漢\"", "می\u{200c}رود", "👩\u{200d}💻", r"a\nb"] {
            assert_eq!(escape(text), text);
        }
    }
}
