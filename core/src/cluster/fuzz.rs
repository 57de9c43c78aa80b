//! The body of a fuzz target in `core/fuzz/`. It is compiled in every build and run by a test.

use bytes::Bytes;

use super::chain::changes;
use super::chain::envelope;
use super::chain::envelope::BucketObjectKind;
use super::chain::envelope::ObjectHeader;
use super::chain::evidence::{self, JournalEvidence};
use super::logs::checkpoint_format;
use super::metadata::brokers_and_leaders::ClusterMetadata;
use super::metadata::{bundle, entry, snapshot};
use super::{Incarnation, LogStateSnapshot, keys};
use crate::batch::join;
use crate::metadata::assignment;

/// Decodes `data` as a bucket object and as the content of each object kind. Checks that metadata
/// entries survive a round trip and can be applied.
pub fn read_any_object(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    let stamp = ObjectHeader { kind: BucketObjectKind::Bundle, writer: Incarnation(0), nonce: 0 };
    let _unreadable = (
        envelope::unpack(&bytes),
        bundle::decode(&join(&envelope::pack(stamp, alloc::vec![bytes.clone()])), 0),
        evidence::unpack_journal(&bytes, 0),
        changes::decode(&bytes),
        checkpoint_format::decode(BucketObjectKind::Checkpoint, &bytes),
        checkpoint_format::decode(BucketObjectKind::CheckpointV1, &bytes),
        LogStateSnapshot::decode(data),
        assignment::decode(data),
    );
    let header = ObjectHeader { kind: BucketObjectKind::MetadataSnapshot, ..stamp };
    let object = join(&envelope::pack(header, alloc::vec![bytes.clone()]));
    if let Ok(state) = snapshot::decode(&object, 1) {
        let again = snapshot::decode(&snapshot::encode(&state), 1);
        assert!(again.is_ok_and(|again| again.partitions() == state.partitions()));
    }
    if let Ok(key) = core::str::from_utf8(data) {
        let _other_key = (keys::SegmentName::parse(key), keys::incarnation_of(key));
    }
    if let Some(nonce) = data.first_chunk().copied().map(u128::from_be_bytes) {
        let number = data.len() as u64;
        let nonce = evidence::with_number(nonce, number);
        assert!(JournalEvidence::decode(nonce, number).is_none_or(|it| it.nonce(number) == nonce));
    }
    if let Ok(entries) = entry::decode(&bytes) {
        assert_eq!(entry::decode(&entry::encode(&entries)).as_ref(), Ok(&entries));
        let _other_format = ClusterMetadata::default().apply(Incarnation(0), entries);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn object_decoders_do_not_panic_on_random_input() {
        crate::testing::for_random_inputs(4_000, super::read_any_object);
    }
}
