//! Prepares the restored copy of a bucket: ends the incarnations that were live when the backup was
//! taken, inherits and pauses retention, and skips leader epochs.
//!
//! The old processes may still be serving the original bucket. If they stayed live in the copy, its
//! brokers would send them requests and clients until their leases expired.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::metadata::{READS_MAX, get_all_checked, get_checked};
use crate::backup::RestoreTime;
use crate::backup::error::BackupError;
use crate::backup::io::{BucketIo, NewObject};
use crate::batch::join;
use crate::cluster::Incarnation;
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::keys::{self, JournalListing};
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::{scan, snapshot};
use crate::metadata::import::KafkaMetadata;
use crate::metadata::retention_pause::RetentionPause;

/// Returns the seals and the metadata object to add to a copy that consists of the objects
/// `restored`. They depend only on the arguments, so that an interrupted restore can be repeated.
/// Also returns the metadata after that object.
pub(crate) fn end_incarnations(
    copy: &mut BucketIo<'_>,
    restored: &[String],
    nonce: u128,
) -> Result<(Vec<NewObject>, ClusterMetadata), BackupError> {
    let mut state = read_metadata(copy, restored)?;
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
    let mut metadata = KafkaMetadata::default();
    for (_, record) in state.records() {
        metadata.apply(&record).map_err(|error| unreadable(keys::METADATA, &error))?;
    }
    let mut records = metadata.inheritance_records();
    records.push(RetentionPause::Requested.record());
    entries.push(MetadataEntry::Records { proposal: u64::MAX, records });
    let nonce = evidence::with_number(nonce, state.next());
    let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer, nonce };
    let bytes = join(&envelope::pack(header, Vec::from([entry::encode(&entries)])));
    objects.extend(with_copy(state.next(), &bytes));
    apply(&mut state, bytes)?;
    Ok((objects, state))
}

/// Returns the objects that raise the leader epochs of a cluster without live brokers.
///
/// No metadata entry has that effect, and an earlier release would derive other epochs if it ignored
/// a new one. The change is therefore stored like that of a lost object: in snapshots, after a
/// placeholder at which a broker stops if it has not loaded one of them.
pub(crate) fn skip_leader_epochs(mut state: ClusterMetadata, time: RestoreTime) -> Vec<NewObject> {
    let highest = state.partitions().values().map(|it| it.epoch).max().unwrap_or(0);
    state.skip_leader_epochs(time.leader_epoch(highest));
    let placeholder = scan::placeholder(state.next());
    // This object exists so that there can be a second snapshot.
    let empty = scan::repack(state.next() + 1, Incarnation(0), &entry::encode(&[]));
    let mut objects = Vec::new();
    for object in [placeholder, empty] {
        objects.extend(with_copy(state.next(), &object.bytes));
        state.apply(object.writer, Vec::new()).expect("an object without entries applies");
        let data = Vec::from([snapshot::encode(&state)]);
        objects.push(NewObject { key: keys::snapshot(state.next()), data });
    }
    objects
}

fn with_copy(number: u64, bytes: &Bytes) -> [NewObject; 2] {
    [keys::metadata(number), keys::metadata_copy(number)]
        .map(|key| NewObject { key, data: Vec::from([bytes.clone()]) })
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
