//! Parses `sasl.jaas.config`: `MODULE required NAME=VALUE …;`.
//!
//! Every value that Apache Kafka accepts has the same meaning here, including Java's comments and
//! escapes. In addition, an unquoted value may contain punctuation or start with a digit, which
//! Apache Kafka rejects.

use std::collections::BTreeMap;

/// A JAAS login module and its options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Module {
    /// The class name of the module.
    pub(crate) class: String,
    /// The options of the JAAS module.
    pub options: BTreeMap<String, String>,
}

/// Parses a JAAS configuration, which must contain exactly one login module.
pub fn read(text: &str) -> Result<Module, String> {
    let mut modules = Modules { words: Words::new(text) };
    let first = modules.next().ok_or("does not specify a login module")??;
    match modules.next() {
        None => Ok(first),
        Some(Ok(_)) => Err("contains several login modules, but only one is allowed".to_owned()),
        Some(Err(reason)) => Err(reason),
    }
}

struct Modules<'a> {
    words: Words<'a>,
}

impl Iterator for Modules<'_> {
    type Item = Result<Module, String>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.words.next()?;
        Some(self.module(first))
    }
}

impl Modules<'_> {
    fn module(&mut self, first: Word) -> Result<Module, String> {
        let Word::Text(class) = first else {
            return Err("does not specify a login module".to_owned());
        };
        let flag = match self.words.next() {
            Some(Word::Text(flag)) => flag.to_uppercase(),
            _ => return Err(format!("expected a control flag such as `required` after {class}")),
        };
        if !["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"].contains(&&*flag) {
            return Err(format!(
                "expected a control flag such as `required` after {class}, found `{flag}`"
            ));
        }
        let mut options = BTreeMap::new();
        loop {
            let name = match self.words.next() {
                None => return Err("must end with a semicolon".to_owned()),
                Some(Word::Sign(';')) => return Ok(Module { class, options }),
                Some(Word::Text(name)) => name,
                Some(Word::Sign(sign)) => return Err(format!("unexpected character `{sign}`")),
            };
            let (Some(Word::Sign('=')), Some(Word::Text(value))) =
                (self.words.next(), self.words.next())
            else {
                return Err(format!("missing value for option `{name}`"));
            };
            options.insert(name, value);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Word {
    /// A quoted or unquoted word.
    Text(String),
    Sign(char),
}

struct Words<'a> {
    left: std::iter::Peekable<std::str::Chars<'a>>,
}

impl<'a> Words<'a> {
    fn new(text: &'a str) -> Self {
        Self { left: text.chars().peekable() }
    }

    fn skip_line(&mut self) {
        while self.left.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
    }

    /// Skips a comment. As in Java's tokenizer, a single slash also starts a line comment.
    fn skip_comment(&mut self) {
        if self.left.next_if_eq(&'*').is_none() {
            return self.skip_line();
        }
        let mut last = ' ';
        for c in self.left.by_ref() {
            if (last, c) == ('*', '/') {
                return;
            }
            last = c;
        }
    }

    /// Reads the rest of a quoted string, which ends at the closing quote or the end of the line.
    fn quoted(&mut self, mark: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.left.next_if(|c| !matches!(c, '\n' | '\r')) {
            match c {
                _ if c == mark => break,
                '\\' => text.extend(self.escaped()),
                _ => text.push(c),
            }
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        let first = self.left.next()?;
        let Some(mut code) = first.to_digit(8) else {
            return Some(match first {
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                other => other,
            });
        };
        // Up to three octal digits. With three digits, the first must be at most 3.
        for _ in 0..if first <= '3' { 2 } else { 1 } {
            let Some(digit) = self.left.next_if(|c| c.is_digit(8)) else { break };
            code = code * 8 + digit.to_digit(8).unwrap_or(0);
        }
        char::from_u32(code)
    }
}

/// Returns whether a character can be part of an unquoted word.
fn is_of_a_word(c: char) -> bool {
    c > ' ' && !matches!(c, ';' | '=' | '/' | '"' | '\'' | '\u{81}'..='\u{9f}')
}

impl Iterator for Words<'_> {
    type Item = Word;

    fn next(&mut self) -> Option<Word> {
        loop {
            let first = self.left.next()?;
            match first {
                '\0'..=' ' => {}
                '/' => self.skip_comment(),
                '"' | '\'' => return Some(Word::Text(self.quoted(first))),
                _ if is_of_a_word(first) => {
                    let mut text = String::from(first);
                    while let Some(c) = self.left.next_if(|c| is_of_a_word(*c)) {
                        text.push(c);
                    }
                    return Some(Word::Text(text));
                }
                _ => return Some(Word::Sign(first)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn options(text: &str) -> Vec<(String, String)> {
        read(text).expect(text).options.into_iter().collect()
    }

    #[test]
    fn options_support_quotes_escapes_and_comments() {
        for (text, expected) in [
            ("a.B required;", &[][..]),
            ("a.B  REQUIRED\tx=1 y = '2'\n;", &[("x", "1"), ("y", "2")]),
            (
                r#"a.B required user_a="semi;colon = and space";"#,
                &[("user_a", "semi;colon = and space")],
            ),
            (r#"a.B required p="a\"b\\c\tq\101";"#, &[("p", "a\"b\\c\tqA")]),
            (
                "a.B required // why\n x=\"/etc/x\" /* not\n y=2 */ z=3;",
                &[("x", "/etc/x"), ("z", "3")],
            ),
            ("a.B required x=p\u{e4}ss-w_0rd!;", &[("x", "p\u{e4}ss-w_0rd!")]),
            ("a.B required x=1 x=2;", &[("x", "2")]),
            ("'a.B' 'required' 'x'='y';", &[("x", "y")]),
            ("a.B required x=\"1\ny=z;", &[("x", "1"), ("y", "z")]),
        ] {
            let found = options(text);
            let found: Vec<(&str, &str)> = found.iter().map(|(a, b)| (&**a, &**b)).collect();
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn syntax_that_java_rejects_is_rejected() {
        for text in [
            "",
            "a.B",
            "a.B always;",
            "a.B required",
            "a.B required x;",
            "a.B required x=;",
            "a.B required x=/etc/x;",
            "a.B required; c.D required;",
            "; required;",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn quoted_value_round_trips(value in "[^\r\n]*") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let found = options(&format!("a.B required x=\"{quoted}\";"));
            prop_assert_eq!(&found[0].1, &value);
        }

        #[test]
        fn arbitrary_text_does_not_panic(text: String, end in "[ =;\"'/a]*") {
            drop(read(&format!("a required {text}{end}")));
        }
    }
}
