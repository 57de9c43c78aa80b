//! Tests deduplication against a model that stores and searches every accepted batch.

use proptest::prelude::*;

use super::*;

#[derive(Clone, Copy, Debug)]
struct AcceptedBatch {
    data: BatchSpec,
    base_offset: Offset,
}

/// Returns the base offset required by `docs/protocol.md` §2.2 and §2.3, or `None` if the batch
/// must be rejected.
fn expected(accepted: &[AcceptedBatch], log_end: Offset, sent: BatchSpec) -> Option<Offset> {
    let producer_batches: Vec<&AcceptedBatch> =
        accepted.iter().filter(|accepted| accepted.data.pid == sent.pid).collect();
    let Some(newest) = producer_batches.last() else {
        return (log_end > 0 || sent.sequence == 0).then_some(log_end);
    };
    let epoch = newest.data.epoch;
    if sent.epoch != epoch {
        return (sent.epoch > epoch && sent.sequence == 0).then_some(log_end);
    }
    let retained =
        producer_batches.iter().rev().take_while(|accepted| accepted.data.epoch == epoch).take(5);
    for accepted in retained {
        if (accepted.data.sequence, accepted.data.count) == (sent.sequence, sent.count) {
            return Some(accepted.base_offset);
        }
    }
    let next = i64::from(newest.data.sequence) + i64::from(newest.data.count);
    (i64::from(sent.sequence) == next % (1 << 31)).then_some(log_end)
}

#[derive(Clone, Debug)]
enum SendAction {
    Next { pid: ProducerId, count: i32 },
    Again { back: usize },
    Any(BatchSpec),
}

fn any_send() -> impl Strategy<Value = SendAction> {
    let sequence = prop_oneof![0..12_i32, Just(i32::MAX), Just(i32::MAX - 1), Just(i32::MAX - 4)];
    prop_oneof![
        4 => (0..3_i64, 1..4_i32).prop_map(|(pid, count)| SendAction::Next { pid, count }),
        3 => (0..9_usize).prop_map(|back| SendAction::Again { back }),
        2 => (0..3_i64, 0..3_i16, sequence, 1..4_i32)
            .prop_map(|(pid, epoch, sequence, count)| SendAction::Any(data(pid, epoch, sequence, count))),
    ]
}

proptest! {
    #[test]
    fn deduplication_matches_reference_model(
        sends in prop::collection::vec(any_send(), 1..80),
    ) {
        let mut log = TestLog::new();
        let mut kept: Vec<AcceptedBatch> = Vec::new();
        for send in sends {
            let newest = |pid| kept.iter().rev().find(|kept| kept.data.pid == pid);
            let sent = match send {
                SendAction::Any(data) => data,
                SendAction::Next { pid, count } => {
                    let last = newest(pid).map_or(data(pid, 0, 0, 0), |kept| kept.data);
                    let next = last.sequence.wrapping_add(last.count) & i32::MAX;
                    data(pid, last.epoch, next, count)
                }
                SendAction::Again { back } => match kept.iter().rev().nth(back) {
                    Some(kept) => kept.data,
                    None => continue,
                },
            };
            let log_end = log.partition.log_end();
            let expected = expected(&kept, log_end, sent);
            prop_assert_eq!(log.send(sent).ok(), expected, "{:?}", sent);
            if expected == Some(log_end) {
                kept.push(AcceptedBatch { data: sent, base_offset: log_end });
            }
        }
    }
}
