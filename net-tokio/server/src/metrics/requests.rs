//! How long requests take, by API and by what they wait for, as Apache Kafka divides it.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;
use verdict_core::wire::APIS;

use crate::metrics::histogram::{Histogram, Summary};

/// When the node had a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InNode {
    /// It began with it.
    pub(crate) taken: Instant,
    /// It had done what it could at once.
    pub(crate) handled: Instant,
    /// It had the answer.
    pub(crate) answered: Instant,
}

/// When a request was where.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    /// Its last byte had arrived, and it was its turn.
    pub(crate) asked: Instant,
    pub(crate) in_node: InNode,
    /// Its connection had the answer.
    pub(crate) seen: Instant,
    /// The answer was sent.
    pub(crate) sent: Instant,
}

/// The parts of the way, by Apache Kafka's names.
pub(crate) const PARTS: [(&str, &str); 6] = [
    ("totaltimems", "From a request's last byte to its answer's, in ms."),
    ("requestqueuetimems", "Until the node began with it, in ms."),
    ("localtimems", "What the node did for it at once, in ms."),
    ("remotetimems", "What it waited for then: a sync of the disk, new records, others; in ms."),
    ("responsequeuetimems", "Until its connection had the answer, in ms."),
    ("responsesendtimems", "Until the answer was sent, in ms."),
];

impl Way {
    /// In the order of [`PARTS`].
    fn parts(&self) -> [Duration; PARTS.len()] {
        let Self { asked, in_node: InNode { taken, handled, answered }, seen, sent } = *self;
        // What is answered on the spot waits for nothing.
        let handled = handled.min(answered);
        [
            sent.duration_since(asked),
            taken.duration_since(asked),
            handled.duration_since(taken),
            answered.duration_since(handled),
            seen.duration_since(answered),
            sent.duration_since(seen),
        ]
    }
}

/// What is counted of an API's requests.
struct Counted {
    parts: [Histogram; PARTS.len()],
    /// How many came in each version.
    versions: Vec<AtomicU64>,
}

/// The requests of one API; counted from its first one on.
struct Api {
    key: i16,
    name: &'static str,
    max_version: i16,
    counted: OnceLock<Box<Counted>>,
}

/// The requests of all APIs.
pub(crate) struct RequestTimes(Vec<Api>);

/// What is known of an API's requests.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ApiSummary {
    pub(crate) name: &'static str,
    /// In the order of [`PARTS`].
    pub(crate) parts: [Summary; PARTS.len()],
    /// How many came in which version.
    pub(crate) versions: Vec<(usize, u64)>,
}

impl RequestTimes {
    pub(crate) fn new() -> Self {
        let api = |api: &verdict_core::wire::ApiRange| Api {
            key: api.key,
            name: api.name,
            max_version: api.max,
            counted: OnceLock::new(),
        };
        Self(APIS.iter().map(api).collect())
    }

    /// Counts a request that was answered.
    pub(crate) fn add(&self, api_key: i16, version: i16, way: &Way) {
        let Ok(at) = self.0.binary_search_by_key(&api_key, |api| api.key) else { return };
        let api = &self.0[at];
        let counted = api.counted.get_or_init(|| {
            let versions = (0..=api.max_version).map(|_| AtomicU64::new(0)).collect();
            Box::new(Counted { parts: Default::default(), versions })
        });
        for (part, took) in counted.parts.iter().zip(way.parts()) {
            part.add(took);
        }
        let version = usize::try_from(version).ok().and_then(|at| counted.versions.get(at));
        if let Some(version) = version {
            version.fetch_add(1, Relaxed);
        }
    }

    /// What is known of each API that was asked for.
    pub(crate) fn summaries(&self) -> impl Iterator<Item = ApiSummary> {
        self.0.iter().filter_map(|api| {
            let counted = api.counted.get()?;
            let versions = counted.versions.iter().map(|count| count.load(Relaxed)).enumerate();
            Some(ApiSummary {
                name: api.name,
                parts: counted.parts.each_ref().map(Histogram::summary),
                versions: versions.filter(|(_, count)| *count > 0).collect(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn way(ms: [u64; 5]) -> Way {
        let mut at = Instant::now();
        let mut next = |ms| {
            at += Duration::from_millis(ms);
            at
        };
        let asked = next(0);
        let in_node = InNode { taken: next(ms[0]), handled: next(ms[1]), answered: next(ms[2]) };
        Way { asked, in_node, seen: next(ms[3]), sent: next(ms[4]) }
    }

    #[test]
    fn the_parts_of_a_way_are_the_whole() {
        let times = RequestTimes::new();
        times.add(0, 9, &way([1, 2, 4, 8, 16]));
        times.add(0, 9, &way([1, 2, 4, 8, 16]));
        let known: Vec<ApiSummary> = times.summaries().collect();
        let [produce] = &known[..] else { panic!("{known:?}") };
        assert_eq!((produce.name, &produce.versions[..]), ("Produce", &[(9, 2)][..]));
        let totals = produce.parts.map(|part| part.total_ms);
        assert_eq!(totals, [62.0, 2.0, 4.0, 8.0, 16.0, 32.0]);
    }

    #[test]
    fn an_api_or_version_that_there_is_not_counts_for_nothing() {
        let times = RequestTimes::new();
        times.add(999, 0, &way([0; 5]));
        times.add(3, 99, &way([0; 5]));
        let known: Vec<ApiSummary> = times.summaries().collect();
        assert_eq!((known.len(), known[0].versions.len()), (1, 0));
    }
}
