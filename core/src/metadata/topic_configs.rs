//! Topic config definitions, with Kafka 4.4.0's names, types, bounds, defaults and broker synonyms
//! (`LogConfig`, `ServerTopicConfigSynonyms`).

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use super::MetadataError;
use crate::codec::parts_per_million;

/// The type and valid values of a topic config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TopicConfigType {
    /// `true` or `false`.
    Bool,
    /// An integer in an inclusive range.
    Int(i64, i64),
    /// One of the given strings, or any string if none are given.
    Word(&'static [&'static str]),
    /// A comma-separated list of the given strings. May be empty.
    Words(&'static [&'static str]),
    /// A decimal between 0 and 1.
    Ratio,
    /// A list of `partition:broker` pairs (`0:1,2:3`), `*`, or empty.
    Throttle,
}

/// The definition of a topic config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TopicConfigDef {
    /// The config name.
    pub name: &'static str,
    /// The type and valid values.
    pub kind: TopicConfigType,
    /// The default value.
    pub default: &'static str,
    /// The broker config that applies if the topic has no override.
    pub broker_synonym: Option<&'static str>,
    /// The description.
    pub doc: &'static str,
}

const INT_MAX: i64 = i32::MAX as i64;
const LONG_MAX: i64 = i64::MAX;
const FOREVER: &str = "9223372036854775807";
const WEEK_MS: &str = "604800000";
const POLICIES: &[&str] = &["compact", "delete"];
const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const TIMESTAMPS: &[&str] = &["CreateTime", "LogAppendTime"];

use TopicConfigType::{Bool, Int, Ratio, Throttle, Word, Words};

const fn row(
    name: &'static str,
    kind: TopicConfigType,
    default: &'static str,
    synonym: &'static str,
    doc: &'static str,
) -> TopicConfigDef {
    let broker_synonym = if synonym.is_empty() { None } else { Some(synonym) };
    TopicConfigDef { name, kind, default, broker_synonym, doc }
}

