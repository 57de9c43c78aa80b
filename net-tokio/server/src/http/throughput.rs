//! Records the throughput of each topic over the last minutes.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use verdict_collections::ChunkMap;
use verdict_core::node::TopicTraffic;
use verdict_core::types::TopicId;

use crate::network::connection::ConnectionContext;

/// The time between two samples.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);
/// The number of intervals that are kept.
pub(super) const INTERVALS: usize = 30;

/// The average rates of one interval, per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Throughput {
    pub(super) records_in: f64,
    pub(super) bytes_in: f64,
    pub(super) bytes_out: f64,
}

type Totals = ChunkMap<TopicId, TopicTraffic>;

/// The throughput of the topics that had traffic in each interval, oldest first.
#[derive(Clone, Default)]
pub(super) struct ThroughputHistory(Arc<Mutex<VecDeque<ChunkMap<TopicId, Throughput>>>>);

impl ThroughputHistory {
    /// Starts the task that samples the node.
    pub(super) fn start(context: Arc<ConnectionContext>) -> Self {
        let history = Self::default();
        let writer = history.clone();
        tokio::spawn(async move {
            let mut before = Totals::new();
            let mut since = Instant::now();
            loop {
                tokio::time::sleep(INTERVAL).await;
                let Some(now) = context.inspect(|view| view.topic_traffic().collect()).await else {
                    return;
                };
                writer.add(&before, &now, since.elapsed());
                (before, since) = (now, Instant::now());
            }
        });
        history
    }

    fn add(&self, before: &Totals, now: &Totals, elapsed: Duration) {
        let rate =
            |before: u64, now: u64| now.saturating_sub(before) as f64 / elapsed.as_secs_f64();
        let throughput = now.iter().map(|(topic, now)| {
            let before = before.get(topic).copied().unwrap_or_default();
            let throughput = Throughput {
                records_in: rate(before.messages_in, now.messages_in),
                bytes_in: rate(before.bytes_in, now.bytes_in),
                bytes_out: rate(before.bytes_out, now.bytes_out),
            };
            (*topic, throughput)
        });
        let mut intervals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if intervals.len() == INTERVALS {
            intervals.pop_front();
        }
        intervals.push_back(throughput.filter(|(_, it)| *it != Throughput::default()).collect());
    }

    /// Returns the total throughput of the selected topics, oldest first.
    pub(super) fn of(&self, is_selected: impl Fn(TopicId) -> bool) -> Vec<Throughput> {
        let add = |sum: Throughput, one: &Throughput| Throughput {
            records_in: sum.records_in + one.records_in,
            bytes_in: sum.bytes_in + one.bytes_in,
            bytes_out: sum.bytes_out + one.bytes_out,
        };
        let of_interval = |topics: &ChunkMap<TopicId, Throughput>| {
            let selected = topics.iter().filter(|(topic, _)| is_selected(**topic));
            selected.map(|(_, it)| it).fold(Throughput::default(), add)
        };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().map(of_interval).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_keeps_the_rates_of_the_last_intervals() {
        let totals = |records: u64| {
            let traffic = TopicTraffic { messages_in: records, ..TopicTraffic::default() };
            Totals::from([(TopicId(1), traffic), (TopicId(2), traffic)])
        };
        let history = ThroughputHistory::default();
        (0..40).for_each(|step| history.add(&totals(100), &totals(100 + 10 * step), INTERVAL));
        let rates = |topic: Option<TopicId>| {
            history
                .of(|id| topic.is_none_or(|it| it == id))
                .iter()
                .map(|it| it.records_in)
                .collect::<Vec<_>>()
        };
        assert_eq!(rates(Some(TopicId(1))), (10..40).map(f64::from).collect::<Vec<_>>());
        assert_eq!(rates(None).last(), Some(&78.0));
    }
}
