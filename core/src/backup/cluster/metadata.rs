//! Reads and copies the metadata chain.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use crate::backup::error::{BackupError, CopyError, SourceProblem};
use crate::backup::io::{BucketIo, get_all_valid, list_keys};
use crate::backup::manifest::{Chunk, FileEntry};
use crate::backup::source_id::SourceId;
use crate::backup::writer::{BackupWriter, KnownFile};
use crate::cluster::chain::envelope;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::{bundle, scan, snapshot};
use crate::cluster::{BucketOutcome, keys};

/// The number of objects that are read together.
pub(super) const READS_MAX: usize = 256;
/// This many objects get a piece of their own. In a piece with short-lived chunks, every backup
/// would have to read them again.
pub(super) const OWN_PIECE_OBJECTS_MIN: usize = 16;
/// The suffix of the key of a metadata object's redundant copy.
const COPY_SUFFIX: &str = ".copy";

/// The part of the metadata chain that has been copied, and the state after it.
#[derive(Debug, Default)]
pub(super) struct MetadataCopy {
    pub(super) state: ClusterMetadata,
    /// Whether one of the objects was written by a repair, which may have replaced older ones.
    has_repair: bool,
    /// The objects of the chain and a snapshot.
    chunks: ChunkMap<String, Chunk>,
    pub(super) warnings: Vec<String>,
}

