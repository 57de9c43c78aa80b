//! Value types for the authorizer configuration.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::value::ConfigValue;
use crate::access::Principal;

const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Its predecessors from Kafka's ZooKeeper mode, which have the same rules and properties.
const PREDECESSORS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

/// The supported values of `authorizer.class.name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AuthorizerClass {
    /// Apache Kafka's `StandardAuthorizer`, which uses the ACLs in the cluster metadata.
    Standard,
}

impl ConfigValue for AuthorizerClass {
    const KIND: &'static str =
        "class (only org.apache.kafka.metadata.authorizer.StandardAuthorizer)";

    fn parse(text: &str) -> Option<Self> {
        (text == STANDARD || PREDECESSORS.contains(&text)).then_some(Self::Standard)
    }

    fn to_text(&self) -> String {
        String::from(STANDARD)
    }
}

/// A semicolon-separated list of principals.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principals(BTreeSet<String>);

impl Principals {
    /// The empty list.
    pub const NONE: Self = Self(BTreeSet::new());

    /// Returns the principals in `Type:name` form.
    #[must_use]
    pub const fn names(&self) -> &BTreeSet<String> {
        &self.0
    }
}

impl ConfigValue for Principals {
    const KIND: &'static str = "list of principals (User:alice;User:bob)";

    fn parse(text: &str) -> Option<Self> {
        let names = text.split(';').map(str::trim).filter(|name| !name.is_empty());
        let principals: Option<Vec<Principal>> = names.map(Principal::parse).collect();
        Some(Self(principals?.iter().map(ToString::to_string).collect()))
    }

    fn to_text(&self) -> String {
        self.0.iter().map(String::as_str).collect::<Vec<_>>().join(";")
    }
}
