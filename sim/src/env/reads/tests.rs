use verdict_core::wire::FetchResponse;

use super::*;
use crate::workloads::client::records::{NO_PRODUCER, batch};
use crate::workloads::fetch;

/// Checks the response to a Fetch from offset 0 of a log that is known to have one record.
fn check(high_watermark: i64, has_record: bool, is_timeout: bool) -> ReadResult {
    check_at(false, high_watermark, has_record, is_timeout)
}

fn check_at(
    is_follower: bool,
    high_watermark: i64,
    has_record: bool,
    is_timeout: bool,
) -> ReadResult {
    let mut model = ReadModel::new(1, false);
    model.known[0].end = 1;
    let mut read = model.on_request(&fetch(0, 0, false, 200, 1_000), 0).unwrap();
    read.may_lag = is_follower;
    let mut partition = k::fetch_response::PartitionData {
        high_watermark,
        last_stable_offset: 0,
        log_start_offset: 0,
        preferred_read_replica: -1,
        ..Default::default()
    };
    partition.diverging_epoch.epoch = -1;
    let mut response = FetchResponse::default();
    response.data.responses = vec![k::fetch_response::FetchableTopicResponse {
        partitions: vec![partition],
        ..Default::default()
    }];
    let writer = NO_PRODUCER;
    response.records = vec![vec![has_record.then(|| batch(writer, 0, &[1])).into_iter().collect()]];
    model.on_response(
        &read,
        &Response::Fetch(response),
        ResponseContext { now_us: 200_000, is_timeout },
    )
}

#[test]
fn current_response_passes() {
    assert_eq!(check(1, true, false), Ok(()));
}

#[test]
fn stale_high_watermark_is_reported() {
    assert!(check(0, false, false).unwrap_err().contains("already reached 1"));
}

#[test]
fn withheld_record_is_reported() {
    assert!(check(1, false, false).unwrap_err().contains("had no records"));
}

#[test]
fn missed_wake_up_is_reported() {
    assert!(check(1, true, true).unwrap_err().contains("waited for its timeout"));
}

#[test]
fn follower_may_lag_but_not_miss_a_wake_up() {
    assert_eq!(check_at(true, 0, false, false), Ok(()));
    assert!(check_at(true, 1, true, true).is_err());
}
