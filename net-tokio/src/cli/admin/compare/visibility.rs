//! Finds out whether a user sees every topic, group and transactional id. Lists silently omit the others.
//!
//! Whether a name may be described depends only on the ACLs that match it. One request for each set of
//! matching ACLs therefore covers all names, whatever the principal, the address and the broker's default are.

use std::collections::BTreeSet;

use kacrab_protocol::generated::ApiKey;
use kacrab_protocol::generated::create_acls_request::AclCreation;
use verdict_core::types::{TopicName, TopicPartition};

use super::scope::{Difference, Exclusions, Owner};
use super::state::Kind;
use crate::cli::CliError;
use crate::cli::admin::cluster::{Cluster, Target};

/// The codes in an ACL.
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const TRANSACTIONAL_ID: i8 = 5;
const PREFIXED: i8 = 4;
const UNUSED_NAME: &str = "verdict-permission-check";

/// The names that the same ACLs match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Names<'a> {
    Literal(&'a str),
    /// The names with this prefix that no more specific ACL matches.
    Prefix(&'a str),
}

impl<'a> Names<'a> {
    fn of(acl: &'a AclCreation) -> Self {
        match acl.resource_name.as_str() {
            prefix if acl.resource_pattern_type == PREFIXED => Self::Prefix(prefix),
            "*" => Self::Prefix(""),
            name => Self::Literal(name),
        }
    }

    const fn text(self) -> &'a str {
        let (Self::Literal(text) | Self::Prefix(text)) = self;
        text
    }

    /// Returns one of the names.
    fn example(self, all: &BTreeSet<Self>) -> String {
        let Self::Prefix(prefix) = self else { return self.text().to_owned() };
        let rests = all.iter().filter_map(|other| other.text().strip_prefix(prefix));
        let taken: BTreeSet<char> = rests.filter_map(|rest| rest.chars().next()).collect();
        let next = ('a'..).find(|it| !taken.contains(it)).expect("the ACLs have fewer characters");
        format!("{prefix}{next}-{UNUSED_NAME}")
    }
}

/// Returns the names that the user may not describe, given all ACLs of the cluster.
pub(super) async fn find_hidden(
    cluster: &mut Cluster,
    acls: &[AclCreation],
    excluded: &Exclusions,
) -> Result<Vec<Difference>, CliError> {
    let mut hidden = Vec::new();
    for (kind, subject) in
        [(TOPIC, "topics"), (GROUP, "groups"), (TRANSACTIONAL_ID, "transactional ids")]
    {
        if kind == TRANSACTIONAL_ID && !cluster.supports(ApiKey::DescribeTransactions) {
            continue;
        }
        let of_kind = acls.iter().filter(|acl| acl.resource_type == kind).map(Names::of);
        let all: BTreeSet<_> = of_kind.chain([Names::Prefix("")]).collect();
        for &names in &all {
            let name = names.example(&all);
            let owner = match (names, kind) {
                (Names::Literal(_), TOPIC) => Owner::topic(&name),
                (Names::Literal(_), GROUP) => Owner::group(&name),
                _ => Owner::default(),
            };
            let target = match kind {
                TOPIC if TopicName::from(name.as_str()).is_internal() => continue,
                TOPIC => Target::Leader(TopicPartition::new(name.as_str(), 0)),
                GROUP => Target::GroupCoordinator(name),
                _ => Target::TxnCoordinator(name),
            };
            if excluded.contains(&owner) || cluster.may_describe(&target).await? {
                continue;
            }
            let example = match names {
                Names::Literal(name) => format!(", such as {name}"),
                Names::Prefix("") => String::new(),
                Names::Prefix(prefix) => format!(", such as those that start with {prefix}"),
            };
            let text = format!(
                "the user may not describe all {subject}{example}; it needs DESCRIBE on all {subject}"
            );
            hidden.push(Difference { kind: Kind::Hidden, owner, text });
        }
    }
    Ok(hidden)
}
