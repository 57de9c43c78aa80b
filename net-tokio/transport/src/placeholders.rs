//! Finds unresolved placeholders in secrets. Anyone who knows the template of a configuration could
//! log in with the text of such a placeholder.
//!
//! A real password can look like a placeholder, so the text that a config provider returned is never
//! examined. No error repeats a placeholder, for the same reason.

use std::sync::LazyLock;

use regex::Regex;
use verdict_core::config::placeholder_pattern;

use crate::jaas;

static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(placeholder_pattern);

/// Returns whether a secret has a placeholder.
#[must_use]
pub fn has_placeholder(secret: &str) -> bool {
    PLACEHOLDER.is_match(secret.trim())
}

/// A secret that has a placeholder. The message follows the property name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{subject} has an unresolved placeholder, such as ${{…}}; define the value that it refers to, \
     or, if this text is the real secret, supply it through a config provider (config.providers)"
)]
pub(crate) struct UnresolvedPlaceholder {
    subject: String,
}

/// The value of a property after the config providers have replaced its references.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedValue {
    text: String,
    /// The text with one letter in the place of each part that a provider returned.
    literal: String,
}

impl ResolvedValue {
    /// Returns a value that is never examined for placeholders.
    #[must_use]
    pub fn provided(text: &str) -> Self {
        let mut value = Self::default();
        value.push_provided(text);
        value
    }

    pub(crate) fn literal(text: &str) -> Self {
        Self { text: text.to_owned(), literal: text.to_owned() }
    }

    pub(crate) fn push_literal(&mut self, text: &str) {
        self.text.push_str(text);
        self.literal.push_str(text);
    }

    pub(crate) fn push_provided(&mut self, text: &str) {
        self.text.push_str(text);
        self.literal.push('x');
    }

    /// Returns the value.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether a placeholder is left.
    #[must_use]
    pub fn has_placeholder(&self) -> bool {
        has_placeholder(&self.literal)
    }

    /// Rejects a placeholder in a value that is a secret.
    pub(crate) fn check_secret(&self) -> Result<(), UnresolvedPlaceholder> {
        if self.has_placeholder() {
            return Err(UnresolvedPlaceholder { subject: "the value".to_owned() });
        }
        Ok(())
    }

    /// Rejects a placeholder in the credentials of a JAAS configuration.
    pub(crate) fn check_jaas(&self) -> Result<(), UnresolvedPlaceholder> {
        // The text is no module if a reference stands for more than the value of an option.
        let Ok(module) = jaas::read(&self.literal) else { return self.check_secret() };
        for (name, _) in module.options.iter().filter(|(_, it)| has_placeholder(it)) {
            let subject = match name.strip_prefix("user_") {
                Some(user) => format!("the password of user {user:?}"),
                None if name == "username" => "the user name".to_owned(),
                None if name.ends_with("password") => "a password".to_owned(),
                None => continue,
            };
            return Err(UnresolvedPlaceholder { subject });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_both(secret: &str) -> [bool; 2] {
        let module = format!("a.B required user_a=\"{secret}\" user_b=\"}}\";");
        [
            ResolvedValue::literal(secret).check_secret(),
            ResolvedValue::literal(&module).check_jaas(),
        ]
        .map(|result| result.is_ok())
    }

    #[test]
    fn placeholder_of_each_syntax_is_rejected() {
        for secret in [
            "${a}",
            "a${env:B}c",
            "${A:-b}",
            "$(A_B)",
            "{{ .Values.a }}",
            "$ADMIN_PW",
            "$PASSWORD",
            "$admin_password",
            "$(cat /run/pw)",
            "a-$(ADMIN_PW)",
            "%ADMIN_PW%",
            "<%= @pw %>",
            "password-placeholder-0",
        ] {
            assert_eq!(check_both(secret), [false; 2], "{secret}");
        }
    }

    #[test]
    fn password_with_similar_characters_is_accepted() {
        for secret in [
            "pa$$word",
            "a${b",
            "$ECRET",
            "$2a$10$a_b",
            "a$(b)",
            "{a}",
            "{{a}}b",
            "$Password1",
            "%a1%",
        ] {
            assert_eq!(check_both(secret), [true; 2], "{secret}");
        }
    }

    #[test]
    fn provided_text_is_not_examined_but_the_rest_is() {
        for (rest, is_accepted) in [("\";", true), ("\" user_b=\"${b}\";", false)] {
            let mut value = ResolvedValue::literal("a.B required user_a=\"");
            value.push_provided("${a}");
            value.push_literal(rest);
            assert_eq!(value.check_jaas().is_ok(), is_accepted, "{rest}");
        }
    }

    #[test]
    fn comments_and_other_options_can_have_placeholders() {
        let module = "a.B required keyTab=\"${user.home}/a\" /* user_a=\"${a}\" */;";
        assert_eq!(ResolvedValue::literal(module).check_jaas(), Ok(()));
    }
}