/// All topic configs, sorted by name.
#[rustfmt::skip] // keep one row per line
pub const TOPIC_CONFIGS: &[TopicConfigDef] = &[
    row("cleanup.policy", Words(POLICIES), "delete", "log.cleanup.policy", "Whether old records are deleted, compacted, both or neither."),
    row("compression.gzip.level", Int(-1, 9), "-1", "compression.gzip.level", "The compression level if compression.type is gzip."),
    row("compression.lz4.level", Int(1, 17), "9", "compression.lz4.level", "The compression level if compression.type is lz4. The LZ4 library that Verdict uses has only one level."),
    row("compression.type", Word(CODECS), "producer", "compression.type", "Compression codec for stored batches. producer keeps the codec that the producer used."),
    row("compression.zstd.level", Int(-131_072, 22), "3", "compression.zstd.level", "The compression level if compression.type is zstd."),
    row("delete.retention.ms", Int(0, LONG_MAX), "86400000", "log.cleaner.delete.retention.ms", "Retention time of tombstones in a compacted topic, in ms."),
    row("errors.deadletterqueue.group.enable", Bool, "false", "", "Whether share groups may use this topic as a dead-letter queue."),
    row("file.delete.delay.ms", Int(0, LONG_MAX), "60000", "log.segment.delete.delay.ms", "Delay before the files of a deleted segment are removed, in ms."),
    row("flush.messages", Int(1, LONG_MAX), FOREVER, "log.flush.interval.messages", "Number of records between forced fsyncs of the log."),
    row("flush.ms", Int(0, LONG_MAX), FOREVER, "log.flush.interval.ms", "Time between forced fsyncs of the log, in ms."),
    row("follower.replication.throttled.replicas", Throttle, "", "", "The replicas whose replication is throttled on the follower side."),
    row("index.interval.bytes", Int(0, INT_MAX), "4096", "log.index.interval.bytes", "Bytes of records between two index entries."),
    row("leader.replication.throttled.replicas", Throttle, "", "", "The replicas whose replication is throttled on the leader side."),
    row("local.retention.bytes", Int(-2, LONG_MAX), "-2", "log.local.retention.bytes", "Size of a tiered log that is retained locally, in bytes. -2 uses retention.bytes."),
    row("local.retention.ms", Int(-2, LONG_MAX), "-2", "log.local.retention.ms", "Local retention time of a tiered log, in ms. -2 uses retention.ms."),
    row("max.compaction.lag.ms", Int(1, LONG_MAX), FOREVER, "log.cleaner.max.compaction.lag.ms", "Maximum time before a record becomes eligible for compaction, in ms."),
    row("max.decompressed.message.bytes", Int(1, 2_147_483_639), "134217728", "max.decompressed.message.bytes", "Maximum decompressed size of a record in a compressed batch, in bytes."),
    row("max.message.bytes", Int(0, INT_MAX), "1048588", "message.max.bytes", "Maximum size of a record batch, in bytes."),
    row("message.timestamp.after.max.ms", Int(0, LONG_MAX), "3600000", "log.message.timestamp.after.max.ms", "Maximum time by which a record's timestamp may be later than the broker's clock, in ms."),
    row("message.timestamp.before.max.ms", Int(0, LONG_MAX), FOREVER, "log.message.timestamp.before.max.ms", "Maximum time by which a record's timestamp may be earlier than the broker's clock, in ms."),
    row("message.timestamp.type", Word(TIMESTAMPS), "CreateTime", "log.message.timestamp.type", "Whether records carry the producer's timestamp or the broker's append time."),
    row("min.cleanable.dirty.ratio", Ratio, "0.5", "log.cleaner.min.cleanable.ratio", "Minimum fraction of a log that must be uncompacted before the log is compacted."),
    row("min.compaction.lag.ms", Int(0, LONG_MAX), "0", "log.cleaner.min.compaction.lag.ms", "Minimum time that a record remains uncompacted, in ms."),
    row("min.insync.replicas", Int(1, INT_MAX), "1", "min.insync.replicas", "Minimum number of replicas that must have a record before a write with acks=all succeeds."),
    row("preallocate", Bool, "false", "log.preallocate", "Whether segment files are preallocated at their full size."),
    row("remote.copy.lag.bytes", Int(-1, LONG_MAX), "-1", "log.remote.copy.lag.bytes", "Bytes of newer data that must follow a segment before it is copied to remote storage."),
    row("remote.copy.lag.ms", Int(-1, LONG_MAX), "0", "log.remote.copy.lag.ms", "Age at which a segment may be copied to remote storage, in ms."),
    row("remote.log.copy.disable", Bool, "false", "", "Whether copying segments to remote storage is disabled."),
    row("remote.log.delete.on.disable", Bool, "false", "", "Whether remote data is deleted when tiered storage is disabled."),
    row("remote.storage.enable", Bool, "false", "", "Whether tiered storage is enabled."),
    row("retention.bytes", Int(i64::MIN, LONG_MAX), "-1", "log.retention.bytes", "Partition size above which the oldest segments may be deleted, in bytes, or -1 for no limit."),
    row("retention.ms", Int(-1, LONG_MAX), WEEK_MS, "log.retention.ms", "Retention time of records, in ms, or -1 for no limit."),
    row("segment.bytes", Int(1_048_576, INT_MAX), "1073741824", "log.segment.bytes", "Size at which a segment is rolled, in bytes. In a bucket, at most half of verdict.journal.bytes."),
    row("segment.index.bytes", Int(4, INT_MAX), "10485760", "log.index.size.max.bytes", "Maximum size of an index, in bytes. A segment is rolled when its index is full."),
    row("segment.jitter.ms", Int(0, LONG_MAX), "0", "log.roll.jitter.ms", "Maximum random jitter subtracted from segment.ms, in ms."),
    row("segment.ms", Int(1, LONG_MAX), WEEK_MS, "log.roll.ms", "Age at which a segment is rolled, in ms."),
    row("unclean.leader.election.enable", Bool, "false", "unclean.leader.election.enable", "Whether a replica that lacks acknowledged records may be elected leader."),
];

/// Topic configs that are validated, stored and reported but have no effect, sorted by name. Their
/// feature is not implemented or does not apply to a single node.
pub const UNIMPLEMENTED_TOPIC_CONFIGS: &[&str] = &[
    "compression.lz4.level",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "max.decompressed.message.bytes",
    "min.insync.replicas",
    "preallocate",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "segment.index.bytes",
    "segment.jitter.ms",
    "unclean.leader.election.enable",
];

