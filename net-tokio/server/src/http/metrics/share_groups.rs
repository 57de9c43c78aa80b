//! Share group metrics: those of Kafka's partition leaders, and the start offset and lag.

use std::cmp::Reverse;

use verdict_collections::IndirectSort;
use verdict_core::node::{ShareMetrics, SharePartitionMetrics};

use super::SERIES_MAX;
use crate::http::exposition::MetricsWriter;

/// A metric of a share partition: its name, help text and accessor.
type PartitionMetric = (&'static str, &'static str, fn(&SharePartitionMetrics) -> i64);

const PARTITION_METRICS: [PartitionMetric; 3] = [
    (
        "kafka_server_sharepartitionmetrics_inflightmessagecount",
        "Number of offsets from the start offset to the last delivered record.",
        |it| it.in_flight,
    ),
    ("kafka_sharegroup_start_offset", "Start offset of the share group.", |it| it.start),
    (
        "kafka_sharegroup_lag",
        "Number of offsets that are still to be delivered or acknowledged.",
        SharePartitionMetrics::lag,
    ),
];

pub(super) fn write(out: &mut MetricsWriter, share: &ShareMetrics) {
    let counters = share.counters;
    let name = "kafka_server_sharegroupmetrics_recordacknowledgements_total";
    out.family(
        name,
        "counter",
        "Acknowledged records, by acktype: Accept, Release, Reject or Renew.",
    );
    for (kind, records) in [
        ("Accept", counters.accepted),
        ("Release", counters.released),
        ("Reject", counters.rejected),
        ("Renew", counters.renewed),
    ] {
        out.sample(name, &[("acktype", kind)], records);
    }
    let name = "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total";
    out.single(
        name,
        "counter",
        "Records on this broker whose acquisition lock has expired.",
        counters.expired,
    );
    let help = "Records that were archived although their dead letters could not be written.";
    out.single(
        "verdict_share_dead_letters_lost_total",
        "counter",
        help,
        counters.lost_dead_letters,
    );
    let name = "kafka_server_sharesessioncache_sharesessionscount";
    out.single(name, "gauge", "Number of share sessions.", share.sessions);

    let mut series: Vec<_> = share.partitions.iter().collect();
    if series.len() > SERIES_MAX {
        series.order_by_key(|it| Reverse(it.lag()));
        series.truncate(SERIES_MAX);
    }
    for (name, help, value) in PARTITION_METRICS {
        out.family(name, "gauge", help);
        for it in &series {
            let partition = it.partition.partition.to_string();
            let topic = it.partition.topic.as_str();
            let labels = [("group", &*it.group), ("topic", topic), ("partition", &partition)];
            out.sample(name, &labels, value(it));
        }
    }
}
