//! Request latencies and errors by API, with the same stages as Kafka's `RequestMetrics`.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use verdict_collections::ChunkMap;
use verdict_core::wire::{APIS, Response};

use crate::metrics::histogram::{Histogram, HistogramSummary};

/// The timestamps of a request inside the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeTimestamps {
    /// When the node started processing the request.
    pub(crate) started: Instant,
    /// When the node finished its synchronous processing.
    pub(crate) handled: Instant,
    /// When the node produced the response.
    pub(crate) completed: Instant,
}

/// The timestamps of a request, from receipt to response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTimestamps {
    /// When the request had been read completely and was submitted to the node.
    pub(crate) received: Instant,
    pub(crate) in_node: NodeTimestamps,
    /// When the connection received the response from the node.
    pub(crate) dequeued: Instant,
    /// When the response had been sent.
    pub(crate) sent: Instant,
}

/// The latency stages, with Kafka's metric names and the help text.
pub(crate) const STAGES: [(&str, &str); 6] = [
    ("totaltimems", "Total time from receiving a request to sending its response, in ms."),
    ("requestqueuetimems", "Time that a request waited for the request handler, in ms."),
    ("localtimems", "Time that the request handler spent on a request, in ms."),
    (
        "remotetimems",
        "Time that a request waited for a disk sync, new records or other requests, in ms.",
    ),
    (
        "responsequeuetimems",
        "Time that a response waited before its connection picked it up, in ms.",
    ),
    ("responsesendtimems", "Time spent sending a response, in ms."),
];

impl RequestTimestamps {
    /// Returns the duration of each stage, in the order of [`STAGES`].
    fn stages(&self) -> [Duration; STAGES.len()] {
        let Self {
            received,
            in_node: NodeTimestamps { started, handled, completed },
            dequeued,
            sent,
        } = *self;
        // A request that completes synchronously has no remote time.
        let handled = handled.min(completed);
        [
            sent.duration_since(received),
            started.duration_since(received),
            handled.duration_since(started),
            completed.duration_since(handled),
            dequeued.duration_since(completed),
            sent.duration_since(dequeued),
        ]
    }
}

/// The latencies and counts of one API.
struct ApiCounters {
    stages: [Histogram; STAGES.len()],
    /// The number of requests for each version.
    versions: Vec<AtomicU64>,
}

/// The entry of one API. Its counters are allocated on the first request.
struct ApiEntry {
    key: i16,
    name: &'static str,
    max_version: i16,
    counters: OnceLock<Box<ApiCounters>>,
    /// The number of errors by error code. Responses without errors do not take the lock.
    errors: Mutex<ChunkMap<i16, u64>>,
}

/// The request metrics of all APIs.
pub(crate) struct RequestMetrics(Vec<ApiEntry>);

/// A summary of the requests of one API.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ApiSummary {
    pub(crate) name: &'static str,
    /// The latency of each stage, in the order of [`STAGES`].
    pub(crate) stages: [HistogramSummary; STAGES.len()],
    /// The number of requests for each version that was used.
    pub(crate) versions: Vec<(usize, u64)>,
    /// The number of errors by error code.
    pub(crate) errors: ChunkMap<i16, u64>,
}

impl RequestMetrics {
    pub(crate) fn new() -> Self {
        let api = |api: &verdict_core::wire::ApiRange| ApiEntry {
            key: api.key,
            name: api.name,
            max_version: api.max,
            counters: OnceLock::new(),
            errors: Mutex::default(),
        };
        Self(APIS.iter().map(api).collect())
    }

    /// Records a completed request.
    pub(crate) fn add(&self, api_key: i16, version: i16, timestamps: &RequestTimestamps) {
        let Ok(at) = self.0.binary_search_by_key(&api_key, |api| api.key) else { return };
        let api = &self.0[at];
        let counters = api.counters.get_or_init(|| {
            let versions = (0..=api.max_version).map(|_| AtomicU64::new(0)).collect();
            Box::new(ApiCounters { stages: Default::default(), versions })
        });
        for (stage, duration) in counters.stages.iter().zip(timestamps.stages()) {
            stage.add(duration);
        }
        let version = usize::try_from(version).ok().and_then(|at| counters.versions.get(at));
        if let Some(version) = version {
            version.fetch_add(1, Relaxed);
        }
    }

    /// Counts the errors in a response. As in Kafka, each partition's error counts separately.
    pub(crate) fn add_errors(&self, response: &Response) {
        response.for_each_error(|code| {
            if let Ok(at) = self.0.binary_search_by_key(&(response.key()), |api| api.key) {
                let mut errors = self.0[at].errors.lock().unwrap_or_else(PoisonError::into_inner);
                *errors.entry(code).or_default() += 1;
            }
        });
    }

    /// Returns a summary for each API that has received a request.
    pub(crate) fn summaries(&self) -> impl Iterator<Item = ApiSummary> {
        self.0.iter().filter_map(|api| {
            let counters = api.counters.get()?;
            let versions = counters.versions.iter().map(|count| count.load(Relaxed)).enumerate();
            Some(ApiSummary {
                name: api.name,
                stages: counters.stages.each_ref().map(Histogram::summary),
                versions: versions.filter(|(_, count)| *count > 0).collect(),
                errors: api.errors.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timestamps(ms: [u64; 5]) -> RequestTimestamps {
        let mut at = Instant::now();
        let mut next = |ms| {
            at += Duration::from_millis(ms);
            at
        };
        let received = next(0);
        let in_node =
            NodeTimestamps { started: next(ms[0]), handled: next(ms[1]), completed: next(ms[2]) };
        RequestTimestamps { received, in_node, dequeued: next(ms[3]), sent: next(ms[4]) }
    }

    #[test]
    fn stage_times_add_up_to_total_time() {
        let times = RequestMetrics::new();
        times.add(0, 9, &timestamps([1, 2, 4, 8, 16]));
        times.add(0, 9, &timestamps([1, 2, 4, 8, 16]));
        let summaries: Vec<ApiSummary> = times.summaries().collect();
        let [produce] = &summaries[..] else { panic!("{summaries:?}") };
        assert_eq!((produce.name, &produce.versions[..]), ("Produce", &[(9, 2)][..]));
        let totals = produce.stages.map(|stage| stage.total_ms);
        assert_eq!(totals, [62.0, 2.0, 4.0, 8.0, 16.0, 32.0]);
    }

    #[test]
    fn unknown_api_or_version_is_not_counted() {
        let times = RequestMetrics::new();
        times.add(999, 0, &timestamps([0; 5]));
        times.add(3, 99, &timestamps([0; 5]));
        let summaries: Vec<ApiSummary> = times.summaries().collect();
        assert_eq!((summaries.len(), summaries[0].versions.len()), (1, 0));
    }
}
