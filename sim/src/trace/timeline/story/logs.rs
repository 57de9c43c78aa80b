//! The records and markers of each partition at the end of the workload, as consumers have read them.

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::types::TopicPartition;

use super::record_list;
use crate::history::{BatchKind, ObservedBatch, ObservedFetch, PartitionNumber, deliver};
use crate::requests::TOPIC;
use crate::trace::names::Names;

/// The number of batches that are shown for a partition.
const BATCHES_MAX: usize = 24;

#[derive(Clone, Debug, Default)]
struct Log {
    batches: ChunkMap<i64, ObservedBatch>,
    /// The offsets that a `read_committed` consumer has received.
    delivered: ChunkSet<i64>,
    /// Whether this is the result of the final read, which no longer has deleted records.
    is_final: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Logs {
    logs: ChunkMap<PartitionNumber, Log>,
    /// The offset of each partition from which the simulator's own writes follow.
    pub(super) ends: Vec<i64>,
    /// The final offset of each group and partition for which the workload has tried to commit one.
    pub(super) group_offsets: ChunkMap<(u16, PartitionNumber), Option<i64>>,
}

impl Logs {
    pub(super) fn add_fetch(&mut self, fetch: &ObservedFetch) {
        let log = self.logs.entry(fetch.part).or_default();
        if fetch.is_final && !log.is_final {
            *log = Log { is_final: true, ..Log::default() };
        }
        if fetch.is_final == log.is_final {
            log.batches.extend(fetch.batches.iter().map(|batch| (batch.base, batch.clone())));
            log.delivered.extend(
                deliver(fetch).iter().filter(|_| fetch.committed).map(|record| record.offset),
            );
        }
    }

    /// Includes a marker of the workload that is written after its end.
    pub(super) fn add_marker(&mut self, partition: &TopicPartition, offset: i64) {
        let end = self
            .ends
            .get_mut(partition.partition as usize)
            .filter(|_| partition.topic.as_str() == TOPIC);
        end.into_iter().for_each(|end| *end = (offset + 1).max(*end));
    }

    /// Returns a line for each partition that has records.
    pub(super) fn text(&self, names: &Names) -> Vec<String> {
        let rows = Vec::from_iter(self.logs.iter().filter_map(|(part, log)| {
            let end = *self.ends.get(usize::from(*part))?;
            let batches = Vec::from_iter(log.batches.values().filter(|batch| batch.base < end));
            let received = log.received(names, &batches);
            (!batches.is_empty())
                .then(|| (names.partition(*part), contents(names, &batches), received))
        }));
        let name_width = rows.iter().map(|row| row.0.chars().count()).max().unwrap_or(0);
        let width = rows.iter().map(|row| row.1.chars().count()).max().unwrap_or(0).min(60);
        let line = |(name, contents, received)| {
            format!("{name:<name_width$}  {contents:<width$}  read_committed: {received}")
        };
        let groups = self.group_offsets.iter().filter_map(|(&(group, part), offset)| {
            let offset =
                offset.map(|at| if at < 0 { "none".to_owned() } else { at.to_string() })?;
            Some(format!(
                "{}  committed offset of {}: {offset}",
                names.group(group),
                names.partition(part)
            ))
        });
        rows.into_iter().map(line).chain(groups).collect()
    }
}

impl Log {
    fn received(&self, names: &Names, batches: &[&ObservedBatch]) -> String {
        let is_open = |at: &usize| {
            let mut later = batches[*at..].iter().filter(|it| it.pid == batches[*at].pid);
            batches[*at].kind == BatchKind::Transactional && !later.any(|it| it.kind.is_marker())
        };
        let stable = (0..batches.len()).find(is_open).unwrap_or(batches.len());
        let records = batches[..stable].iter().flat_map(|batch| batch.records());
        let records = Vec::from_iter(
            records.filter(|(offset, _)| self.delivered.contains(offset)).map(|it| it.1),
        );
        let text = if records.is_empty() {
            "nothing".to_owned()
        } else {
            record_list(names, &records, "")
        };
        match batches.get(stable) {
            Some(open) => {
                format!("{text}; it waits for the open transaction at offset {}", open.base)
            }
            None => text,
        }
    }
}

fn contents(names: &Names, batches: &[&ObservedBatch]) -> String {
    let mut shown =
        Vec::from_iter(batches.iter().take(BATCHES_MAX).map(|batch| match batch.kind {
            BatchKind::CommitMarker => "[COMMIT]".to_owned(),
            BatchKind::AbortMarker => "[ABORT]".to_owned(),
            BatchKind::Plain | BatchKind::Transactional => {
                format!("[{}]", record_list(names, &batch.apps, ""))
            }
        }));
    shown.extend(
        (batches.len() > BATCHES_MAX).then(|| format!("and {} more", batches.len() - BATCHES_MAX)),
    );
    shown.join(" ")
}
