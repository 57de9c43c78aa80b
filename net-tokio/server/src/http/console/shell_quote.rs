//! Quotes arbitrary text for shell commands that the operator can copy.

use std::fmt::Write;

use verdict_core::printable::is_unprintable;

/// Quotes `text` as a single bash argument.
pub(super) fn quote(text: &str) -> String {
    let is_plain = |character: char| {
        character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.' | ':' | '/' | ',')
    };
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    // Escape invisible characters, so that the operator sees everything that is copied.
    if text.chars().any(is_unprintable) {
        let mut quoted = "$'".to_owned();
        for character in text.chars() {
            match character {
                '\'' | '\\' => quoted.extend(['\\', character]),
                _ if is_unprintable(character) => {
                    let mut bytes = [0; 4];
                    for byte in character.encode_utf8(&mut bytes).bytes() {
                        // An octal escape ends after three digits, regardless of the next
                        // character.
                        // Writing to a `String` cannot fail.
                        let _ = write!(quoted, "\\{byte:03o}");
                    }
                }
                _ => quoted.push(character),
            }
        }
        quoted.push('\'');
        return quoted;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn quoted_argument_round_trips_through_bash() {
        let texts = [
            "plain-1.2_x",
            "",
            "two words",
            "$(touch /tmp/x) `id` \\ \"quoted\" 'single'",
            "line\nbreak\ttab 7",
            "\u{202e}turned\u{1}1'\\",
            "é—漢",
            "!event; rm *?",
        ];
        for text in texts {
            let command = format!("printf %s {}", quote(text));
            let output = Command::new("bash").args(["-c", &command]).output().expect("bash runs");
            assert_eq!(String::from_utf8_lossy(&output.stdout), text, "{command}");
        }
    }
}
