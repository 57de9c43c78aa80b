//! Derives the configuration of each state machine from the broker configuration.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;

use crate::batch::{Compression, TimestampType};
use crate::config::{BrokerConfig, Durability};
use crate::group::{ConsumerConfig, GroupConfig};
use crate::metadata::{EffectiveTopicConfig, MetadataImageConfig, fallback_values};
use crate::partition::LogConfig;
use crate::store::{self, GrowthLimits, StoreConfig};
use crate::txn::TxnConfig;

/// The maximum size of a batch of background tombstones, in bytes.
pub(super) const TOMBSTONE_BATCH_BYTES: i32 = 16_384;

/// A log buffers the journal size divided by this value before writing to its segment: 256 KiB for
/// a 64 MiB journal.
const WRITE_BEHIND_PARTS: u64 = 256;
/// Journal bytes per file that a checkpoint may sync concurrently: 2,048 files for a 64 MiB
/// journal.
const JOURNAL_BYTES_PER_SYNCED_FILE: u64 = 32 << 10;

/// The default minimum batch size for a direct segment write, in bytes.
const DIRECT_WRITE_BYTES: u64 = 8 << 10;

fn ms(value: i32) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

pub(super) fn txn(config: &BrokerConfig) -> TxnConfig {
    let tombstones = TOMBSTONE_BATCH_BYTES.min(config.message_max_bytes);
    TxnConfig {
        partitions: config.transaction_state_log_num_partitions,
        max_timeout_ms: config.transaction_max_timeout_ms,
        id_expiration_ms: i64::from(config.transactional_id_expiration_ms),
        abort_sweep_ms: ms(config.transaction_abort_timed_out_transaction_cleanup_interval_ms),
        expiry_sweep_ms: ms(config.transaction_remove_expired_transaction_cleanup_interval_ms),
        two_phase_commit: config.transaction_two_phase_commit_enable,
        transaction_version: config.transaction_version,
        max_tombstone_batch_bytes: usize::try_from(tombstones).unwrap_or(0),
    }
}

pub(super) fn group(config: &BrokerConfig) -> GroupConfig {
    GroupConfig {
        partitions: config.offsets_topic_num_partitions,
        tombstone_batch_bytes_max: usize::try_from(TOMBSTONE_BATCH_BYTES).unwrap_or(0),
        offset_metadata_units_max: usize::try_from(config.offset_metadata_max_bytes).unwrap_or(0),
        offsets_retention_ms: config.offsets_retention_ms(),
        initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
        session_timeout_min_ms: config.group_min_session_timeout_ms,
        session_timeout_max_ms: config.group_max_session_timeout_ms,
        members_max: usize::try_from(config.group_max_size).unwrap_or(0),
        consumer: consumer(config),
        streams: ConsumerConfig {
            session_timeout_ms: config.group_streams_session_timeout_ms,
            heartbeat_interval_ms: config.group_streams_heartbeat_interval_ms,
            members_max: usize::try_from(config.group_streams_max_size).unwrap_or(0),
            assignment_interval_ms: config.group_streams_assignment_interval_ms,
            ..ConsumerConfig::default()
        },
        share: ConsumerConfig {
            session_timeout_ms: config.group_share_session_timeout_ms,
            heartbeat_interval_ms: config.group_share_heartbeat_interval_ms,
            members_max: usize::try_from(config.group_share_max_size).unwrap_or(0),
            assignment_interval_ms: config.group_share_assignment_interval_ms,
            ..ConsumerConfig::default()
        },
        entropy: config.entropy,
    }
}

fn consumer(config: &BrokerConfig) -> ConsumerConfig {
    ConsumerConfig {
        session_timeout_ms: config.group_consumer_session_timeout_ms,
        heartbeat_interval_ms: config.group_consumer_heartbeat_interval_ms,
        members_max: usize::try_from(config.group_consumer_max_size).unwrap_or(0),
        assignment_interval_ms: config.group_consumer_assignment_interval_ms,
        regex_refresh_interval_ms: config.group_consumer_regex_refresh_interval_ms,
        migration: config.group_consumer_migration_policy,
        assignors: config.group_consumer_assignors,
    }
}

pub(super) fn store(config: &BrokerConfig) -> StoreConfig {
    StoreConfig {
        durability: match config.verdict_durability {
            Durability::Fsync => store::Durability::Fsync,
            Durability::Os => store::Durability::Os,
        },
        journal_bytes: config.verdict_journal_bytes,
        index_interval_bytes: u32::try_from(config.log_index_interval_bytes).unwrap_or(0),
        cache_bytes: config.verdict_cache_bytes,
        checkpoint_interval_ms: config.verdict_checkpoint_interval_ms,
        write_behind_bytes: config.verdict_journal_bytes / WRITE_BEHIND_PARTS,
        sync_files_max: usize::try_from(
            config.verdict_journal_bytes / JOURNAL_BYTES_PER_SYNCED_FILE,
        )
        .unwrap_or(usize::MAX)
        .max(1),
        direct_write_bytes_min: direct_write_bytes_min(config),
        unread_bytes_min: config.verdict_sendfile_min_bytes,
        ..StoreConfig::default()
    }
}

