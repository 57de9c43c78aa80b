//! The worker threads: one for each I/O queue (journal, data and sync), and one for jobs.
//!
//! The operations of a queue run sequentially in submission order, and the queues run concurrently.
//! The thread that drives the node performs an operation inline if that is cheaper than a handoff.
//! During startup it also performs data operations inline, because recovery is sequential anyway.
//! The queues are unbounded, because the core limits the operations that it has in flight.
//!
//! A worker that submits a result drives the node if no other thread does. Its budget is small,
//! because its next operation waits in the meantime.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use verdict_core::clean::Job;
use verdict_core::io::{FileError, FileOp, FileResult, Lane, Ticket};
use verdict_transport::runtime;
use verdict_transport::runtime::Worker;

use crate::dispatch::combiner::{Driven, Machine};
use crate::dispatch::events::Urgent;
use crate::lifecycle::Phase;
use crate::metrics::Meters;
use crate::storage::Files;

/// The maximum size of a write that is performed inline.
const BRIEF_BYTES_MAX: u64 = 64 * 1024;

/// The number of inputs that a worker handles in a row: its own result, and a few that arrived in
/// the meantime.
const LANE_BUDGET: u32 = 4;

/// The handle to the I/O workers and the job worker. Dropping it stops them.
pub(crate) struct Lanes {
    files: Arc<dyn Files>,
    journal: mpsc::UnboundedSender<(Ticket, FileOp)>,
    data: mpsc::UnboundedSender<(Ticket, FileOp)>,
    sync: mpsc::UnboundedSender<(Ticket, FileOp)>,
    jobs: mpsc::UnboundedSender<(Ticket, Job)>,
    meters: Arc<Meters>,
}

impl Lanes {
    /// Starts the workers, which submit their results to `node`.
    pub(crate) fn start<M: Machine<Urgent = Urgent, Event: Send> + Send + 'static>(
        files: &Arc<dyn Files>,
        node: &Arc<Driven<M>>,
        phase: &watch::Receiver<Phase>,
        meters: &Arc<Meters>,
    ) -> std::io::Result<(Self, Vec<Worker>)> {
        let (journal, journal_ops) = mpsc::unbounded_channel();
        let (data, data_ops) = mpsc::unbounded_channel();
        let (sync, sync_ops) = mpsc::unbounded_channel();
        let mut workers = Vec::new();
        for (name, ops) in [("journal", journal_ops), ("data", data_ops), ("sync", sync_ops)] {
            let done_by = (Arc::clone(files), Arc::clone(meters));
            let work = run(done_by, ops, Arc::clone(node), phase.clone());
            workers.push(runtime::dedicated(name, work)?);
        }
        let (jobs, waiting) = mpsc::unbounded_channel();
        workers
            .push(runtime::dedicated("jobs", run_jobs(waiting, Arc::clone(node), phase.clone()))?);
        let meters = Arc::clone(meters);
        Ok((Self { files: Arc::clone(files), journal, data, sync, jobs, meters }, workers))
    }

    /// Returns the file system on which the operations run.
    pub(crate) fn files(&self) -> &dyn Files {
        &*self.files
    }

    /// Queues a job.
    pub(crate) fn submit_job(&self, ticket: Ticket, job: Job) {
        // The worker is gone only while the broker is being killed.
        let _ = self.jobs.send((ticket, job));
    }

    /// Performs an operation inline and returns its result, or queues it and returns `None`.
    ///
    /// A small journal write without a sync is only a copy into the page cache, so it runs inline.
    /// The core has one such write in flight at a time, so this cannot reorder writes. While the
    /// node is `starting`, all operations of the data queue run inline, which also keeps their
    /// order.
    pub(crate) fn submit(
        &self,
        ticket: Ticket,
        op: FileOp,
        starting: bool,
    ) -> Option<(Ticket, FileResult)> {
        let at_once = is_brief(&op) || (starting && op.lane() == Lane::Data);
        if at_once && self.files.latency(&op).is_none() {
            let result = perform(&*self.files, &self.meters, op);
            tell_of_failure(ticket, &result);
            return Some((ticket, result));
        }
        let lane = match op.lane() {
            Lane::Journal => &self.journal,
            Lane::Data => &self.data,
            Lane::Sync => &self.sync,
        };
        // A worker is gone only while the broker is being killed, when the result is no longer
        // needed.
        let _ = lane.send((ticket, op));
        None
    }
}

async fn run_jobs<M: Machine<Urgent = Urgent>>(
    mut jobs: mpsc::UnboundedReceiver<(Ticket, Job)>,
    node: Arc<Driven<M>>,
    phase: watch::Receiver<Phase>,
) {
    while let Some((ticket, job)) = jobs.recv().await {
        let result = Box::new(job.run());
        let killed = *phase.borrow() == Phase::Kill;
        if killed || node.urge(Urgent::JobDone { ticket, done: result }, LANE_BUDGET).is_err() {
            return;
        }
    }
}

/// Returns the size of a journal write, or `None` for any other operation.
pub(crate) fn turn_bytes(op: &FileOp) -> Option<u64> {
    let FileOp::Write { data, lane: Lane::Journal, .. } = op else { return None };
    Some(data.iter().map(Bytes::len).sum::<usize>() as u64)
}

fn is_brief(op: &FileOp) -> bool {
    matches!(op, FileOp::Write { sync: false, .. })
        && turn_bytes(op).is_some_and(|bytes| bytes <= BRIEF_BYTES_MAX)
}

fn perform(files: &dyn Files, meters: &Meters, op: FileOp) -> FileResult {
    let waits_for_disk = matches!(op, FileOp::Write { sync: true, .. }) || op.lane() == Lane::Sync;
    let began = waits_for_disk.then(Instant::now);
    let result = files.perform(op);
    if let Some(began) = began {
        meters.syncs.add(began.elapsed());
    }
    result
}

fn tell_of_failure(ticket: Ticket, result: &FileResult) {
    if let Err(error @ (FileError::NoSpace | FileError::Io)) = result {
        tracing::error!(ticket = ticket.0, %error, "file operation failed");
    }
}

async fn run<M: Machine<Urgent = Urgent>>(
    (files, meters): (Arc<dyn Files>, Arc<Meters>),
    mut ops: mpsc::UnboundedReceiver<(Ticket, FileOp)>,
    node: Arc<Driven<M>>,
    phase: watch::Receiver<Phase>,
) {
    while let Some((ticket, op)) = ops.recv().await {
        if let Some(latency) = files.latency(&op).filter(|latency| !latency.is_zero()) {
            tokio::time::sleep(latency).await;
        }
        if *phase.borrow() == Phase::Kill {
            return;
        }
        let result = perform(&*files, &meters, op);
        // The disk of a killed broker may already be gone, so do not report the result.
        if *phase.borrow() == Phase::Kill {
            return;
        }
        tell_of_failure(ticket, &result);
        if node.urge(Urgent::FileDone { ticket, result }, LANE_BUDGET).is_err() {
            return;
        }
    }
}
