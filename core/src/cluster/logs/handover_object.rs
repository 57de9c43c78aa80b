//! A handover object has the [entries](super::checkpoint_format) of the logs that one broker gives to
//! another. The new leader reads it instead of the whole journal of the old one.
//!
//! It holds what a checkpoint at that time would, and nothing depends on it. If it is late, missing or
//! corrupt, the new leader reads the journal.

use bytes::Bytes;

use super::checkpoint_format::{self, CheckpointEncoder};
use super::image::BucketLogImages;
use super::shared_object;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{BucketOp, Incarnation, NodeId};

/// Returns the object for the logs that end below the journal object `end`. Two handovers can have the same
/// one, which is harmless because each entry names its leader epoch.
pub(crate) const fn id(owner: Incarnation, end: u64, to: NodeId) -> SharedObjectId {
    SharedObjectId { owner, number: (1 << 63) | (end << 31) | to.unsigned_abs() as u64 }
}

/// Returns the `end` in the id of a handover object, or `None` for another shared object.
pub(in crate::cluster) const fn end_of(id: SharedObjectId) -> Option<u64> {
    if id.number >> 63 == 1 { Some(id.number << 1 >> 32) } else { None }
}

pub(crate) fn put(id: SharedObjectId, entries: CheckpointEncoder) -> BucketOp {
    shared_object::put_single(id, BucketObjectKind::Handover, entries.finish())
}

pub(in crate::cluster) fn decode(id: SharedObjectId, object: &Bytes) -> Option<BucketLogImages> {
    let content = shared_object::unpack_single(id, BucketObjectKind::Handover, object).ok()?;
    let mut images = checkpoint_format::decode(BucketObjectKind::CheckpointV3, &content).ok()?;
    images
        .values_mut()
        .flat_map(|image| &mut image.tail)
        .for_each(crate::batch::StoredBatch::unshare);
    Some(images)
}
