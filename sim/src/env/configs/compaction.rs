//! Checks that compaction removed records only while the settings allowed it. O1 checks that they
//! were superseded.

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::partition::LogConfig;

use super::ConfigModel;
use crate::env::final_read::FinalRead;
use crate::history::{Event, History, OpOutcome, is_tombstone, key_of};
use crate::requests::TOPIC;

/// Record timestamps and the broker's clock are each rounded to a millisecond.
const ROUNDING_MS: u64 = 2;

impl ConfigModel {
    pub(crate) fn check_compaction(&self, history: &History, now_us: u64) -> Result<(), String> {
        let read = FinalRead::of(history);
        let present: ChunkSet<u64> = read.records.iter().map(|record| record.app).collect();
        let mut tombstones = ChunkMap::new();
        for entry in &history.entries {
            let Event::SendEnded { app, outcome: OpOutcome::Ok, offset: Some(offset) } =
                entry.event
            else {
                continue;
            };
            let sent = read.sent[&app];
            if present.contains(&app)
                || read.starts.get(&sent.part).is_none_or(|&start| offset < start)
            {
                continue;
            }
            let was_old_enough = |until_us: u64, ms: i64| {
                let age_ms = (until_us.min(now_us) - sent.at_us) / 1_000;
                age_ms + self.ahead_ms + ROUNDING_MS >= ms.unsigned_abs()
            };
            let allowed = |rule: &dyn Fn(u64, &LogConfig) -> bool| {
                self.periods_since(sent.at_us).any(|period| {
                    period
                        .settings
                        .log(TOPIC)
                        .is_some_and(|log| log.compacted && rule(period.until_us, log))
                })
            };
            let place = || format!("record {app} at offset {offset} of partition {}", sent.part);
            if !allowed(&|until_us, log| was_old_enough(until_us, log.min_compaction_lag_ms)) {
                return Err(format!(
                    "{} is gone, but cleanup.policy and min.compaction.lag.ms never allowed that",
                    place()
                ));
            }
            // A tombstone keeps the delete horizon that it got, even if the setting rises later.
            if is_tombstone(app)
                && read.is_acknowledged_as_committed(sent)
                && !allowed(&|_, log| was_old_enough(now_us, log.delete_retention_ms))
            {
                tombstones.insert((sent.part, key_of(app)), place());
            }
        }
        for record in &read.records {
            tombstones.remove(&(record.part, key_of(record.app)));
        }
        tombstones.into_values().next().map_or(Ok(()), |place| {
            Err(format!("the tombstone, {place}, is gone before delete.retention.ms"))
        })
    }
}