/// Overrides `segment.bytes` and may be below its minimum, for tests that need many segments. Kafka
/// does not document it.
pub(super) const INTERNAL_SEGMENT_BYTES: TopicConfigDef = row(
    "internal.segment.bytes",
    Int(1, INT_MAX),
    "",
    "",
    "Size at which a segment is rolled, in bytes. For tests only.",
);

/// Kafka does not have this config, so it is reported only for the topics that set it.
pub(super) const LEADER_RACK: TopicConfigDef = row(
    "verdict.leader.rack",
    Word(&[]),
    "",
    "",
    "The rack whose brokers lead the partitions of this topic, if it has a live broker.",
);

/// Like [`LEADER_RACK`]. The broker's default has the same name.
pub(super) const DELETION_PROTECTION: TopicConfigDef = row(
    "verdict.deletion.protection",
    Bool,
    "false",
    "",
    "Whether the broker rejects deleting this topic or its records, and shortening its retention.",
);

/// Looks up a topic config by name.
#[must_use]
pub fn topic_config(name: &str) -> Option<&'static TopicConfigDef> {
    if name == INTERNAL_SEGMENT_BYTES.name {
        return Some(&INTERNAL_SEGMENT_BYTES);
    }
    if name == DELETION_PROTECTION.name {
        return Some(&DELETION_PROTECTION);
    }
    if name == LEADER_RACK.name {
        return Some(&LEADER_RACK);
    }
    TOPIC_CONFIGS.binary_search_by_key(&name, |config| config.name).ok().map(|i| &TOPIC_CONFIGS[i])
}

/// Looks up a topic config at compile time. An unknown name is a compile error.
const fn const_topic_config(name: &str) -> &'static TopicConfigDef {
    let mut at = 0;
    while at < TOPIC_CONFIGS.len() {
        if const_bytes_eq(TOPIC_CONFIGS[at].name.as_bytes(), name.as_bytes()) {
            return &TOPIC_CONFIGS[at];
        }
        at += 1;
    }
    panic!("unknown topic config name")
}

const fn const_bytes_eq(one: &[u8], other: &[u8]) -> bool {
    let mut at = 0;
    while at < one.len() && at < other.len() && one[at] == other[at] {
        at += 1;
    }
    at == one.len() && at == other.len()
}

impl TopicConfigDef {
    /// Returns whether the value is a list, which supports APPEND and SUBTRACT.
    #[must_use]
    pub(crate) const fn is_list(&self) -> bool {
        matches!(self.kind, Words(_) | Throttle)
    }

    /// Returns a human-readable description of the valid values.
    #[must_use]
    pub fn values(&self) -> String {
        match self.kind {
            Bool => String::from("true, false"),
            Int(min, LONG_MAX) if min == i64::MIN => String::from("a number"),
            Int(min, LONG_MAX) => format!("at least {min}"),
            Int(min, max) => format!("{min} to {max}"),
            Word([]) => String::from("any string"),
            Word(words) => words.join(", "),
            Words(words) => format!("list of {}", words.join(", ")),
            Ratio => String::from("0 to 1"),
            Throttle => String::from("list of partition:broker, or *"),
        }
    }

    /// Returns the `ConfigDef.Type` id that DescribeConfigs reports.
    #[must_use]
    pub const fn type_id(&self) -> i8 {
        match self.kind {
            Bool => 1,
            Word(_) => 2,
            Int(_, max) if max <= INT_MAX => 3,
            Int(..) => 5,
            Ratio => 6,
            Words(_) | Throttle => 7,
        }
    }

    /// Validates a value as Kafka does, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// Returns [`MetadataError::Config`] if the value has the wrong type or is out of range.
    pub fn check(&self, value: &str) -> Result<(), MetadataError> {
        let value = value.trim();
        let Some(wrong) = self.validation_error(value) else { return Ok(()) };
        let message = format!("Invalid value {value} for configuration {}: {wrong}", self.name);
        Err(MetadataError::Config(message.into()))
    }

