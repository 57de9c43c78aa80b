//! The error for an invalid or unsupported property.

/// An invalid or unsupported property.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct InvalidConfig {
    /// The name of the property.
    pub name: String,
    /// The problem and, if there is one, its remedy.
    pub reason: String,
}

impl InvalidConfig {
    /// Creates an error for the named property.
    pub fn new(name: &str, reason: impl Into<String>) -> Self {
        Self { name: name.to_owned(), reason: reason.into() }
    }
}
