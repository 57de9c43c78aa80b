//! Produce and fetch traffic per topic (Kafka's `BrokerTopicMetrics`).

use verdict_core::node::{BrokerMetrics, TopicTraffic};

use super::SERIES_MAX;
use crate::http::exposition::MetricsWriter;

/// A topic counter: its name, help text and accessor.
type TopicCounter = (&'static str, &'static str, fn(&TopicTraffic) -> u64);

const COUNTERS: [TopicCounter; 7] = [
    ("messagesin", "Number of records produced.", |topic| topic.messages_in),
    ("bytesin", "Number of bytes produced.", |topic| topic.bytes_in),
    ("bytesout", "Number of bytes fetched.", |topic| topic.bytes_out),
    ("totalproducerequests", "Number of produce requests, counted once per partition.", |topic| {
        topic.produces
    }),
    (
        "failedproducerequests",
        "Number of failed produce requests, counted once per partition.",
        |topic| topic.failed_produces,
    ),
    ("totalfetchrequests", "Number of fetch requests, counted once per partition.", |topic| {
        topic.fetches
    }),
    (
        "failedfetchrequests",
        "Number of failed fetch requests, counted once per partition.",
        |topic| topic.failed_fetches,
    ),
];

/// The suffixes that different exporters append to these counters.
const SUFFIXES: [&str; 2] = ["_total", "persec"];

pub(super) fn write(out: &mut MetricsWriter, metrics: &BrokerMetrics, total: &TopicTraffic) {
    for (name, help, value) in COUNTERS {
        for suffix in SUFFIXES {
            let name = format!("kafka_server_brokertopicmetrics_{name}{suffix}");
            out.family(&name, "counter", help);
            out.sample(&name, &[], value(total));
            for topic in metrics.topics.iter().take(SERIES_MAX) {
                out.sample(&name, &[("topic", topic.name.as_str())], value(&topic.traffic));
            }
        }
    }
    for kind in ["produce", "fetch"] {
        let name = format!("kafka_server_brokertopicmetrics_{kind}messageconversionspersec");
        out.single(&name, "counter", "Always 0, because record formats are never converted.", 0);
    }
}
