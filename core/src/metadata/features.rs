//! Feature levels (`docs/protocol.md` §1.2, KIP-584): the ranges that this release supports, and
//! the levels that a new cluster finalizes. Finalized levels are stored in the metadata log.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::types::Offset;

/// The feature that gates transactions (KIP-890): 0, 1 or 2.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The feature that gates consumer groups (KIP-848): 0 or 1.
pub const GROUP_VERSION: &str = "group.version";

/// The feature that gates streams groups (KIP-1071).
pub(crate) const STREAMS_VERSION: &str = "streams.version";
/// The feature that gates share groups (KIP-932) at level 1, and their dead-letter queues at level 2.
pub(crate) const SHARE_VERSION: &str = "share.version";

/// A feature that this release supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SupportedFeature {
    /// The feature name.
    pub name: &'static str,
    /// The minimum supported level.
    pub min: i16,
    /// The maximum supported level.
    pub max: i16,
    /// The level of a new cluster. A feature at level 0 is not listed as finalized.
    pub initial: i16,
}

const fn feature(name: &'static str, min: i16, max: i16, initial: i16) -> SupportedFeature {
    SupportedFeature { name, min, max, initial }
}

/// All supported features. `metadata.version` comes first, as it does in a metadata log.
pub const SUPPORTED_FEATURES: &[SupportedFeature] = &[
    feature("metadata.version", 7, 33, 33),
    feature("eligible.leader.replicas.version", 0, 1, 1),
    feature(GROUP_VERSION, 0, 1, 1),
    feature("kraft.version", 0, 1, 0),
    feature(SHARE_VERSION, 0, 2, 2),
    feature(STREAMS_VERSION, 0, 1, 1),
    feature(TRANSACTION_VERSION, 0, 2, 2),
];

/// The feature information in an ApiVersions response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FinalizedFeatures {
    /// All features with their ranges. ApiVersions before v4 omits those whose `min` is 0.
    pub supported: &'static [SupportedFeature],
    /// The finalized levels that are above 0.
    pub finalized: Vec<(Arc<str>, i16)>,
    /// The offset of the last feature record, which increases with every change. -1 until the first
    /// record is persisted.
    pub epoch: Offset,
}
