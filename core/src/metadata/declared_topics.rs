//! The topics that a broker creates at startup (`verdict.create.topics`).

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::create::{check_configs, unify_collision_chars};
use super::{MetadataError, PARTITIONS_PER_REQUEST_MAX, TopicSpec, check_topic_name};
use crate::types::{METADATA_TOPIC, TopicName};

/// A valid list of topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeclaredTopics(pub(crate) Vec<TopicSpec>);

/// An entry of the list that is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid entry {entry:?}: {problem}")]
#[non_exhaustive]
pub struct InvalidDeclaration {
    entry: String,
    problem: Problem,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Rejected(#[from] MetadataError),
    #[error("the only options are --config KEY=VALUE and --if-not-exists")]
    Option,
    #[error("the {name} must be a number from 1 to {max}")]
    Count { name: &'static str, max: usize },
    #[error("an earlier entry declares {0}")]
    Duplicate(String),
    #[error("a cleanup policy with a comma needs a semicolon after each entry")]
    SplitPolicy,
}

/// The limit bounds the size of a partition record.
const REPLICAS_MAX: usize = 1_000;

impl DeclaredTopics {
    /// The name of the property.
    pub const PROPERTY: &'static str = "verdict.create.topics";

    /// Parses entries of the form `NAME[:PARTITIONS[:REPLICAS[:POLICY or KEY=VALUE]...]]`. Commas or line
    /// breaks separate them, unless the text has a semicolon. Options of `kafka-topics.sh` may follow an entry.
    ///
    /// # Errors
    /// Returns the first entry that no broker could create.
    pub fn parse(text: &str) -> Result<Self, InvalidDeclaration> {
        let separators: &[char] = if text.contains(';') { &[';'] } else { &[',', '\n'] };
        let mut topics = Vec::new();
        for entry in text.split(separators).map(str::trim).filter(|entry| !entry.is_empty()) {
            let parsed = parse_entry(entry, &topics);
            topics.extend(
                parsed
                    .map_err(|problem| InvalidDeclaration { entry: entry.to_string(), problem })?,
            );
        }
        Ok(Self(topics))
    }
}

/// Returns `None` for a topic that exists without this entry. The image wurstmeister/kafka accepts those,
/// and passes each entry through a shell to `kafka-topics.sh`.
fn parse_entry(entry: &str, earlier: &[TopicSpec]) -> Result<Option<TopicSpec>, Problem> {
    let unquoted = entry.replace(['"', '\''], "");
    let mut options = unquoted.split(" --").map(str::trim);
    let entry = options.next().unwrap_or_default();
    let mut fields = entry.split(':').map(str::trim);
    let name = fields.next().unwrap_or_default();
    check_topic_name(name)?;
    if name == METADATA_TOPIC || TopicName::from(name).is_internal() {
        tracing::warn!(
            entry,
            "ignored a declared topic; the broker creates its internal topics itself"
        );
        return Ok(None);
    }
    if earlier.iter().any(|other| other.name == name) {
        tracing::warn!(entry, "ignored a declared topic, because an earlier entry has its name");
        return Ok(None);
    }
    let follows_config = earlier.last().is_some_and(|topic| !topic.configs.is_empty());
    if follows_config
        && ["compact", "delete"].contains(&name)
        && !entry[name.len()..].starts_with(':')
    {
        return Err(Problem::SplitPolicy);
    }
    let collides =
        |other: &&TopicSpec| unify_collision_chars(&other.name).eq(unify_collision_chars(name));
    if let Some(other) = earlier.iter().find(collides) {
        return Err(Problem::Duplicate(other.name.clone()));
    }
    let mut topic = TopicSpec::named(name);
    topic.partitions =
        parse_count(fields.next(), "number of partitions", PARTITIONS_PER_REQUEST_MAX)?.into();
    topic.replication_factor = parse_count(fields.next(), "replication factor", REPLICAS_MAX)?;
    for field in fields.filter(|field| !field.is_empty()) {
        let (key, value) = field.split_once('=').unwrap_or(("cleanup.policy", field));
        topic.configs.push((key.trim().into(), Some(value.trim().into())));
    }
    for option in options.filter(|option| *option != "if-not-exists") {
        let Some(("config", config)) = option.split_once(['=', ' ']) else {
            return Err(Problem::Option);
        };
        let (key, value) = config.split_once('=').ok_or(Problem::Option)?;
        topic.configs.retain(|(earlier, _)| earlier != key.trim());
        topic.configs.push((key.trim().into(), Some(value.trim().into())));
    }
    check_configs(&topic.configs)?;
    Ok(Some(topic))
}

/// Returns -1, which selects the broker's default, for a field that is missing or empty.
fn parse_count(field: Option<&str>, name: &'static str, max: usize) -> Result<i16, Problem> {
    let Some(field) = field.filter(|field| !field.is_empty()) else { return Ok(-1) };
    let is_in_range = |count: &i16| usize::try_from(*count).is_ok_and(|it| (1..=max).contains(&it));
    field.parse().ok().filter(is_in_range).ok_or(Problem::Count { name, max })
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn parsed(text: &str) -> Vec<String> {
        let show = |it: &TopicSpec| {
            let configs =
                it.configs.iter().map(|(key, value)| format!(" {key}={}", value.as_ref().unwrap()));
            format!(
                "{} {} {}{}",
                it.name,
                it.partitions,
                it.replication_factor,
                configs.collect::<String>()
            )
        };
        DeclaredTopics::parse(text).unwrap().0.iter().map(show).collect()
    }

    #[test]
    fn missing_fields_select_the_defaults() {
        assert_eq!(
            parsed(" a, b:6,\nc::3\nd:1:1:compact,"),
            ["a -1 -1", "b 6 -1", "c -1 3", "d 1 1 cleanup.policy=compact"]
        );
    }

    #[test]
    fn semicolons_allow_commas_in_values() {
        assert_eq!(
            parsed("a:::compact,delete:retention.ms=5;"),
            ["a -1 -1 cleanup.policy=compact,delete retention.ms=5"]
        );
    }

    #[test]
    fn options_of_the_topic_tool_and_quotes_are_accepted() {
        assert_eq!(
            parsed(
                "a:2:1:compact --config=segment.ms=5,b:1:1 --if-not-exists --config 'retention.ms=6'"
            ),
            ["a 2 1 cleanup.policy=compact segment.ms=5", "b 1 1 retention.ms=6"]
        );
    }

    #[test]
    fn internal_and_repeated_topics_are_skipped() {
        assert_eq!(parsed("a:1:1,__consumer_offsets:50:1,a:2:1"), ["a 1 1"]);
    }

    #[test]
    fn invalid_entry_is_named_with_its_problem() {
        for (text, expected) in [
            ("a,b!", "\"b!\""),
            ("a:0", "number of partitions"),
            ("a:10001", "number of partitions"),
            ("a:1:x", "replication factor"),
            ("a:1:1:shred", "cleanup.policy"),
            ("a:1:1:retension.ms=1", "retension.ms"),
            ("a:1:1:compact,delete", "semicolon"),
            ("a.b,a_b", "declares a.b"),
            ("a:1:1 --force", "--config KEY=VALUE"),
        ] {
            let error = DeclaredTopics::parse(text).expect_err(text).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