/// Returns how far the journal and the cache may grow. An operator who has set a size may have planned
/// the disk or the memory for it.
pub(super) fn growth_limits(config: &BrokerConfig) -> GrowthLimits {
    let is_set = |name| config.given.contains(name);
    let is_default = config.verdict_journal_bytes == StoreConfig::default().journal_bytes
        && !is_set("verdict.journal.bytes");
    let may_grow = is_default || is_set("verdict.journal.max.bytes");
    let batch_bytes = config.socket_request_max_bytes.unsigned_abs().into();
    let request_bytes = Some(config.limits.request_bytes).filter(|bytes| *bytes != u64::MAX);
    GrowthLimits {
        journal_bytes: if may_grow { config.verdict_journal_max_bytes } else { 0 },
        cache_bytes: if is_set("verdict.cache.bytes") { 0 } else { config.verdict_journal_bytes },
        batch_bytes,
        request_bytes: request_bytes.map_or(0, |bytes| bytes.min(batch_bytes)),
    }
}

/// Returns the minimum batch size for a direct segment write.
///
/// With fsync, the store writes nothing directly. It needs a configured size only to recover a
/// corrupt journal of a release up to 0.3.0, which did.
pub(super) fn direct_write_bytes_min(config: &BrokerConfig) -> u64 {
    match (config.verdict_direct_write_bytes, config.verdict_durability) {
        (i64::MAX, _) | (..0, Durability::Fsync) => u64::MAX,
        (..0, Durability::Os) => DIRECT_WRITE_BYTES,
        (bytes, _) => bytes.unsigned_abs(),
    }
}

/// Returns the configs that were set explicitly or differ from their defaults.
fn static_configs(config: &BrokerConfig) -> BTreeMap<Arc<str>, Arc<str>> {
    let defaults = BrokerConfig::default();
    let mut configs: BTreeMap<Arc<str>, Arc<str>> = config
        .differing(&defaults)
        .into_iter()
        .map(|(name, value)| (Arc::from(name), Arc::from(value)))
        .collect();
    for name in &config.given {
        if let Some(value) = config.get(name) {
            configs.insert(Arc::from(*name), Arc::from(value));
        }
    }
    // A duration that is set to "" is not set, so that its other units apply.
    configs.retain(|name, value| !(value.is_empty() && name.ends_with(".ms")));
    // Any negative retention time means no limit, which a topic expresses as -1.
    if let Some(ms) = configs.get_mut("log.retention.ms") {
        *ms = Arc::from(config.effective_log_retention_ms().to_string());
    }
    configs
}

pub(super) fn meta(config: &BrokerConfig) -> MetadataImageConfig {
    let mut static_configs = static_configs(config);
    let others = config.given_others.iter();
    static_configs.extend(others.map(|(name, value)| (Arc::from(&**name), Arc::from(&**value))));
    MetadataImageConfig {
        node_id: config.node_id,
        advertised_host: Arc::from(config.advertised_host.as_str()),
        advertised_port: u16::try_from(config.advertised_port).unwrap_or(0),
        num_partitions: config.num_partitions,
        transaction_version: config.transaction_version,
        directory_id: 0,
        fallback_values: fallback_values(&static_configs),
        static_configs,
    }
}

/// Returns the effective log configuration of a topic.
pub(super) fn log_config(settings: &EffectiveTopicConfig, config: &BrokerConfig) -> LogConfig {
    LogConfig {
        max_message_bytes: settings.max_message_bytes,
        timestamp_type: if settings.log_append_time {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        },
        timestamp_before_max_ms: settings.timestamp_before_max_ms,
        timestamp_after_max_ms: settings.timestamp_after_max_ms,
        min_insync_replicas: settings.min_insync_replicas,
        verification_enabled: config.transaction_partition_verification_enable,
        producer_id_expiration_ms: i64::from(config.producer_id_expiration_ms),
        segment_bytes: u32::try_from(settings.segment_bytes).unwrap_or(u32::MAX),
        compacted: settings.compact,
        compression: Compression::of_topic(&settings.compression_type),
        compression_level: settings.compression_level,
        deleted: settings.delete,
        retention_ms: settings.retention_ms,
        retention_bytes: settings.retention_bytes,
        segment_ms: if settings.compact {
            settings.segment_ms.min(settings.max_compaction_lag_ms)
        } else {
            settings.segment_ms
        },
        delete_retention_ms: settings.delete_retention_ms,
        min_compaction_lag_ms: settings.min_compaction_lag_ms,
        max_compaction_lag_ms: settings.max_compaction_lag_ms,
        min_cleanable_dirty_ppm: settings.min_cleanable_dirty_ppm,
    }
}

