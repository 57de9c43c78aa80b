//! Compares a finished run with the checks of its scenario.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::wire::code_name;

use super::checks::{
    ABORTED, Check, Expectation, Expected, ExpectedOffset, NO_RESPONSE, NOT_SENT, OK, Visibility,
};
use super::clients::NamedOp;
use crate::env::observations::{CheckPoint, Observations, ObservedOp};
use crate::env::snapshot::{PartitionSnapshot, Snapshot};
use crate::history::{
    BatchKind, ClientId, Event, History, HistoryEntry as Entry, ObservedBatch, ObservedFetch,
    OpOutcome, PartitionNumber, ShareEvent, TxnNumber, deliver,
};
use crate::requests::OpKey;
use crate::workloads::ClientOp;
use crate::world::World;

/// A record that was sent.
#[derive(Clone, Debug, Default)]
pub(super) struct SentRecord {
    pub(super) app: u64,
    is_acknowledged: bool,
    pub(super) part: PartitionNumber,
    pub(super) sent_us: u64,
    /// Whether the scenario sent it, and not the simulator's liveness check.
    is_of_workload: bool,
    txn: Option<TxnNumber>,
    /// Its offset, if a response or a fetch showed one.
    pub(super) offset: Option<i64>,
    /// Its producer id, if it belongs to a transaction.
    txn_producer: Option<i64>,
    /// How often the final read delivered it with read_committed.
    pub(super) committed_reads: usize,
    is_in_final_log: bool,
    /// The records that group members produced from it.
    outputs: Vec<u64>,
    /// The share consumers that acquired it, in order.
    deliveries: Vec<ClientId>,
}

/// The records, responses and snapshots of a finished run.
pub(super) struct ScenarioOutcome<'w> {
    observations: &'w Observations,
    history: &'w History,
    /// The records, by application id.
    records: BTreeMap<u64, SentRecord>,
    /// The partitions that the final read has read with both isolation levels.
    read: BTreeSet<(PartitionNumber, bool)>,
    /// The streams members in which each task was active before the workload ended.
    task_owners: BTreeMap<String, Vec<ClientId>>,
    /// The committed offsets in the final read, by group and partition.
    group_offsets: BTreeMap<(u16, PartitionNumber), i64>,
    /// The transactions whose commit was acknowledged.
    acknowledged: BTreeSet<TxnNumber>,
}

impl<'w> ScenarioOutcome<'w> {
    pub(super) fn of(world: &'w World) -> Self {
        let observations = world.observations();
        let mut outcome = Self {
            observations,
            history: world.observed_history(),
            records: BTreeMap::new(),
            read: BTreeSet::new(),
            task_owners: BTreeMap::new(),
            group_offsets: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
        };
        let mut is_working = true;
        for entry in &world.observed_history().entries {
            match entry.event {
                Event::Sent { app, part, txn, pid, .. } => {
                    let record = outcome.record(app);
                    record.app = app;
                    record.part = part;
                    record.sent_us = entry.at_us;
                    record.is_of_workload = is_working;
                    record.txn = txn;
                    record.txn_producer = txn.map(|_| pid);
                }
                Event::SendEnded { app, offset: Some(offset), outcome: result } => {
                    outcome.record(app).is_acknowledged |= result == OpOutcome::Ok;
                    outcome.record(app).offset = Some(offset);
                }
                Event::Derived { app, from, .. } => outcome.record(from).outputs.push(app),
                Event::Ended { txn, commit: true, outcome: OpOutcome::Ok } => {
                    outcome.acknowledged.insert(txn);
                }
                Event::Healed => is_working = false,
                Event::OffsetSeen { group, part, offset, is_final: true, .. } => {
                    outcome.group_offsets.insert((group, part), offset);
                }
                Event::Streams(ref beat) if is_working => {
                    for task in beat.tasks.iter().filter(|task| task.active) {
                        let owners = outcome
                            .task_owners
                            .entry(format!("{}_{}", task.subtopology, task.partition))
                            .or_default();
                        if owners.last() != Some(&entry.client) {
                            owners.push(entry.client);
                        }
                    }
                }
                Event::Fetched(ref fetch) => outcome.add_fetch(fetch),
                Event::Share(ShareEvent::Delivered { ref acquired, ref batches, .. }) => {
                    outcome.add_deliveries(entry.client, acquired, batches);
                }
                _ => {}
            }
        }
        outcome
    }

