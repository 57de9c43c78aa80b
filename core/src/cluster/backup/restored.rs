//! Ends the incarnations that were live when a backup was taken, and pauses retention in the copy.
//!
//! Their processes may still be serving the original bucket. If they stayed live in the copy, its
//! brokers would send them requests and clients until their leases expired.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::metadata::{READS_MAX, get_all_checked, get_checked};
use crate::backup::error::BackupError;
use crate::backup::io::{BucketIo, NewObject};
use crate::cluster::Incarnation;
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::keys::{self, JournalListing};
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::snapshot;
use crate::metadata::retention_pause::RetentionPause;

/// Returns the seals and the metadata object to add to a copy that consists of the objects
/// `restored`. They depend only on the arguments, so that an interrupted restore can be repeated.
pub(crate) fn end_incarnations(
    copy: &mut BucketIo<'_>,
    restored: &[String],
    nonce: u128,
) -> Result<Vec<NewObject>, BackupError> {
    let state = read_metadata(copy, restored)?;
    let writer = Incarnation(0);
    let mut objects = Vec::new();
    let mut entries = Vec::new();
    for broker in state.members().values() {
        let incarnation = broker.incarnation;
        let mut end = JournalListing::parse(incarnation, restored).end;
        let last = get_checked(copy, &keys::journal(incarnation, end.saturating_sub(1)))?;
        if end > 0 && last.as_ref().is_some_and(envelope::is_seal) {
            end -= 1;
        } else {
            let nonce = evidence::seal_nonce(nonce, end);
            let header = ObjectHeader { kind: BucketObjectKind::Seal, writer, nonce };
            let data = envelope::pack(header, Vec::new());
            objects.push(NewObject { key: keys::journal(incarnation, end), data });
        }
        entries.push(MetadataEntry::End { incarnation, end });
    }
    let records = Vec::from([RetentionPause::Requested.record()]);
    entries.push(MetadataEntry::Records { proposal: u64::MAX, records });
    let nonce = evidence::with_number(nonce, state.next());
    let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer, nonce };
    let data = envelope::pack(header, Vec::from([entry::encode(&entries)]));
    objects.push(NewObject { key: keys::metadata(state.next()), data: data.clone() });
    objects.push(NewObject { key: keys::metadata_copy(state.next()), data });
    Ok(objects)
}

/// A backup holds only verified objects, so this needs none of a broker's fallbacks.
fn read_metadata(
    copy: &mut BucketIo<'_>,
    restored: &[String],
) -> Result<ClusterMetadata, BackupError> {
    let mut state = ClusterMetadata::default();
    if let Some(number) = keys::numbers(keys::SNAPSHOTS, restored).pop_last() {
        let key = keys::snapshot(number);
        let bytes = get_checked(copy, &key)?.unwrap_or_default();
        state = snapshot::decode(&bytes, number).map_err(|error| unreadable(&key, &error))?;
    }
    let numbers = Vec::from_iter(keys::numbers(keys::METADATA, restored).split_off(&state.next()));
    for group in numbers.chunks(READS_MAX) {
        for object in get_all_checked(copy, group.iter().copied().map(keys::metadata))? {
            apply(&mut state, object.unwrap_or_default())?;
        }
    }
    Ok(state)
}

fn apply(state: &mut ClusterMetadata, bytes: Bytes) -> Result<(), BackupError> {
    let key = &keys::metadata(state.next());
    let object = VerifiedObject::new(bytes, state.next()).map_err(|it| unreadable(key, &it))?;
    object.apply_to(state).map_err(|it| unreadable(key, &it))
}

fn unreadable(key: &str, error: &dyn core::fmt::Display) -> BackupError {
    BackupError::UnreadableMetadata { key: key.into(), reason: error.to_string() }
}
