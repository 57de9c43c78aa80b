//! Model-based tests with random commits, transactions, failures and crashes. They check that the
//! in-memory state equals a replay of the log and that every offset matches a naive model.

use alloc::vec;

use proptest::prelude::*;
use verdict_collections::ChunkMap;

use super::tests::{NOW, commit_of, coordinator, in0, take_append, txn};
use super::*;
use crate::batch::BatchAttributes;
use crate::types::TopicId;

#[derive(Clone, Debug)]
enum OffsetModelStep {
    Commit {
        offset: Offset,
    },
    TxnCommit {
        producer: ProducerId,
        offset: Offset,
    },
    /// The oldest append in flight is persisted.
    Persist,
    /// All in-flight appends fail, as after a failed write.
    Fail,
    Marker {
        producer: ProducerId,
        decision: TxnDecision,
    },
    Crash,
}

fn step() -> impl Strategy<Value = OffsetModelStep> {
    let decision = prop_oneof![Just(TxnDecision::Commit), Just(TxnDecision::Abort)];
    prop_oneof![
        3 => (0_i64..1_000).prop_map(|offset| OffsetModelStep::Commit { offset }),
        4 => (1_i64..4, 0_i64..1_000)
            .prop_map(|(producer, offset)| OffsetModelStep::TxnCommit { producer, offset }),
        6 => Just(OffsetModelStep::Persist),
        1 => Just(OffsetModelStep::Fail),
        3 => (1_i64..4, decision)
            .prop_map(|(producer, decision)| OffsetModelStep::Marker { producer, decision }),
        1 => Just(OffsetModelStep::Crash),
    ]
}

/// An in-flight append: its id, its producer if transactional, and its single record.
type ModelAppend = (AppendId, Option<ProducerId>, (Bytes, Option<Bytes>));

#[derive(Clone, Debug)]
enum ModelLogEntry {
    Offset { producer: Option<ProducerId>, record: (Bytes, Option<Bytes>) },
    Marker { producer: ProducerId, decision: TxnDecision },
}

fn header(producer: Option<ProducerId>, control: bool) -> BatchHeader {
    let zeros = [0; BatchHeader::LENGTH];
    let mut header = BatchHeader::decode(&zeros).expect("61 bytes decode as a batch header");
    header.producer_id = producer.unwrap_or(-1);
    let transactional = if producer.is_some() { BatchAttributes::TRANSACTIONAL } else { 0 };
    let control = if control { BatchAttributes::CONTROL } else { 0 };
    header.attributes = BatchAttributes(transactional | control);
    header
}

fn reload(log: &[ModelLogEntry]) -> GroupCoordinator {
    let mut groups = GroupCoordinator::new(GroupConfig { partitions: 1, ..Default::default() });
    groups.load(0);
    for (offset, logged) in (0..).zip(log) {
        match logged {
            ModelLogEntry::Offset { producer, record } => {
                let records = [(offset, Some(record.0.clone()), record.1.clone())];
                let batch = LoadedBatch::Records(&records);
                groups.load_batch(0, &header(*producer, false), batch).unwrap();
            }
            ModelLogEntry::Marker { producer, decision } => {
                let batch = LoadedBatch::Marker(*decision);
                groups.load_batch(0, &header(Some(*producer), true), batch).unwrap();
            }
        }
    }
    groups.loaded(NOW, 0);
    groups
}

/// Computes the expected committed offset. Among the non-transactional commits and the last pending
/// offset of each committed transaction, the record with the highest log offset wins.
fn expected_offset(log: &[ModelLogEntry]) -> Option<Offset> {
    let mut pending: ChunkMap<ProducerId, (usize, Offset)> = ChunkMap::new();
    let mut committed: Option<(usize, Offset)> = None;
    for (position, logged) in log.iter().enumerate() {
        let taken = match logged {
            ModelLogEntry::Offset { producer, record } => {
                let value = OffsetValue::decode(record.1.as_ref().unwrap()).unwrap();
                match producer {
                    Some(producer) => {
                        pending.insert(*producer, (position, value.offset));
                        None
                    }
                    None => Some((position, value.offset)),
                }
            }
            ModelLogEntry::Marker { producer, decision } => {
                pending.remove(producer).filter(|_| *decision == TxnDecision::Commit)
            }
        };
        // `None` is less than any `Some`, so this keeps the newer record.
        committed = committed.max(taken);
    }
    committed.map(|(_, offset)| offset)
}