    fn record(&mut self, app: u64) -> &mut SentRecord {
        self.records.entry(app).or_default()
    }

    fn add_deliveries(&mut self, to: ClientId, acquired: &[(i64, i16)], batches: &[ObservedBatch]) {
        for (offset, app) in batches.iter().flat_map(ObservedBatch::records) {
            if acquired.iter().any(|(at, _)| *at == offset) {
                self.record(app).deliveries.push(to);
            }
        }
    }

    fn add_fetch(&mut self, fetch: &ObservedFetch) {
        for batch in fetch.batches.iter().filter(|batch| !batch.kind.is_marker()) {
            for (offset, app) in batch.records() {
                let record = self.record(app);
                record.offset = Some(offset);
                record.txn_producer = (batch.kind == BatchKind::Transactional).then_some(batch.pid);
                record.is_in_final_log |= fetch.is_final;
            }
        }
        if fetch.is_final {
            self.read.insert((fetch.part, fetch.committed));
            for delivered in deliver(fetch).into_iter().filter(|_| fetch.committed) {
                self.record(delivered.app).committed_reads += 1;
            }
        }
    }

    /// Returns the offset of an operation's first record that read_committed receives at the end.
    pub(super) fn visible_offset(&self, named: &NamedOp) -> Option<i64> {
        let mut records = self.op(named.key).records.iter().filter_map(|app| self.records.get(app));
        records.find(|record| record.committed_reads > 0)?.offset
    }

    /// Returns whether an operation took effect, in the sense of an invariant.
    pub(super) fn took_effect(&self, named: &NamedOp) -> bool {
        let observed = self.op(named.key);
        match named.op {
            ClientOp::Offsets { group, part } => {
                observed.offset.is_some()
                    && observed.offset == self.group_offsets.get(&(group, part)).copied()
            }
            ClientOp::Commit => observed.result == Some(0) && !observed.aborts,
            ClientOp::Abort => observed.result == Some(0),
            ClientOp::Save => observed.has_saved,
            _ => self.visible_offset(named).is_some(),
        }
    }

    /// Returns whether an operation's offset was accepted in a transaction that committed, and the group
    /// has another offset in the end.
    pub(super) fn is_replaced_offset(&self, named: &NamedOp) -> bool {
        let observed = self.op(named.key);
        let (ClientOp::Offsets { group, part }, Some(txn)) = (&named.op, observed.txn) else {
            return false;
        };
        let is_visible =
            |record: &SentRecord| record.txn == Some(txn) && record.committed_reads > 0;
        let is_committed =
            self.acknowledged.contains(&txn) || self.records.values().any(is_visible);
        let last = self.group_offsets.get(&(*group, *part)).copied();
        let is_last = |entry: &&Entry| {
            matches!(entry.event, Event::OffsetAsked { group: of, part: at, offset, .. }
                if (of, at, Some(offset)) == (*group, *part, last))
        };
        let is_own = |entry: &&Entry| matches!(entry.event, Event::OffsetAsked { txn: of, .. } if of == Some(txn));
        let mut later = self.history.entries.iter().skip_while(|entry| !is_own(entry));
        observed.result == Some(0) && is_committed && later.any(|entry| is_last(&entry))
    }

    /// Returns how often a record was committed. One that has been deleted since still counts.
    pub(super) fn commits(&self, record: &SentRecord) -> usize {
        let was_committed =
            record.is_acknowledged && record.txn.is_none_or(|txn| self.acknowledged.contains(&txn));
        record.committed_reads.max(usize::from(was_committed && !record.is_in_final_log))
    }

    /// Returns the time at which the last stable offset passed a record, or else that at which it was sent.
    pub(super) fn visible_us(&self, record: &SentRecord) -> u64 {
        let mut advances = self.observations.stable_offsets.iter().flatten();
        let passed = advances
            .find(|it| it.part == record.part && record.offset.is_some_and(|at| at < it.offset));
        passed.map_or(record.sent_us, |it| it.at_us)
    }

