//! Metrics for requests to other brokers.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use verdict_collections::ChunkMap;
use verdict_core::cluster::NodeId;

use crate::metrics::histogram::Histogram;

/// The numbers of completed requests to one broker.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerRequestCounts {
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
}

/// The requests that a clustered broker has sent to the others, including pings.
#[derive(Default)]
pub(crate) struct PeerMetrics {
    counts: Mutex<ChunkMap<NodeId, PeerRequestCounts>>,
    /// The latencies of the requests that got a response.
    pub(crate) latencies: Histogram,
}

impl PeerMetrics {
    /// Records a request. `latency` is `None` if it got no response.
    pub(crate) fn record(&self, to: NodeId, latency: Option<Duration>) {
        let mut all = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let counts = all.entry(to).or_default();
        match latency {
            Some(latency) => {
                counts.succeeded += 1;
                self.latencies.add(latency);
            }
            None => counts.failed += 1,
        }
    }

    pub(crate) fn counts(&self) -> ChunkMap<NodeId, PeerRequestCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
