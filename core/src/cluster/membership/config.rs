//! The membership configuration, derived from the broker configuration.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::BrokerRegistration;
use crate::cluster::logs::size_policy::SizePolicy;
use crate::cluster::metadata::entry::{BrokerProperties, FORMAT};
use crate::cluster::metadata::snapshot;
use crate::config::BrokerConfig;

/// The configuration of the membership state machine.
#[derive(Clone, Debug)]
pub(crate) struct MembershipConfig {
    /// The producer ids to leave unused before the next block.
    pub(super) skipped_producer_ids: i64,
    /// This broker's id and endpoints.
    pub(super) member: BrokerRegistration,
    pub(super) properties: BrokerProperties,
    /// The names of the locks that this process holds for as long as it runs.
    pub(super) locks: Vec<String>,
    pub(super) has_journal_bucket: bool,
    /// Whether the broker leaves out the moves that only balance the cluster.
    pub(super) keeps_partitions: bool,
    /// The lease duration. A broker that writes nothing for this long may be sealed.
    pub(super) lease_ms: u64,
    /// The [short lease](super::lease), which is at most `lease_ms`.
    pub(super) short_lease_ms: u64,
    /// The minimum interval between two journal objects.
    pub(super) linger_ms: u64,
    /// The interval of polling for metadata objects that no ping has announced.
    pub(super) poll_ms: u64,
    /// The interval of checking the logs for data to compact or delete.
    pub(super) log_check_interval_ms: u64,
    /// The maximum number of logs whose segments are rewritten at the same time.
    pub(super) rewrites_max: usize,
    /// The shortest interval between two metadata snapshots, in objects.
    pub(super) snapshot_interval: u64,
    pub(super) policy: SizePolicy,
    /// The part of the cache on disk that downloaded blocks may take.
    pub(super) download_cache_bytes: u64,
    /// 128 random bits that differ between runs of the broker.
    pub(super) entropy: u128,
    /// The initial metadata records of a new cluster.
    pub(super) bootstrap_records: Vec<Bytes>,
}

impl MembershipConfig {
    pub(crate) fn new(
        config: &BrokerConfig,
        bootstrap_records: Vec<Bytes>,
        locks: Vec<String>,
    ) -> Self {
        let lease_ms = config.verdict_lease_ms;
        let journal_bucket = config.given_others.get("verdict.bucket.journal");
        Self {
            member: BrokerRegistration {
                id: config.node_id,
                host: config.advertised_host.clone(),
                port: config.advertised_port,
                listeners: config.advertised_listeners.clone(),
            },
            properties: BrokerProperties {
                format_max: FORMAT,
                lease_ms: Some(lease_ms),
                rack: config.rack().map(Into::into),
            },
            locks,
            has_journal_bucket: journal_bucket.is_some_and(|url| !url.is_empty()),
            keeps_partitions: config.keeps_partitions,
            skipped_producer_ids: config.skipped_producer_ids(),
            lease_ms,
            short_lease_ms: config.short_lease_ms(),
            linger_ms: config.verdict_bucket_linger_ms,
            poll_ms: config.verdict_bucket_poll_ms,
            log_check_interval_ms: log_check_interval_ms(config),
            rewrites_max: config.cleaner_threads(),
            snapshot_interval: match config.metadata_snapshot_interval {
                0 => snapshot::INTERVAL,
                objects => objects,
            },
            policy: SizePolicy {
                has_protections: config.has_protections(),
                checkpoint_bytes: config.verdict_journal_bytes,
                map_bytes_max: config.log_cleaner_enable.then(|| config.cleaner_map_bytes()),
                segment_bytes_max: match config.segment_bytes_max {
                    0 => u64::MAX,
                    bytes => bytes.into(),
                },
                producer_id_expiration_ms: config.producer_id_expiration_ms.into(),
                now_ms: 0,
            },
            download_cache_bytes: config.verdict_bucket_cache_bytes / 2,
            entropy: config.entropy,
            bootstrap_records,
        }
    }

    pub(super) fn published_short_lease_ms(&self) -> Option<u32> {
        let ms = u32::try_from(self.short_lease_ms).expect("the property has an upper limit");
        (self.short_lease_ms < self.lease_ms).then_some(ms)
    }

    /// Updates every field that derives from a dynamic property.
    pub(super) fn apply_dynamic(&mut self, config: &BrokerConfig) {
        self.log_check_interval_ms = log_check_interval_ms(config);
        self.rewrites_max = config.cleaner_threads();
        self.policy.map_bytes_max = config.log_cleaner_enable.then(|| config.cleaner_map_bytes());
        self.policy.producer_id_expiration_ms = config.producer_id_expiration_ms.into();
    }
}

fn log_check_interval_ms(config: &BrokerConfig) -> u64 {
    let lease_ms = config.verdict_lease_ms;
    config.log_cleaner_backoff_ms.unsigned_abs().clamp(lease_ms / 6, lease_ms * 10)
}
