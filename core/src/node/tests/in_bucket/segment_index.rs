//! Tests the reads that the index of a remote segment shortens.

use alloc::format;
use alloc::string::String;

use super::test_cluster::TestCluster;
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::config::BrokerConfig;
use crate::damage::Impact;
use crate::error::ErrorCode;
use crate::node::tests::queries::{UNCOMMITTED, fetch_request, fetched, list_offset_request};
use crate::node::tests::requests::{delete_records, produce, produced};
use crate::wire::{Request, Response};

/// The size of a block for a journal of 1 MiB.
const BLOCK_BYTES: usize = 16 << 10;
const RECORDS: i64 = 1_100;
const MAX_TIMESTAMP: i64 = -3;
/// The offset of the record with the largest timestamp.
const NEWEST: i64 = 700;

/// Returns the timestamp of a record. Every seventh is out of order.
const fn timestamp_of(offset: i64) -> i64 {
    match offset {
        NEWEST => 900_000,
        _ if offset % 7 == 6 => 500_000,
        _ => 500_000 + 10 * offset,
    }
}

fn write(cluster: &mut TestCluster, to: &str, timestamp: i64, bytes: usize) {
    let mut batch = BatchBuilder::new(timestamp);
    batch.push(None, Some(&alloc::vec![b'x'; bytes]), &[]);
    let request = produce(12, None, to, ValidatedRecords::Batch(batch.build()));
    produced(cluster.call(1, 12, request)).unwrap();
}

/// Returns a restarted broker whose records are all in remote segments.
fn remote_log() -> TestCluster {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    (0..RECORDS).for_each(|offset| write(&mut cluster, "t-0", timestamp_of(offset), 2_000));
    (0..2).for_each(|_| cluster.restart(1));
    cluster
}

/// Returns the offset that ListOffsets finds, and the bytes that it reads from the bucket.
fn look_up(cluster: &mut TestCluster, to: &str, timestamp: i64) -> (i64, usize) {
    cluster.read_bytes = 0;
    let response = cluster.call(1, 8, list_offset_request(UNCOMMITTED, to, timestamp));
    let Response::ListOffsets(response) = response else { panic!("{response:?}") };
    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    (partition.offset, cluster.read_bytes)
}

/// Asserts that lookups find the right records. Returns the most bytes that one of them read.
fn look_up_many(cluster: &mut TestCluster, log_start: i64) -> usize {
    let bytes = (499_990..512_000).step_by(95).map(|timestamp| {
        let expected = (log_start..RECORDS).find(|offset| timestamp_of(*offset) >= timestamp);
        let (offset, bytes) = look_up(cluster, "t-0", timestamp);
        assert_eq!(offset, expected.unwrap_or(-1), "{timestamp}");
        bytes
    });
    bytes.max().unwrap()
}

#[test]
fn timestamp_lookup_reads_less_than_a_block() {
    let bytes = look_up_many(&mut remote_log(), 0);
    assert!((1..BLOCK_BYTES).contains(&bytes), "{bytes}");
}

#[test]
fn max_timestamp_lookup_reads_less_than_a_block() {
    let (offset, bytes) = look_up(&mut remote_log(), "t-0", MAX_TIMESTAMP);
    assert_eq!(offset, NEWEST);
    assert!((1..BLOCK_BYTES).contains(&bytes), "{bytes}");
}

#[test]
fn timestamp_lookup_skips_deleted_records() {
    let mut cluster = remote_log();
    cluster.call(1, 2, delete_records("t-0", NEWEST + 1));
    look_up_many(&mut cluster, NEWEST + 1);
}

#[test]
fn first_fetch_from_the_middle_of_a_segment_reads_less_than_a_block() {
    let mut cluster = remote_log();
    for offset in [201, 450, 999] {
        cluster.read_bytes = 0;
        let request = Request::Fetch(fetch_request(UNCOMMITTED, &[("t-0", offset)]));
        assert_eq!(fetched(cluster.call(1, 12, request))[0].visible[0], offset);
        assert!((1..BLOCK_BYTES).contains(&cluster.read_bytes), "{}", cluster.read_bytes);
    }
    assert!(cluster.read("t-0", 333).into_iter().eq(333..RECORDS));
}

/// Lowers the timestamp in the last index entry of the first segment, but not below that of the
/// entry before it. A lookup that trusted the entry would skip a record.
fn corrupt_index(cluster: &mut TestCluster) -> String {
    let key = cluster.keys("segments/").remove(0);
    let mut bytes = cluster.bucket.objects[&key].to_vec();
    let at = bytes.len() - 12;
    bytes.copy_within(at - 24..at - 16, at);
    cluster.bucket.objects.insert(key.clone(), bytes.into());
    key
}

#[test]
fn corrupt_index_is_reported_and_not_used() {
    let mut cluster = remote_log();
    let key = corrupt_index(&mut cluster);
    look_up_many(&mut cluster, 0);
    assert!(
        cluster.damage(1).iter().map(|it| (&it.file, it.impact)).eq([(&key, Impact::Recovered)])
    );
}

#[test]
fn repair_rebuilds_a_corrupt_index() {
    let mut cluster = remote_log();
    cluster.stop(1);
    let key = corrupt_index(&mut cluster);
    assert!(cluster.check().iter().map(|it| &it.file).eq([&key]));
    assert_eq!(cluster.repair_and_start().lost, []);
    look_up_many(&mut cluster, 0);
    assert_eq!(cluster.damage(1), []);
}

#[test]
#[ignore = "prints a result for docs/manual/reference/cluster-sizing.md"]
fn print_timestamp_lookup_bytes() {
    let configure: fn(&mut BrokerConfig) = |config| config.verdict_journal_bytes = 64 << 20;
    let mut cluster = TestCluster::with(&[1], configure);
    cluster.create(6, &[]);
    for partition in 0..6 {
        (0..400).for_each(|at| write(&mut cluster, &format!("t-{partition}"), at, 100_000));
    }
    for timestamp in [200, MAX_TIMESTAMP] {
        (0..2).for_each(|_| cluster.restart(1));
        let bytes = (0..6).map(|at| look_up(&mut cluster, &format!("t-{at}"), timestamp).1);
        std::println!("timestamp {timestamp}: {} bytes", bytes.sum::<usize>());
    }
}

#[test]
fn largest_timestamp_is_found_in_a_segment_whose_former_largest_is_deleted() {
    let mut cluster = remote_log();
    cluster.call(1, 2, delete_records("t-0", NEWEST + 1));
    let expected = (NEWEST + 1..RECORDS).max_by_key(|offset| timestamp_of(*offset));
    assert_eq!(Some(look_up(&mut cluster, "t-0", MAX_TIMESTAMP).0), expected);
}

#[test]
fn timestamp_lookup_is_redirected_if_the_leader_changes_during_its_read() {
    let mut cluster = remote_log();
    cluster.join(2);
    let id = cluster.broker(1).send(8, list_offset_request(UNCOMMITTED, "t-0", 500_100));
    let reads = core::mem::take(&mut cluster.broker(1).cluster_outputs);
    assert!(!reads.is_empty(), "the lookup waits for the bucket");

    assert_eq!(super::admin::assign(&mut cluster, Some(alloc::vec![2])), ErrorCode::None);
    cluster.pass_ms(500);
    assert_eq!(cluster.leader("t-0"), 2);
    cluster.broker(1).cluster_outputs.extend(reads);
    let response = cluster.await_response(1, id);
    let Response::ListOffsets(response) = response else { panic!("{response:?}") };
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NotLeaderOrFollower.code());
}
