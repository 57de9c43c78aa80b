//! Runs bucket operations concurrently and reports exactly one result for each.
//!
//! PUTs have their own concurrency limit, because commits wait for them. Failures are reported to
//! the core, which retries as needed. The broker gives up only on a permanent error that occurs
//! before any operation has succeeded.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use verdict_core::cluster::{BucketOp, BucketSilent, BucketTicket, ClusterInput};

use super::bucket_client::{Bucket, Trouble};
use crate::dispatch::events::Notice;
use crate::metrics::Meters;

/// The maximum number of PUTs in flight. The same limit applies to all other operations combined.
const AT_ONCE: usize = 64;
/// The minimum interval between log lines about bucket failures.
const COMPLAINT_PAUSE: Duration = Duration::from_secs(10);

/// Performs operations until the node is dropped.
pub(super) async fn run(
    (bucket, meters): (Bucket, Arc<Meters>),
    mut to_do: mpsc::UnboundedReceiver<(BucketTicket, BucketOp)>,
    tell: impl Fn(ClusterInput) -> bool,
    notices: mpsc::UnboundedSender<Notice>,
) {
    let (creations, others) = (Semaphore::new(AT_ONCE), Semaphore::new(AT_ONCE));
    let perform = async |ticket: BucketTicket, op: BucketOp| {
        let name = op.name();
        let places = if matches!(op, BucketOp::Create { .. }) { &creations } else { &others };
        let _place = places.acquire().await;
        if let BucketOp::Create { data, .. } = &op {
            let bytes = data.iter().map(|part| part.len() as u64).sum();
            meters.bucket.sent_bytes.fetch_add(bytes, Relaxed);
        }
        let began = Instant::now();
        let result = bucket.perform(op).await;
        meters.bucket.add(name, result.as_ref().ok(), began.elapsed());
        (ticket, name, result)
    };
    let mut under_way = FuturesUnordered::new();
    let mut health = Health::default();
    loop {
        tokio::select! {
            biased;
            Some((ticket, name, result)) = under_way.next() => {
                let result = match result {
                    Ok(outcome) => {
                        health.is_well(&bucket);
                        Ok(outcome)
                    }
                    Err(trouble) => {
                        if let Some(reason) = health.is_ill(&bucket, name, &trouble) {
                            // The server may already have stopped.
                            let _ = notices.send(Notice::Unusable(reason));
                        }
                        Err(BucketSilent)
                    }
                };
                if !tell(ClusterInput::Bucket { ticket, result }) {
                    return;
                }
            }
            next = to_do.recv() => match next {
                Some((ticket, op)) => under_way.push(perform(ticket, op)),
                None => return,
            },
        }
    }
}

/// Tracks bucket failures and rate-limits the log lines about them.
#[derive(Default)]
struct Health {
    has_worked: bool,
    /// The number of failures since the last log line.
    untold: u64,
    complained_at: Option<Instant>,
}

impl Health {
    fn is_well(&mut self, bucket: &Bucket) {
        self.has_worked = true;
        if self.complained_at.is_some_and(|at| at.elapsed() >= COMPLAINT_PAUSE) {
            self.complained_at = None;
            tracing::info!(bucket = bucket.name(), "bucket operations are succeeding again");
        }
    }

    /// Records a failure. Returns an error message if the broker must give up on the bucket.
    fn is_ill(&mut self, bucket: &Bucket, op: &str, trouble: &Trouble) -> Option<String> {
        if !self.has_worked && trouble.is_lasting(op) {
            return Some(format!("cannot use bucket {}: {trouble}", bucket.name()));
        }
        self.untold += 1;
        if self.complained_at.is_none_or(|at| at.elapsed() >= COMPLAINT_PAUSE) {
            let (bucket, failures) = (bucket.name(), self.untold);
            tracing::warn!(
                bucket,
                op,
                failures,
                error = %trouble,
                "bucket operation failed; retrying"
            );
            self.untold = 0;
            self.complained_at = Some(Instant::now());
        }
        None
    }
}
