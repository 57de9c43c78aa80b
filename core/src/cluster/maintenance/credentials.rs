//! Erases replaced and deleted credentials from the metadata objects of a stopped cluster.
//!
//! An object is replaced by a DELETE and a PUT. Brokers cannot do that, because a stalled broker
//! could write a different object with that number in between.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use super::access::{BucketAccess, MaintenanceError};
use crate::batch::join;
use crate::cluster::chain::envelope;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::scan::{MetadataScan, is_placeholder, repack};
use crate::cluster::metadata::{bundle, snapshot};
use crate::cluster::{BucketOp, Incarnation, keys};
use crate::metadata::removal_of_secret;

/// A metadata object without its obsolete credentials.
struct Replacement {
    number: u64,
    bytes: Bytes,
}

/// The changes that erase the obsolete credentials.
pub(super) struct ErasurePlan {
    state: ClusterMetadata,
    replacements: Vec<Replacement>,
    /// The keys of the snapshots and bundles that may repeat the credentials.
    redundant: ChunkSet<String>,
    /// The objects without a copy. Release 1a65ad1 wrote bundles instead.
    uncopied: Vec<u64>,
}

impl ErasurePlan {
    pub(super) fn new(bucket: &mut BucketAccess<'_, '_>) -> Result<Self, MaintenanceError> {
        let state = stopped_state(bucket)?;
        let live: ChunkSet<Bytes> = state.records().into_iter().map(|(_, bytes)| bytes).collect();
        let bundles = bucket.list(keys::BUNDLES)?;
        let mut replacements = Vec::new();
        let mut redundant = ChunkSet::new();
        for number in 0..state.next() {
            let key = keys::metadata(number);
            let bytes = bucket.get(&key)?.unwrap_or_default();
            if let Some(bytes) = without_obsolete_secrets(bytes, number, &live)? {
                replacements.push(Replacement { number, bytes });
                let bundle = keys::bundle(number / bundle::OBJECTS);
                if bundles.contains(&bundle) {
                    redundant.insert(bundle);
                }
            }
        }
        for number in snapshot::listed(bucket.perform(snapshot::list())?) {
            let key = keys::snapshot(number);
            let bytes = bucket.get(&key)?.unwrap_or_default();
            let old = snapshot::decode(&bytes, number)
                .map_err(|_| MaintenanceError::Conflict(key.clone()))?;
            let is_obsolete =
                |record: &Bytes| !live.contains(record) && removal_of_secret(record).is_some();
            if !replacements.is_empty()
                || old.records().iter().any(|(_, record)| is_obsolete(record))
            {
                redundant.insert(key);
            }
        }
        let listed: ChunkSet<String> = bucket.list(keys::METADATA)?.into_iter().collect();
        let uncopied =
            (0..state.next()).filter(|it| !listed.contains(&keys::metadata_copy(*it))).collect();
        Ok(Self { state, replacements, redundant, uncopied })
    }

    pub(super) fn actions(&self) -> Vec<String> {
        let deletions = self.redundant.iter().map(|key| format!("delete the redundant {key}"));
        let keys = self.replacements.iter().map(|it| keys::metadata(it.number));
        deletions.chain(keys.map(|key| format!("erase obsolete credentials from {key}"))).collect()
    }

    pub(super) fn apply(
        mut self,
        bucket: &mut BucketAccess<'_, '_>,
    ) -> Result<(), MaintenanceError> {
        for &number in &self.uncopied {
            let key = keys::metadata(number);
            let bytes = bucket.get(&key)?.ok_or(MaintenanceError::Conflict(key))?;
            bucket.create(&keys::metadata_copy(number), &bytes)?;
        }
        if self.replacements.is_empty() && self.redundant.is_empty() {
            return Ok(());
        }
        // An interruption can lose the object that is being replaced, so two snapshots cover it.
        for _ in 0..2 {
            // This PUT fails if a broker has joined. It also makes the next backup read all objects.
            let number = self.state.next();
            let empty = repack(number, Incarnation(0), &entry::encode(&[]));
            bucket.create(&keys::metadata(number), &empty.bytes)?;
            bucket.create(&keys::metadata_copy(number), &empty.bytes)?;
            empty.apply_to(&mut self.state).expect("an object without entries applies");
            bucket.create(&keys::snapshot(self.state.next()), &snapshot::encode(&self.state))?;
        }
        for key in self.redundant {
            bucket.perform(BucketOp::Delete { key })?;
        }
        for Replacement { number, bytes } in self.replacements {
            // An object that differs from its copy would be taken for a second history.
            bucket.perform(BucketOp::Delete { key: keys::metadata_copy(number) })?;
            bucket.perform(BucketOp::Delete { key: keys::metadata(number) })?;
            bucket.create(&keys::metadata(number), &bytes)?;
            bucket.create(&keys::metadata_copy(number), &bytes)?;
        }
        Ok(())
    }
}

/// Returns the metadata of a cluster that is undamaged and has no live broker.
fn stopped_state(bucket: &mut BucketAccess<'_, '_>) -> Result<ClusterMetadata, MaintenanceError> {
    let scan = MetadataScan::read(&mut |op| bucket.perform(op))?;
    if let Some(first) = scan.damage.first() {
        return Err(MaintenanceError::NeedsRepair(first.damage.file.clone()));
    }
    let mut state = scan.base;
    for object in &scan.objects {
        let number = state.next();
        object.apply_to(&mut state).map_err(|error| unsupported(number, &error))?;
    }
    if state.next() == 0 {
        return Err(MaintenanceError::NoCluster);
    }
    if !state.members().is_empty() {
        return Err(MaintenanceError::Running(state.members().keys().copied().collect()));
    }
    Ok(state)
}

/// Replaces each credential that is not in `live` with its removal, so that the records keep their
/// offsets and yield the same final state. Returns `None` if the object has no such credential.
fn without_obsolete_secrets(
    bytes: Bytes,
    number: u64,
    live: &ChunkSet<Bytes>,
) -> Result<Option<Bytes>, MaintenanceError> {
    if is_placeholder(&bytes) {
        return Ok(None);
    }
    let object = VerifiedObject::new(bytes, number)
        .map_err(|_| MaintenanceError::Conflict(keys::metadata(number)))?;
    let mut entries =
        entry::decode(&object.content).map_err(|error| unsupported(number, &error))?;
    let mut is_changed = false;
    for entry in &mut entries {
        let MetadataEntry::Records { records, .. } = entry else { continue };
        for record in records.iter_mut().filter(|record| !live.contains(&**record)) {
            if let Some(removal) = removal_of_secret(record) {
                *record = removal;
                is_changed = true;
            }
        }
    }
    if !is_changed {
        return Ok(None);
    }
    // The nonce of the first object identifies the bucket to its backups.
    Ok(Some(join(&envelope::pack(object.header(), Vec::from([entry::encode(&entries)])))))
}

fn unsupported(number: u64, error: &dyn core::error::Error) -> MaintenanceError {
    MaintenanceError::Unsupported { key: keys::metadata(number), reason: error.to_string() }
}
