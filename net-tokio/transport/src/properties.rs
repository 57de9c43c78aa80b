//! Raw property values, and views in which listener-specific properties override the general ones.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::config_error::InvalidConfig;
use crate::jaas::{self, JaasModule};
use crate::placeholders::ResolvedValue;

/// Properties by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties(BTreeMap<String, ResolvedValue>);

impl Properties {
    /// Records a property, replacing any earlier value.
    pub fn set(&mut self, name: &str, value: &str) {
        self.set_resolved(name, ResolvedValue::literal(value.trim()));
    }

    /// Like [`Self::set`], for a value that has passed through the config providers.
    #[doc(hidden)]
    pub fn set_resolved(&mut self, name: &str, value: ResolvedValue) {
        self.0.insert(name.to_owned(), value);
    }

    /// Like [`Self::get`], for a secret.
    ///
    /// # Errors
    /// Fails if the value has an unresolved placeholder.
    #[doc(hidden)]
    pub fn secret(&self, name: &str) -> Result<Option<&str>, InvalidConfig> {
        let checked = self.0.get(name).map_or(Ok(()), ResolvedValue::check_secret);
        checked.map_err(|error| InvalidConfig::new(name, error.to_string()))?;
        Ok(self.get(name))
    }

    /// Parses a JAAS configuration, whose credentials must have no unresolved placeholder.
    fn login_module(&self, name: &str) -> Result<Option<JaasModule>, InvalidConfig> {
        let checked = self.0.get(name).map_or(Ok(()), ResolvedValue::check_jaas);
        checked.map_err(|error| InvalidConfig::new(name, error.to_string()))?;
        let module = self.get(name).map(jaas::read).transpose();
        module.map_err(|error| InvalidConfig::new(name, error.to_string()))
    }

    /// Returns the value of a property, or `None` if it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.text().trim()).filter(|value| !value.is_empty())
    }

    /// Returns whether the property is set, even to an empty value.
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the names that start with `prefix`, with the prefix removed.
    pub(crate) fn names_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        self.0.keys().filter_map(move |name| name.strip_prefix(prefix))
    }

    /// Returns the view of the properties for one listener.
    pub fn for_listener(&self, name: &str) -> PropertyScope<'_> {
        let own = format!("listener.name.{}.", name.to_lowercase());
        PropertyScope { properties: self, own: vec![own] }
    }
}

/// A view of the properties in which prefixed properties override the general ones.
#[derive(Clone, Debug)]
pub struct PropertyScope<'a> {
    properties: &'a Properties,
    /// The prefixes that override the general properties, most specific first.
    own: Vec<String>,
}

impl<'a> PropertyScope<'a> {
    /// Returns the view for one SASL mechanism of the listener.
    pub fn for_mechanism(&self, mechanism: &str) -> Self {
        let most_specific = self.own.first().map_or("", String::as_str);
        let mut own = vec![format!("{most_specific}{}.", mechanism.to_lowercase())];
        own.extend_from_slice(&self.own);
        Self { properties: self.properties, own }
    }

    /// Returns the full name under which a property is set, or its general name if it has no
    /// override.
    pub(crate) fn name_of(&self, name: &str) -> String {
        let own = self.own.iter().map(|prefix| format!("{prefix}{name}"));
        let mut set = own.filter(|full| self.properties.contains(full));
        set.next().unwrap_or_else(|| name.to_owned())
    }

    /// Returns the name of a property with this scope's most specific prefix.
    pub(crate) fn own_name(&self, name: &str) -> String {
        format!("{}{name}", self.own.first().map_or("", String::as_str))
    }

