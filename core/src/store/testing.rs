//! Batch builders and a fake disk for the store tests.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use verdict_collections::{ChunkMap, ChunkSet};

use crate::batch::{BatchAttributes, BatchHeader, put_varlong};
use crate::io::{FileError, FileOp, FileOutcome, FileResult};
use crate::store::log::block::LogBatch;
use crate::types::Offset;

/// Builds a valid non-transactional batch in which every record has `value`.
pub(super) fn batch(base_offset: Offset, records: i32, value: &[u8]) -> LogBatch {
    batch_at(base_offset, records, value, 1_000)
}

/// Like `batch`, with a timestamp in ms.
pub(super) fn batch_at(base_offset: Offset, records: i32, value: &[u8], ms: i64) -> LogBatch {
    let mut body = BytesMut::new();
    for delta in 0..records {
        let mut record = BytesMut::new();
        record.put_slice(&[0, 0]);
        put_varlong(&mut record, i64::from(delta));
        // Use a unique key so that compaction retains the record.
        put_varlong(&mut record, 8);
        record.put_i64(base_offset + i64::from(delta));
        put_varlong(&mut record, value.len() as i64);
        record.put_slice(value);
        record.put_u8(0);
        put_varlong(&mut body, record.len() as i64);
        body.put_slice(&record);
    }
    seal(base_offset, records, 0, ms, &body)
}

/// Builds a transaction marker for producer 7.
pub(super) fn marker(base_offset: Offset, commit: bool, coordinator_epoch: i32) -> LogBatch {
    let mut record = BytesMut::new();
    record.put_slice(&[0, 0, 0, 8, 0, 0, 0, u8::from(commit), 12, 0, 0]);
    record.put_i32(coordinator_epoch);
    record.put_u8(0);
    let mut body = BytesMut::new();
    put_varlong(&mut body, record.len() as i64);
    body.put_slice(&record);
    seal(base_offset, 1, BatchAttributes::TRANSACTIONAL | BatchAttributes::CONTROL, 1_000, &body)
}

pub(super) fn seal(
    base_offset: Offset,
    records: i32,
    attributes: i16,
    ms: i64,
    body: &[u8],
) -> LogBatch {
    let mut header = BatchHeader {
        base_offset,
        batch_length: i32::try_from(BatchHeader::LENGTH - 12 + body.len()).unwrap(),
        partition_leader_epoch: 0,
        magic: 2,
        crc: 0,
        attributes: BatchAttributes(attributes),
        last_offset_delta: records - 1,
        base_timestamp: ms,
        max_timestamp: ms,
        producer_id: if attributes == 0 { -1 } else { 7 },
        producer_epoch: if attributes == 0 { -1 } else { 0 },
        base_sequence: -1,
        record_count: records,
    };
    let mut bytes = BytesMut::new();
    header.encode(&mut bytes);
    bytes.put_slice(body);
    header.crc = crc32c::crc32c(&bytes[BatchHeader::CRC_START..]);
    bytes.clear();
    header.encode(&mut bytes);
    bytes.put_slice(body);
    LogBatch::split_from(&mut bytes.freeze()).unwrap()
}

/// Granularity of torn writes in a crash.
const SECTOR: usize = 512;

#[derive(Clone, Debug, Default)]
struct FakeFile {
    live: Vec<u8>,
    durable: Vec<u8>,
    /// Writes and truncations since the last sync, in order.
    unsynced: Vec<UnsyncedChange>,
    /// Whether the parent directory has been synced since the file was created or renamed.
    synced_name: bool,
}

#[derive(Clone, Debug)]
enum UnsyncedChange {
    Write(usize, Vec<u8>),
    Length(usize),
}

impl UnsyncedChange {
    fn apply(&self, bytes: &mut Vec<u8>, mut keep: impl FnMut() -> bool) {
        match self {
            Self::Length(length) => {
                if keep() {
                    bytes.resize(*length, 0);
                }
            }
            Self::Write(position, data) => {
                let mut at = *position;
                for sector in data.chunks(SECTOR) {
                    if keep() {
                        let end = at + sector.len();
                        if bytes.len() < end {
                            bytes.resize(end, 0);
                        }
                        bytes[at..end].copy_from_slice(sector);
                    }
                    at += sector.len();
                }
            }
        }
    }
}