    pub(super) fn has_duplicates(&self) -> bool {
        self.records.values().any(|record| record.committed_reads > 1)
    }

    pub(super) fn key(&self, app: u64) -> Option<usize> {
        self.observations.names.key(app)
    }

    pub(super) fn is_visible(&self, app: u64) -> bool {
        self.records.get(&app).is_some_and(|record| record.committed_reads > 0)
    }

    /// Returns whether the workload ended by itself.
    pub(super) const fn has_finished(&self) -> bool {
        !self.observations.is_cut_short
    }

    /// Returns the records that the scenario's clients sent to some partitions.
    pub(super) fn workload_records(
        &self,
        parts: &core::ops::Range<PartitionNumber>,
    ) -> impl Iterator<Item = &SentRecord> {
        self.records.values().filter(|record| record.is_of_workload && parts.contains(&record.part))
    }

    /// Returns whether the run got as far as the final read.
    pub(super) fn is_read(&self) -> bool {
        !self.read.is_empty()
    }

    /// Returns a message for each expectation that does not hold.
    pub(super) fn failures(&self, checks: &[Check]) -> Vec<String> {
        let mut failures = Vec::new();
        for (check, observed) in checks.iter().zip(&self.observations.points) {
            for expectation in &check.expectations {
                let result = match &observed.snapshot {
                    Some(snapshot) => self.compare(expectation, check.point, snapshot),
                    None => Err("the run did not reach this point".to_owned()),
                };
                if let Err(problem) = result {
                    failures.push(format!(
                        "line {}, {}: {problem}",
                        expectation.line, check.point_text
                    ));
                }
            }
        }
        failures.dedup();
        failures
    }

    fn compare(
        &self,
        expectation: &Expectation,
        point: CheckPoint,
        at: &Snapshot,
    ) -> Result<(), String> {
        let subject = &expectation.subject;
        let equal = |what: &str, expected: &dyn ToString, observed: &dyn ToString| {
            let (expected, observed) = (expected.to_string(), observed.to_string());
            let problem = format!("{what} {subject}: expected {expected}, observed {observed}");
            if expected == observed { Ok(()) } else { Err(problem) }
        };
        match &expectation.expected {
            Expected::Result { op, is_commit, result } => {
                equal("the result of", result, &result_of(self.op(*op), *is_commit))
            }
            Expected::Rejected { op, code } => {
                let codes: Vec<String> =
                    self.op(*op).codes.iter().map(|code| code_name(*code)).collect();
                let all = format!("[{}]", codes.join(", "));
                equal("a response to", code, if codes.contains(code) { code } else { &all })
            }
            Expected::Records(op, expected) => self.sent_by(*op, subject)?.try_for_each(|record| {
                let observed = match point {
                    CheckPoint::End => self.final_visibility(record, at)?,
                    _ => visibility_at(record, partition(at, record.part)?),
                };
                equal("a record of", &expected.description(), &observed.description())
            }),
            Expected::ProcessedOnce(op) => self.sent_by(*op, subject)?.try_for_each(|record| {
                let outputs = record.outputs.iter().map(|app| self.records.get(app));
                let visible: usize = outputs.flatten().map(|output| output.committed_reads).sum();
                equal("the number of committed outputs for a record of", &1, &visible)
            }),
            Expected::Deliveries(op, clients) => {
                let what = "the clients that acquired a record of";
                self.sent_by(*op, subject)?
                    .try_for_each(|record| equal(what, &ids(clients), &ids(&record.deliveries)))
            }
            Expected::TaskOwners(clients) => {
                let observed = self.task_owners.get(subject).map_or(&[][..], Vec::as_slice);
                equal("the clients that ran task", &ids(clients), &ids(observed))
            }
            Expected::Transaction(state) => {
                let observed = at.transactions.get(subject).map(|txn| txn.state.name());
                let observed = observed.unwrap_or("no state on any running coordinator");
                equal("the transaction of", &state.name(), &observed)
            }
            Expected::LastStableOffset(part, offset) => {
                equal("the last stable offset of", offset, &partition(at, *part)?.last_stable)
            }
            Expected::HighWatermark(part, offset) => {
                equal("the high watermark of", offset, &partition(at, *part)?.high_watermark)
            }
            Expected::GroupOffset(key, expected) => {
                let expected = match *expected {
                    ExpectedOffset::Number(offset) => offset,
                    ExpectedOffset::OfOp(op) => {
                        self.op(op).offset.ok_or("the operation committed no offset")?
                    }
                };
                let observed =
                    at.group_offsets.get(key).copied().or((!at.is_partial).then_some(-1));
                let observed = observed.ok_or("the group coordinator may be down")?;
                equal(&format!("the offset of {} for", key.group), &expected, &observed)
            }
            Expected::Unreadable(part) => {
                let observed =
                    if partition(at, *part)?.is_unreadable { "unreadable" } else { "readable" };
                equal("the reported state of", &"unreadable", &observed)
            }
            Expected::Offline(part) => {
                let observed = if at.partitions.contains_key(part) { "online" } else { "offline" };
                equal("the state of", &"offline", &observed)
            }
        }
    }

