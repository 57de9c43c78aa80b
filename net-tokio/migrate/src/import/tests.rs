//! Tests that an import rejects invalid input and leaves the directories unchanged when it does.

use std::fs;
use std::path::{Path, PathBuf};

use verdict_core::batch::BatchBuilder;
use verdict_core::metadata::import::KafkaMetadata;
use verdict_core::metadata::records::{MetadataRecord, PartitionRecord};
use verdict_core::store::import::log_name;
use verdict_core::types::{Offset, TopicId};
use verdict_server::storage::UNFINISHED_IMPORT;

use super::*;

/// Creates a temporary Kafka log directory with the given files.
fn log_dir(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("the path has a parent")).expect("created");
        fs::write(path, text).expect("written");
    }
    dir
}

fn import(sources: &[&Path], target: &Path) -> Result<MigrationReport, ImportFailure> {
    let sources = sources.iter().map(|source| source.to_path_buf()).collect();
    let target = target.to_path_buf();
    Importer { sources, target, ..Importer::default() }.run()
}

fn names(dir: &Path) -> Vec<PathBuf> {
    let mut names: Vec<PathBuf> = fs::read_dir(dir)
        .expect("the directory is readable")
        .map(|entry| entry.expect("one").path())
        .collect();
    names.sort();
    names
}

#[test]
fn invalid_source_directory_is_rejected_with_a_reason() {
    let log = ("a-0/00000000000000000000.log", "");
    for (files, reason) in [
        (&[][..], "not an Apache Kafka log directory"),
        (&[("meta.properties", "version=1\nnode.id=1"), log], "metadata.log.dir"),
        (&[("meta.properties", "version=0\nbroker.id=1"), log], "ZooKeeper"),
        (&[("verdict-checkpoint", ""), log], "verdict serve"),
        (
            &[("recovery-point-offset-checkpoint", "0\n2\n"), log],
            "start and stop Apache Kafka once",
        ),
    ] {
        let kafka_dir = log_dir(files);
        let before = names(kafka_dir.path());
        let target = tempfile::tempdir().expect("a temporary directory");
        let error = import(&[kafka_dir.path()], target.path()).expect_err("refused").to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!(names(kafka_dir.path()), before);
        assert_eq!(names(target.path()), Vec::<PathBuf>::new());
    }
}

#[test]
fn directories_from_different_clusters_are_rejected() {
    let [one, other] = ["one", "other"]
        .map(|id| log_dir(&[("meta.properties", &format!("version=1\ncluster.id={id}"))]));
    let target = tempfile::tempdir().expect("a temporary directory");
    let error = import(&[one.path(), other.path()], target.path());
    assert!(matches!(error, Err(ImportFailure::TwoClusters(..))), "{error:?}");
}

#[test]
fn target_inside_a_source_is_rejected() {
    let kafka_dir = log_dir(&[("meta.properties", "version=1")]);
    let inside = kafka_dir.path().join("deep/er");
    let error = ensure_outside(&inside, kafka_dir.path());
    assert!(matches!(error, Err(ImportFailure::Inside(_))), "{error:?}");
    assert!(!kafka_dir.path().join("deep").exists());
    let sibling = kafka_dir.path().with_extension("beside");
    assert!(ensure_outside(&sibling, kafka_dir.path()).is_ok());
}

#[test]
fn target_that_contains_a_source_is_rejected() {
    let disk = log_dir(&[("kafka/meta.properties", "version=1"), (UNFINISHED_IMPORT, "cut off")]);
    let source = disk.path().join("kafka");
    let error = TargetDir::begin(disk.path(), std::slice::from_ref(&source)).err();
    assert!(matches!(error, Some(ImportFailure::Around(_))), "{error:?}");
    assert!(source.join("meta.properties").exists());
}

#[test]
fn interrupted_import_restarts_and_ignores_lost_and_found() {
    let disk = log_dir(&[("lost+found/1", "found")]);
    drop(TargetDir::begin(disk.path(), &[]).expect("begun"));
    fs::create_dir(disk.path().join("a-0")).expect("created");
    let again = TargetDir::begin(disk.path(), &[]).expect("the import restarts");
    assert!(!disk.path().join("a-0").exists());
    assert!(disk.path().join("lost+found/1").exists());
    again.finish(&[]).expect("finished");
    let error = TargetDir::begin(disk.path(), &[]).err();
    assert!(matches!(error, Some(ImportFailure::NotEmpty(_))), "{error:?}");
}

