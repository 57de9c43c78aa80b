//! The records of the main topic at the end of a run, for the simulator's own models.

use verdict_collections::{ChunkMap, ChunkSet};

use crate::history::{
    Event, History, ObservedBatch, OpOutcome, PartitionNumber, TxnNumber, deliver,
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct SentRecord {
    pub(crate) part: PartitionNumber,
    pub(crate) pid: i64,
    pub(crate) at_us: u64,
    txn: Option<TxnNumber>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredRecord {
    pub(crate) part: PartitionNumber,
    pub(crate) offset: i64,
    pub(crate) app: u64,
}

#[derive(Debug, Default)]
pub(crate) struct FinalRead {
    pub(crate) sent: ChunkMap<u64, SentRecord>,
    /// The records that `read_uncommitted` returned.
    pub(crate) records: Vec<StoredRecord>,
    /// The ids of those that `read_committed` returned.
    pub(crate) visible: ChunkSet<u64>,
    pub(crate) starts: ChunkMap<PartitionNumber, i64>,
    commit_requests_us: ChunkMap<TxnNumber, u64>,
    commits: ChunkSet<TxnNumber>,
}

impl FinalRead {
    pub(crate) fn of(history: &History) -> Self {
        let mut read = Self::default();
        for entry in &history.entries {
            match entry.event {
                Event::Sent { app, part, txn, pid, .. } => {
                    read.sent.insert(app, SentRecord { part, pid, at_us: entry.at_us, txn });
                }
                Event::EndAsked { txn, commit: true } => {
                    read.commit_requests_us.entry(txn).or_insert(entry.at_us);
                }
                Event::Ended { txn, commit: true, outcome: OpOutcome::Ok } => {
                    read.commits.insert(txn);
                }
                Event::Fetched(ref fetch) if fetch.is_final && fetch.committed => {
                    read.visible.extend(deliver(fetch).iter().map(|record| record.app));
                }
                Event::Fetched(ref fetch) if fetch.is_final => {
                    let part = fetch.part;
                    // The log may be read again, or be deleted during the read.
                    let earlier = fetch.log_start..fetch.from;
                    read.records
                        .retain(|record| record.part != part || earlier.contains(&record.offset));
                    let records = fetch.batches.iter().flat_map(ObservedBatch::records);
                    let records = records.filter(|(offset, _)| *offset >= fetch.from);
                    read.records.extend(records.map(|(offset, app)| StoredRecord {
                        part,
                        offset,
                        app,
                    }));
                    read.starts.insert(part, fetch.log_start);
                }
                _ => {}
            }
        }
        read
    }

    pub(crate) fn is_acknowledged_as_committed(&self, record: SentRecord) -> bool {
        record.txn.is_none_or(|txn| self.commits.contains(&txn))
    }

    pub(crate) fn may_be_committed_at(&self, record: SentRecord, at_us: u64) -> bool {
        record
            .txn
            .is_none_or(|txn| self.commit_requests_us.get(&txn).is_some_and(|&us| us <= at_us))
    }
}
