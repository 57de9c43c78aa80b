//! Tests looking up the leader epoch of an offset.

use super::*;

#[test]
fn offset_maps_to_leader_epoch_of_its_append() {
    let mut log = TestLog::new();
    log.plain(2);
    log.persist();
    log.partition.lead(3);
    log.plain(1);
    log.persist();
    assert_eq!([0, 1, 2].map(|offset| log.partition.epoch_of(offset)), [0, 0, 3]);
    log.partition.delete_records_to(2);
    assert_eq!(
        [1, 2].map(|offset| log.partition.epoch_of(offset)),
        [-1, 3],
        "epoch 0 was truncated"
    );
}
