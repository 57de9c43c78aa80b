//! Parses `sasl.jaas.config`: `MODULE required NAME=VALUE …;`.
//!
//! Every value that Apache Kafka accepts has the same meaning here, including Java's comments and
//! escapes. In addition, an unquoted value may contain punctuation or start with a digit, which
//! Apache Kafka rejects.

use std::collections::BTreeMap;

/// A JAAS login module and its options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasModule {
    /// The class name of the module.
    pub class: String,
    /// The options of the JAAS module.
    pub options: BTreeMap<String, String>,
}

impl JaasModule {
    /// Formats the module as a value of `sasl.jaas.config`.
    #[must_use]
    pub fn to_config(&self) -> String {
        let quoted = |text: &str| {
            let escaped = text
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n")
                .replace('\r', "\\r");
            format!("\"{escaped}\"")
        };
        let options =
            self.options.iter().map(|(name, value)| format!(" {}={}", quoted(name), quoted(value)));
        format!("{} required{};", quoted(&self.class), options.collect::<String>())
    }
}

const QUOTING: &str = "a quote or a backslash within a value needs a backslash before it";

/// The reason why a JAAS configuration is invalid. The message follows the property name. It repeats no
/// token, because after a stray quote any token can be part of a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    /// There is no login module.
    #[error("does not specify a login module")]
    NoModule,
    /// There is more than one login module.
    #[error("contains several login modules, but only one is allowed")]
    SeveralModules,
    /// The module with this class name has no control flag.
    #[error("expected a control flag such as `required` after the login module; {QUOTING}")]
    MissingControlFlag(String),
    /// The control flag is not one that JAAS defines.
    #[error("expected a control flag such as `required` after the login module; {QUOTING}")]
    UnknownControlFlag {
        /// The class name of the module.
        class: String,
        /// The flag in upper case.
        flag: String,
    },
    /// A file does not consist of sections.
    #[error("expected a section such as `KafkaServer {{ … }};`")]
    InvalidSection,
    /// The module is not terminated.
    #[error("must end with a semicolon")]
    MissingSemicolon,
    /// This character is in the place of an option name.
    #[error("expected the name of an option; {QUOTING}")]
    UnexpectedCharacter(char),
    /// The option with this name has no value.
    #[error("has an option without a value; {QUOTING}")]
    MissingValue(String),
    /// The clock skew option of the unsecured token validator has this invalid value.
    #[error("unsecuredValidatorAllowableClockSkewMs must be a non-negative number of milliseconds")]
    InvalidClockSkew(String),
}

/// Parses a JAAS configuration, which must contain exactly one login module.
pub fn read(text: &str) -> Result<JaasModule, JaasError> {
    let mut modules = JaasParser { words: JaasTokenizer::new(text) };
    let first = modules.next().ok_or(JaasError::NoModule)??;
    match modules.next() {
        None => Ok(first),
        Some(Ok(_)) => Err(JaasError::SeveralModules),
        Some(Err(error)) => Err(error),
    }
}

/// Parses a JAAS file, which has sections of the form `NAME { MODULE… };`.
pub fn read_file(text: &str) -> Result<BTreeMap<String, Vec<JaasModule>>, JaasError> {
    Ok(read_sections(text)?.into_iter().collect())
}

/// Like [`read_file`], but keeps the sections in order, including those with the same name.
#[doc(hidden)]
pub fn read_sections(text: &str) -> Result<Vec<(String, Vec<JaasModule>)>, JaasError> {
    let mut parser =
        JaasParser { words: JaasTokenizer { has_braces: true, ..JaasTokenizer::new(text) } };
    let mut sections = Vec::new();
    while let Some(first) = parser.words.next() {
        let name = match first {
            JaasToken::Symbol(';') => continue,
            JaasToken::Text(name) if parser.words.next() == Some(JaasToken::Symbol('{')) => name,
            _ => return Err(JaasError::InvalidSection),
        };
        let mut modules = Vec::new();
        loop {
            match parser.words.next().ok_or(JaasError::InvalidSection)? {
                JaasToken::Symbol('}') => break,
                first => modules.push(parser.module(first)?),
            }
        }
        sections.push((name, modules));
    }
    Ok(sections)
}