#[test]
fn mirror_resumes_only_for_same_cluster_and_drops_deleted_topics() {
    let disk = tempfile::tempdir().expect("a temporary directory");
    drop(TargetDir::mirror(disk.path(), "one").expect("begun"));
    let deleted = disk.path().join("deleted-0");
    fs::create_dir(&deleted).expect("created");
    for other in [TargetDir::mirror(disk.path(), "other"), TargetDir::begin(disk.path(), &[])] {
        let error = other.err();
        assert!(matches!(error, Some(ImportFailure::OtherCopy { .. })), "{error:?}");
    }
    let same = TargetDir::mirror(disk.path(), "one").expect("the mirror resumes");
    assert!(deleted.exists());
    same.finish(&[]).expect("finished");
    assert!(!deleted.exists());
}

/// Creates the log directory of a node with records of topic `a` up to offset `end`, and one
/// segment for each offset in `bases`.
fn node(id: i32, epoch: i32, bases: &[Offset], end: Offset) -> tempfile::TempDir {
    let properties = format!("version=1\nnode.id={id}");
    let dir =
        log_dir(&[("meta.properties", &properties), (".kafka_cleanshutdown", ""), ("a-0/x", "")]);
    let ends = bases.iter().skip(1).copied().chain([end]);
    for (base, end) in bases.iter().copied().zip(ends) {
        let mut batch = BatchBuilder::new(1_000);
        (base..end).for_each(|_| batch.push(None, Some(b"value"), &[]));
        let bytes = batch.build().store_at(base, epoch, None).to_bytes();
        fs::write(dir.path().join("a-0").join(log_name(base)), bytes).expect("written");
    }
    dir
}

#[test]
fn import_prefers_last_leader_then_most_up_to_date_replica() {
    // Node 2 has a later segment but a lower end offset. Node 3 has an older leader epoch.
    let nodes = [node(1, 4, &[0], 20), node(2, 4, &[0, 9], 15), node(3, 3, &[0, 25], 30)];
    let dirs: Vec<KafkaLogDir> = nodes
        .iter()
        .map(|node| KafkaLogDir::open(node.path()).expect("a valid log directory"))
        .collect();
    for (leader, expected) in [(-1, 1), (2, 2), (3, 3), (9, 1)] {
        let mut kafka = KafkaMetadata::default();
        let id = TopicId(7);
        let partition = PartitionRecord {
            topic_id: id,
            partition: 0,
            replicas: vec![1, 2, 3],
            leader,
            leader_epoch: 4,
            directories: Vec::new(),
        };
        for record in
            [MetadataRecord::Topic { name: "a".into(), id }, MetadataRecord::Partition(partition)]
        {
            kafka.apply(&record.encode()).expect("a valid record");
        }
        let metadata = MigratedMetadata { kafka, node_id: 1, cluster_id: String::new() };
        let (found, missing) = find_logs(&dirs, &metadata).expect("found");
        assert!(missing.is_empty());
        assert_eq!(found[0].dir.node_id, Some(expected), "leader {leader}");
        let mut report = MigrationReport::new(&metadata, &dirs, &missing);
        report.note_missing_leaders(&found);
        assert_eq!(
            report.to_string().contains("node 9 was the last leader of partitions 0"),
            leader == 9,
            "{report}"
        );
    }
}

/// Returns the metadata of a topic `a` whose only partition has this ISR and no leader.
fn metadata_with(in_sync: &[i32], configs: &[(&str, &str)]) -> MigratedMetadata {
    let (mut kafka, id) = (KafkaMetadata::default(), TopicId(7));
    let partition = PartitionRecord {
        topic_id: id,
        partition: 0,
        replicas: in_sync.to_vec(),
        leader: -1,
        leader_epoch: 4,
        directories: Vec::new(),
    };
    let configs = configs.iter().map(|&(name, value)| MetadataRecord::Config {
        resource_type: 2,
        resource: "a".into(),
        name: name.into(),
        value: Some(value.into()),
    });
    let topic =
        [MetadataRecord::Topic { name: "a".into(), id }, MetadataRecord::Partition(partition)];
    for record in topic.into_iter().chain(configs) {
        kafka.apply(&record.encode()).expect("a valid record");
    }
    MigratedMetadata { kafka, node_id: 1, cluster_id: String::new() }
}

