//! The list of workloads and their names.

use verdict_core::types::IsolationLevel;

use super::consume::ConsumeWorkload;
use super::paced::PacedWorkload;
use super::produce::ProduceWorkload;
use super::sample::RunSample;
use super::stream::StreamWorkload;
use super::transactions::TransactionWorkload;
use super::transform::TransformWorkload;
use super::{latency_under_load, open_transaction, share};
use crate::connection::ConnectionError;
use crate::produce_template::BatchShape;
use crate::run_context::RunContext;
use crate::scaling::ScalingWorkload;

/// The type of a workload and its parameters.
#[derive(Clone, Copy, Debug)]
pub(super) enum WorkloadKind {
    Produce(ProduceWorkload),
    Transactions(TransactionWorkload),
    Consume(ConsumeWorkload),
    Transform(TransformWorkload),
    Paced(PacedWorkload),
    LatencyUnderLoad(PacedWorkload),
    OpenTransaction,
    Share,
    Stream(StreamWorkload),
    Scaling(ScalingWorkload),
}

/// A named workload.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) name: String,
    /// The unit that the workload counts as one operation.
    pub(super) operation: &'static str,
    pub(super) kind: WorkloadKind,
}

impl Workload {
    fn new(name: impl Into<String>, operation: &'static str, kind: WorkloadKind) -> Self {
        Self { name: name.into(), operation, kind }
    }

    /// Returns whether the workload runs only when it is selected by name.
    pub(super) const fn is_opt_in(&self) -> bool {
        matches!(
            self.kind,
            WorkloadKind::Scaling(_)
                | WorkloadKind::LatencyUnderLoad(_)
                | WorkloadKind::Share
                | WorkloadKind::Stream(_)
        )
    }

    pub(super) fn run(&self, run: &mut RunContext<'_>) -> Result<RunSample, ConnectionError> {
        match self.kind {
            WorkloadKind::Produce(produce) => produce.run(run),
            WorkloadKind::Transactions(transactions) => transactions.run(run),
            WorkloadKind::Consume(consume) => consume.run(run),
            WorkloadKind::Transform(transform) => transform.run(run),
            WorkloadKind::Paced(paced) => paced.run(run),
            WorkloadKind::LatencyUnderLoad(paced) => latency_under_load::run(paced, run),
            WorkloadKind::OpenTransaction => open_transaction::run(run),
            WorkloadKind::Share => share::run(run),
            WorkloadKind::Stream(stream) => stream.run(run),
            WorkloadKind::Scaling(scaling) => scaling.run(run),
        }
    }
}

/// The produce workloads: name, records per batch, bytes per record, connections, and partitions
/// per request.
const PRODUCES: [(&str, u32, usize, i32, i32); 6] = [
    ("produce-100b-x1", 1, 100, 2, 1),
    ("produce-1kb-x1", 1, 1_000, 2, 1),
    ("produce-1kb-x16", 16, 1_000, 2, 1),
    ("produce-1kb-x16-12p", 16, 1_000, 2, 12),
    ("produce-100b-x160-12p", 160, 100, 2, 12),
    ("produce-1kb-x256", 256, 1_000, 2, 1),
];

/// The stream workloads: name, producers, partitions, records per batch, and bytes per record.
const STREAMS: [(&str, i32, i32, u32, usize); 6] = [
    ("stream-1p-1kb", 1, 1, 900, 1_024),
    ("stream-16p-1kb", 2, 16, 64, 1_024),
    ("stream-100p-1kb", 4, 100, 10, 1_024),
    ("stream-1000p-1kb", 4, 1_000, 1, 1_024),
    ("stream-100p-100b", 4, 100, 40, 100),
    ("stream-16p-1kb-transactions", 4, 16, 64, 1_024),
];

/// The transaction workloads: producers, and partitions per transaction.
const TRANSACTIONS: [(i32, i32); 5] = [(1, 1), (1, 20), (16, 1), (16, 4), (64, 1)];

