//! Tests that a standalone broker with a steady workload does not grow with its age.

use std::num::NonZeroUsize;

use super::requests::{COMMIT, TV2};
use crate::backup::testing::{TestObserver, bucket_io};
use crate::backup::{self, BackupOptions, Storage};
use crate::cluster::BucketOp;
use crate::in_memory::InMemoryBucket;
use crate::node::testing::TestNode;

const DAY_MS: i64 = 86_400_000;
const JOURNAL_BYTES: u64 = 128 << 10;

/// Uses new producers, transactional ids and groups, and replaces the topic of a week ago.
fn work_for_a_day(node: &mut TestNode, day: usize) {
    let topic = format!("day-{}", day % 7);
    node.delete_topic(&topic);
    node.topic(&topic, 1);
    for client in 0..3 {
        let id = format!("client-{day:03}-{client}");
        let producer = node.init_with_retries(&id);
        node.write_as(TV2, &id, "t-0", producer, 0, 5).unwrap();
        node.write_as(TV2, &id, &format!("{topic}-0"), producer, 0, 5).unwrap();
        assert_eq!(node.txn_offset(5, &id, producer, &id, "t-0", 1), 0);
        node.end(5, &id, producer, COMMIT).unwrap();
    }
    node.pass_ms(1_000);
    node.now.wall_ms += DAY_MS;
    node.now.at = node.now.at.after_ms(DAY_MS.unsigned_abs());
    node.pass_ms(130_000);
}

/// Takes a backup, keeps those of a week, and returns the number of requests.
fn back_up(node: &mut TestNode, backups: &mut InMemoryBucket) -> usize {
    let mut requests = 0;
    let mut target = |ops: Vec<BucketOp>| {
        requests += ops.len();
        bucket_io(backups)(ops)
    };
    let options = BackupOptions::new(node.wall_ms(), 7);
    let source = Storage::Directory(&mut |op| node.files.perform(op));
    backup::create(source, &mut target, options, &mut TestObserver::default()).unwrap();
    backup::prune(&mut target, NonZeroUsize::new(7).unwrap()).unwrap();
    requests
}

#[test]
fn a_year_of_churn_costs_no_more_than_the_second_month() {
    let mut node = TestNode::open_with(|config| {
        config.verdict_journal_bytes = JOURNAL_BYTES;
        // A marker needs several compactions, which at the default ratio are weeks apart here.
        config.set("log.cleaner.min.cleanable.ratio", "0.05").unwrap();
        config.metadata_log_max_record_bytes_between_snapshots = 2_000;
    });
    node.topic("t", 1);
    let mut backups = InMemoryBucket::default();
    let mut days = Vec::new();
    for day in 0..365 {
        work_for_a_day(&mut node, day);
        let mut paths = node.files.paths("");
        paths.retain(|path| !path.starts_with("journal-"));
        let started = node.clone().restart();
        days.push([
            (
                "bytes that a restart reads and writes",
                started.files.transferred_bytes - node.files.transferred_bytes,
            ),
            ("size of the state in memory", format!("{:?}", node.inner).len()),
            ("files", paths.len()),
            ("stored bytes", paths.iter().map(|path| node.files.length(path)).sum()),
            ("backup requests", back_up(&mut node, &mut backups)),
            ("backup bytes", backups.objects.values().map(bytes::Bytes::len).sum()),
        ]);
        node = match day % 60 {
            29 => node.restart(),
            59 => node.crash(),
            _ => node,
        };
    }
    assert_no_growth(&days);
}

/// Compares the last month with the second. In the first, the weekly expiry has only begun.
pub(super) fn assert_no_growth<const N: usize>(days: &[[(&str, usize); N]]) {
    for (index, (name, _)) in days[0].iter().enumerate() {
        let [early, late] = [30, 335]
            .map(|first| days[first..first + 30].iter().map(|day| day[index].1).max().unwrap());
        println!("{name}: {early} in the second month, {late} in the last");
        assert!(late * 5 <= early * 6, "{name} grew from {early} to {late}");
    }
}

/// Returns the size of the segment files of the partition `t-0`.
fn segment_bytes(node: &TestNode) -> usize {
    let paths = node.files.paths("t-0/");
    paths.iter().filter(|path| path.ends_with(".log")).map(|path| node.files.length(path)).sum()
}

/// Returns the file operations of each background job, and their bytes.
fn job_costs(partitions: i32) -> Vec<(&'static str, usize, usize)> {
    let mut node = TestNode::open();
    let producer = node.idempotent();
    // One request creates at most 10,000 partitions.
    for topic in ["t", "u"] {
        node.topic_with(topic, partitions / 2, &[("retention.ms", "3600000")]);
        for partition in 0..partitions / 2 {
            node.write(&format!("{topic}-{partition}"), producer, 0, 1).unwrap();
        }
    }
    node = node.restart();
    let mut backups = InMemoryBucket::default();
    let mut costs = Vec::new();
    let mut measure = |name, job: &mut dyn FnMut(&mut TestNode)| {
        (node.files.operations, node.files.transferred_bytes) = (0, 0);
        job(&mut node);
        costs.push((name, node.files.operations, node.files.transferred_bytes));
    };
    measure("start", &mut |node| *node = node.clone().crash());
    measure("ten idle minutes, with scrubbing", &mut |node| node.pass_ms(600_000));
    measure("backup", &mut |node| _ = back_up(node, &mut backups));
    measure("incremental backup", &mut |node| _ = back_up(node, &mut backups));
    measure("check", &mut |node| {
        crate::store::maintenance::check(&mut |op| node.files.perform(op), &mut |_| {}).unwrap();
    });
    measure("retention and expiry", &mut |node| {
        assert!(segment_bytes(node) > 0);
        node.now.wall_ms += 2 * DAY_MS;
        node.pass_ms(700_000);
        assert_eq!(segment_bytes(node), 0);
    });
    measure("topic deletion", &mut |node| {
        node.delete_topic("t");
        node.pass_ms(130_000);
        assert!(!node.files.has_dir("t-0"));
    });
    costs
}

/// Asserts that ten times the partitions cost at most twelve times the operations and bytes.
/// Both sizes exceed one tick of retention, below which there is one checkpoint less.
pub(super) fn assert_linear(costs: fn(i32) -> Vec<(&'static str, usize, usize)>) {
    #[expect(clippy::disallowed_methods, reason = "the manual's results need larger sizes than CI")]
    let partitions = std::env::var("VERDICT_TEST_PARTITIONS").map_or(600, |it| it.parse().unwrap());
    let pairs: Vec<_> = costs(partitions).into_iter().zip(costs(10 * partitions)).collect();
    pairs.iter().for_each(|pair| println!("{pair:?}"));
    for (few, many) in pairs {
        assert!(many.1 <= 12 * few.1 && many.2 <= 12 * few.2, "{few:?} grew to {many:?}");
    }
}

#[test]
fn background_jobs_grow_linearly_with_the_partitions() {
    assert_linear(job_costs);
}
