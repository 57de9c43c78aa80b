//! Damages the newest producer snapshot of each log with deleted records. Only those snapshots have
//! state that the segments lack, and a random fault rarely hits one.

use verdict_core::damage::Impact;
use verdict_core::store::StoreConfig;

use super::fault::FileFault;
use super::stored_logs::{StoredLogs, epochs_in, producers_in};
use super::{RuleResult, ensure};
use crate::env::disk::SimDisk;

/// Checks that recovery keeps the producers of the previous snapshot, and reports the loss of others.
pub(super) fn check(disk: &SimDisk, reference: &StoredLogs, config: StoreConfig) -> RuleResult {
    let logs = reference.logs.iter().filter(|(_, log)| log.start > 0 && !log.producers.is_empty());
    for (topic, expected) in logs {
        let dir = topic.to_string();
        let mut disk = disk.clone();
        let Some(fault) = FileFault::flip_in_snapshot(&mut disk, &dir) else { continue };
        let files = disk.copy_dir(&dir).0;
        let snapshots = files.iter().filter(|(name, _)| name.ends_with(".snapshot"));
        let mut intact =
            snapshots.filter_map(|(_, bytes)| producers_in(bytes).zip(epochs_in(bytes)));
        let (previous, previous_epochs) = intact.next_back().unwrap_or_default();
        let found = StoredLogs::read_in_place(&mut disk, config);
        let mut reports =
            found.damage.iter().filter(|damage| damage.partition.as_ref() == Some(topic));
        let is_reported = reports.any(|damage| damage.impact >= Impact::Discarded);
        // The other rules decide whether a log may be offline.
        let Some(log) = found.logs.get(topic) else { continue };
        for lost in expected.producers.iter().filter(|id| !log.producers.contains(id)) {
            // A later marker in the journal ends the epoch whose batches the snapshot has.
            let is_fenced = log.epochs.get(lost) > previous_epochs.get(lost);
            ensure(is_reported && (is_fenced || !previous.contains(lost)), || {
                format!(
                    "damage to a copy of the disk ({fault}): the state of producer {lost} is lost; \
                     reports: {:?}",
                    found.damage
                )
            })?;
        }
    }
    Ok(())
}
