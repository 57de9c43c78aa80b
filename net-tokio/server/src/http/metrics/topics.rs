//! Produce and fetch traffic per topic (Kafka's `BrokerTopicMetrics`).

use verdict_core::node::{Figures, TopicFigures};

use super::EACH_MAX;
use crate::http::exposition::Exposition;

/// A topic counter: its name, help text and accessor.
type Counter = (&'static str, &'static str, fn(&TopicFigures) -> u64);

const COUNTERS: [Counter; 7] = [
    ("messagesin", "Number of records produced.", |topic| topic.traffic.messages_in),
    ("bytesin", "Number of bytes produced.", |topic| topic.traffic.bytes_in),
    ("bytesout", "Number of bytes fetched.", |topic| topic.traffic.bytes_out),
    ("totalproducerequests", "Number of produce requests, counted once per partition.", |topic| {
        topic.traffic.produces
    }),
    (
        "failedproducerequests",
        "Number of failed produce requests, counted once per partition.",
        |topic| topic.traffic.failed_produces,
    ),
    ("totalfetchrequests", "Number of fetch requests, counted once per partition.", |topic| {
        topic.traffic.fetches
    }),
    (
        "failedfetchrequests",
        "Number of failed fetch requests, counted once per partition.",
        |topic| topic.traffic.failed_fetches,
    ),
];

/// The suffixes that different exporters append to these counters.
const ENDINGS: [&str; 2] = ["_total", "persec"];

pub(super) fn write(out: &mut Exposition, figures: &Figures) {
    for (name, help, value) in COUNTERS {
        for ending in ENDINGS {
            let name = format!("kafka_server_brokertopicmetrics_{name}{ending}");
            out.family(&name, "counter", help);
            out.sample(&name, &[], figures.topics.iter().map(value).sum::<u64>());
            for topic in figures.topics.iter().take(EACH_MAX) {
                out.sample(&name, &[("topic", topic.name.as_str())], value(topic));
            }
        }
    }
    for kind in ["produce", "fetch"] {
        let name = format!("kafka_server_brokertopicmetrics_{kind}messageconversionspersec");
        out.single(&name, "counter", "Always 0, because record formats are never converted.", 0);
    }
}