/// An in-memory disk. A crash may lose anything unsynced: any subset of a write's sectors, and any
/// subset of file creations, renames and removals.
#[derive(Clone, Debug, Default)]
pub(super) struct FakeDisk {
    files: ChunkMap<String, FakeFile>,
    dirs: ChunkSet<String>,
    /// Directory entries as of the last sync of their directory.
    durable_names: ChunkMap<String, FakeFile>,
    /// Durable entries inside removed directories. They disappear when the parent is synced, even
    /// if a directory of the same name has been created since.
    removed: ChunkSet<String>,
}

impl FakeDisk {
    /// Performs an operation.
    pub(super) fn perform(&mut self, op: &FileOp) -> FileResult {
        match op {
            FileOp::List { folder: dir } => Ok(FileOutcome::Names(self.list(dir.as_str()))),
            FileOp::Length { path } => Ok(FileOutcome::Length(
                self.files.get(path.as_str()).map(|file| file.live.len() as u64),
            )),
            FileOp::Read { path, position, length } => {
                let file = self.files.get(path.as_str()).ok_or(FileError::NotFound)?;
                let from = (*position as usize).min(file.live.len());
                let to = (from + *length as usize).min(file.live.len());
                Ok(FileOutcome::Bytes(Bytes::copy_from_slice(&file.live[from..to])))
            }
            FileOp::Write { path, position, data, sync, .. } => {
                let data: Vec<u8> = data.concat();
                if path.as_str().contains('/') && !self.dirs.contains(path.parent()) {
                    return Err(FileError::NotFound);
                }
                self.change(path.as_str(), UnsyncedChange::Write(*position as usize, data));
                if *sync {
                    self.sync(path.as_str());
                }
                Ok(FileOutcome::Done)
            }
            FileOp::Sync { path } => {
                if !self.files.contains_key(path.as_str()) {
                    return Err(FileError::NotFound);
                }
                self.sync(path.as_str());
                Ok(FileOutcome::Done)
            }
            FileOp::SyncFolder { folder: dir } => {
                self.sync_dir(dir.as_str());
                Ok(FileOutcome::Done)
            }
            FileOp::SyncAll { files, folders } => {
                files.iter().for_each(|path| self.sync(path.as_str()));
                folders.iter().for_each(|dir| self.sync_dir(dir.as_str()));
                Ok(FileOutcome::Done)
            }
            FileOp::Truncate { path, length } | FileOp::Allocate { path, length } => {
                self.change(path.as_str(), UnsyncedChange::Length(*length as usize));
                Ok(FileOutcome::Done)
            }
            FileOp::Rename { source, target } => {
                if self.dirs.remove(source.as_str()) {
                    self.rename_dir(source.as_str(), target.as_str());
                    return Ok(FileOutcome::Done);
                }
                let mut file = self.files.remove(source.as_str()).ok_or(FileError::NotFound)?;
                file.synced_name = false;
                self.files.insert(target.to_string(), file);
                Ok(FileOutcome::Done)
            }
            FileOp::Remove { path } => {
                self.files.remove(path.as_str());
                Ok(FileOutcome::Done)
            }
            FileOp::CreateFolder { folder: dir } => {
                self.dirs.insert(dir.to_string());
                Ok(FileOutcome::Done)
            }
            FileOp::RemoveFolder { folder: dir } => {
                self.dirs.remove(dir.as_str());
                let prefix = alloc::format!("{dir}/");
                self.files.retain(|path, _| !path.starts_with(&prefix));
                let durable = self.durable_names.keys().filter(|path| path.starts_with(&prefix));
                self.removed.extend(durable.cloned());
                Ok(FileOutcome::Done)
            }
        }
    }