impl MetadataCopy {
    /// Reads the objects that a LIST finds, so that a missing one is not taken for the end.
    pub(super) fn read_existing(
        &mut self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<(), CopyError> {
        let mut covered_end = 0;
        if self.state.next() == 0 {
            self.read_snapshot(bucket, writer)?;
            covered_end = self.state.next();
        }
        let listed = list_keys(bucket, keys::METADATA)?;
        let numbers = listed.iter().filter_map(|key| {
            let name = key.strip_prefix("metadata/")?;
            name.strip_suffix(COPY_SUFFIX).unwrap_or(name).parse::<u64>().ok()
        });
        let last = numbers.max().ok_or(BackupError::EmptySource)?;
        while self.state.next() <= last {
            let numbers = (self.state.next()..=last).take(READS_MAX);
            for object in get_all_checked(bucket, numbers.map(keys::metadata))? {
                self.add(bucket, writer, object)?;
            }
        }
        self.copy_covered(bucket, writer, covered_end)?;
        self.forget_other_history(writer);
        Ok(())
    }

    /// Copies the newest valid snapshot, and continues from its state.
    fn read_snapshot(
        &mut self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<(), CopyError> {
        let listed = snapshot::listed(BucketOutcome::Keys(list_keys(bucket, keys::SNAPSHOTS)?));
        for end in listed.into_iter().rev() {
            let key = keys::snapshot(end);
            let Some(bytes) = get_checked(bucket, &key)? else { continue };
            let Ok(state) = snapshot::decode(&bytes, end) else {
                self.warnings.push(format!("{key} is corrupt and was not copied"));
                continue;
            };
            self.chunks.insert(key.clone(), writer.add(bytes)?);
            self.state = state;
            break;
        }
        Ok(())
    }

    /// Copies the objects below `end`, which the snapshot covers. Nonces are unique, so if the last
    /// object of the previous backup is still in the chain, its predecessors need not be read.
    fn copy_covered(
        &mut self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
        end: u64,
    ) -> Result<(), BackupError> {
        let known = (0..).take_while(|number| writer.known(&keys::metadata(*number), 0).is_some());
        let last_known = known.last().unwrap_or(0);
        self.read_covered(bucket, writer, &Vec::from_iter(last_known..end))?;

        let key = keys::metadata(last_known);
        let previous = writer.known(&key, 0).and_then(|known| known.entry.chunks.first());
        let is_same_history = previous == self.chunks.get(&key) && !self.has_repair;
        let mut unread = Vec::new();
        for number in 0..last_known.min(end) {
            let entry = writer.reusable(&keys::metadata(number), 0);
            match entry.as_ref().map(|entry| &entry.chunks[..]) {
                Some([chunk]) if is_same_history => self.set_chunk(number, *chunk),
                _ => unread.push(number),
            }
        }
        self.read_covered(bucket, writer, &unread)
    }

    fn read_covered(
        &mut self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
        numbers: &[u64],
    ) -> Result<(), BackupError> {
        let has_own_piece = numbers.len() >= OWN_PIECE_OBJECTS_MIN;
        if has_own_piece {
            writer.end_piece()?;
        }
        for group in numbers.chunks(READS_MAX) {
            let objects = get_all_checked(bucket, group.iter().copied().map(keys::metadata))?;
            for (&number, object) in group.iter().zip(objects) {
                let object = valid_or_copy(bucket, number, object)?.unwrap_or_else(|| {
                    let lost = keys::metadata(number);
                    self.warnings.push(format!("{lost} is lost, but a snapshot holds its changes"));
                    scan::placeholder(number)
                });
                self.copy(writer, number, &object)?;
            }
        }
        if has_own_piece {
            writer.end_piece()?;
        }
        Ok(())
    }

    /// Reads the objects that were appended since the last read.
    pub(super) fn read_new(
        &mut self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<(), CopyError> {
        while let Some(object) = get_checked(bucket, &keys::metadata(self.state.next()))? {
            self.add(bucket, writer, Some(object))?;
        }
        Ok(())
    }

    /// A cluster that was restored from an older backup, or another cluster, can have different
    /// objects with the same keys. Its metadata chain then differs too.
    fn forget_other_history(&self, writer: &mut BackupWriter<'_, '_>) {
        let chain: ChunkSet<_> = self.chunks.values().collect();
        let is_in_chain = |known: &KnownFile| {
            !known.entry.path.starts_with("metadata/")
                || known.entry.chunks.iter().all(|it| chain.contains(it))
        };
        if !writer.known_files().all(is_in_chain) {
            writer.forget(|known| !known.is_own);
        }
    }

    /// Applies and copies the next object. Uses its redundant copy if it is corrupt or missing.
    pub(super) fn add(
        &mut self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
        object: Option<Bytes>,
    ) -> Result<(), CopyError> {
        let number = self.state.next();
        let key = keys::metadata(self.state.next());
        let object = valid_or_copy(bucket, number, object)?
            .ok_or_else(|| SourceProblem::new(&key, "is missing or corrupt", 0))?;
        if let Err(error) = object.apply_to(&mut self.state) {
            let problem = SourceProblem::new(key, format!("cannot be applied: {error}"), 0);
            return Err(BackupError::DamagedSource(problem).into());
        }
        Ok(self.copy(writer, number, &object)?)
    }

    fn copy(
        &mut self,
        writer: &mut BackupWriter<'_, '_>,
        number: u64,
        object: &VerifiedObject,
    ) -> Result<(), BackupError> {
        self.has_repair |= object.nonce(number).is_none();
        self.set_chunk(number, writer.add(object.bytes.clone())?);
        Ok(())
    }

    fn set_chunk(&mut self, number: u64, chunk: Chunk) {
        self.chunks.extend([(keys::metadata(number), chunk), (keys::metadata_copy(number), chunk)]);
    }

    pub(super) fn files(&self) -> impl Iterator<Item = FileEntry> {
        self.chunks.iter().map(|(key, chunk)| FileEntry {
            path: key.clone(),
            chunks: Vec::from([*chunk]),
            ..FileEntry::default()
        })
    }
}

/// Identifies a bucket by its first metadata object or, if that is lost, by a snapshot.
pub(crate) fn identify_bucket(bucket: &mut BucketIo<'_>) -> Result<SourceId, CopyError> {
    let mut id = SourceId::default();
    let first = get_checked(bucket, &keys::metadata(0))?;
    if let Some(first) = valid_or_copy(bucket, 0, first)?
        && !scan::is_placeholder(&first.bytes)
    {
        id.storage_id = first.nonce(0);
        for entry in entry::decode(&first.content).into_iter().flatten() {
            if let MetadataEntry::Records { records, .. } = entry {
                for record in &records {
                    id.read_record(record);
                }
            }
        }
        return Ok(id);
    }
    for end in keys::numbers(keys::SNAPSHOTS, &list_keys(bucket, keys::SNAPSHOTS)?) {
        let bytes = get_checked(bucket, &keys::snapshot(end))?.unwrap_or_default();
        if let Ok(state) = snapshot::decode(&bytes, end) {
            for (_, record) in &state.records() {
                id.read_record(record);
            }
            return Ok(id);
        }
    }
    if list_keys(bucket, keys::METADATA)?.is_empty() {
        return Err(BackupError::EmptySource.into());
    }
    Err(SourceProblem::new(keys::metadata(0), "is missing or corrupt", 0).into())
}

/// Verifies an object, and reads its redundant copy if it is corrupt or missing.
fn valid_or_copy(
    bucket: &mut BucketIo<'_>,
    number: u64,
    object: Option<Bytes>,
) -> Result<Option<VerifiedObject>, BackupError> {
    let verify = |object: Option<Bytes>| VerifiedObject::new(object?, number).ok();
    if let Some(valid) = verify(object) {
        return Ok(Some(valid));
    }
    if let Some(valid) = verify(get_checked(bucket, &keys::metadata_copy(number))?) {
        return Ok(Some(valid));
    }
    // Release 1a65ad1 wrote bundles instead of copies.
    let index = number / bundle::OBJECTS;
    let position = number % bundle::OBJECTS;
    let bundled =
        get_checked(bucket, &keys::bundle(index))?.and_then(|it| bundle::decode(&it, index).ok());
    let found = bundled.and_then(|objects| objects.into_iter().nth(position as usize));
    Ok(found.map(|(writer, content)| scan::repack(number, writer, &content)))
}

/// Reads objects that have an envelope, and reads those again whose checksum is wrong.
pub(super) fn get_all_checked(
    bucket: &mut BucketIo<'_>,
    keys: impl IntoIterator<Item = String>,
) -> Result<Vec<Option<Bytes>>, BackupError> {
    get_all_valid(bucket, keys, |bytes| envelope::unpack(bytes).is_ok())
}

pub(super) fn get_checked(
    bucket: &mut BucketIo<'_>,
    key: &str,
) -> Result<Option<Bytes>, BackupError> {
    Ok(get_all_checked(bucket, [key.into()])?.pop().flatten())
}
