//! Restarts, takeovers and the offline tools. The functions for the tools replace the file I/O of
//! `verdict-migrate`, and call the core as it does.

use bytes::Bytes;
use serde_json::json;
use verdict_collections::ChunkMap;
use verdict_core::access::Principal;
use verdict_core::backup::{self, BackupOptions, Observer, Storage};
use verdict_core::batch;
use verdict_core::cluster::migration::{BucketDownload, BucketDownloadError, BucketUpload};
use verdict_core::cluster::{self, BucketOp, BucketOutcome};
use verdict_core::config::BrokerConfig;
use verdict_core::damage::Progress;
use verdict_core::in_memory::{InMemoryBucket, InMemoryFiles};
use verdict_core::io::{ConnId, FileOp, FileOutcome, Input, IoQueue};
use verdict_core::metadata::DeclaredTopics;
use verdict_core::metadata::import::{KafkaMetadata, metadata_segment};
use verdict_core::node::Node;
use verdict_core::store::export::{self, ExportedLog, JOURNAL_FILES};
use verdict_core::store::import::{
    self, CHECKPOINT_FILES, CopiedLog, FileChange, ImportedLog, KafkaLog, LogFolder,
};
use verdict_core::store::maintenance;
use verdict_core::time::{Now, Timestamp};
use verdict_core::types::{METADATA_TOPIC, PartitionId, TopicPartition};

use super::json::{difference, items};
use super::{
    CheckFailure, CheckResult, HOSTS, LEASE_MS, Run, SingleBroker, USERS, check_eq, configs,
    describe, failure,
};

pub(super) const PAUSE_PROPERTY: &str = "verdict.retention.pause.ms";
const START_MS: i64 = 1_700_000_000_000;