struct JaasParser<'a> {
    words: JaasTokenizer<'a>,
}

impl Iterator for JaasParser<'_> {
    type Item = Result<JaasModule, JaasError>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.words.next()?;
        Some(self.module(first))
    }
}

impl JaasParser<'_> {
    fn module(&mut self, first: JaasToken) -> Result<JaasModule, JaasError> {
        let JaasToken::Text(class) = first else {
            return Err(JaasError::NoModule);
        };
        let flag = match self.words.next() {
            Some(JaasToken::Text(flag)) => flag.to_uppercase(),
            _ => return Err(JaasError::MissingControlFlag(class)),
        };
        if !["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"].contains(&&*flag) {
            return Err(JaasError::UnknownControlFlag { class, flag });
        }
        let mut options = BTreeMap::new();
        loop {
            let name = match self.words.next() {
                None => return Err(JaasError::MissingSemicolon),
                Some(JaasToken::Symbol(';')) => return Ok(JaasModule { class, options }),
                Some(JaasToken::Text(name)) => name,
                Some(JaasToken::Symbol(sign)) => {
                    return Err(JaasError::UnexpectedCharacter(sign));
                }
            };
            let (Some(JaasToken::Symbol('=')), Some(JaasToken::Text(value))) =
                (self.words.next(), self.words.next())
            else {
                return Err(JaasError::MissingValue(name));
            };
            options.insert(name, value);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum JaasToken {
    /// A quoted or unquoted word.
    Text(String),
    Symbol(char),
}

struct JaasTokenizer<'a> {
    chars: std::iter::Peekable<std::str::Chars<'a>>,
    /// Whether braces delimit sections. Otherwise they can be part of a word.
    has_braces: bool,
}

impl<'a> JaasTokenizer<'a> {
    fn new(text: &'a str) -> Self {
        Self { chars: text.chars().peekable(), has_braces: false }
    }

    fn skip_line(&mut self) {
        while self.chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
    }

    /// Skips a comment. As in Java's tokenizer, a single slash also starts a line comment.
    fn skip_comment(&mut self) {
        if self.chars.next_if_eq(&'*').is_none() {
            return self.skip_line();
        }
        let mut last = ' ';
        for c in self.chars.by_ref() {
            if (last, c) == ('*', '/') {
                return;
            }
            last = c;
        }
    }

    /// Reads the rest of a quoted string, which ends at the closing quote or the end of the line.
    fn quoted(&mut self, mark: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.chars.next_if(|c| !matches!(c, '\n' | '\r')) {
            match c {
                _ if c == mark => break,
                '\\' => text.extend(self.escaped()),
                _ => text.push(c),
            }
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        let first = self.chars.next()?;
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
            let Some(digit) = self.chars.next_if(|c| c.is_digit(8)) else { break };
            code = code * 8 + digit.to_digit(8).unwrap_or(0);
        }
        char::from_u32(code)
    }
}

/// Returns whether a character can be part of an unquoted word.
fn is_word_char(c: char) -> bool {
    c > ' ' && !matches!(c, ';' | '=' | '/' | '"' | '\'' | '\u{81}'..='\u{9f}')
}

impl Iterator for JaasTokenizer<'_> {
    type Item = JaasToken;

    fn next(&mut self) -> Option<JaasToken> {
        loop {
            let first = self.chars.next()?;
            let has_braces = self.has_braces;
            let is_word_char = |c: char| is_word_char(c) && !(has_braces && matches!(c, '{' | '}'));
            match first {
                '\0'..=' ' => {}
                '/' => self.skip_comment(),
                '"' | '\'' => return Some(JaasToken::Text(self.quoted(first))),
                _ if is_word_char(first) => {
                    let mut text = String::from(first);
                    while let Some(c) = self.chars.next_if(|c| is_word_char(*c)) {
                        text.push(c);
                    }
                    return Some(JaasToken::Text(text));
                }
                _ => return Some(JaasToken::Symbol(first)),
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
