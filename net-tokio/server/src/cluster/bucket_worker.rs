//! Runs bucket operations concurrently and reports exactly one result for each.
//!
//! The core's [`BucketQueue`] decides when a request is sent, repeated or cancelled. Failures are
//! reported to the core, which retries as needed. The broker gives up only if the store has lost data,
//! or on a permanent error before it has joined the cluster and written to its journal.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use verdict_collections::ChunkMap;
use verdict_core::cluster::{
    BucketAction, BucketOp, BucketOutcome, BucketQueue, BucketTicket, ClusterInput, RequestCause,
    UnknownOutcome,
};
use verdict_core::time::Timestamp;

use super::bucket_client::BucketClient;
use super::bucket_error::{BucketError, FailureKind};
use super::request::{Progress, method};
use crate::dispatch::events::NodeNotice;
use crate::metrics::ServerMetrics;

/// The minimum interval between log lines about bucket failures.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long a starting broker waits for valid credentials.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(5);
const STARTUP_BACKOFF_MAX: Duration = Duration::from_millis(640);

/// An update from a request in flight.
enum RequestEvent {
    Progress(Progress),
    Ended(Result<BucketOutcome, BucketError>),
}

struct InFlightRequest {
    op: BucketOp,
    sent_at: Instant,
    abort: AbortHandle,
}

/// The state of the task that performs a broker's bucket operations.
pub(super) struct BucketWorker {
    queue: BucketQueue,
    metrics: Arc<ServerMetrics>,
    health: BucketHealth,
    requests: ChunkMap<BucketTicket, InFlightRequest>,
    started_at: Instant,
}

impl BucketWorker {
    pub(super) fn new(
        queue: BucketQueue,
        metrics: Arc<ServerMetrics>,
        notices: mpsc::UnboundedSender<NodeNotice>,
    ) -> Self {
        let health = BucketHealth {
            notices,
            has_written_journal: false,
            has_started: false,
            lacks_credentials_since: None,
            unlogged_failures: 0,
            logged_at: None,
            permanent_logged_at: None,
        };
        Self { queue, metrics, health, requests: ChunkMap::new(), started_at: Instant::now() }
    }

    /// Performs operations until the node is dropped.
    pub(super) async fn run(
        mut self,
        bucket: &BucketClient,
        node_id: i32,
        mut ops: mpsc::UnboundedReceiver<(BucketTicket, BucketOp)>,
        submit: impl Fn(ClusterInput) -> bool,
    ) {
        // The node is dropped at the end of a shutdown, which must not wait for an unavailable bucket.
        let mut waiting = Vec::new();
        let is_usable = tokio::select! {
            biased;
            is_usable = self.check_bucket(bucket, node_id) => is_usable,
            () = async {
                while let Some(op) = ops.recv().await {
                    waiting.push(op);
                }
            } => false,
        };
        if !is_usable {
            return;
        }
        waiting.into_iter().for_each(|(ticket, op)| self.queue.push(self.now(), ticket, op));
        // One channel keeps the data of a request ahead of its result.
        let (sender, mut events) = mpsc::unbounded_channel();

        let sender = &sender;
        let send = |request: BucketTicket, op: BucketOp| async move {
            // The receiver outlives the requests.
            let report = |event| drop(sender.send((request, event)));
            let result =
                bucket.request_for_node(&op, &|part| report(RequestEvent::Progress(part))).await;
            report(RequestEvent::Ended(result));
        };
        let mut in_flight = FuturesUnordered::new();
        loop {
            if self.metrics.bucket.has_joined() {
                bucket.keep_evidence();
            }
            while let Some(action) = self.queue.poll(self.now()) {
                match action {
                    BucketAction::Send { request, op, cause } => {
                        let (future, abort) = abortable(send(request, op.clone()));
                        in_flight.push(future);
                        self.on_sent(
                            request,
                            cause,
                            InFlightRequest { op, sent_at: Instant::now(), abort },
                        );
                    }
                    BucketAction::Cancel { request, has_timed_out } => {
                        self.cancel(bucket, request, has_timed_out);
                    }
                    BucketAction::Complete { ticket, result } => {
                        if !submit(ClusterInput::Bucket { ticket, result }) {
                            return;
                        }
                    }
                }
            }
            self.metrics.bucket.read_concurrency.store(self.queue.read_concurrency(), Relaxed);
            let due = self.queue.next_timeout().map(|at| Duration::from_micros(at.0));
            // The timer comes last, so that a response that has already arrived prevents a hedge.
            tokio::select! {
                biased;
                next = ops.recv() => match next {
                    Some((ticket, op)) => self.push(bucket, ticket, op),
                    None => return,
                },
                Some((request, event)) = events.recv() => self.on_event(request, event),
                Some(_) = in_flight.next() => {}
                () = sleep_until(self.started_at + due.unwrap_or_default()), if due.is_some() => {
                    if events.is_empty() {
                        self.queue.handle_timeout(self.now());
                    }
                }
            }
        }
    }

