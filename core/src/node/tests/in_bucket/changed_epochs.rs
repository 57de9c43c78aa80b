//! Tests the detection and the repair of a batch whose leader epoch has changed in a segment.

use alloc::string::String;
use alloc::vec::Vec;

use super::test_cluster::TestCluster;
use crate::damage::{Damage, Impact};

/// Returns a stopped cluster whose segments have the batches of three leader epochs.
fn with_epochs() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |config| config.verdict_scrub_interval_ms = 1_000);
    cluster.create(1, &[]);
    for epoch in 0..3 {
        (0..200).for_each(|key| _ = cluster.produce_record("t-0", epoch * 200 + key, 8_000));
        cluster.pass_ms(10_000);
        cluster.restart(1);
    }
    cluster.stop(1);
    cluster
}

/// Changes the leader epoch of the first batch of the log. Returns the key of its segment.
fn change_epoch(cluster: &mut TestCluster) -> String {
    let key = cluster.keys("segments/").remove(0);
    let mut bytes = cluster.bucket.objects[&key].to_vec();
    bytes[15] ^= 4;
    cluster.bucket.objects.insert(key.clone(), bytes.into());
    key
}

fn assert_reported(damage: &[Damage], key: &str) {
    let found: Vec<_> =
        damage.iter().map(|it| (&*it.file, it.offsets.clone(), it.impact)).collect();
    assert_eq!(found, [(key, Some(0..1), Impact::Recovered)]);
}

#[test]
fn check_finds_a_changed_leader_epoch() {
    let mut cluster = with_epochs();
    assert_eq!(cluster.check(), []);
    let key = change_epoch(&mut cluster);
    assert_reported(&cluster.check(), &key);
}

#[test]
fn scrubber_finds_a_changed_leader_epoch() {
    let mut cluster = with_epochs();
    let key = change_epoch(&mut cluster);
    cluster.restart(1);
    cluster.pass_ms(10_000);
    assert_reported(&cluster.damage(1), &key);
}

#[test]
fn repair_corrects_a_changed_leader_epoch_without_loss() {
    let mut cluster = with_epochs();
    change_epoch(&mut cluster);
    assert_eq!(cluster.repair_and_start().lost, []);
    assert!(cluster.read("t-0", 0).into_iter().eq(0..600));
}

#[test]
fn repair_of_a_gap_across_leader_epochs_leaves_no_damage() {
    let mut cluster = with_epochs();
    let mut segments = cluster.keys("segments/");
    segments.retain(|key| cluster.bucket.objects[key].len() > 8_000);
    for key in &segments[1..segments.len() - 1] {
        cluster.remove(key);
    }
    let lost = cluster.repair_and_start().lost;
    assert!(lost.iter().any(|it| it.offsets.contains(&199) && it.offsets.contains(&200)));
}
