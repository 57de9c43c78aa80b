//! The worker threads: one for each I/O queue (journal, data and sync), and a pool for jobs.
//!
//! The operations of a queue run sequentially in submission order, and the queues run concurrently.
//! The thread that drives the node performs an operation inline if that is cheaper than a handoff.
//! During startup it also performs data operations inline, because recovery is sequential anyway.
//! The queues are unbounded, because the core limits the operations that it has in flight.
//!
//! A worker that submits a result drives the node if no other thread does. Its budget is small,
//! because its next operation waits in the meantime.

use std::num::NonZeroUsize;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;
use verdict_core::clean::CleanerJob;
use verdict_core::io::{FileOp, FileResult, IoQueue, RequestId, Ticket};
use verdict_core::partition::RecompressionJob;
use verdict_transport::runtime;
use verdict_transport::runtime::WorkerHandle;

use crate::dispatch::combiner::{Combiner, StateMachine};
use crate::dispatch::events::UrgentInput;
use crate::lifecycle::LifecycleState;
use crate::metrics::ServerMetrics;
use crate::storage::FileSystem;

/// The maximum size of a write that is performed inline.
const INLINE_WRITE_BYTES_MAX: u64 = 64 * 1024;

/// The number of inputs that a worker handles in a row: its own result, and a few that arrived in
/// the meantime.
const WORKER_BUDGET: u32 = 4;

/// CPU-intensive work that must not delay the node.
pub(crate) enum Job {
    Clean(Ticket, CleanerJob),
    Recompress(RequestId, RecompressionJob),
}

impl Job {
    fn run(self) -> UrgentInput {
        match self {
            Self::Clean(ticket, job) => UrgentInput::JobDone { ticket, done: Box::new(job.run()) },
            Self::Recompress(id, job) => {
                let start = Instant::now();
                let done = job.run();
                UrgentInput::Recompressed { id, done, elapsed: start.elapsed() }
            }
        }
    }
}

/// The handle to the I/O workers and the job worker. Dropping it stops them.
pub(crate) struct IoWorkers {
    files: Arc<dyn FileSystem>,
    journal: mpsc::UnboundedSender<(Ticket, FileOp)>,
    data: mpsc::UnboundedSender<(Ticket, FileOp)>,
    sync: mpsc::UnboundedSender<(Ticket, FileOp)>,
    jobs: mpsc::UnboundedSender<Job>,
    metrics: Arc<ServerMetrics>,
}

impl IoWorkers {
    /// Starts the workers, which submit their results to `node`.
    pub(crate) fn start<M: StateMachine<Urgent = UrgentInput, Event: Send> + Send + 'static>(
        files: &Arc<dyn FileSystem>,
        node: &Arc<Combiner<M>>,
        phase: &watch::Receiver<LifecycleState>,
        metrics: &Arc<ServerMetrics>,
    ) -> std::io::Result<(Self, Vec<WorkerHandle>)> {
        let (journal, journal_ops) = mpsc::unbounded_channel();
        let (data, data_ops) = mpsc::unbounded_channel();
        let (sync, sync_ops) = mpsc::unbounded_channel();
        let mut workers = Vec::new();
        for (name, ops) in [("journal", journal_ops), ("data", data_ops), ("sync", sync_ops)] {
            let work =
                run(Arc::clone(files), Arc::clone(metrics), ops, Arc::clone(node), phase.clone());
            workers.push(runtime::dedicated(name, work)?);
        }
        let (jobs, job_rx) = mpsc::unbounded_channel();
        workers
            .push(runtime::dedicated("jobs", run_jobs(job_rx, Arc::clone(node), phase.clone()))?);
        let metrics = Arc::clone(metrics);
        Ok((Self { files: Arc::clone(files), journal, data, sync, jobs, metrics }, workers))
    }

    /// Returns the file system on which the operations run.
    pub(crate) fn files(&self) -> &dyn FileSystem {
        &*self.files
    }

    /// Queues a job.
    pub(crate) fn submit_job(&self, job: Job) {
        // The worker is gone only while the broker is being killed.
        let _ = self.jobs.send(job);
    }

    /// Performs an operation inline and returns its result, or queues it and returns `None`.
    ///
    /// A small journal write without a sync is only a copy into the page cache, so it runs inline.
    /// The core has one such write in flight at a time, so this cannot reorder writes. Direct segment
    /// writes are always queued, because a turn can have many, and each extends a file. While the
    /// node is `starting`, all operations of the data queue run inline, which also keeps their
    /// order.
    pub(crate) fn submit(
        &self,
        ticket: Ticket,
        op: FileOp,
        starting: bool,
    ) -> Option<(Ticket, FileResult)> {
        let inline = is_small_unsynced_write(&op) || (starting && op.lane() == IoQueue::Data);
        if inline && self.files.latency(&op).is_none() {
            return Some((ticket, perform(&*self.files, &self.metrics, op)));
        }
        let queue = match op.lane() {
            IoQueue::Journal => &self.journal,
            IoQueue::Data => &self.data,
            IoQueue::Sync => &self.sync,
        };
        // A worker is gone only while the broker is being killed, when the result is no longer
        // needed.
        let _ = queue.send((ticket, op));
        None
    }
}

