//! Runs bucket operations concurrently and reports exactly one result for each.
//!
//! The core's [`BucketQueue`] sets the concurrency and the timeouts. Failures are reported to the
//! core, which retries as needed. The broker gives up only on a permanent error that occurs before
//! any operation has succeeded.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::Instant;
use verdict_core::cluster::{
    BucketOp, BucketQueue, BucketTicket, ClusterInput, StartedBucketOp, UnknownOutcome,
};

use super::bucket_client::{BucketClient, BucketError};
use crate::dispatch::events::NodeNotice;
use crate::metrics::ServerMetrics;

/// The minimum interval between log lines about bucket failures.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Performs operations until the node is dropped.
pub(super) async fn run(
    bucket: BucketClient,
    mut queue: BucketQueue,
    metrics: Arc<ServerMetrics>,
    mut ops: mpsc::UnboundedReceiver<(BucketTicket, BucketOp)>,
    submit: impl Fn(ClusterInput) -> bool,
    notices: mpsc::UnboundedSender<NodeNotice>,
) {
    let perform = async |StartedBucketOp { ticket, op, timeout_ms, .. }: StartedBucketOp| {
        let name = op.name();
        if matches!(op, BucketOp::Create { .. }) {
            metrics.bucket.sent_bytes.fetch_add(op.known_size(), Relaxed);
        }
        let start = Instant::now();
        let result = bucket.perform_within(op, Duration::from_millis(timeout_ms)).await;
        metrics.bucket.record(name, result.as_ref().ok(), start.elapsed());
        (ticket, name, result)
    };
    let mut in_flight = FuturesUnordered::new();
    let mut health = BucketHealth::default();
    loop {
        in_flight.extend(std::iter::from_fn(|| queue.poll()).map(&perform));
        tokio::select! {
            biased;
            Some((ticket, name, result)) = in_flight.next() => {
                queue.complete(ticket);
                let result = match result {
                    Ok(outcome) => {
                        health.on_success(&bucket);
                        Ok(outcome)
                    }
                    Err(trouble) => {
                        if let Some(reason) = health.on_failure(&bucket, name, &trouble) {
                            // The server may already have stopped.
                            let _ = notices.send(NodeNotice::Fatal(reason));
                        }
                        Err(UnknownOutcome)
                    }
                };
                if !submit(ClusterInput::Bucket { ticket, result }) {
                    return;
                }
            }
            next = ops.recv() => match next {
                Some((ticket, op)) => queue.push(ticket, op),
                None => return,
            },
        }
    }
}

/// Tracks bucket failures and rate-limits the log lines about them.
#[derive(Default)]
struct BucketHealth {
    has_succeeded: bool,
    /// The number of failures since the last log line.
    unlogged_failures: u64,
    logged_at: Option<Instant>,
}

impl BucketHealth {
    fn on_success(&mut self, bucket: &BucketClient) {
        self.has_succeeded = true;
        if self.logged_at.is_some_and(|at| at.elapsed() >= LOG_INTERVAL) {
            self.logged_at = None;
            tracing::info!(bucket = bucket.name(), "bucket operations are succeeding again");
        }
    }

    /// Records a failure. Returns an error message if the broker must give up on the bucket.
    fn on_failure(
        &mut self,
        bucket: &BucketClient,
        op: &str,
        error: &BucketError,
    ) -> Option<String> {
        if !self.has_succeeded && error.is_permanent(op) {
            return Some(format!("cannot use bucket {}: {error}", bucket.name()));
        }
        self.unlogged_failures += 1;
        if self.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            let (bucket, failures) = (bucket.name(), self.unlogged_failures);
            tracing::warn!(
                bucket,
                op,
                failures,
                error = %error,
                "bucket operation failed; retrying"
            );
            self.unlogged_failures = 0;
            self.logged_at = Some(Instant::now());
        }
        None
    }
}
