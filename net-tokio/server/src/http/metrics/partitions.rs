//! Per-partition metrics, for up to [`SERIES_MAX`] partitions.

use verdict_core::node::{BrokerMetrics, PartitionMetrics};

use super::{SERIES_MAX, seconds};
use crate::http::exposition::MetricsWriter;

/// A partition gauge: its name, help text and accessor.
type PartitionGauge = (&'static str, &'static str, fn(&PartitionMetrics) -> u64);

const GAUGES: [PartitionGauge; 10] = [
    ("kafka_log_log_size", "Size of the partition's segments, in bytes.", |log| log.bytes),
    ("kafka_log_log_logstartoffset", "Log start offset of the partition.", |log| {
        offset(log.log_start)
    }),
    ("kafka_log_log_logendoffset", "Log end offset of the partition.", |log| offset(log.log_end)),
    ("kafka_topic_partition_oldest_offset", "First offset of the partition.", |log| {
        offset(log.log_start)
    }),
    ("kafka_topic_partition_current_offset", "High watermark of the partition.", |log| {
        offset(log.high_watermark)
    }),
    ("kafka_cluster_partition_replicascount", "Always 1.", |_| 1),
    ("kafka_cluster_partition_insyncreplicascount", "Always 1.", |_| 1),
    (
        "kafka_cluster_partition_atminisr",
        "Always 1, because only the leader is counted as a replica.",
        |_| 1,
    ),
    ("kafka_cluster_partition_underminisr", "Always 0.", |_| 0),
    (
        "verdict_last_stable_offset_lag",
        "Log end offset minus last stable offset: the part of the partition that read_committed consumers cannot read yet.",
        |log| offset(log.log_end - log.last_stable_offset),
    ),
];

fn offset(offset: i64) -> u64 {
    u64::try_from(offset).unwrap_or(0)
}

pub(super) fn write(out: &mut MetricsWriter, metrics: &BrokerMetrics, wall_ms: i64) {
    let all = || {
        let each = metrics.topics.iter().flat_map(|topic| {
            topic.partitions.iter().enumerate().map(move |(index, log)| (&topic.name, index, log))
        });
        each.filter(|(.., log)| log.is_led)
    };
    for (name, help, value) in GAUGES {
        out.family(name, "gauge", help);
        for (topic, index, log) in all().take(SERIES_MAX) {
            let index = index.to_string();
            out.sample(name, &[("topic", topic.as_str()), ("partition", &index)], value(log));
        }
    }
    let name = "verdict_last_stable_offset_held_seconds";
    out.family(
        name,
        "gauge",
        "Time since the last write of the transaction that blocks the last stable offset.",
    );
    for (topic, index, log) in all().filter(|(.., log)| log.held_since_ms >= 0).take(SERIES_MAX) {
        let index = index.to_string();
        let labels = [("topic", topic.as_str()), ("partition", index.as_str())];
        out.sample(name, &labels, seconds(wall_ms - log.held_since_ms));
    }
    let name = "kafka_topic_partitions";
    out.family(name, "gauge", "Number of partitions of the topic.");
    for topic in metrics.topics.iter().take(SERIES_MAX) {
        out.sample(name, &[("topic", topic.name.as_str())], topic.partitions.len());
    }
}