    /// Simulates a power loss. `keep` decides which unsynced changes survive.
    pub(super) fn crash(&mut self, mut keep: impl FnMut() -> bool) {
        let mut after: ChunkMap<String, FakeFile> = ChunkMap::new();
        let names: ChunkSet<String> =
            self.files.keys().chain(self.durable_names.keys()).cloned().collect();
        for name in names {
            let (live, durable) = (self.files.get(&name), self.durable_names.get(&name));
            let file = match (live, durable) {
                // An unchanged entry survives. After a creation or removal, either state may.
                (Some(live), Some(_)) if live.synced_name => Some(live),
                (live, durable) => {
                    if keep() {
                        live
                    } else {
                        durable
                    }
                }
            };
            let Some(file) = file else { continue };
            let mut bytes = file.durable.clone();
            for change in &file.unsynced {
                change.apply(&mut bytes, &mut keep);
            }
            let file = FakeFile { live: bytes.clone(), durable: bytes, ..FakeFile::default() };
            after.insert(name, file);
        }
        self.dirs =
            after.keys().filter_map(|p| p.rsplit_once('/')).map(|(f, _)| f.to_string()).collect();
        for file in after.values_mut() {
            file.synced_name = true;
        }
        self.durable_names = after.clone();
        self.files = after;
        self.removed.clear();
    }

    /// Returns the current contents of a file.
    pub(super) fn file(&self, path: &str) -> Option<&[u8]> {
        self.files.get(path).map(|file| &file.live[..])
    }

    /// Corrupts the durable contents of a file without the store's knowledge.
    pub(super) fn corrupt(&mut self, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let file = self.files.get_mut(path).unwrap();
        change(&mut file.live);
        file.durable = file.live.clone();
        file.unsynced.clear();
    }

    /// Returns the paths of all files.
    pub(super) fn paths(&self) -> impl Iterator<Item = &String> {
        self.files.keys()
    }

    fn list(&self, dir: &str) -> Vec<String> {
        if dir.is_empty() {
            let top = self.files.keys().filter(|path| !path.contains('/'));
            let names: ChunkSet<String> = top.chain(&self.dirs).cloned().collect();
            return names.into_iter().filter(|name| !name.is_empty()).collect();
        }
        let prefix = alloc::format!("{dir}/");
        self.files.keys().filter_map(|path| path.strip_prefix(&prefix)).map(String::from).collect()
    }

    /// Renames a directory. The rename is durable immediately, which is stronger than the real
    /// guarantee.
    fn rename_dir(&mut self, source: &str, target: &str) {
        self.dirs.insert(target.to_string());
        for files in [&mut self.files, &mut self.durable_names] {
            for (path, mut file) in core::mem::take(files) {
                let rest = path.strip_prefix(source).filter(|rest| rest.starts_with('/'));
                file.synced_name |= rest.is_some();
                files.insert(rest.map_or(path.clone(), |rest| [target, rest].concat()), file);
            }
        }
    }

    fn change(&mut self, path: &str, change: UnsyncedChange) {
        let file = self.files.entry(path.to_string()).or_default();
        change.apply(&mut file.live, || true);
        file.unsynced.push(change);
    }

    fn sync(&mut self, path: &str) {
        if let Some(file) = self.files.get_mut(path) {
            file.durable = file.live.clone();
            file.unsynced.clear();
            if file.synced_name {
                self.removed.remove(path);
                self.durable_names.insert(path.to_string(), file.clone());
            }
        }
    }

    fn sync_dir(&mut self, dir: &str) {
        let inside = |path: &str| path.rsplit_once('/').map_or("", |(dir, _)| dir) == dir;
        self.durable_names.retain(|path, _| !inside(path) || self.files.contains_key(path));
        if dir.is_empty() {
            // Removing a directory changes its parent, so syncing the parent makes it durable.
            for path in core::mem::take(&mut self.removed) {
                self.durable_names.remove(&path);
            }
        }
        for (path, file) in self.files.iter_mut().filter(|(path, _)| inside(path)) {
            file.synced_name = true;
            self.removed.remove(path);
            self.durable_names.insert(path.clone(), file.clone());
        }
    }
}
