//! The pause of retention in a cluster whose data was migrated or restored.
//!
//! It is stored as a config of a broker whose name is not a number. No API can reach that, and earlier
//! releases ignore it.

use alloc::string::ToString;

use bytes::Bytes;

use super::RESOURCE_TYPE_BROKER;
use super::records::MetadataRecord;

const RESOURCE: &str = "cluster";
pub(super) const PAUSE_CONFIG: &str = "verdict.retention.paused.until.ms";
const REQUESTED: &str = "first start";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum RetentionPause {
    #[default]
    None,
    /// The first broker that starts sets the end.
    Requested,
    /// The wall-clock time of the end, in ms.
    Until(i64),
}

impl RetentionPause {
    pub(super) fn decode(value: Option<&str>) -> Self {
        value.map_or(Self::None, |text| text.parse().map_or(Self::Requested, Self::Until))
    }

    pub(crate) fn record(self) -> Bytes {
        let value = match self {
            Self::None => None,
            Self::Requested => Some(REQUESTED.into()),
            Self::Until(end_ms) => Some(end_ms.to_string().into()),
        };
        let resource = RESOURCE.into();
        let name = PAUSE_CONFIG.into();
        MetadataRecord::Config { resource_type: RESOURCE_TYPE_BROKER, resource, name, value }
            .encode()
    }

    pub(crate) const fn applies_at(self, wall_ms: i64) -> bool {
        match self {
            Self::None => false,
            Self::Requested => true,
            Self::Until(end_ms) => wall_ms < end_ms,
        }
    }
}
