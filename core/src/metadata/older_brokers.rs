//! Rejects a config that a live broker of an earlier release would ignore.

use alloc::format;

use super::topic_configs::{DELETION_PROTECTION, LEADER_RACK};
use super::{MetadataError, MetadataImage};
use crate::config::is_dynamic_since_format_4;

/// The live broker with the earliest release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct OldestBroker {
    pub(crate) node: i32,
    /// The newest bucket format that it supports.
    pub(crate) format: i16,
}

/// Returns the bucket format whose support implies that a broker applies a config, unless all do.
fn format_that_applies(name: &str, value: &str) -> Option<i16> {
    let protects = name == DELETION_PROTECTION.name && value.trim().eq_ignore_ascii_case("true");
    if protects || is_dynamic_since_format_4(name) {
        Some(4)
    } else {
        (name == LEADER_RACK.name).then_some(3)
    }
}

impl MetadataImage {
    /// Checks a new value of a topic config or of a cluster-wide default.
    pub(crate) fn check_all_brokers_apply(
        &self,
        name: &str,
        value: &str,
    ) -> Result<(), MetadataError> {
        match (self.oldest_broker, format_that_applies(name, value)) {
            (Some(OldestBroker { node, format }), Some(needed)) if format < needed => {
                let message = format!(
                    "Broker {node} runs an earlier release, which would ignore {name}. Upgrade or stop it first."
                );
                Err(MetadataError::Config(message.into()))
            }
            _ => Ok(()),
        }
    }
}
