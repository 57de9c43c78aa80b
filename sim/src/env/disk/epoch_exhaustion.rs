//! Moves producer epochs close to exhaustion, as a long succession of producer instances would. No
//! run is long enough to get there on its own.

use verdict_collections::ChunkMap;

use super::{SimDisk, edit_records};
use crate::faults::choices::{ChoiceSource, Choices, Label};

/// For each transactional id, the producer id and epoch of its latest record, if that record was
/// changed.
pub(crate) type AgedEpochs = ChunkMap<String, Option<(i64, i16)>>;

fn draw_epoch(choices: &mut ChoiceSource) -> i16 {
    i16::MAX - 4 + choices.below(Label::Damage, 4) as i16
}

/// Moves the epoch in a transaction log record close to exhaustion if its transaction has ended.
/// Returns whether the record was changed.
fn age(
    record: edit_records::RecordMut<'_>,
    aged: &mut AgedEpochs,
    new_epoch: impl FnOnce() -> i16,
) -> bool {
    // The id follows the key version and the id's length.
    let id = String::from_utf8_lossy(record.key.get(4..).unwrap_or_default()).into_owned();
    let value = record.value;
    // The value starts with the version, producer id, producer epoch, timeout and state. The state
    // must be Empty, CompleteCommit or CompleteAbort.
    let ended = matches!(value.get(16), Some(0 | 4 | 5));
    let mut now = None;
    if ended {
        let epoch = new_epoch();
        value[10..12].copy_from_slice(&epoch.to_be_bytes());
        let pid = value[2..10].try_into().map_or(-1, i64::from_be_bytes);
        now = Some((pid, epoch));
    }
    aged.insert(id, now);
    ended
}

/// Ages every record in a batch and returns whether any was changed.
pub(crate) fn age_epochs_of(
    batch: &mut [u8],
    aged: &mut AgedEpochs,
    choices: &mut ChoiceSource,
) -> bool {
    let mut moved = false;
    edit_records::edit_records(batch, |record| {
        let now = age(record, aged, || draw_epoch(choices));
        moved |= now;
        now
    });
    moved
}

impl SimDisk {
    /// Moves the epochs of all ended transactions close to exhaustion while the node is down. Call
    /// this only after a clean shutdown of a run in which every journal write succeeded. Otherwise
    /// journal replay could restore the old epochs.
    pub(crate) fn age_epochs(&mut self, choices: &mut ChoiceSource) -> AgedEpochs {
        let mut aged = AgedEpochs::new();
        // Recovery may keep either a segment or its compacted copy, so both get the same epoch.
        let mut epochs: ChunkMap<Vec<u8>, i16> = ChunkMap::new();
        self.edit("__transaction_state-", |record| {
            let original = [&*record.key, &*record.value].concat();
            age(record, &mut aged, || {
                *epochs.entry(original).or_insert_with(|| draw_epoch(choices))
            })
        });
        aged
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::batch::BatchBuilder;

    use super::*;

    #[test]
    fn expired_id_has_no_aged_epoch() {
        let record =
            |value| BatchBuilder::new(0).record(Some("\0\0\0\x02id".into()), value, &[]).build();
        let batches = [record(Some(vec![0; 17].into())), record(None)];
        let mut log = batches.map(|batch| batch.store_at(0, 0, None).to_bytes()).concat();
        let mut aged = AgedEpochs::new();
        edit_records::edit_records(&mut log, |record| age(record, &mut aged, || i16::MAX));
        assert_eq!(aged.get("id"), Some(&None));
    }
}