/// Returns the error for the losses of an import from these nodes, or "" if there is none.
fn refusal(nodes: &[&tempfile::TempDir], metadata: &MigratedMetadata, import: &Importer) -> String {
    let dirs: Vec<_> = nodes.iter().map(|node| KafkaLogDir::open(node.path()).unwrap()).collect();
    let losses = ImportLosses::find(&find_logs(&dirs, metadata).unwrap().0, metadata).unwrap();
    losses.ensure_accepted(import).err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn crashed_replica_needs_the_rest_of_its_isr() {
    let (one, two) = (node(1, 4, &[0], 20), node(2, 4, &[0], 20));
    let (metadata, import) = (metadata_with(&[1, 2], &[]), Importer::default());
    assert_eq!(refusal(&[&one], &metadata, &import), "");
    for node in [&one, &two] {
        fs::remove_file(node.path().join(".kafka_cleanshutdown")).unwrap();
    }
    assert!(refusal(&[&one], &metadata, &import).contains("later records on nodes [2]"));
    assert_eq!(refusal(&[&one, &two], &metadata, &import), "");
}

#[test]
fn in_sync_replica_is_preferred_to_a_longer_one() {
    let nodes = [node(1, 4, &[0], 30), node(2, 4, &[0], 20)];
    let dirs: Vec<_> = nodes.iter().map(|node| KafkaLogDir::open(node.path()).unwrap()).collect();
    let (found, _) = find_logs(&dirs, &metadata_with(&[2], &[])).unwrap();
    assert_eq!(found[0].dir.node_id, Some(2));
}

#[test]
fn records_in_tiered_storage_fail_the_import_unless_their_loss_is_accepted() {
    let (one, tiered) =
        (node(1, 4, &[10], 20), metadata_with(&[1], &[("remote.storage.enable", "TRUE")]));
    let other_loss = Importer { allows_out_of_sync: true, ..Importer::default() };
    assert!(refusal(&[&one], &tiered, &other_loss).contains("--allow-tiered-loss"));
    let this_loss = Importer { allows_tiered_loss: true, ..Importer::default() };
    assert_eq!(refusal(&[&one], &tiered, &this_loss), "");
}

#[test]
fn log_whose_records_are_all_local_is_imported() {
    let (one, import) = (node(1, 4, &[10], 20), Importer::default());
    assert_eq!(refusal(&[&one], &metadata_with(&[1], &[]), &import), "");
    fs::write(one.path().join("log-start-offset-checkpoint"), "0\n1\na 0 10\n").unwrap();
    let tiered = metadata_with(&[1], &[("remote.storage.enable", "true")]);
    assert_eq!(refusal(&[&one], &tiered, &import), "");
}

#[test]
fn only_segments_that_kafka_never_truncates_are_hard_linked() {
    let high_watermarks = ("replication-offset-checkpoint", "0\n1\na 0 20\n");
    let stopped = [high_watermarks, (".kafka_cleanshutdown", ""), ("meta.properties", "version=1")];
    let topic = TopicPartition::new("a", 0);
    for (files, end, is_immutable) in [
        (&stopped[..], 20, true),
        (&stopped[..], 21, false),
        (&stopped[1..], 20, false),
        (&[high_watermarks, ("meta.properties", "version=1")][..], 20, false),
    ] {
        let dir = log_dir(files);
        let found =
            KafkaLogDir::open(dir.path()).expect("a valid log directory").is_immutable(&topic, end);
        assert_eq!(found, is_immutable, "{files:?}, {end}");
    }
}

#[test]
fn mirror_that_an_earlier_release_began_is_resumed() {
    let marker = "a copy of the cluster one has not ended: `verdict mirror` goes on with it\n";
    let disk = log_dir(&[(UNFINISHED_IMPORT, marker), ("orders-0/partition.metadata", "")]);
    TargetDir::mirror(disk.path(), "one").expect("the mirror resumes");
    assert!(disk.path().join("orders-0").exists());
}