fn fetched(groups: &GroupCoordinator, require_stable: bool) -> FetchedOffset {
    groups.fetch("g", &[(in0(), TopicId(7))], require_stable).unwrap()[0].1.clone()
}

proptest! {
    #[test]
    fn state_equals_replay_of_persisted_log(steps in prop::collection::vec(step(), 1..80)) {
        let mut groups = coordinator();
        let mut log: Vec<ModelLogEntry> = vec![];
        let mut waiting: VecDeque<ModelAppend> =
            VecDeque::new();
        let mut newest_record = None;
        for step in steps {
            match step {
                OffsetModelStep::Commit { offset } => {
                    groups.commit(NOW, RequestId(1), &commit_of("g", offset));
                }
                OffsetModelStep::TxnCommit { producer, offset } => {
                    let commit = commit_of("g", offset);
                    groups.commit_txn(NOW, RequestId(1), &commit, txn(producer));
                }
                OffsetModelStep::Persist => {
                    if let Some((id, producer, record)) = waiting.pop_front() {
                        groups.appended(NOW, id, Ok(log.len() as Offset));
                        log.push(ModelLogEntry::Offset { producer, record });
                    }
                }
                OffsetModelStep::Fail => {
                    for (id, ..) in waiting.drain(..) {
                        groups.appended(NOW, id, Err(ErrorCode::KafkaStorageError));
                    }
                }
                OffsetModelStep::Marker { producer, decision } => {
                    // The marker is appended after the in-flight batches, so persist those first.
                    for (id, producer, record) in waiting.drain(..) {
                        groups.appended(NOW, id, Ok(log.len() as Offset));
                        log.push(ModelLogEntry::Offset { producer, record });
                    }
                    groups.marker(0, producer, decision);
                    log.push(ModelLogEntry::Marker { producer, decision });
                }
                OffsetModelStep::Crash => {
                    waiting.clear();
                    groups = reload(&log);
                }
            }
            while let Some(effect) = groups.poll_effect() {
                if let GroupEffect::Append { id, mut records, txn, .. } = effect {
                    let record = records.pop().expect("each commit in this test has one partition");
                    waiting.push_back((id, txn.map(|txn| txn.producer_id), record));
                }
            }
            prop_assert_eq!(&groups.shards, &reload(&log).shards);
            let expected = expected_offset(&log);
            match fetched(&groups, false) {
                FetchedOffset::Committed { offset, .. } => prop_assert_eq!(Some(offset), expected),
                FetchedOffset::None => prop_assert_eq!(None, expected),
                FetchedOffset::Unstable => prop_assert!(false, "unstable result without require_stable"),
            }
            let ShardState::Active(shard) = &groups.shards[&0] else { panic!("the shard is not active") };
            let group = shard.group("g");
            let newest = group.and_then(|g| g.committed.get(&in0())).map(|s| s.record_offset);
            prop_assert!(newest >= newest_record, "the committed offset went back to an older record");
            newest_record = newest;
            let staged = waiting.iter().any(|(_, producer, _)| producer.is_some());
            let open = group.is_some_and(|group| !group.pending_producers.is_empty());
            let unstable = fetched(&groups, true) == FetchedOffset::Unstable;
            prop_assert_eq!(unstable, staged || open);
        }
    }

    #[test]
    fn reload_restores_pending_transactional_offsets(offsets in prop::collection::vec(0_i64..9, 1..20)) {
        let mut groups = coordinator();
        let mut log = vec![];
        for (place, offset) in (0..).zip(offsets) {
            groups.commit_txn(NOW, RequestId(1), &commit_of("g", offset), txn(offset));
            let before = groups.clone();
            let id = take_append(&mut groups);
            let Some(GroupEffect::Append { records, .. }) = before.effects.front().cloned() else {
                panic!("expected an append");
            };
            groups.appended(NOW, id, Ok(place));
            groups.effects.clear();
            log.push(ModelLogEntry::Offset { producer: Some(offset), record: records[0].clone() });
        }
        prop_assert_eq!(&reload(&log).shards, &groups.shards);
    }
}
