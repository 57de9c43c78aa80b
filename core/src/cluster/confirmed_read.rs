//! The reads of the tools, which wait for each response and cannot retry later.

use bytes::Bytes;

use super::bucket::{BucketOp, BucketOutcome};
use super::chain::envelope;
use super::logs::shared_object;
use crate::store::repeated_read::read_until_confirmed;

/// Performs an operation for a tool. A read is repeated until it returns an envelope with a valid checksum
/// or the same result twice, so that a bad response is neither taken for damage nor copied.
pub(crate) fn perform_confirmed<E>(
    perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    op: BucketOp,
    unstable: impl FnOnce(&str) -> E,
) -> Result<BucketOutcome, E> {
    if !matches!(op, BucketOp::Get { .. } | BucketOp::Read { .. }) {
        return perform(op);
    }
    read_until_confirmed(
        || perform(op.clone()),
        |outcome| matches!(outcome, BucketOutcome::Bytes(it) if is_valid_envelope(it)),
        || unstable(op.key()),
    )
}

/// The bytes after the envelope of a layer or a handover object: an empty directory and its size.
pub(crate) const EMPTY_DIRECTORY_BYTES: usize = envelope::HEAD_BYTES + envelope::CRC_BYTES + 4;

/// Returns whether the bytes are a valid envelope, alone or as a layer or a handover object.
fn is_valid_envelope(bytes: &Bytes) -> bool {
    let single = bytes.slice(..bytes.len().saturating_sub(EMPTY_DIRECTORY_BYTES));
    envelope::unpack(bytes).is_ok()
        || (envelope::unpack(&single).is_ok() && shared_object::decode_directory(bytes).is_ok())
}
