//! A property that cannot be obeyed.

/// A property that cannot be obeyed, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct Refusal {
    /// The property.
    pub name: String,
    /// What is wrong, and what to do.
    pub reason: String,
}

impl Refusal {
    /// Creates an error for the named property.
    pub fn new(name: &str, reason: impl Into<String>) -> Self {
        Self { name: name.to_owned(), reason: reason.into() }
    }
}