    /// Verifies the layout of the bucket and the broker's permissions before the node's first
    /// operation. Returns `false` if the broker has given up.
    async fn check_bucket(&mut self, bucket: &BucketClient, node_id: i32) -> bool {
        let first_timeout = Duration::from_millis(self.queue.idle_timeout_ms());
        let mut timeout = first_timeout;
        let mut backoff = Duration::from_millis(10);
        loop {
            let Err(error) = bucket.verify_for_broker(node_id, timeout).await else { return true };
            if !self.health.on_failure(&error) {
                return false;
            }
            if error.kind == FailureKind::TimedOut {
                timeout = (timeout * 2).min(first_timeout * 8);
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(STARTUP_BACKOFF_MAX);
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(u64::try_from(self.started_at.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    fn on_sent(&mut self, request: BucketTicket, cause: RequestCause, sent: InFlightRequest) {
        let metrics = &self.metrics.bucket;
        if matches!(sent.op, BucketOp::Create { .. }) {
            metrics.sent_bytes.fetch_add(sent.op.known_size(), Relaxed);
        }
        metrics.hedges.fetch_add((cause == RequestCause::Hedge).into(), Relaxed);
        metrics.resumed_reads.fetch_add((cause == RequestCause::Resume).into(), Relaxed);
        self.requests.insert(request, sent);
    }

    fn cancel(&mut self, bucket: &BucketClient, request: BucketTicket, has_timed_out: bool) {
        let Some(InFlightRequest { op, sent_at, abort }) = self.requests.remove(&request) else {
            return;
        };
        abort.abort();
        if has_timed_out {
            self.metrics.bucket.record(op.name(), None, sent_at.elapsed());
            self.health
                .on_failure(&BucketError::timed_out(&bucket.store_of(&op).name, method(&op)));
        } else {
            self.metrics.bucket.record_cancelled(op.name());
        }
    }

    fn push(&mut self, bucket: &BucketClient, ticket: BucketTicket, op: BucketOp) {
        // If this broker cannot reach its database to reply to a joining process, only the evidence
        // shows that process whether its own database is complete.
        if op.is_for_journal_bucket() && !op.is_in_journal() {
            bucket.evidence_wanted.notify_one();
        }
        self.queue.push(self.now(), ticket, op);
    }

    fn on_event(&mut self, request: BucketTicket, event: RequestEvent) {
        let now = self.now();
        let metrics = &self.metrics.bucket;
        match event {
            RequestEvent::Progress(Progress::Listed) => self.queue.on_progress(now, request),
            RequestEvent::Progress(Progress::Data(version, bytes)) => {
                metrics.read_bytes.fetch_add(bytes.len() as u64, Relaxed);
                self.queue.on_data(now, request, version, bytes);
            }
            RequestEvent::Ended(result) => {
                let Some(InFlightRequest { op, sent_at, .. }) = self.requests.remove(&request)
                else {
                    return;
                };
                metrics.record(op.name(), result.as_ref().ok(), sent_at.elapsed());
                self.health.has_started |= self.health.has_written_journal && metrics.has_joined();
                match &result {
                    Ok(_) => self.health.on_success(&op),
                    Err(error) if matches!(op, BucketOp::Delete { .. }) => self.health.log(error),
                    Err(error) => _ = self.health.on_failure(error),
                }
                self.queue.on_result(now, request, result.map_err(|_| UnknownOutcome));
            }
        }
    }
}

/// Tracks bucket failures and rate-limits the log lines about them.
struct BucketHealth {
    notices: mpsc::UnboundedSender<NodeNotice>,
    has_written_journal: bool,
    has_started: bool,
    lacks_credentials_since: Option<Instant>,
    /// The number of failures since the last log line.
    unlogged_failures: u64,
    logged_at: Option<Instant>,
    /// Permanent errors have their own rate limit, so that timeouts do not hide them.
    permanent_logged_at: Option<Instant>,
}

impl BucketHealth {
    fn on_success(&mut self, op: &BucketOp) {
        self.has_written_journal |= matches!(op, BucketOp::Create { .. }) && op.is_in_journal();
        self.lacks_credentials_since = None;
        if self.logged_at.is_some_and(|at| at.elapsed() >= LOG_INTERVAL) {
            self.logged_at = None;
            tracing::info!("bucket operations are succeeding again");
        }
    }

    /// Records a failure. Returns `false` if the broker gives up on the bucket.
    fn on_failure(&mut self, error: &BucketError) -> bool {
        let has_lost_data = error.kind == FailureKind::DataLost;
        if has_lost_data || (self.needs_operator(error) && !self.has_started) {
            let reason = format!("cannot use bucket {}: {error}", error.bucket());
            let notice = if has_lost_data {
                NodeNotice::BucketLost(reason)
            } else {
                NodeNotice::Fatal(reason)
            };
            // The server may already have stopped.
            let _ = self.notices.send(notice);
            return false;
        }
        self.log(error);
        true
    }

    fn needs_operator(&mut self, error: &BucketError) -> bool {
        match error.kind {
            FailureKind::Transient | FailureKind::TimedOut => false,
            FailureKind::CredentialsExpired | FailureKind::NoCredentials => {
                let since = self.lacks_credentials_since.get_or_insert_with(Instant::now);
                since.elapsed() >= CREDENTIALS_TIMEOUT
            }
            FailureKind::Permanent(_) | FailureKind::DataLost => true,
        }
    }

    /// Logs a failure, unless a similar one was logged recently.
    fn log(&mut self, error: &BucketError) {
        let bucket = error.bucket();
        let is_due = |at: Option<Instant>| at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if self.needs_operator(error) {
            if is_due(self.permanent_logged_at) {
                tracing::error!(bucket, %error, "the bucket rejects requests; retrying");
                self.permanent_logged_at = Some(Instant::now());
            }
            return;
        }
        self.unlogged_failures += 1;
        if is_due(self.logged_at) {
            let failures = std::mem::take(&mut self.unlogged_failures);
            tracing::warn!(bucket, failures, %error, "bucket operation failed; retrying");
            self.logged_at = Some(Instant::now());
        }
    }
}
