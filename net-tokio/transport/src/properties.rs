//! Properties as they were written, and those of one listener over the general ones.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::config_error::Refusal;

/// Properties by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    /// Records a property, replacing any earlier value.
    pub fn note(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.trim().to_owned());
    }

    /// A property's value; `None` when it is not set, or to nothing.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns whether the property is set.
    pub fn is_named(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The names that begin so, without that beginning.
    pub(crate) fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.keys().filter_map(move |name| name.strip_prefix(prefix))
    }

    /// As one listener sees them.
    pub fn of_listener(&self, name: &str) -> Scope<'_> {
        let own = format!("listener.name.{}.", name.to_lowercase());
        Scope { properties: self, own: vec![own] }
    }
}

/// The properties with one listener's own in the place of general ones.
#[derive(Clone, Debug)]
pub struct Scope<'a> {
    properties: &'a Properties,
    /// Beginnings of names that go before general ones, the narrowest first.
    own: Vec<String>,
}

impl<'a> Scope<'a> {
    /// As one SASL mechanism of the listener sees them.
    pub fn of_mechanism(&self, mechanism: &str) -> Self {
        let narrowest = self.own.first().map_or("", String::as_str);
        let mut own = vec![format!("{narrowest}{}.", mechanism.to_lowercase())];
        own.extend_from_slice(&self.own);
        Self { properties: self.properties, own }
    }

    /// The full name under which a property is set; its general one if it is not.
    pub(crate) fn name_of(&self, name: &str) -> String {
        let own = self.own.iter().map(|prefix| format!("{prefix}{name}"));
        let mut set = own.filter(|full| self.properties.is_named(full));
        set.next().unwrap_or_else(|| name.to_owned())
    }

    /// The full name of a property for this scope alone.
    pub(crate) fn own_name(&self, name: &str) -> String {
        format!("{}{name}", self.own.first().map_or("", String::as_str))
    }

    /// A property's value; `None` when it is not set, or to nothing.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.properties.get(&self.name_of(name))
    }

    /// Whether it is set, and to nothing.
    pub(crate) fn is_set_to_nothing(&self, name: &str) -> bool {
        let full = self.name_of(name);
        self.properties.is_named(&full) && self.properties.get(&full).is_none()
    }

    /// Its value for this scope alone.
    pub fn own(&self, name: &str) -> Option<&'a str> {
        self.properties.get(&self.own_name(name))
    }

    /// Its value, or what it is when it is not set.
    pub fn parsed<T: FromStr>(&self, name: &str, default: T) -> Result<T, Refusal> {
        match self.get(name) {
            None => Ok(default),
            Some(value) => {
                value.parse().map_err(|_| self.refuse(name, format!("`{value}` is no value of it")))
            }
        }
    }

    /// Its value, which is `true` or `false`.
    pub(crate) fn is_true(&self, name: &str) -> Result<bool, Refusal> {
        let value = self.get(name).unwrap_or("false").to_lowercase();
        value.parse().map_err(|_| self.refuse(name, format!("`{value}` is neither true nor false")))
    }

    /// The words of a list.
    pub(crate) fn list(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let words = self.get(name).unwrap_or_default().split(',').map(str::trim);
        words.filter(|word| !word.is_empty())
    }

    /// Says of a property what is wrong, under the name that it has where it is set.
    pub fn refuse(&self, name: &str, reason: impl Into<String>) -> Refusal {
        Refusal::new(&self.name_of(name), reason)
    }

    /// As [`refuse`](Self::refuse), of a property that holds for this scope alone.
    pub fn refuse_own(&self, name: &str, reason: impl Into<String>) -> Refusal {
        Refusal::new(&self.own_name(name), reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_narrowest_setting_holds_and_is_named_in_a_refusal() {
        let mut properties = Properties::default();
        for (name, value) in [
            ("ssl.client.auth", "none"),
            ("listener.name.inside.ssl.client.auth", "required"),
            ("connections.max.reauth.ms", "1"),
            ("listener.name.inside.plain.connections.max.reauth.ms", "x"),
            ("ssl.key.password", "general"),
            ("listener.name.inside.ssl.key.password", ""),
        ] {
            properties.note(name, value);
        }
        let (inside, other) = (properties.of_listener("INSIDE"), properties.of_listener("OTHER"));
        assert_eq!(inside.get("ssl.client.auth"), Some("required"));
        assert_eq!(other.get("ssl.client.auth"), Some("none"));
        assert_eq!(other.own("ssl.client.auth"), None);
        assert_eq!(inside.get("ssl.key.password"), None, "set to nothing");
        let plain = inside.of_mechanism("PLAIN");
        let refused = plain.parsed("connections.max.reauth.ms", 0_u64).expect_err("no number");
        assert_eq!(refused.name, "listener.name.inside.plain.connections.max.reauth.ms");
        let scram = inside.of_mechanism("SCRAM-SHA-256");
        assert_eq!(scram.parsed("connections.max.reauth.ms", 0_u64), Ok(1));
        assert_eq!(scram.get("ssl.client.auth"), Some("required"), "the listener's");
    }
}
