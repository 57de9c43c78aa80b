//! The body of a fuzz target in `core/fuzz/`. It is compiled in every build and run by a test.

use bytes::Bytes;

use super::chain::changes;
use super::chain::envelope;
use super::chain::envelope::BucketObjectKind;
use super::chain::envelope::ObjectHeader;
use super::chain::evidence::{self, JournalEvidence};
use super::follower_protocol::{FollowerRequest, FollowerResponse};
use super::logs::checkpoint_layers::LayerReader;
use super::logs::{checkpoint_format, handover_object, shared_object};
use super::metadata::brokers_and_leaders::ClusterMetadata;
use super::metadata::{bundle, entry, snapshot};
use super::{Incarnation, LogStateSnapshot, keys, maintenance};
use crate::batch::join;
use crate::metadata::assignment;
use crate::store::RemoteIndex;
use verdict_io::FilePath;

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
        LogStateSnapshot::decode(data),
        checkpoint_format::decode(BucketObjectKind::CheckpointV3, &bytes),
        LayerReader::new(Incarnation(0), data, |_| true).and_then(LayerReader::finish),
        handover_object::decode(handover_object::id(Incarnation(0), 0, 0), &bytes),
        assignment::decode(data),
        FollowerRequest::decode(data),
        FollowerResponse::decode(data),
    );
    maintenance::scan_any_object(&bytes);
    // The checksums are valid, so that the entries are decoded.
    let kind = BucketObjectKind::SharedObjectDirectory;
    let directory =
        join(&envelope::pack(ObjectHeader { kind, ..stamp }, alloc::vec![bytes.clone()]));
    let size = u32::try_from(directory.len()).unwrap_or(0).to_be_bytes();
    let crc = crc32c::crc32c(&[&[0; 8][..], &[0x7f; 16], data].concat()).to_be_bytes();
    let end = i64::from_be_bytes([0x7f; 8]);
    let _unreadable = (
        shared_object::decode_directory(&bytes),
        shared_object::decode_directory(&[&directory[..], &size].concat().into()),
        RemoteIndex::decode(&[data, &crc].concat(), &(0..end), end.cast_unsigned()),
    );
    let header = ObjectHeader { kind: BucketObjectKind::MetadataSnapshot, ..stamp };
    let object = join(&envelope::pack(header, alloc::vec![bytes.clone()]));
    if let Ok(state) = snapshot::decode(&object, 1) {
        let again = snapshot::decode(&snapshot::encode(&state), 1);
        assert!(again.is_ok_and(|again| again.partitions() == state.partitions()));
    }
    if let Ok(key) = core::str::from_utf8(data) {
        let _other_key = (keys::SegmentName::parse(key), keys::incarnation_of(key));
        let path = FilePath::from(alloc::format!("bucket://{key}"));
        let _other_object = (keys::SharedObjectId::parse(key), path.object_range());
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