/// Returns the maximum size of a log's segments, in bytes.
pub(super) fn segment_bytes(log: &LogConfig, config: &BrokerConfig) -> u32 {
    match config.segment_bytes_max {
        0 => log.segment_bytes,
        max_bytes => log.segment_bytes.min(max_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Assignors;

    #[test]
    fn store_config_is_derived_from_broker_config() {
        let config = BrokerConfig {
            verdict_durability: Durability::Os,
            verdict_journal_bytes: 1 << 20,
            log_index_interval_bytes: 123,
            verdict_cache_bytes: 456,
            verdict_direct_write_bytes: 321,
            verdict_sendfile_min_bytes: 654,
            verdict_checkpoint_interval_ms: 789,
            ..BrokerConfig::default()
        };
        let expected = StoreConfig {
            durability: store::Durability::Os,
            journal_bytes: 1 << 20,
            index_interval_bytes: 123,
            cache_bytes: 456,
            checkpoint_interval_ms: 789,
            write_behind_bytes: 4 << 10,
            sync_files_max: 32,
            direct_write_bytes_min: 321,
            unread_bytes_min: 654,
            ..StoreConfig::default()
        };
        assert_eq!(store(&config), expected);
        let tiny = BrokerConfig { verdict_journal_bytes: 1, ..config };
        assert_eq!(store(&tiny).sync_files_max, 1);
    }

    #[test]
    fn size_of_direct_writes_has_a_default_only_without_fsync() {
        use Durability::{Fsync, Os};
        for (bytes, durability, min) in [
            (-1, Fsync, u64::MAX),
            (-1, Os, 8 << 10),
            (0, Fsync, 0),
            (7, Os, 7),
            (i64::MAX, Os, u64::MAX),
        ] {
            let config = BrokerConfig {
                verdict_direct_write_bytes: bytes,
                verdict_durability: durability,
                ..BrokerConfig::default()
            };
            assert_eq!(direct_write_bytes_min(&config), min, "{bytes} {durability:?}");
        }
    }

    #[test]
    fn transaction_config_is_derived_from_broker_config() {
        let config = BrokerConfig {
            transaction_state_log_num_partitions: 3,
            transaction_max_timeout_ms: 4,
            transactional_id_expiration_ms: 5,
            transaction_abort_timed_out_transaction_cleanup_interval_ms: 6,
            transaction_remove_expired_transaction_cleanup_interval_ms: 7,
            transaction_two_phase_commit_enable: true,
            transaction_version: 1,
            message_max_bytes: 8,
            ..BrokerConfig::default()
        };
        let expected = TxnConfig {
            partitions: 3,
            max_timeout_ms: 4,
            id_expiration_ms: 5,
            abort_sweep_ms: 6,
            expiry_sweep_ms: 7,
            two_phase_commit: true,
            transaction_version: 1,
            max_tombstone_batch_bytes: 8,
        };
        assert_eq!(txn(&config), expected);
    }

    #[test]
    fn group_config_is_derived_from_broker_config() {
        let config = BrokerConfig {
            offsets_topic_num_partitions: 3,
            offset_metadata_max_bytes: 4,
            group_initial_rebalance_delay_ms: 5,
            group_min_session_timeout_ms: 6,
            group_max_session_timeout_ms: 7,
            group_max_size: 8,
            group_consumer_session_timeout_ms: 9,
            group_consumer_heartbeat_interval_ms: 10,
            group_consumer_max_size: 11,
            group_consumer_assignment_interval_ms: 12,
            group_consumer_assignors: Assignors::Range,
            group_consumer_regex_refresh_interval_ms: 13,
            entropy: 14,
            ..BrokerConfig::default()
        };
        let configs = group(&config);
        let numbers = (configs.partitions, configs.offset_metadata_units_max, configs.members_max);
        assert_eq!((numbers, configs.entropy), ((3, 4, 8), 14));
        let times = [
            configs.initial_rebalance_delay_ms,
            configs.session_timeout_min_ms,
            configs.session_timeout_max_ms,
            configs.consumer.session_timeout_ms,
            configs.consumer.heartbeat_interval_ms,
        ];
        assert_eq!((times, configs.consumer.members_max), ([5, 6, 7, 9, 10], 11));
        assert_eq!(configs.offsets_retention_ms, config.offsets_retention_ms());
        assert_eq!(configs.consumer.assignment_interval_ms, 12);
        assert_eq!(configs.consumer.assignors, Assignors::Range);
        assert_eq!(configs.consumer.regex_refresh_interval_ms, 13);
    }

    #[test]
    fn static_configs_omit_unset_defaults() {
        assert!(static_configs(&BrokerConfig::default()).is_empty());
        let config = BrokerConfig { log_roll_hours: 1, ..BrokerConfig::default() };
        let configs = static_configs(&config);
        assert_eq!(configs.get("log.roll.hours").map(|hours| &**hours), Some("1"));
        assert_eq!(configs.len(), 1);
    }

    #[test]
    fn static_configs_include_explicitly_set_default() {
        let mut config = BrokerConfig::default();
        config.set("num.partitions", "1").unwrap();
        let configs = static_configs(&config);
        assert_eq!(configs.get("num.partitions").map(|one| &**one), Some("1"));
        assert_eq!(configs.len(), 1);
    }
}
