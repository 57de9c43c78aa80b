//! Tests the state machines of share groups without a broker.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use proptest::prelude::*;

use super::ranges::RangeMap;
use super::records::ShareRecord;
use super::*;
use crate::time::Timestamp;
use crate::types::{IsolationLevel, Offset, PartitionId, TopicId};

const CONFIG: ShareConfig = ShareConfig {
    lock_ms: 1,
    delivery_limit: 5,
    locks_max: 100,
    reset: OffsetReset::Earliest,
    isolation: IsolationLevel::ReadCommitted,
    allows_renewal: true,
    dead_letter_topic: None,
    copies_dead_letters: false,
};

fn acquire(partition: &mut SharePartition, batch: Range<Offset>) -> Vec<Acquired> {
    let limits = AcquireLimits {
        member: "m".into(),
        deadline: Timestamp(9),
        records: 500,
        is_strict: false,
        batch_size: 500,
    };
    partition.acquire(0, &[LogBatch { offsets: batch, is_hidden: false }], &limits, &CONFIG)
}

fn acknowledge(
    partition: &mut SharePartition,
    offsets: Range<Offset>,
    kind: AcknowledgeType,
) -> Vec<StateBatch> {
    partition
        .acknowledge(&"m".into(), &[Acknowledgement { offsets, kind }], Timestamp(9), &CONFIG)
        .unwrap()
}

fn key() -> ShareKey {
    ShareKey { group: "a:b".into(), partition: PartitionId { topic_id: TopicId(1), partition: 2 } }
}

#[test]
fn repeatedly_released_batch_is_delivered_in_smaller_parts() {
    let mut partition = SharePartition::new(0, []);
    let sizes = (0..6).map(|_| {
        let offsets = acquire(&mut partition, 0..8).remove(0).offsets;
        let changes = acknowledge(&mut partition, offsets.clone(), AcknowledgeType::Release);
        partition.written(&changes, true, &CONFIG);
        offsets.end - offsets.start
    });
    assert_eq!(sizes.collect::<Vec<_>>(), [8, 8, 8, 4, 1, 1]);
}

#[test]
fn start_offset_does_not_pass_an_acknowledgement_that_may_still_fail() {
    let mut partition = SharePartition::new(0, []);
    acquire(&mut partition, 0..10);
    let first = acknowledge(&mut partition, 0..5, AcknowledgeType::Accept);
    assert_eq!(partition.update(0, &first).start, 5);
    let second = acknowledge(&mut partition, 5..10, AcknowledgeType::Accept);
    assert_eq!(partition.update(0, &second).start, 0);
    partition.written(&first, false, &CONFIG);
    assert_eq!(acquire(&mut partition, 0..10), [Acquired { offsets: 0..5, count: 2 }]);
}

#[test]
fn gap_from_compaction_uses_no_locks() {
    let mut partition = SharePartition::new(0, []);
    let batch = 1 << 40..(1 << 40) + 3;
    assert_eq!(acquire(&mut partition, batch.clone()), [Acquired { offsets: batch, count: 1 }]);
    assert!(partition.next_offset(&CONFIG).is_some());
}

#[test]
fn late_release_does_not_undo_an_acceptance() {
    let mut state = ShareState::new(1, 0);
    for (offsets, state_of_batch, count) in
        [(3..6, DeliveryState::Acknowledged, 2), (0..6, DeliveryState::Available, 1)]
    {
        let batches = vec![StateBatch { offsets, state: state_of_batch, count }];
        state.apply(&state.effective(StateUpdate {
            leader_epoch: 0,
            start: 0,
            complete: StateUpdate::UNCOUNTED,
            batches,
        }));
    }
    let states: Vec<_> = state.batches().map(|it| (it.offsets, it.state)).collect();
    assert_eq!(states, [(0..3, DeliveryState::Available), (3..6, DeliveryState::Acknowledged)]);
    assert_eq!(state.complete, 3);
}

#[test]
fn coordinator_key_round_trips_with_a_colon_in_the_group_id() {
    assert_eq!(key().to_text(), "a:b:AAAAAAAAAAAAAAAAAAAAAQ:2");
    assert_eq!(ShareKey::parse(&key().to_text()), Some(key()));
}

#[test]
fn reset_duration_is_parsed_as_in_java() {
    for (text, ms) in [
        ("PT1H", Some(3_600_000)),
        ("P1DT1M0.25S", Some(86_460_250)),
        ("p2d", Some(172_800_000)),
        ("PT-1H", None),
        ("P", None),
        ("PT", None),
        ("P1H", None),
        ("PT1.5H", None),
        ("P99999999999999999D", None),
    ] {
        assert_eq!(
            OffsetReset::parse(&alloc::format!("by_duration:{text}")),
            ms.map(OffsetReset::ByDurationMs),
            "{text}"
        );
    }
}

proptest! {
    #[test]
    fn range_map_equals_an_array_and_has_no_equal_neighbours(steps in prop::collection::vec((0..20_i64, 0..8_i64, 0..3_u8), 0..30)) {
        let (mut map, mut model) = (RangeMap::default(), [None; 28]);
        for (start, length, value) in steps {
            map.set(start..start + length, value);
            model[start as usize..(start + length) as usize].fill(Some(value));
        }
        let values = map.split(0..28).flat_map(|(offsets, value)| offsets.map(move |_| value.copied()));
        prop_assert_eq!(values.collect::<Vec<_>>(), model);
        prop_assert_eq!(map.split(0..28).count(), model.chunk_by(PartialEq::eq).count());
    }

    #[test]
    fn records_round_trip(batches in prop::collection::vec((0..99_i64, 0..9_i64, 0..5_i8, 0..9_i16), 0..5), start in -1..50_i64, complete: i32) {
        let batches = batches.into_iter().filter_map(|(first, more, state, count)| StateBatch::from_fields(first, first + more, state, count));
        let (mut state, update) = (ShareState::new(3, start), StateUpdate { leader_epoch: 4, start, complete, batches: batches.collect() });
        state.apply(&update);
        for record in [ShareRecord::Snapshot { snapshot_epoch: 5, state }, ShareRecord::Update { snapshot_epoch: 5, update }, ShareRecord::Tombstone] {
            let (encoded, value) = record.encode(&key(), 7);
            value.iter().for_each(|value| fuzz_records(value));
            prop_assert_eq!(ShareRecord::decode(&encoded, value.as_deref()), Ok((key(), record)));
        }
    }
}
