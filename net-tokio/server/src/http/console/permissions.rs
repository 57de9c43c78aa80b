//! Decides what a visitor of the console may describe, with the authorizer of the Kafka protocol.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use verdict_core::access::{
    AclIndex, AclResource, Authorizer, Operation, PatternType, Principal, RequestPrincipal,
    ResourceType,
};
use verdict_core::types::{Offset, TopicName};

use crate::network::connection::ConnectionContext;

/// The kinds of resources whose names the pages show.
const NAMED_KINDS: [ResourceType; 3] =
    [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId];

/// A copy of the node's authorizer and ACLs, so that their evaluation does not delay the node.
pub(super) struct AccessRules {
    metadata_end: Offset,
    authorizer: Authorizer,
    acls: AclIndex,
}

/// The latest copy of the rules. It is compared with the node for each request, so a changed ACL applies at once.
#[derive(Clone, Default)]
pub(super) struct AccessRulesCache(Arc<Mutex<Option<Arc<AccessRules>>>>);

impl AccessRulesCache {
    /// Returns `None` if the node has stopped or has no authorizer.
    pub(super) async fn current(&self, node: &ConnectionContext) -> Option<Arc<AccessRules>> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = lock().clone();
        let current = node.inspect(move |view| {
            let metadata_end = view.metadata_end();
            cached.filter(|it| it.metadata_end == metadata_end).or_else(|| {
                let authorizer = view.authorizer()?.clone();
                let acls = view.access().acls.clone();
                Some(Arc::new(AccessRules { metadata_end, authorizer, acls }))
            })
        });
        let current = current.await.flatten();
        lock().clone_from(&current);
        current
    }
}

/// The permissions of a visitor for the pages. The node authorizes reads of records itself.
#[derive(Clone)]
pub(super) enum Permissions {
    /// The broker has no authorizer, or its console is public.
    All,
    OfUser(Arc<AccessRules>, RequestPrincipal),
}

impl Permissions {
    pub(super) fn of_user(rules: Arc<AccessRules>, principal: Principal, address: IpAddr) -> Self {
        let host = address.to_canonical().to_string().into();
        Self::OfUser(rules, RequestPrincipal { principal, host })
    }

    pub(super) fn may(&self, operation: Operation, resource: AclResource<'_>) -> bool {
        match self {
            Self::All => true,
            Self::OfUser(rules, user) => {
                rules.authorizer.may(&rules.acls, user, operation, resource)
            }
        }
    }

    pub(super) fn may_describe(&self, resource: AclResource<'_>) -> bool {
        self.may(Operation::Describe, resource)
    }

    pub(super) fn may_describe_topic(&self, topic: &TopicName) -> bool {
        self.may_describe(AclResource::topic(topic.as_str()))
    }

    /// Returns whether the visitor may describe the cluster and every possible topic, group and transactional id.
    ///
    /// Data that belongs to no single resource needs this. For example, the default client id of a Java
    /// client contains its group id or its transactional id.
    pub(super) fn may_describe_everything(&self) -> bool {
        let Self::OfUser(rules, _) = self else { return true };
        // The result for a name depends only on the patterns that match it, so one name for each pattern is enough.
        let mut patterns =
            rules.acls.iter().map(|(_, acl)| acl).filter(|acl| NAMED_KINDS.contains(&acl.resource));
        self.may_describe(AclResource::CLUSTER)
            && NAMED_KINDS
                .into_iter()
                .all(|kind| self.may_describe(AclResource { kind, name: "*" }))
            && patterns.all(|acl| {
                let suffix = if acl.pattern == PatternType::Prefixed { "\0" } else { "" };
                let name = format!("{}{suffix}", acl.name);
                self.may_describe(AclResource { kind: acl.resource, name: &name })
            })
    }
}
