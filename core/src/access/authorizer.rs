//! ACL evaluation, following the rules of Apache Kafka's `StandardAuthorizer`.
//!
//! * DENY takes precedence over ALLOW. Super users bypass both.
//! * An operation is denied unless an ACL allows it. With `allow.everyone.if.no.acl.found`, all
//!   operations are allowed on a resource that has no ACLs.
//! * Allowing READ, WRITE, DELETE or ALTER implies DESCRIBE, and allowing ALTER_CONFIGS implies
//!   DESCRIBE_CONFIGS. A DENY implies no other operation.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use super::acl::WILDCARD_NAME;
use super::{
    Acl, AclFilter, CLUSTER_NAME, Operation, PatternFilter, PatternType, Permission, Principal,
    ResourceType, host,
};

/// The ACL principal that matches every principal.
const WILDCARD_PRINCIPAL: &str = "User:*";

/// The principal and client address of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestPrincipal {
    /// The authenticated principal.
    pub principal: Principal,
    /// The client's IP address.
    pub host: Arc<str>,
}

/// The resource that an operation is authorized against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AclResource<'a> {
    /// The resource type.
    pub kind: ResourceType,
    /// The resource name.
    pub name: &'a str,
}

impl<'a> AclResource<'a> {
    /// The cluster resource.
    pub const CLUSTER: Self = AclResource { kind: ResourceType::Cluster, name: CLUSTER_NAME };

    /// Returns a topic resource.
    #[must_use]
    pub const fn topic(name: &'a str) -> Self {
        AclResource { kind: ResourceType::Topic, name }
    }

    /// Returns a group resource.
    #[must_use]
    pub const fn group(name: &'a str) -> Self {
        AclResource { kind: ResourceType::Group, name }
    }

    /// Returns a transactional id resource.
    #[must_use]
    pub const fn transactional_id(name: &'a str) -> Self {
        AclResource { kind: ResourceType::TransactionalId, name }
    }
}

/// The ACLs of one resource pattern, keyed by id.
type AclsById = BTreeMap<u128, Acl>;

/// All ACLs, indexed by id and by resource pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AclIndex {
    /// The resource pattern of each ACL, keyed by id.
    ids: BTreeMap<u128, (ResourceType, PatternType, Arc<str>)>,
    by_name: BTreeMap<(ResourceType, PatternType), BTreeMap<Arc<str>, AclsById>>,
}

impl AclIndex {
    pub(super) const fn new() -> Self {
        Self { ids: BTreeMap::new(), by_name: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, id: u128, acl: Acl) {
        self.remove(id);
        self.ids.insert(id, (acl.resource, acl.pattern, acl.name.clone()));
        let names = self.by_name.entry((acl.resource, acl.pattern)).or_default();
        names.entry(acl.name.clone()).or_default().insert(id, acl);
    }

    pub(super) fn remove(&mut self, id: u128) {
        let Some((resource, pattern, name)) = self.ids.remove(&id) else { return };
        let names = self.by_name.get_mut(&(resource, pattern));
        let names = names.expect("an ACL in the id index is also in the name index");
        let entries =
            names.get_mut(&name).expect("an ACL in the id index is also in the name index");
        entries.remove(&id);
        if entries.is_empty() {
            names.remove(&name);
        }
        // Indexes with the same ACLs must compare equal.
        if names.is_empty() {
            self.by_name.remove(&(resource, pattern));
        }
    }

    pub(crate) fn get(&self, id: u128) -> Option<&Acl> {
        let (resource, pattern, name) = self.ids.get(&id)?;
        self.by_name.get(&(*resource, *pattern))?.get(name)?.get(&id)
    }

    /// Returns all ACLs with their ids, ordered by resource type, pattern type and name.
    pub fn iter(&self) -> impl Iterator<Item = (u128, &Acl)> {
        let names = self.by_name.values().flat_map(BTreeMap::values);
        names.flatten().map(|(id, acl)| (*id, acl))
    }

    /// Returns the number of ACLs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns whether there are no ACLs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns the ACLs that match `filter`.
    pub fn find<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = (u128, &'a Acl)> {
        let exact_name = filter.name.as_deref().filter(|_| filter.pattern != PatternFilter::Match);
        let bound = exact_name.map_or(Bound::Unbounded, Bound::Included);
        let names = self.by_name.values().flat_map(move |it| it.range::<str, _>((bound, bound)));
        let acls = names.flat_map(|(_, acls)| acls).map(|(id, acl)| (*id, acl));
        acls.filter(|(_, acl)| filter.matches(acl))
    }

    /// Returns whether an identical ACL exists.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.by_name.get(&(acl.resource, acl.pattern));
        let entries = names.and_then(|names| names.get(&acl.name));
        entries.is_some_and(|entries| entries.values().any(|other| other == acl))
    }

    #[cfg(test)]
    pub(super) fn matching_topic<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Acl> {
        self.matching(AclResource::topic(name))
    }

    /// Returns the ACLs whose pattern matches `resource`.
    fn matching<'a>(&'a self, resource: AclResource<'a>) -> impl Iterator<Item = &'a Acl> {
        let literal = self.by_name.get(&(resource.kind, PatternType::Literal));
        let wildcard = (resource.name != WILDCARD_NAME).then_some(WILDCARD_NAME);
        let names = [Some(resource.name), wildcard].into_iter().flatten();
        let literal = names.filter_map(move |name| literal?.get(name));
        let prefixed = self.by_name.get(&(resource.kind, PatternType::Prefixed));
        let prefixed = prefixed.map(|names| PrefixMatches::new(resource.name, names));
        literal.chain(prefixed.into_iter().flatten()).flat_map(BTreeMap::values)
    }
}