enum Stored {
    Directory(InMemoryFiles),
    Bucket(InMemoryBucket),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Transition {
    MetadataSnapshot,
    Compaction,
    /// In a bucket, the next broker takes the partitions over.
    Crash,
    Stop,
    BackupAndRestore,
    Repair,
    ExportAndImport,
    Conversion,
}

pub(super) fn first_start(config: &BrokerConfig, is_in_bucket: bool) -> CheckResult<SingleBroker> {
    let stored = if is_in_bucket {
        Stored::Bucket(InMemoryBucket::default())
    } else {
        Stored::Directory(InMemoryFiles::default())
    };
    start(config, stored, Now { at: Timestamp(1), wall_ms: START_MS })
}

fn start(config: &BrokerConfig, stored: Stored, now: Now) -> CheckResult<SingleBroker> {
    start_declaring(config, stored, now, "")
}

fn start_declaring(
    config: &BrokerConfig,
    stored: Stored,
    now: Now,
    topics: &str,
) -> CheckResult<SingleBroker> {
    let config = config.clone();
    let (mut node, files, bucket) = match stored {
        Stored::Directory(files) => (Node::new(config), files, InMemoryBucket::default()),
        Stored::Bucket(bucket) => {
            (SingleBroker::node_in_bucket(config), InMemoryFiles::default(), bucket)
        }
    };
    node.declare_topics(DeclaredTopics::parse(topics).map_err(failure)?);
    let mut broker = SingleBroker::new(node, files, bucket, now).start()?;
    for (conn, (user, host)) in (0..).map(ConnId).zip(USERS.into_iter().zip(HOSTS)) {
        broker.input(Input::ConnectionOpened { conn, host: host.into() });
        broker.input(Input::LoggedIn { conn, principal: Principal::user(user) });
    }
    Ok(broker)
}

fn entropy(run: &mut Run<'_>) -> u128 {
    run.config.entropy = run.config.entropy.wrapping_add(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    run.config.entropy
}

fn restart(run: &mut Run<'_>, stored: Stored) -> CheckResult {
    entropy(run);
    let undeletable = run.broker.undeletable.take();
    run.broker = start(&run.config, stored, run.broker.now)?;
    run.broker.undeletable = undeletable;
    run.model.has_produced = false;
    check_eq("damage after a start", run.broker.damage().next(), None)
}

/// Crashes the broker, and starts it with the current configuration.
pub(super) fn crash(run: &mut Run<'_>) -> CheckResult {
    let stored = take_stored(run);
    restart(run, stored)
}

/// Crashes the broker, and starts it on a restored backup.
pub(super) fn restore(run: &mut Run<'_>) -> CheckResult {
    let stored = take_stored(run);
    let restored = back_up_and_restore(run, stored)?;
    restart(run, restored)
}

/// Checks that declared topics exist as soon as the broker is ready, and that existing ones do not change.
pub(super) fn check_declared_topics(run: &mut Run<'_>) -> CheckResult {
    let mut partitions = ChunkMap::new();
    for _ in 0..4 {
        let mut declared = Vec::new();
        for topic in run.some(super::TOPICS.into()) {
            let count = run.pick(&[1, 2, 3]);
            partitions.entry(topic).or_insert(count);
            declared.push(format!("{topic}:{count}"));
        }
        entropy(run);
        let stored = take_stored(run);
        run.broker = start_declaring(&run.config, stored, run.broker.now, &declared.join(","))?;
        for (topic, count) in &partitions {
            let response = run.call(
                "Metadata",
                4,
                &json!({"topics": {"name": topic}, "allow_auto_topic_creation": false}),
            )?;
            check_eq(
                "partitions of a declared topic",
                items(&response["topics"][0]["partitions"]).len(),
                *count,
            )?;
        }
        if run.one_in(2)
            && let Some((topic, _)) = partitions.pop_first()
        {
            run.send_at("DeleteTopics", 5, &json!({"topic_names": topic, "timeout_ms": 5_000}))?;
        }
    }
    Ok(())
}

/// Starts another broker on the bucket, and returns the first.
pub(super) fn start_second_broker(run: &mut Run<'_>) -> CheckResult<SingleBroker> {
    entropy(run);
    run.config.node_id += 1;
    let stored = take_stored(run);
    let second = start(&run.config, stored, run.broker.now)?;
    Ok(std::mem::replace(&mut run.broker, second))
}

/// Returns another broker for the same bucket, which has not started yet.
pub(super) fn new_second_broker(run: &mut Run<'_>) -> SingleBroker {
    let entropy = entropy(run);
    let config = BrokerConfig { node_id: run.config.node_id + 1, entropy, ..run.config.clone() };
    let node = SingleBroker::node_in_bucket(config);
    SingleBroker::new(node, InMemoryFiles::default(), InMemoryBucket::default(), run.broker.now)
}

fn take_stored(run: &mut Run<'_>) -> Stored {
    if run.broker.bucket.objects.is_empty() {
        Stored::Directory(std::mem::take(&mut run.broker.files))
    } else {
        Stored::Bucket(std::mem::take(&mut run.broker.bucket))
    }
}

/// Applies random transitions that end with a start, and compares the state.
pub(super) fn check_survival(run: &mut Run<'_>) -> CheckResult {
    let timestamp = run.broker.now.wall_ms - run.below(1_000);
    let before = describe::everything(run, timestamp)?;
    let mut done = Vec::new();
    let origin = if run.broker.node.view().is_in_bucket() { "bucket" } else { "directory" };
    let problem = match apply(run, &mut done).and_then(|()| describe::everything(run, timestamp)) {
        Ok(after) if after == before => return Ok(()),
        Ok(after) => difference(&before, &after),
        Err(CheckFailure(what)) => what,
    };
    Err(CheckFailure(format!("after {done:?} of a {origin}: {problem}")))
}

pub(super) fn apply(run: &mut Run<'_>, done: &mut Vec<Transition>) -> CheckResult {
    use Transition::{BackupAndRestore, Conversion, ExportAndImport, Repair};
    if run.one_in(3) {
        done.push(Transition::MetadataSnapshot);
        cause_snapshot(run)?;
    }
    if run.one_in(3) {
        done.push(Transition::Compaction);
        run.broker.pass_ms(2 * LEASE_MS)?;
    }
    let mut is_stopped = run.one_in(2);
    done.push(if is_stopped { Transition::Stop } else { Transition::Crash });
    if is_stopped {
        run.broker.shut_down()?;
    }
    let mut stored = take_stored(run);
    for _ in 0..run.pick(&[0, 0, 1, 1, 2, 3]) {
        let transition = run.pick::<Transition>(match (&stored, is_stopped) {
            (Stored::Directory(_), true) => {
                &[BackupAndRestore, Repair, Conversion, ExportAndImport]
            }
            (Stored::Directory(_), false) => &[BackupAndRestore, Repair],
            (Stored::Bucket(_), true) => &[BackupAndRestore, Repair, Conversion, Conversion],
            (Stored::Bucket(_), false) => &[BackupAndRestore],
        });
        done.push(transition);
        is_stopped |= transition == BackupAndRestore;
        stored = match (transition, stored) {
            (BackupAndRestore, stored) => back_up_and_restore(run, stored)?,
            (Repair, stored) => repair(stored, run.broker.now.wall_ms)?,
            (ExportAndImport, Stored::Directory(files)) => {
                run.model.deleted_topics.clear();
                export_and_import(files)?
            }
            (_, Stored::Directory(files)) => upload(files, entropy(run))?,
            (_, Stored::Bucket(bucket)) => download(&bucket)?,
        };
    }
    run.env.get_mut().trace_line(0, || format!("transitions: {done:?}"));
    restart(run, stored)
}

/// Sets and deletes a large config, which adds more to the metadata log than the state takes.
fn cause_snapshot(run: &mut Run<'_>) -> CheckResult {
    for step in 0..8 {
        let request = json!({"resources": {"resource_type": configs::CLIENT_METRICS,
            "resource_name": "padding", "configs": {"name": "metrics", "config_operation": step % 2,
                "value": "m".repeat(2_000)}}});
        run.call("IncrementalAlterConfigs", 0, &request)?;
        run.broker.pass_ms(step % 2)?;
    }
    Ok(())
}

/// Checks that the metadata survives the loss of the journal, because its segments are written at
/// once. Records may be lost, so this ends the run.
pub(super) fn check_lost_journal(run: &mut Run<'_>) -> CheckResult {
    if run.broker.node.view().is_in_bucket() {
        return Ok(());
    }
    // The journal is either missing, or ends in zeros that hide the last changes.
    let zeroed_bytes = run.pick(&[0, 600, 2_000]);
    if zeroed_bytes == 0 {
        cause_snapshot(run)?;
    } else {
        super::access::alter_acls(run)?;
        super::access::alter_scram(run)?;
    }
    let before = describe::metadata(run)?;
    let mut files = std::mem::take(&mut run.broker.files);
    files.change(|path, bytes| {
        if !JOURNAL_FILES.contains(&path) {
            return true;
        }
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        bytes[used.saturating_sub(zeroed_bytes) / 512 * 512..].fill(0);
        zeroed_bytes > 0
    });
    let now_ms = run.broker.now.wall_ms;
    let report = maintenance::repair(&mut |op| files.perform(op), true, now_ms, &mut |_| {});
    check_eq("unrepairable damage", report.map_err(failure)?.unrepairable.last(), None)?;
    restart(run, Stored::Directory(files))?;
    let after = describe::metadata(run)?;
    if after == before {
        return Ok(());
    }
    Err(CheckFailure(format!("after the loss of the journal: {}", difference(&before, &after))))
}

fn repair(mut stored: Stored, now_ms: i64) -> CheckResult<Stored> {
    let report = match &mut stored {
        Stored::Directory(files) => {
            maintenance::repair(&mut |op| files.perform(op), true, now_ms, &mut |_| {})
                .map_err(failure)?
        }
        Stored::Bucket(bucket) => {
            cluster::maintenance::erase_credentials(&mut |op| Ok(bucket.perform(op)), true)
                .map_err(failure)?;
            let perform = &mut |op| Ok(bucket.perform(op));
            cluster::maintenance::repair(perform, true, now_ms, &mut |_| {}).map_err(failure)?
        }
    };
    check_eq("damage in an intact store", report.damage.first(), None)?;
    Ok(stored)
}

/// A clock that advances when it is read.
struct Clock(u64);

impl Observer for Clock {
    fn progress(&mut self, _: Progress) {}

    fn now_ms(&mut self) -> u64 {
        self.0 += 100;
        self.0
    }

    fn sleep_ms(&mut self, _: u64) {}
}

fn bucket_io(
    bucket: &mut InMemoryBucket,
) -> impl FnMut(Vec<BucketOp>) -> Result<Vec<BucketOutcome>, String> {
    |ops| Ok(ops.into_iter().map(|op| bucket.perform(op)).collect())
}

impl Stored {
    fn with_storage<T>(&mut self, work: impl FnOnce(Storage<'_>) -> T) -> T {
        match self {
            Self::Directory(files) => work(Storage::Directory(&mut |op| files.perform(op))),
            Self::Bucket(bucket) => work(Storage::Bucket(&mut bucket_io(bucket))),
        }
    }
}

/// All backups of a run have one target, so the later ones are incremental.
fn back_up_and_restore(run: &mut Run<'_>, mut stored: Stored) -> CheckResult<Stored> {
    let mut options = BackupOptions::new(run.broker.now.wall_ms, entropy(run));
    options.allows_other_cluster = true;
    if run.one_in(4) {
        options.piece_bytes = 200;
        check_resumption(&mut stored, options, 6 + run.below(12) as usize)?;
    }
    let target = &mut bucket_io(&mut run.backups);
    let report =
        stored.with_storage(|storage| backup::create(storage, target, options, &mut Clock(0)));
    let number = report.map_err(failure)?.backup.number;
    backup::prune(target, std::num::NonZeroUsize::new(2).expect("2 is not 0")).map_err(failure)?;
    for kept in backup::list(target).map_err(failure)? {
        backup::verify(target, kept, &mut Clock(0)).map_err(failure)?;
    }
    match &mut stored {
        Stored::Directory(files) => files.change(|_, _| false),
        Stored::Bucket(bucket) => bucket.objects.clear(),
    }
    let now_ms = run.broker.now.wall_ms;
    stored
        .with_storage(|storage| backup::restore(target, number, storage, now_ms, &mut Clock(0)))
        .map_err(failure)?;
    if let Stored::Directory(files) = &mut stored {
        let time = backup::RestoreTime { backup_ms: now_ms, now_ms };
        maintenance::recover_restored(&mut |op| files.perform(op), time).map_err(failure)?;
    }
    Ok(stored)
}

/// Interrupts a backup after some pieces, and checks that the next one repeats only the last upload.
fn check_resumption(stored: &mut Stored, options: BackupOptions, pieces: usize) -> CheckResult {
    const PIECES_PER_UPLOAD: usize = 4;
    let mut backups = InMemoryBucket::default();
    let mut repeated = 0;
    for objects_max in [pieces, usize::MAX] {
        let target = &mut |ops: Vec<BucketOp>| {
            if backups.objects.len() >= objects_max {
                return Err("interrupted".to_owned());
            }
            let outcomes = bucket_io(&mut backups)(ops)?;
            repeated +=
                outcomes.iter().filter(|outcome| **outcome == BucketOutcome::Exists).count();
            Ok(outcomes)
        };
        let result =
            stored.with_storage(|storage| backup::create(storage, target, options, &mut Clock(0)));
        if objects_max == usize::MAX {
            result.map_err(failure)?;
        }
    }
    super::check_that(
        &format!("a resumed backup does not repeat {repeated} PUTs"),
        repeated <= PIECES_PER_UPLOAD,
    )
}

/// The files of a partition directory.
#[derive(Default)]
struct PartitionDir(ChunkMap<String, Bytes>);

impl LogFolder for PartitionDir {
    type Error = &'static str;

    fn names(&self) -> Result<Vec<String>, Self::Error> {
        Ok(self.0.keys().cloned().collect())
    }

    fn length(&self, name: &str) -> Result<u64, Self::Error> {
        Ok(self.0.get(name).ok_or("no such file")?.len() as u64)
    }

    fn read(&self, name: &str, position: u64, length: u32) -> Result<Bytes, Self::Error> {
        let end = self.length(name)?.min(position + u64::from(length));
        Ok(self.0[name].slice(position.min(end) as usize..end as usize))
    }
}

struct Exported {
    metadata: KafkaMetadata,
    logs: Vec<(ExportedLog, PartitionDir)>,
    leader_epoch: i32,
}

fn export(mut files: InMemoryFiles) -> CheckResult<Exported> {
    let metadata = maintenance::read_metadata(&mut |op| files.perform(op)).map_err(failure)?;
    let metadata = metadata.ok_or_else(|| failure("the metadata is unreadable"))?;
    let mut read = |path: &str, length| match files.perform(FileOp::Read {
        path: path.into(),
        position: 0,
        length,
    }) {
        Ok(FileOutcome::Bytes(bytes)) => Some(bytes),
        _ => None,
    };
    let logs =
        export::logs_in_memory(|name| read(name, u32::MAX).unwrap_or_default()).map_err(failure)?;
    let leader_epoch = logs.iter().map(|log| log.leader_epoch).max().unwrap_or(0);
    let logs = logs.into_iter().filter(|log| log.id != PartitionId::METADATA).map(|log| {
        let mut read = |name: &str, size| read(&format!("{}/{name}", log.topic), size as u32);
        let mut dir = PartitionDir::default();
        for file in &log.files {
            let bytes = read(&file.source, file.size).or_else(|| read(&file.target, file.size));
            dir.0.insert(file.target.clone(), bytes.unwrap_or_default());
        }
        let name = "leader-epoch-checkpoint";
        dir.0.extend(read(name, u64::MAX).map(|bytes| (name.into(), bytes)));
        (log, dir)
    });
    Ok(Exported { metadata, logs: logs.collect(), leader_epoch })
}

fn export_and_import(files: InMemoryFiles) -> CheckResult<Stored> {
    let Exported { mut metadata, logs, leader_epoch } = export(files)?;
    metadata.forget_deleted_topics();
    let mut imported = Vec::new();
    for (ExportedLog { id, topic, log_start, clean_end, .. }, mut dir) in logs {
        let log = KafkaLog { log_start, clean_end: Some(clean_end), ..kafka_log(id, topic) };
        let log = import::describe(&log, &dir).map_err(failure)?;
        dir.0.retain(|name, _| name.ends_with(".log") || log.copied.contains(name));
        imported.push((log, dir));
    }
    new_directory(&metadata, imported, leader_epoch)
}

const fn kafka_log(id: PartitionId, topic: TopicPartition) -> KafkaLog {
    KafkaLog { id, topic, log_start: 0, clean_end: None, recovery_point: None }
}

fn new_directory(
    metadata: &KafkaMetadata,
    mut logs: Vec<(ImportedLog, PartitionDir)>,
    leader_epoch: i32,
) -> CheckResult<Stored> {
    let records = metadata.records(1, metadata.cluster_id(), leader_epoch);
    let segment = metadata_segment(&records, leader_epoch, START_MS);
    let dir = PartitionDir([(import::log_name(0), segment)].into());
    let mut log = kafka_log(PartitionId::METADATA, TopicPartition::new(METADATA_TOPIC, 0));
    log.recovery_point = Some(0);
    logs.push((import::describe(&log, &dir).map_err(failure)?, dir));
    let mut contents = ChunkMap::new();
    let mut images = Vec::new();
    for (log, dir) in logs {
        let files = dir.0.into_iter().chain(log.written.clone());
        contents.extend(files.map(|(name, bytes)| (format!("{}/{name}", log.topic), bytes)));
        images.push(log);
    }
    contents.extend(CHECKPOINT_FILES.map(|name| (name.into(), import::checkpoint(&images))));
    let mut files = InMemoryFiles::default();
    for (path, bytes) in contents {
        let path = path.as_str().into();
        let op =
            FileOp::Write { path, position: 0, data: vec![bytes], sync: true, lane: IoQueue::Data };
        files.perform(op).map_err(failure)?;
    }
    Ok(Stored::Directory(files))
}

fn upload(files: InMemoryFiles, nonce: u128) -> CheckResult<Stored> {
    let Exported { metadata, logs, leader_epoch } = export(files)?;
    let mut upload = BucketUpload::new(nonce, leader_epoch);
    let mut puts = Vec::new();
    for (log, dir) in logs {
        let mut log = upload.begin(&log);
        let files = |suffix| {
            dir.0.iter().filter(move |file| file.0.ends_with(suffix)).map(|file| file.1.clone())
        };
        for segment in files(".log") {
            for batch in batch::batches(segment) {
                puts.extend(log.add(batch.map_err(failure)?.into()));
            }
            puts.extend(log.cut());
        }
        upload.end(log, files(".snapshot").next());
    }
    puts.extend(upload.finish(&metadata));
    let mut bucket = InMemoryBucket::default();
    bucket_io(&mut bucket)(puts).map_err(failure)?;
    Ok(Stored::Bucket(bucket))
}

fn download(bucket: &InMemoryBucket) -> CheckResult<Stored> {
    let source = BucketDownload::read::<BucketDownloadError>(&mut |op| Ok(bucket.peek(&op)));
    let BucketDownload { metadata, logs, leader_epoch, .. } = source.map_err(failure)?;
    let mut imported = Vec::new();
    for log in logs {
        let mut copy = CopiedLog::new(&kafka_log(log.id, log.topic), log.log_start);
        let mut changes = Vec::new();
        for (read, end) in &log.pieces {
            if let BucketOutcome::Bytes(bytes) = bucket.peek(read) {
                changes.extend(copy.append(bytes));
            }
            check_eq("end of a downloaded segment", copy.next_offset(), *end)?;
        }
        changes.extend(log.tail.iter().flat_map(|batch| copy.append(batch.to_bytes())));
        copy.remember(log.producers);
        let (last_changes, log) = copy.finish(log.log_start);
        let mut dir = PartitionDir::default();
        for change in changes.into_iter().chain(last_changes) {
            match change {
                FileChange::Append(name, bytes) => {
                    let file = dir.0.entry(name).or_default();
                    *file = batch::join(&[file.clone(), bytes]);
                }
                FileChange::Write(name, bytes) => drop(dir.0.insert(name, bytes)),
                FileChange::Remove(name) => drop(dir.0.remove(&name)),
            }
        }
        imported.push((log, dir));
    }
    new_directory(&metadata, imported, leader_epoch)
}
