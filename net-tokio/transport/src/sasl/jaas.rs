//! Reads `sasl.jaas.config`: `MODULE required NAME=VALUE …;`.
//!
//! What Apache Kafka takes means the same here, down to Java's comments and escapes. Beyond that a value
//! without quotation marks may have signs and begin with a digit, which Apache Kafka refuses.

use std::collections::BTreeMap;

/// One login module and its options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Module {
    /// Its class.
    pub(crate) class: String,
    /// The options of the JAAS module.
    pub options: BTreeMap<String, String>,
}

/// The one module of a text.
pub fn read(text: &str) -> Result<Module, String> {
    let mut modules = Modules { words: Words::new(text) };
    let first = modules.next().ok_or("names no login module")??;
    match modules.next() {
        None => Ok(first),
        Some(Ok(_)) => Err("has several login modules, and only one can hold".to_owned()),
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
        let Word::Text(class) = first else { return Err("names no login module".to_owned()) };
        let flag = match self.words.next() {
            Some(Word::Text(flag)) => flag.to_uppercase(),
            _ => return Err(format!("must have `required` behind {class}")),
        };
        if !["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"].contains(&&*flag) {
            return Err(format!("must have `required` behind {class}, not `{flag}`"));
        }
        let mut options = BTreeMap::new();
        loop {
            let name = match self.words.next() {
                None => return Err("must end with a semicolon".to_owned()),
                Some(Word::Sign(';')) => return Ok(Module { class, options }),
                Some(Word::Text(name)) => name,
                Some(Word::Sign(sign)) => return Err(format!("has a `{sign}` out of place")),
            };
            let (Some(Word::Sign('=')), Some(Word::Text(value))) =
                (self.words.next(), self.words.next())
            else {
                return Err(format!("has no value for `{name}`"));
            };
            options.insert(name, value);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Word {
    /// A word, in quotes or not.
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

    /// Skips what a slash begins. One alone also makes the rest of its line a comment.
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

    /// The rest of what a quotation mark began. It ends with the line at the latest.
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
        // Up to three octal digits, the first of three no greater than 3.
        for _ in 0..if first <= '3' { 2 } else { 1 } {
            let Some(digit) = self.left.next_if(|c| c.is_digit(8)) else { break };
            code = code * 8 + digit.to_digit(8).unwrap_or(0);
        }
        char::from_u32(code)
    }
}

/// Whether a character is part of a word.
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
    fn options_are_read_as_people_write_them() {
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
    fn what_java_refuses_is_refused() {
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
        fn a_quoted_value_comes_out_as_it_was(value in "[^\r\n]*") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let found = options(&format!("a.B required x=\"{quoted}\";"));
            prop_assert_eq!(&found[0].1, &value);
        }

        #[test]
        fn any_text_is_read_or_refused(text: String, end in "[ =;\"'/a]*") {
            drop(read(&format!("a required {text}{end}")));
        }
    }
}
