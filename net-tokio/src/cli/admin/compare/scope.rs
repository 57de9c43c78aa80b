//! The options that limit a comparison, and the advice about them.

use std::collections::BTreeSet;
use std::fmt;

use clap::Args;
use verdict_core::printable::escape;

use super::state::Kind;

#[derive(Debug, Default, Args)]
pub(in crate::cli::admin) struct Scope {
    /// Succeed although these kinds of state differ or cannot be read. They are still listed
    #[arg(long, value_name = "KIND", value_enum, value_delimiter = ',')]
    accept: Vec<Kind>,
    /// Compare the records of only the last N offsets of each partition that is not compacted
    #[arg(long, value_name = "N")]
    pub(super) last: Option<u32>,
    #[command(flatten)]
    pub(in crate::cli::admin) excluded: Exclusions,
}

#[derive(Clone, Debug, Default, Args)]
pub(in crate::cli::admin) struct Exclusions {
    /// Leave out this topic, such as a provider's canary. A mirror does not copy it
    #[arg(long = "exclude-topic", value_name = "TOPIC", value_delimiter = ',', value_parser = user_topic)]
    pub(in crate::cli::admin) topics: Vec<String>,
    /// Do not compare the offsets and configs of this group. Can be repeated
    #[arg(long = "exclude-group", value_name = "GROUP")]
    groups: Vec<String>,
}

fn user_topic(name: &str) -> Result<String, &'static str> {
    if verdict_core::types::TopicName::from(name).is_internal() {
        return Err("an internal topic cannot be excluded");
    }
    Ok(name.to_owned())
}

/// The topic and the group to which a piece of state belongs.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cli::admin) struct Owner {
    pub(super) topic: Option<String>,
    pub(super) group: Option<String>,
}

impl Owner {
    pub(super) fn topic(name: impl fmt::Display) -> Self {
        Self { topic: Some(name.to_string()), group: None }
    }

    pub(super) fn group(id: impl fmt::Display) -> Self {
        Self { topic: None, group: Some(id.to_string()) }
    }

    /// Returns the option that excludes the owner, if its name suggests that it belongs to the provider.
    fn exclusion(&self) -> Option<String> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let is_providers = |name: &&String| {
            (name.starts_with("__") || name.contains("canary")) && name.chars().all(is_plain)
        };
        if let Some(topic) = self.topic.as_ref().filter(is_providers) {
            return Some(format!("--exclude-topic {topic}"));
        }
        self.group.as_ref().filter(is_providers).map(|group| format!("--exclude-group {group}"))
    }
}

/// One way in which the target differs from the source, or may differ.
#[derive(Debug)]
pub(in crate::cli::admin) struct Difference {
    pub(in crate::cli::admin) kind: Kind,
    pub(super) owner: Owner,
    pub(super) text: String,
}

impl Difference {
    pub(in crate::cli::admin) fn new(kind: Kind, text: String) -> Self {
        Self { kind, owner: Owner::default(), text }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.text)
    }
}

/// The differences that the user has not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::cli::admin) struct Unaccepted {
    /// Their kinds, separated by commas.
    pub(in crate::cli::admin) kinds: String,
    /// The options with which the command would succeed.
    pub(in crate::cli::admin) options: String,
    /// Whether the options only exclude what seems to be the provider's.
    pub(in crate::cli::admin) only_excludes: bool,
}

impl Exclusions {
    pub(super) fn contains(&self, owner: &Owner) -> bool {
        owner.topic.as_ref().is_some_and(|topic| self.topics.contains(topic))
            || owner.group.as_ref().is_some_and(|group| self.groups.contains(group))
    }

    /// Returns a line for the report, unless nothing is excluded.
    pub(in crate::cli::admin) fn note(&self) -> String {
        let topics = self.topics.iter().map(|name| format!("topic {name}"));
        let all: Vec<_> =
            topics.chain(self.groups.iter().map(|id| format!("group {id}"))).collect();
        if all.is_empty() {
            String::new()
        } else {
            format!("note: excluded {}\n", escape(&all.join(", ")))
        }
    }
}

impl Scope {
    pub(in crate::cli::admin) fn unaccepted(&self, all: &[Difference]) -> Option<Unaccepted> {
        let join = |kinds: BTreeSet<String>| Vec::from_iter(kinds).join(",");
        let mut kinds = BTreeSet::new();
        let mut to_accept = BTreeSet::new();
        let mut options = BTreeSet::new();
        for difference in all.iter().filter(|it| !self.accept.contains(&it.kind)) {
            kinds.insert(difference.kind.to_string());
            // Accepting the kind would also hide the writes of applications.
            match difference.owner.exclusion() {
                Some(option) => options.insert(option),
                None => to_accept.insert(difference.kind.to_string()),
            };
        }
        let only_excludes = to_accept.is_empty();
        if !only_excludes {
            options.insert(format!("--accept {}", join(to_accept)));
        }
        let options = Vec::from_iter(options).join(" ");
        (!kinds.is_empty()).then(|| Unaccepted { kinds: join(kinds), options, only_excludes })
    }
}