/// An iterator over the map entries whose key is a prefix of `name`, longest first. Each step is a
/// single map lookup, regardless of how many keys it skips.
struct PrefixMatches<'a> {
    name: &'a str,
    names: &'a BTreeMap<Arc<str>, AclsById>,
    /// The upper bound of the keys that remain to be searched; `None` once the search has finished.
    upper_bound: Option<Bound<&'a str>>,
}

impl<'a> PrefixMatches<'a> {
    const fn new(name: &'a str, names: &'a BTreeMap<Arc<str>, AclsById>) -> Self {
        Self { name, names, upper_bound: Some(Bound::Included(name)) }
    }
}

impl<'a> Iterator for PrefixMatches<'a> {
    type Item = &'a AclsById;

    fn next(&mut self) -> Option<&'a AclsById> {
        loop {
            let range = (Bound::Unbounded, self.upper_bound?);
            let Some((found, entries)) = self.names.range::<str, _>(range).next_back() else {
                self.upper_bound = None;
                return None;
            };
            if self.name.starts_with(&**found) {
                self.upper_bound = Some(Bound::Excluded(found));
                return Some(entries);
            }
            // No remaining match can be longer than the common prefix of the two names.
            let common = self.name.chars().zip(found.chars()).take_while(|(a, b)| a == b);
            let length = common.map(|(a, _)| a.len_utf8()).sum::<usize>();
            self.upper_bound = Some(Bound::Included(&self.name[..length]));
        }
    }
}

/// An authorizer with the configuration of Apache Kafka's `StandardAuthorizer`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Authorizer {
    /// `super.users`: principals that are allowed every operation.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
}

impl Authorizer {
    /// Returns whether the principal is a super user.
    #[must_use]
    pub(crate) fn is_super_user(&self, requester: &RequestPrincipal) -> bool {
        self.super_users.contains(requester.principal.as_str())
    }

    /// Returns whether the principal is authorized to perform `operation` on the resource.
    #[must_use]
    pub fn may(
        &self,
        acls: &AclIndex,
        requester: &RequestPrincipal,
        operation: Operation,
        on: AclResource<'_>,
    ) -> bool {
        if self.is_super_user(requester) {
            return true;
        }
        let mut allowed = false;
        let mut has_acls = false;
        for acl in acls.matching(on) {
            has_acls = true;
            if !applies_to(acl, requester) {
                continue;
            }
            match acl.permission {
                Permission::Deny if is_denied_by(acl.operation, operation) => return false,
                Permission::Allow if is_allowed_by(acl.operation, operation) => allowed = true,
                _ => {}
            }
        }
        allowed || (!has_acls && self.allow_everyone_if_no_acl_found)
    }

    /// Returns whether the principal is authorized to perform `operation` on at least one resource
    /// of the given type (Kafka's `authorizeByResourceType`).
    #[must_use]
    pub(crate) fn may_any(
        &self,
        acls: &AclIndex,
        requester: &RequestPrincipal,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        // Covers super users, who bypass DENY ACLs, and `allow.everyone.if.no.acl.found`. Apache
        // Kafka probes with the same dummy resource name.
        if self.may(acls, requester, operation, AclResource { kind, name: "hardcode" }) {
            return true;
        }
        let is_relevant =
            |acl: &&Acl| applies_to(acl, requester) && is_denied_by(acl.operation, operation);
        let names_with = |pattern, permission| {
            let names = acls.by_name.get(&(kind, pattern)).into_iter().flatten();
            let names = names.filter(move |(_, entries)| {
                entries.values().filter(is_relevant).any(|acl| acl.permission == permission)
            });
            names.map(|(name, _)| &**name)
        };
        let denied: BTreeSet<&str> = names_with(PatternType::Literal, Permission::Deny).collect();
        if denied.contains(WILDCARD_NAME) {
            return false;
        }
        let denied_prefixes: Vec<&str> =
            names_with(PatternType::Prefixed, Permission::Deny).collect();
        let is_not_denied = |name: &str| {
            name == WILDCARD_NAME || !denied_prefixes.iter().any(|prefix| name.starts_with(prefix))
        };
        names_with(PatternType::Literal, Permission::Allow)
            .any(|name| !denied.contains(name) && is_not_denied(name))
            || names_with(PatternType::Prefixed, Permission::Allow).any(is_not_denied)
    }
}

fn applies_to(acl: &Acl, requester: &RequestPrincipal) -> bool {
    (*acl.principal == *requester.principal.as_str() || *acl.principal == *WILDCARD_PRINCIPAL)
        && host::matches(&acl.host, &requester.host)
}

fn is_denied_by(acl_operation: Operation, requested: Operation) -> bool {
    acl_operation == Operation::All || acl_operation == requested
}

fn is_allowed_by(acl_operation: Operation, requested: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    is_denied_by(acl_operation, requested)
        || match requested {
            Describe => matches!(acl_operation, Read | Write | Delete | Alter),
            DescribeConfigs => acl_operation == AlterConfigs,
            _ => false,
        }
}