    /// Returns Kafka's error message if the value is invalid.
    fn validation_error(&self, value: &str) -> Option<String> {
        let wrong = |is_valid: bool, reason: &str| (!is_valid).then(|| String::from(reason));
        match self.kind {
            Bool => {
                let is_valid =
                    value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false");
                wrong(is_valid, "Expected value to be either true or false")
            }
            Int(min, max) => match value.parse::<i64>() {
                Err(_) if max <= INT_MAX => wrong(false, "Not a number of type INT"),
                Err(_) => wrong(false, "Not a number of type LONG"),
                // 0 is not a valid gzip level. This is the only range with a gap.
                Ok(0) if self.name == "compression.gzip.level" => {
                    wrong(false, "Value must be between 1 and 9 or equal to -1")
                }
                Ok(number) if number < min => Some(format!("Value must be at least {min}")),
                Ok(number) if number > max => Some(format!("Value must be no more than {max}")),
                Ok(_) => None,
            },
            Word([]) => None,
            Word(words) => (!words.contains(&value)).then(|| one_of(words)),
            Words(words) => {
                (!value.is_empty() && !words_are_in(value, words)).then(|| one_of(words))
            }
            Ratio => wrong(parts_per_million(value).is_some(), "Value must be between 0 and 1"),
            Throttle => {
                let is_valid = value.is_empty() || value == "*" || value.split(',').all(is_pair);
                wrong(
                    is_valid,
                    "must be the literal '*' or a list of replicas in the form \
                             [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                )
            }
        }
    }
}

fn one_of(words: &[&str]) -> String {
    format!("String must be one of: {}", words.join(", "))
}

/// Returns whether every item of the list is one of `words`. Duplicates are allowed.
fn words_are_in(value: &str, words: &[&str]) -> bool {
    value.split(',').all(|word| words.contains(&word.trim()))
}

fn is_pair(text: &str) -> bool {
    let numbers = |part: &str| part.trim().parse::<u32>().is_ok();
    text.split_once(':').is_some_and(|(left, right)| numbers(left) && numbers(right))
}

pub(super) fn invalid(name: &str, reason: &'static str) -> MetadataError {
    MetadataError::InvalidConfig { name: Arc::from(name), reason }
}

/// A topic's effective config in typed form. Times are in ms and sizes in bytes. As in Kafka, -1
/// means unlimited for some fields.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EffectiveTopicConfig {
    /// Whether `cleanup.policy` includes `compact`.
    pub compact: bool,
    /// Whether `cleanup.policy` includes `delete`.
    pub delete: bool,
    /// `compression.type`.
    pub compression_type: Arc<str>,
    /// `compression.gzip.level` or `compression.zstd.level`, if `compression.type` is that codec.
    /// `None` selects the codec's default.
    pub compression_level: Option<i32>,
    /// `retention.ms`.
    pub retention_ms: i64,
    /// `retention.bytes`.
    pub retention_bytes: i64,
    /// `segment.bytes`.
    pub segment_bytes: i32,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `max.message.bytes`.
    pub max_message_bytes: i32,
    /// `max.decompressed.message.bytes`.
    pub max_decompressed_message_bytes: i32,
    /// Whether `message.timestamp.type` is `LogAppendTime`.
    pub log_append_time: bool,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: i64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: i32,
    /// `min.cleanable.dirty.ratio` in parts per million.
    pub min_cleanable_dirty_ppm: u32,
}

