//! The identity of a client.

use alloc::format;
use alloc::sync::Arc;
use core::fmt;

/// Kafka's `KafkaPrincipal` in string form: a type, a colon and a name (`User:alice`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

impl Principal {
    /// Returns the principal `User:<name>`.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self(Arc::from(format!("User:{name}")))
    }

    /// Returns the principal of an unauthenticated client, `User:ANONYMOUS`.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Parses `<type>:<name>`. Returns `None` if the type is missing.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        text.find(':').is_some_and(|at| at > 0).then(|| Self(Arc::from(text)))
    }

    /// Joins a type and a name. Unlike [`Self::parse`], this accepts an empty type, as Kafka's
    /// requests and records do.
    pub(crate) fn new(kind: &str, name: &str) -> Self {
        Self(Arc::from(format!("{kind}:{name}")))
    }

    /// Returns the type without the name.
    pub(crate) fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    /// Returns the full `<type>:<name>` string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name without the type.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
