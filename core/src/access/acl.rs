//! ACL entries and ACL filters.

use alloc::sync::Arc;

/// The only valid name for a resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The literal name that matches every resource.
pub(super) const WILDCARD_NAME: &str = "*";

macro_rules! codes {
    ($(#[doc = $doc:literal])+ $name:ident { $($(#[doc = $variant_doc:literal])+ $variant:ident = $code:literal,)+ }) => {
        $(#[doc = $doc])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[doc = $variant_doc])+ $variant = $code,)+ }

        impl $name {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Converts from Kafka's numeric code. Returns `None` for a code that is not valid in
            /// an ACL.
            #[must_use]
            pub const fn from_code(code: i8) -> Option<Self> {
                match code { $($code => Some(Self::$variant),)+ _ => None }
            }

            /// Returns Kafka's numeric code.
            #[must_use]
            pub const fn code(self) -> i8 {
                self as i8
            }
        }
    };
}

codes! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        /// A topic.
        Topic = 2,
        /// A group.
        Group = 3,
        /// The cluster itself, [`CLUSTER_NAME`].
        Cluster = 4,
        /// A transactional id.
        TransactionalId = 5,
        /// A delegation token.
        DelegationToken = 6,
        /// A user, as the owner of delegation tokens.
        User = 7,
    }
}

codes! {
    /// The way an ACL's name is matched against resource names.
    PatternType {
        /// Matches the exact name; `*` matches every name.
        Literal = 3,
        /// Matches every name that starts with the ACL's name.
        Prefixed = 4,
    }
}

codes! {
    /// An operation on a resource.
    Operation {
        /// Matches every operation.
        All = 2,
        /// Kafka's READ.
        Read = 3,
        /// Kafka's WRITE.
        Write = 4,
        /// Kafka's CREATE.
        Create = 5,
        /// Kafka's DELETE.
        Delete = 6,
        /// Kafka's ALTER.
        Alter = 7,
        /// Kafka's DESCRIBE.
        Describe = 8,
        /// Kafka's CLUSTER_ACTION: inter-broker requests.
        ClusterAction = 9,
        /// Kafka's DESCRIBE_CONFIGS.
        DescribeConfigs = 10,
        /// Kafka's ALTER_CONFIGS.
        AlterConfigs = 11,
        /// Kafka's IDEMPOTENT_WRITE.
        IdempotentWrite = 12,
        /// Kafka's CREATE_TOKENS.
        CreateTokens = 13,
        /// Kafka's DESCRIBE_TOKENS.
        DescribeTokens = 14,
        /// Kafka's TWO_PHASE_COMMIT.
        TwoPhaseCommit = 15,
    }
}

codes! {
    /// The permission type of an ACL.
    Permission {
        /// Denies the operation.
        Deny = 2,
        /// Allows the operation.
        Allow = 3,
    }
}

/// An access control entry bound to a resource pattern (Kafka's `AclBinding`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// The resource type.
    pub resource: ResourceType,
    /// The resource name or name prefix.
    pub name: Arc<str>,
    /// Whether `name` is a literal name or a prefix.
    pub pattern: PatternType,
    /// The principal; `User:*` matches every principal.
    pub principal: Arc<str>,
    /// The client host: an IP address, a CIDR range such as `10.0.0.0/8`, or `*`.
    pub host: Arc<str>,
    /// The operation.
    pub operation: Operation,
    /// Whether the operation is allowed or denied.
    pub permission: Permission,
}

/// The resource patterns that a filter matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of any type with exactly the filter's name.
    Any,
    /// All patterns that apply to a resource with the filter's name: literal, wildcard and
    /// prefixed.
    Match,
    /// Patterns of the given type with exactly the filter's name.
    One(PatternType),
}

/// A filter over ACLs. A field that is `None` matches any value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// The resource type.
    pub resource: Option<ResourceType>,
    /// The resource name.
    pub name: Option<Arc<str>>,
    /// The way the name is compared.
    pub pattern: PatternFilter,
    /// The principal.
    pub principal: Option<Arc<str>>,
    /// The client host.
    pub host: Option<Arc<str>>,
    /// The operation.
    pub operation: Option<Operation>,
    /// The permission type.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Returns whether the filter matches `acl`.
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let field_matches = |expected: &Option<Arc<str>>, actual: &str| {
            expected.as_deref().is_none_or(|expected| expected == actual)
        };
        self.resource.is_none_or(|resource| resource == acl.resource)
            && self.matches_name(acl)
            && field_matches(&self.principal, &acl.principal)
            && field_matches(&self.host, &acl.host)
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        if matches!(self.pattern, PatternFilter::One(pattern) if pattern != acl.pattern) {
            return false;
        }
        let Some(name) = self.name.as_deref() else { return true };
        match (self.pattern, acl.pattern) {
            (PatternFilter::Match, PatternType::Literal) => {
                *acl.name == *name || *acl.name == *WILDCARD_NAME
            }
            (PatternFilter::Match, PatternType::Prefixed) => name.starts_with(&*acl.name),
            _ => *acl.name == *name,
        }
    }
}
