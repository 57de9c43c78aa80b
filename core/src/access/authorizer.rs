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

use super::acl::EVERY_NAME;
use super::{
    Acl, AclFilter, CLUSTER_NAME, Operation, PatternType, Permission, Principal, ResourceType, host,
};

/// The ACL principal that matches every principal.
const EVERYBODY: &str = "User:*";

/// The principal and client address of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Who {
    /// The authenticated principal.
    pub principal: Principal,
    /// The client's IP address.
    pub host: Arc<str>,
}

/// The resource that an operation is authorized against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// The resource type.
    pub kind: ResourceType,
    /// The resource name.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster resource.
    pub const CLUSTER: Self = Resource { kind: ResourceType::Cluster, name: CLUSTER_NAME };

    /// Returns a topic resource.
    #[must_use]
    pub const fn topic(name: &'a str) -> Self {
        Resource { kind: ResourceType::Topic, name }
    }

    /// Returns a group resource.
    #[must_use]
    pub const fn group(name: &'a str) -> Self {
        Resource { kind: ResourceType::Group, name }
    }

    /// Returns a transactional id resource.
    #[must_use]
    pub const fn transactional_id(name: &'a str) -> Self {
        Resource { kind: ResourceType::TransactionalId, name }
    }
}

/// The ACLs of one resource pattern, keyed by id.
type OfName = BTreeMap<u128, Acl>;

/// All ACLs, indexed by id and by resource pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Acls {
    /// The resource pattern of each ACL, keyed by id.
    ids: BTreeMap<u128, (ResourceType, PatternType, Arc<str>)>,
    by_name: BTreeMap<(ResourceType, PatternType), BTreeMap<Arc<str>, OfName>>,
}

impl Acls {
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
        self.iter().filter(|(_, acl)| filter.finds(acl))
    }

    /// Returns whether an identical ACL exists.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.by_name.get(&(acl.resource, acl.pattern));
        let entries = names.and_then(|names| names.get(&acl.name));
        entries.is_some_and(|entries| entries.values().any(|other| other == acl))
    }

    #[cfg(test)]
    pub(super) fn on_topic<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Acl> {
        self.on(Resource::topic(name))
    }

    /// Returns the ACLs whose pattern matches `resource`.
    fn on<'a>(&'a self, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
        let literal = self.by_name.get(&(resource.kind, PatternType::Literal));
        let every = (resource.name != EVERY_NAME).then_some(EVERY_NAME);
        let names = [Some(resource.name), every].into_iter().flatten();
        let literal = names.filter_map(move |name| literal?.get(name));
        let prefixed = self.by_name.get(&(resource.kind, PatternType::Prefixed));
        let prefixed = prefixed.map(|names| Prefixes::of(resource.name, names));
        literal.chain(prefixed.into_iter().flatten()).flat_map(BTreeMap::values)
    }
}

/// An iterator over the map entries whose key is a prefix of `name`, longest first. Each step is a
/// single map lookup, regardless of how many keys it skips.
struct Prefixes<'a> {
    name: &'a str,
    names: &'a BTreeMap<Arc<str>, OfName>,
    /// The upper bound of the keys that remain to be searched; `None` once the search has finished.
    below: Option<Bound<&'a str>>,
}

impl<'a> Prefixes<'a> {
    const fn of(name: &'a str, names: &'a BTreeMap<Arc<str>, OfName>) -> Self {
        Self { name, names, below: Some(Bound::Included(name)) }
    }
}

impl<'a> Iterator for Prefixes<'a> {
    type Item = &'a OfName;

    fn next(&mut self) -> Option<&'a OfName> {
        loop {
            let range = (Bound::Unbounded, self.below?);
            let Some((found, entries)) = self.names.range::<str, _>(range).next_back() else {
                self.below = None;
                return None;
            };
            if self.name.starts_with(&**found) {
                self.below = Some(Bound::Excluded(found));
                return Some(entries);
            }
            // No remaining match can be longer than the common prefix of the two names.
            let alike = self.name.chars().zip(found.chars()).take_while(|(a, b)| a == b);
            let length = alike.map(|(a, _)| a.len_utf8()).sum::<usize>();
            self.below = Some(Bound::Included(&self.name[..length]));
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
    pub fn is_super_user(&self, who: &Who) -> bool {
        self.super_users.contains(who.principal.as_str())
    }

    /// Returns whether the principal is authorized to perform `operation` on the resource.
    #[must_use]
    pub fn may(&self, acls: &Acls, who: &Who, operation: Operation, on: Resource<'_>) -> bool {
        if self.is_super_user(who) {
            return true;
        }
        let (mut allowed, mut spoken_of) = (false, false);
        for acl in acls.on(on) {
            spoken_of = true;
            if !is_about(acl, who) {
                continue;
            }
            match acl.permission {
                Permission::Deny if is_denied_by(acl.operation, operation) => return false,
                Permission::Allow if is_allowed_by(acl.operation, operation) => allowed = true,
                _ => {}
            }
        }
        allowed || (!spoken_of && self.allow_everyone_if_no_acl_found)
    }

    /// Returns whether the principal is authorized to perform `operation` on at least one resource
    /// of the given type (Kafka's `authorizeByResourceType`).
    #[must_use]
    pub fn may_any(
        &self,
        acls: &Acls,
        who: &Who,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        // Covers super users, who bypass DENY ACLs, and `allow.everyone.if.no.acl.found`. Apache
        // Kafka probes with the same dummy resource name.
        if self.may(acls, who, operation, Resource { kind, name: "hardcode" }) {
            return true;
        }
        let about = |acl: &&Acl| is_about(acl, who) && is_denied_by(acl.operation, operation);
        let of = |pattern, permission| {
            let names = acls.by_name.get(&(kind, pattern)).into_iter().flatten();
            let names = names.filter(move |(_, entries)| {
                entries.values().filter(about).any(|acl| acl.permission == permission)
            });
            names.map(|(name, _)| &**name)
        };
        let denied: BTreeSet<&str> = of(PatternType::Literal, Permission::Deny).collect();
        if denied.contains(EVERY_NAME) {
            return false;
        }
        let denied_prefixes: Vec<&str> = of(PatternType::Prefixed, Permission::Deny).collect();
        let is_free = |name: &str| {
            name == EVERY_NAME || !denied_prefixes.iter().any(|prefix| name.starts_with(prefix))
        };
        of(PatternType::Literal, Permission::Allow)
            .any(|name| !denied.contains(name) && is_free(name))
            || of(PatternType::Prefixed, Permission::Allow).any(is_free)
    }
}

fn is_about(acl: &Acl, who: &Who) -> bool {
    (*acl.principal == *who.principal.as_str() || *acl.principal == *EVERYBODY)
        && host::matches(&acl.host, &who.host)
}

fn is_denied_by(of_entry: Operation, asked: Operation) -> bool {
    of_entry == Operation::All || of_entry == asked
}

fn is_allowed_by(of_entry: Operation, asked: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    is_denied_by(of_entry, asked)
        || match asked {
            Describe => matches!(of_entry, Read | Write | Delete | Alter),
            DescribeConfigs => of_entry == AlterConfigs,
            _ => false,
        }
}
