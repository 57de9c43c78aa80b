//! What a member has to know to join, out of the broker's settings.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::Contact;
use crate::cluster::logs::rules::Rules;
use crate::config::BrokerConfig;

/// A member's settings.
#[derive(Clone, Debug)]
pub(crate) struct MembershipConfig {
    /// Itself.
    pub(super) member: Contact,
    /// Whoever writes nothing for so long may be sealed.
    pub(super) lease_ms: u64,
    /// Least time between two objects of its journal.
    pub(super) linger_ms: u64,
    /// How often is looked for news of the metadata that nobody has told of.
    pub(super) poll_ms: u64,
    /// How often its logs are looked at for what is to be compacted or deleted.
    pub(super) upkeep_ms: u64,
    pub(super) rules: Rules,
    /// 128 bits that differ in each life.
    pub(super) entropy: u128,
    /// The records that a new cluster begins with.
    pub(super) founding: Vec<Bytes>,
}

impl MembershipConfig {
    pub(crate) fn new(config: &BrokerConfig, founding: Vec<Bytes>) -> Self {
        let lease_ms = config.verdict_lease_ms;
        let map_bytes =
            usize::try_from(config.log_cleaner_dedupe_buffer_size).unwrap_or(usize::MAX);
        Self {
            member: Contact {
                id: config.node_id,
                host: config.advertised_host.clone(),
                port: config.advertised_port,
                listeners: config.advertised_listeners.clone(),
            },
            lease_ms,
            linger_ms: config.verdict_bucket_linger_ms,
            poll_ms: config.verdict_bucket_poll_ms,
            upkeep_ms: config
                .log_cleaner_backoff_ms
                .unsigned_abs()
                .clamp(lease_ms / 6, lease_ms * 10),
            rules: Rules {
                checkpoint_bytes: config.verdict_journal_bytes,
                map_bytes_max: config.log_cleaner_enable.then_some(map_bytes),
                segment_bytes_max: match config.segment_bytes_max {
                    0 => u64::MAX,
                    bytes => bytes.into(),
                },
                producer_id_expiration_ms: config.producer_id_expiration_ms.into(),
                now_ms: 0,
            },
            entropy: config.entropy,
            founding,
        }
    }
}