    pub(super) fn op(&self, key: OpKey) -> &ObservedOp {
        self.observations.ops.get(&key).expect("every named operation is observed")
    }

    /// Returns the records of an operation. A check on none would hold for no reason, so that fails.
    fn sent_by(&self, op: OpKey, name: &str) -> Result<impl Iterator<Item = &SentRecord>, String> {
        let apps = &self.op(op).records;
        if apps.is_empty() {
            return Err(format!("the producer did not send the records of {name}"));
        }
        Ok(apps.iter().filter_map(|app| self.records.get(app)))
    }

    /// Returns the final visibility of an operation's records, if it has sent some and they all have the same.
    pub(super) fn visibility_of(&self, op: OpKey, at: &Snapshot) -> Option<Visibility> {
        let mut all =
            self.sent_by(op, "").ok()?.map(|record| self.final_visibility(record, at).ok());
        let first = all.next()??;
        all.all(|other| other == Some(first)).then_some(first)
    }

    fn final_visibility(&self, record: &SentRecord, at: &Snapshot) -> Result<Visibility, String> {
        // The simulator's own transactions precede the final read, and can end a hanging one.
        if let Some(partition) = at.partitions.get(&record.part)
            && record.is_in_final_log
            && record.offset >= Some(partition.last_stable)
        {
            return Ok(visibility_at(record, partition));
        }
        if [true, false].iter().any(|committed| !self.read.contains(&(record.part, *committed))) {
            return Err(format!("the final read did not reach p{}", record.part));
        }
        Ok(match (record.committed_reads, record.is_in_final_log) {
            (0, false) => Visibility::Absent,
            (0, true) => Visibility::Hidden,
            _ => Visibility::Visible,
        })
    }
}

impl Visibility {
    const fn description(self) -> &'static str {
        match self {
            Self::Visible => "visible to read_committed",
            Self::Hidden => "in the log but hidden from read_committed",
            Self::Absent => "absent from the log",
        }
    }
}

fn partition(at: &Snapshot, part: PartitionNumber) -> Result<&PartitionSnapshot, String> {
    at.partitions.get(&part).ok_or_else(|| format!("no broker serves p{part}"))
}

/// Returns whether a consumer would have received a record when the partition had this state.
fn visibility_at(record: &SentRecord, partition: &PartitionSnapshot) -> Visibility {
    let served = partition.log_start..partition.high_watermark;
    let Some(offset) = record.offset.filter(|offset| served.contains(offset)) else {
        return Visibility::Absent;
    };
    let is_aborted = partition.aborted.iter().any(|txn| {
        Some(txn.producer_id) == record.txn_producer
            && (txn.first_offset..=txn.last_offset).contains(&offset)
    });
    if is_aborted || offset >= partition.last_stable {
        Visibility::Hidden
    } else {
        Visibility::Visible
    }
}

pub(super) fn result_of(op: &ObservedOp, is_commit: bool) -> String {
    match (op.last_request, op.result) {
        (None, _) => NOT_SENT.to_owned(),
        (_, None) => NO_RESPONSE.to_owned(),
        (_, Some(0)) if is_commit && op.aborts => ABORTED.to_owned(),
        (_, Some(0)) => OK.to_owned(),
        (_, Some(code)) => code_name(code),
    }
}

fn ids(clients: &[ClientId]) -> String {
    format!("{clients:?}")
}
