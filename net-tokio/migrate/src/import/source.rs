//! Reads one log directory of a stopped Kafka broker: `meta.properties`, the checkpoint files and
//! the list of partitions.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use verdict_core::store::import::{partition_of, topic_id_of};
use verdict_core::types::{METADATA_TOPIC, Offset, TopicId, TopicPartition};
use verdict_server::storage::{LockKind, is_verdict_dir, try_kafka_lock};

use super::error::ImportFailure;

/// The offset of each partition in a checkpoint file.
type CheckpointOffsets = BTreeMap<TopicPartition, Offset>;

/// A Kafka log directory. It is locked against writers until this value is dropped.
#[derive(Debug)]
pub(super) struct KafkaLogDir {
    pub(super) root: PathBuf,
    pub(super) node_id: Option<i32>,
    pub(super) cluster_id: Option<String>,
    /// Whether the cluster stores its metadata in ZooKeeper.
    pub(super) uses_zookeeper: bool,
    pub(super) stopped_cleanly: bool,
    pub(super) log_starts: CheckpointOffsets,
    pub(super) recovery_points: CheckpointOffsets,
    pub(super) clean_ends: CheckpointOffsets,
    high_watermarks: CheckpointOffsets,
    /// The partition directories, with the topic id from `partition.metadata` if there is one.
    pub(super) partitions: BTreeMap<TopicPartition, Option<TopicId>>,
    /// Holds the lock until dropped.
    _lock: Option<File>,
}

impl KafkaLogDir {
    pub(super) fn open(root: &Path) -> Result<Self, ImportFailure> {
        let root = &root.canonicalize().map_err(ImportFailure::io(root))?;
        if is_verdict_dir(root) {
            return Err(ImportFailure::Ours(root.clone()));
        }
        let lock = lock(root)?;
        let mut partitions = BTreeMap::new();
        for entry in fs::read_dir(root).map_err(ImportFailure::io(root))? {
            let entry = entry.map_err(ImportFailure::io(root))?;
            let name = entry.file_name();
            if let Some(topic) = name.to_str().and_then(partition_of)
                && entry.path().is_dir()
            {
                let text = read(&entry.path().join("partition.metadata"))?;
                partitions.insert(topic, text.and_then(|text| topic_id_of(&text)));
            }
        }
        let properties = read(&root.join("meta.properties"))?;
        if properties.is_none() && partitions.is_empty() {
            return Err(ImportFailure::NotKafkas(root.clone()));
        }
        let properties = properties.map(|text| String::from_utf8_lossy(&text).into_owned());
        let property = |key: &str| {
            let mut lines = properties.iter().flat_map(|text| text.lines());
            lines.find_map(|line| line.split_once('=').filter(|(name, _)| name.trim() == key))
        };
        let property = |key: &str| property(key).map(|(_, value)| value.trim().to_owned());
        let node_id = property("node.id").or_else(|| property("broker.id"));
        Ok(Self {
            node_id: node_id.and_then(|id| id.parse().ok()),
            cluster_id: property("cluster.id"),
            uses_zookeeper: property("version").is_some_and(|version| version == "0"),
            stopped_cleanly: root.join(".kafka_cleanshutdown").exists(),
            log_starts: read_offsets(&root.join("log-start-offset-checkpoint"))?,
            recovery_points: read_offsets(&root.join("recovery-point-offset-checkpoint"))?,
            clean_ends: read_offsets(&root.join("cleaner-offset-checkpoint"))?,
            // This file is optional: without it, segments are copied instead of hard-linked.
            high_watermarks: read_offsets(&root.join("replication-offset-checkpoint"))
                .unwrap_or_default(),
            partitions,
            root: root.clone(),
            _lock: lock,
        })
    }

    /// Returns whether this directory contains the partition's log. A directory with the same name
    /// may belong to a deleted topic, so the topic id is checked too.
    pub(super) fn contains(&self, topic: &TopicPartition, id: TopicId) -> bool {
        self.partitions.get(topic).is_some_and(|known| known.is_none_or(|known| known == id))
    }

    /// Returns whether Kafka will never modify a segment that ends at `end`. On startup Kafka may
    /// truncate records above the high watermark and, after an unclean shutdown, torn batches.
    pub(super) fn is_immutable(&self, topic: &TopicPartition, end: Offset) -> bool {
        self.stopped_cleanly
            && self.high_watermarks.get(topic).is_some_and(|high_watermark| end <= *high_watermark)
    }

    pub(super) fn metadata_dir(&self) -> Option<PathBuf> {
        let has = self.partitions.keys().any(|topic| topic.topic.as_str() == METADATA_TOPIC);
        has.then(|| self.root.join(format!("{METADATA_TOPIC}-0")))
    }
}

/// Takes the lock that prevents Kafka from starting on a directory. A read-only directory may have
/// no lock file, but then no broker can run on it either.
fn lock(root: &Path) -> Result<Option<File>, ImportFailure> {
    let path = root.join(".lock");
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ImportFailure::Io { path, error }),
    };
    match try_kafka_lock(&file, LockKind::Shared) {
        Ok(true) => Ok(Some(file)),
        Ok(false) => Err(ImportFailure::InUse(root.to_owned())),
        Err(error) => Err(ImportFailure::Io { path, error }),
    }
}

/// Reads a small file, or returns `None` if it does not exist.
fn read(path: &Path) -> Result<Option<Vec<u8>>, ImportFailure> {
    match fs::read(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(ImportFailure::Io { path: path.to_owned(), error }),
    }
}

/// Reads a checkpoint file: a version line, a count line, then one `topic partition offset` line
/// per entry.
fn read_offsets(path: &Path) -> Result<CheckpointOffsets, ImportFailure> {
    let Some(text) = read(path)? else { return Ok(CheckpointOffsets::new()) };
    parse_offsets(&text).ok_or_else(|| ImportFailure::Checkpoint(path.to_owned()))
}

/// Parses a checkpoint file. An empty file was created but never written, and has no entries.
fn parse_offsets(text: &[u8]) -> Option<CheckpointOffsets> {
    if text.is_empty() {
        return Some(CheckpointOffsets::new());
    }
    let mut lines = std::str::from_utf8(text).ok()?.lines();
    if lines.next()?.trim() != "0" {
        return None;
    }
    let count: usize = lines.next()?.trim().parse().ok()?;
    let mut offsets = CheckpointOffsets::new();
    for line in lines.filter(|line| !line.trim().is_empty()) {
        let mut fields = line.split_whitespace();
        let topic = TopicPartition::new(fields.next()?, fields.next()?.parse().ok()?);
        offsets.insert(topic, fields.next()?.parse().ok()?);
    }
    (offsets.len() == count).then_some(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_checkpoint_file_is_rejected() {
        let one = parse_offsets(b"0\n1\na-b 3 42\n").expect("whole");
        assert_eq!(one.get(&TopicPartition::new("a-b", 3)), Some(&42));
        assert_eq!(parse_offsets(b"0\n0\n"), Some(CheckpointOffsets::new()));
        assert_eq!(parse_offsets(b""), Some(CheckpointOffsets::new()));
        for invalid in [&b"0\n"[..], b"0\n2\na 0 1\n", b"1\n0\n", b"0\n1\na 0\n", b"0\n1\na 0 x\n"]
        {
            assert_eq!(parse_offsets(invalid), None, "{invalid:?}");
        }
    }
}