/// Runs each job on a thread of its own. The core limits the cleaner jobs to `log.cleaner.threads`,
/// and at most one recompression runs for each processor.
async fn run_jobs<M: StateMachine<Urgent = UrgentInput, Event: Send> + Send + 'static>(
    mut jobs: mpsc::UnboundedReceiver<Job>,
    node: Arc<Combiner<M>>,
    phase: watch::Receiver<LifecycleState>,
) {
    let processors = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let recompressions = Arc::new(Semaphore::new(processors));
    while let Some(job) = jobs.recv().await {
        let node = Arc::clone(&node);
        let phase = phase.clone();
        let limit = matches!(job, Job::Recompress(..)).then(|| Arc::clone(&recompressions));
        tokio::spawn(async move {
            let _permit = match &limit {
                Some(limit) => limit.acquire().await.ok(),
                None => None,
            };
            if let Some(result) = runtime::compute(|| job.run()).await
                && *phase.borrow() != LifecycleState::Kill
            {
                // The node may have stopped.
                let _ = runtime::abort_on_panic(|| node.submit_urgent(result, WORKER_BUDGET));
            }
        });
    }
}

/// Returns the size of a journal write, or `None` for any other operation.
pub(crate) fn journal_write_bytes(op: &FileOp) -> Option<u64> {
    let FileOp::Write { data, lane: IoQueue::Journal, .. } = op else { return None };
    Some(data.iter().map(Bytes::len).sum::<usize>() as u64)
}

fn is_small_unsynced_write(op: &FileOp) -> bool {
    matches!(op, FileOp::Write { sync: false, path, .. } if path.parent().is_empty())
        && journal_write_bytes(op).is_some_and(|bytes| bytes <= INLINE_WRITE_BYTES_MAX)
}

fn perform(files: &dyn FileSystem, metrics: &ServerMetrics, op: FileOp) -> FileResult {
    let waits_for_disk =
        matches!(op, FileOp::Write { sync: true, .. }) || op.lane() == IoQueue::Sync;
    let start = waits_for_disk.then(Instant::now);
    let result = files.perform(op);
    if let Some(start) = start {
        metrics.syncs.add(start.elapsed());
    }
    result
}

async fn run<M: StateMachine<Urgent = UrgentInput>>(
    files: Arc<dyn FileSystem>,
    metrics: Arc<ServerMetrics>,
    mut ops: mpsc::UnboundedReceiver<(Ticket, FileOp)>,
    node: Arc<Combiner<M>>,
    phase: watch::Receiver<LifecycleState>,
) {
    while let Some((ticket, op)) = ops.recv().await {
        if let Some(latency) = files.latency(&op).filter(|latency| !latency.is_zero()) {
            tokio::time::sleep(latency).await;
        }
        if *phase.borrow() == LifecycleState::Kill {
            return;
        }
        let result = perform(&*files, &metrics, op);
        // The disk of a killed broker may already be gone, so do not report the result.
        if *phase.borrow() == LifecycleState::Kill {
            return;
        }

        if node.submit_urgent(UrgentInput::FileDone { ticket, result }, WORKER_BUDGET).is_err() {
            return;
        }
    }
}