    /// Returns the effective value of a property, or `None` if it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.properties.get(&self.name_of(name))
    }

    /// Returns whether a property is set to an empty value.
    #[cfg(not(madsim))]
    pub(crate) fn is_set_to_empty(&self, name: &str) -> bool {
        let full = self.name_of(name);
        self.properties.contains(&full) && self.properties.get(&full).is_none()
    }

    /// Returns the value that is set with this scope's most specific prefix, ignoring the general
    /// property.
    pub fn own(&self, name: &str) -> Option<&'a str> {
        self.properties.get(&self.own_name(name))
    }

    /// Like [`Self::get`], but fails if the value has an unresolved placeholder.
    #[cfg(not(madsim))]
    pub(crate) fn secret(&self, name: &str) -> Result<Option<&'a str>, InvalidConfig> {
        self.properties.secret(&self.name_of(name))
    }

    /// Parses the effective value of a property as a JAAS configuration.
    ///
    /// # Errors
    /// Fails if the syntax is invalid, or if a credential has an unresolved placeholder.
    #[doc(hidden)]
    pub fn login_module(&self, name: &str) -> Result<Option<JaasModule>, InvalidConfig> {
        self.properties.login_module(&self.name_of(name))
    }

    /// Returns the full name and the value of a property that is meant for this scope, but is ignored
    /// because its prefix differs in case or in a separator.
    #[doc(hidden)]
    pub fn misspelled(&self, name: &str) -> Option<(&'a str, &'a str)> {
        let normalize = |name: &str| name.to_lowercase().replace(['_', '-'], ".");
        let is_misspelled = |found: &str| {
            let mut own = self.own.iter().map(|prefix| format!("{prefix}{name}"));
            own.any(|full| found != full && normalize(found) == normalize(&full))
        };
        let found = self.properties.0.keys().find(|found| is_misspelled(found))?;
        Some((found, self.properties.get(found)?))
    }

    /// Parses the value of a property, or returns `default` if it is unset.
    pub fn parsed<T: FromStr>(&self, name: &str, default: T) -> Result<T, InvalidConfig> {
        match self.get(name) {
            None => Ok(default),
            Some(value) => {
                value.parse().map_err(|_| self.invalid(name, format!("invalid value `{value}`")))
            }
        }
    }

    /// Parses a boolean property, which defaults to false.
    pub(crate) fn is_true(&self, name: &str) -> Result<bool, InvalidConfig> {
        let value = self.get(name).unwrap_or("false").to_lowercase();
        value.parse().map_err(|_| {
            self.invalid(name, format!("invalid value `{value}`; expected true or false"))
        })
    }

    /// Returns the items of a comma-separated list.
    pub(crate) fn list(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let words = self.get(name).unwrap_or_default().split(',').map(str::trim);
        words.filter(|word| !word.is_empty())
    }

    /// Creates an error for a property, using the full name under which it is set.
    pub fn invalid(&self, name: &str, reason: impl Into<String>) -> InvalidConfig {
        InvalidConfig::new(&self.name_of(name), reason)
    }

    /// Like [`Self::invalid`], but always uses this scope's most specific prefix.
    pub fn invalid_own(&self, name: &str, reason: impl Into<String>) -> InvalidConfig {
        InvalidConfig::new(&self.own_name(name), reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_specific_property_wins_and_is_named_in_errors() {
        let mut properties = Properties::default();
        for (name, value) in [
            ("ssl.client.auth", "none"),
            ("listener.name.inside.ssl.client.auth", "required"),
            ("connections.max.reauth.ms", "1"),
            ("listener.name.inside.plain.connections.max.reauth.ms", "x"),
            ("ssl.key.password", "general"),
            ("listener.name.inside.ssl.key.password", ""),
        ] {
            properties.set(name, value);
        }
        let (inside, other) = (properties.for_listener("INSIDE"), properties.for_listener("OTHER"));
        assert_eq!(inside.get("ssl.client.auth"), Some("required"));
        assert_eq!(other.get("ssl.client.auth"), Some("none"));
        assert_eq!(other.own("ssl.client.auth"), None);
        assert_eq!(
            inside.get("ssl.key.password"),
            None,
            "an empty override hides the general value"
        );
        let plain = inside.for_mechanism("PLAIN");
        let error = plain.parsed("connections.max.reauth.ms", 0_u64).expect_err("not a number");
        assert_eq!(error.name, "listener.name.inside.plain.connections.max.reauth.ms");
        let scram = inside.for_mechanism("SCRAM-SHA-256");
        assert_eq!(scram.parsed("connections.max.reauth.ms", 0_u64), Ok(1));
        assert_eq!(scram.get("ssl.client.auth"), Some("required"), "the listener's value applies");
    }
}