const PACED: [(&str, &str, PacedWorkload); 4] = [
    ("produce", "request", PacedWorkload::Produce { per_second: 200 }),
    ("end-to-end", "record", PacedWorkload::EndToEnd { per_second: 200 }),
    ("transactions", "commit", PacedWorkload::Transaction { per_second: 40, partitions: 1 }),
    ("transactions-10p", "commit", PacedWorkload::Transaction { per_second: 40, partitions: 10 }),
];

/// Returns all workloads in the order in which they run.
pub(super) fn all() -> Vec<Workload> {
    let mut list = Vec::new();
    for (name, records, record_bytes, connections, partitions) in PRODUCES {
        let load = BatchShape { records, record_bytes };
        let produce = ProduceWorkload { connections, partitions, load };
        list.push(Workload::new(name, "request", WorkloadKind::Produce(produce)));
    }
    for (producers, partitions) in TRANSACTIONS {
        let load = BatchShape { records: 1, record_bytes: 1_000 };
        let transactions = TransactionWorkload { producers, partitions, load };
        let name = format!("transactions-{producers}x{partitions}p");
        list.push(Workload::new(name, "commit", WorkloadKind::Transactions(transactions)));
    }
    for (name, isolation) in [
        ("consume-uncommitted", IsolationLevel::ReadUncommitted),
        ("consume-committed", IsolationLevel::ReadCommitted),
    ] {
        let consume = ConsumeWorkload { isolation, consumers: 2 };
        list.push(Workload::new(name, "fetch", WorkloadKind::Consume(consume)));
    }
    let transform = TransformWorkload { applications: 4 };
    list.push(Workload::new("transform", "commit", WorkloadKind::Transform(transform)));
    list.push(Workload::new("mixed-open-transaction", "request", WorkloadKind::OpenTransaction));
    for (name, operation, paced) in PACED {
        list.push(Workload::new(format!("paced-{name}"), operation, WorkloadKind::Paced(paced)));
    }
    for (name, operation, paced) in PACED {
        list.push(Workload::new(
            format!("beside-large-{name}"),
            operation,
            WorkloadKind::LatencyUnderLoad(paced),
        ));
    }
    list.push(Workload::new("share-100x100p", "record", WorkloadKind::Share));
    for (name, producers, partitions, records, record_bytes) in STREAMS {
        let load = BatchShape { records, record_bytes };
        let is_transactional = name.ends_with("transactions");
        let stream = StreamWorkload { producers, partitions, load, is_transactional };
        list.push(Workload::new(name, "request", WorkloadKind::Stream(stream)));
    }
    list.extend(scaling_workloads());
    list
}

/// Returns the scaling workloads in the order in which they run.
fn scaling_workloads() -> Vec<Workload> {
    let mut list = Vec::new();
    for count in [10, 1_000, 10_000] {
        let name = format!("growth-partitions-{count}");
        list.push(Workload::new(
            name,
            "request",
            WorkloadKind::Scaling(ScalingWorkload::Partitions(count)),
        ));
    }
    for count in [10, 10_000, 100_000] {
        let name = format!("growth-producers-{count}");
        list.push(Workload::new(
            name,
            "request",
            WorkloadKind::Scaling(ScalingWorkload::Producers(count)),
        ));
    }
    for count in [1, 10, 100, 1_000, 10_000] {
        let name = format!("growth-connections-{count}");
        list.push(Workload::new(
            name,
            "request",
            WorkloadKind::Scaling(ScalingWorkload::Connections(count)),
        ));
    }
    for count in [10, 500, 10_000] {
        let name = format!("growth-groups-{count}");
        list.push(Workload::new(
            name,
            "commit",
            WorkloadKind::Scaling(ScalingWorkload::Groups(count)),
        ));
    }
    for count in [1_000, 10_000] {
        let name = format!("growth-paced-behind-{count}");
        list.push(Workload::new(
            name,
            "request",
            WorkloadKind::Scaling(ScalingWorkload::PacedAfterWrites(count)),
        ));
    }
    list
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn workload_names_are_unique() {
        let names: Vec<_> = super::all().into_iter().map(|workload| workload.name).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    }
}
