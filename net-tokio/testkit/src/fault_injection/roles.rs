//! The names by which a fault refers to a broker, a partition or a coordinator.

use std::fmt;

use verdict_core::types::TopicPartition;

const TRANSACTION_PREFIX: &str = "transaction:";
const GROUP_PREFIX: &str = "group:";
const LAST_PRODUCED: &str = "produced:*";
const LAST_FETCHED: &str = "fetched:*";
/// Stands for the name in the latest request.
const LATEST: &str = "*";

/// A job that one broker of a cluster has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Leader(TopicPartition),
    TxnCoordinator(String),
    GroupCoordinator(String),
}

impl Role {
    /// Returns the argument by which `move-leader` or `move-coordinator` names the role.
    pub(crate) fn argument(&self) -> String {
        match self {
            Self::Leader(partition) => partition.to_string(),
            Self::TxnCoordinator(id) => format!("{TRANSACTION_PREFIX}{id}"),
            Self::GroupCoordinator(group) => format!("{GROUP_PREFIX}{group}"),
        }
    }
}

/// Writes the name of the broker that has the role.
impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if matches!(self, Self::Leader(_)) { "leader" } else { "coordinator" };
        write!(f, "{kind}({})", self.argument())
    }
}

/// A role as a fault names it. It is resolved when the fault fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RoleName {
    /// `TOPIC-N`, or a topic for its first partition.
    Partition(String),
    LastProduced,
    LastFetched,
    /// A transactional id or a group that a client has used.
    Coordinated(String),
    Transaction(String),
    Group(String),
    LastTransaction,
    LastGroup,
}

impl RoleName {
    pub(crate) fn partition(text: &str) -> Option<Self> {
        Some(match text {
            LAST_PRODUCED => Self::LastProduced,
            LAST_FETCHED => Self::LastFetched,
            _ if text.is_empty() || text.contains(' ') => return None,
            _ => Self::Partition(text.to_owned()),
        })
    }

    pub(crate) fn coordinator(text: &str) -> Option<Self> {
        Some(match (text.strip_prefix(TRANSACTION_PREFIX), text.strip_prefix(GROUP_PREFIX)) {
            (Some(LATEST), _) => Self::LastTransaction,
            (_, Some(LATEST)) => Self::LastGroup,
            (Some(id), _) => Self::Transaction(id.to_owned()),
            (_, Some(group)) => Self::Group(group.to_owned()),
            _ if text.is_empty() => return None,
            _ => Self::Coordinated(text.to_owned()),
        })
    }

    /// Returns the topic partition, the transactional id or the group, if the name has one.
    pub(crate) fn subject(&self) -> Option<&str> {
        match self {
            Self::Partition(name)
            | Self::Coordinated(name)
            | Self::Transaction(name)
            | Self::Group(name) => Some(name),
            Self::LastProduced | Self::LastFetched | Self::LastTransaction | Self::LastGroup => {
                None
            }
        }
    }
}

/// Describes the role in a sentence.
impl fmt::Display for RoleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(name) => write!(f, "the leader of {name}"),
            Self::LastProduced => f.write_str("the leader of the partition that was written last"),
            Self::LastFetched => f.write_str("the leader of the partition that was fetched last"),
            Self::Coordinated(name) => write!(f, "the coordinator of {name}"),
            Self::Transaction(id) => write!(f, "the transaction coordinator of {id}"),
            Self::Group(group) => write!(f, "the group coordinator of {group}"),
            Self::LastTransaction => f.write_str("the transaction coordinator"),
            Self::LastGroup => f.write_str("the group coordinator"),
        }
    }
}

/// A broker as a fault names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BrokerName {
    /// `bN`, which has the node id N.
    Number(usize),
    /// `leader(PARTITION)` or `coordinator(NAME)`.
    Of(RoleName),
}

impl BrokerName {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let argument_of = |function| text.strip_prefix(function)?.strip_suffix(')');
        if let Some(partition) = argument_of("leader(") {
            return RoleName::partition(partition).map(Self::Of);
        }
        if let Some(name) = argument_of("coordinator(") {
            return RoleName::coordinator(name).map(Self::Of);
        }
        text.strip_prefix('b')?.parse().ok().map(Self::Number)
    }

    /// Splits the broker off the end of a text whose first part may contain spaces.
    pub(super) fn split_off(text: &str) -> (&str, Option<Self>) {
        let mut splits = text.rmatch_indices(' ');
        splits
            .find_map(|(at, _)| Some((&text[..at], Some(Self::parse(&text[at + 1..])?))))
            .unwrap_or((text, None))
    }
}

impl fmt::Display for BrokerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "broker b{number}"),
            Self::Of(role) => role.fmt(f),
        }
    }
}

/// Parses `TOPIC-N`.
pub(super) fn parse_partition(text: &str) -> Option<TopicPartition> {
    let (topic, index) = text.rsplit_once('-')?;
    Some(TopicPartition::new(topic, index.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_with_spaces_is_separated_from_the_broker() {
        let group = || BrokerName::Of(RoleName::Group("a b1".to_owned()));
        for (text, name, broker) in [
            ("my id b2", "my id", Some(BrokerName::Number(2))),
            ("my id", "my id", None),
            ("b1", "b1", None),
            ("my id coordinator(group:a b1)", "my id", Some(group())),
        ] {
            assert_eq!(BrokerName::split_off(text), (name, broker), "{text}");
        }
    }

    #[test]
    fn displayed_role_names_its_broker() {
        for (role, name) in [
            (Role::Leader(TopicPartition::new("a-1", 2)), RoleName::Partition("a-1-2".to_owned())),
            (Role::TxnCoordinator("group:x".to_owned()), RoleName::Transaction("group:x".into())),
            (Role::GroupCoordinator("(g)".to_owned()), RoleName::Group("(g)".to_owned())),
        ] {
            assert_eq!(BrokerName::parse(&role.to_string()), Some(BrokerName::Of(name)));
        }
    }
}