impl EffectiveTopicConfig {
    /// Builds the typed config. `value_of` returns the validated text of a config, or `None` if it
    /// is not set.
    pub(super) fn read<'a>(value_of: impl Fn(&TopicConfigDef) -> Option<&'a str>) -> Self {
        let text = |config: &'static TopicConfigDef| -> &'a str {
            let given = value_of(config).filter(|value| config.check(value).is_ok());
            given.unwrap_or(config.default).trim()
        };
        // Do not check the bounds again. They were checked when the value was set, and a broker
        // config may be below the minimum of its topic config.
        let long = |config: &'static TopicConfigDef| -> i64 {
            let given = value_of(config).and_then(|value| value.trim().parse().ok());
            given.or_else(|| config.default.parse().ok()).unwrap_or_default()
        };
        // The table's bounds fit in an `i32`, so nothing is truncated.
        let int = |config| i32::try_from(long(config)).unwrap_or(i32::MAX);
        let policies = text(const { const_topic_config("cleanup.policy") });
        let has_policy = |name: &str| policies.split(',').any(|policy| policy.trim() == name);
        let codec = text(const { const_topic_config("compression.type") });
        let compression_level = match codec {
            "gzip" => text(const { const_topic_config("compression.gzip.level") })
                .parse()
                .ok()
                .filter(|level| *level > 0),
            "zstd" => text(const { const_topic_config("compression.zstd.level") }).parse().ok(),
            _ => None,
        };
        Self {
            compact: has_policy("compact"),
            delete: has_policy("delete"),
            compression_type: Arc::from(codec),
            compression_level,
            retention_ms: long(const { const_topic_config("retention.ms") }),
            retention_bytes: long(const { const_topic_config("retention.bytes") }),
            segment_bytes: match value_of(&INTERNAL_SEGMENT_BYTES) {
                Some(_) => int(&INTERNAL_SEGMENT_BYTES),
                None => int(const { const_topic_config("segment.bytes") }),
            },
            segment_ms: long(const { const_topic_config("segment.ms") }),
            max_message_bytes: int(const { const_topic_config("max.message.bytes") }),
            max_decompressed_message_bytes: int(const {
                const_topic_config("max.decompressed.message.bytes")
            }),
            log_append_time: text(const { const_topic_config("message.timestamp.type") })
                == "LogAppendTime",
            timestamp_before_max_ms: long(
                const { const_topic_config("message.timestamp.before.max.ms") },
            ),
            timestamp_after_max_ms: long(
                const { const_topic_config("message.timestamp.after.max.ms") },
            ),
            min_insync_replicas: int(const { const_topic_config("min.insync.replicas") }),
            delete_retention_ms: long(const { const_topic_config("delete.retention.ms") }),
            min_compaction_lag_ms: long(const { const_topic_config("min.compaction.lag.ms") }),
            max_compaction_lag_ms: long(const { const_topic_config("max.compaction.lag.ms") }),
            file_delete_delay_ms: long(const { const_topic_config("file.delete.delay.ms") }),
            index_interval_bytes: int(const { const_topic_config("index.interval.bytes") }),
            min_cleanable_dirty_ppm: parts_per_million(text(
                const { const_topic_config("min.cleanable.dirty.ratio") },
            ))
            .unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_sorted_and_every_default_is_valid() {
        assert!(TOPIC_CONFIGS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for config in TOPIC_CONFIGS {
            assert_eq!(config.check(config.default), Ok(()), "{}", config.name);
        }
    }

    #[test]
    fn values_are_validated_like_kafka() {
        let table = [
            ("retention.ms", "-1", true),
            ("retention.ms", "-2", false),
            ("retention.ms", " 5 ", true),
            ("retention.ms", "1.5", false),
            ("segment.bytes", "1048575", false),
            ("segment.bytes", "2147483648", false),
            ("max.message.bytes", "0", true),
            ("cleanup.policy", "compact,delete", true),
            ("cleanup.policy", "compact, delete", true),
            ("cleanup.policy", "", true),
            ("cleanup.policy", "compact,compact", true),
            ("cleanup.policy", "compact,", false),
            ("cleanup.policy", "keep", false),
            ("compression.type", "zstd", true),
            ("compression.type", "none", false),
            ("compression.gzip.level", "0", false),
            ("message.timestamp.type", "LogAppendTime", true),
            ("message.timestamp.type", "logappendtime", false),
            ("preallocate", "TRUE", true),
            ("preallocate", "yes", false),
            ("min.cleanable.dirty.ratio", "0.25", true),
            ("min.cleanable.dirty.ratio", "1", true),
            ("min.cleanable.dirty.ratio", "1.0000001", false),
            ("min.cleanable.dirty.ratio", ".", false),
            ("min.cleanable.dirty.ratio", "-0.1", false),
            ("leader.replication.throttled.replicas", "0:1,2:3", true),
            ("leader.replication.throttled.replicas", "0", false),
        ];
        for (name, value, valid) in table {
            let config = topic_config(name).unwrap();
            assert_eq!(config.check(value).is_ok(), valid, "{name}={value}");
        }
    }

    #[test]
    fn unknown_config_name_is_not_found() {
        assert_eq!(topic_config("retention.weeks"), None);
    }
}
