//! What went into topics and out of them.

use verdict_core::node::{Figures, TopicFigures};

use super::EACH_MAX;
use crate::http::exposition::Exposition;

/// A counter: its name, what it counts, and where that is.
type Counter = (&'static str, &'static str, fn(&TopicFigures) -> u64);

const COUNTERS: [Counter; 7] = [
    ("messagesin", "Records that were written.", |topic| topic.traffic.messages_in),
    ("bytesin", "Bytes that were written.", |topic| topic.traffic.bytes_in),
    ("bytesout", "Bytes that were read.", |topic| topic.traffic.bytes_out),
    ("totalproducerequests", "Partitions asked to be written to.", |topic| topic.traffic.produces),
    ("failedproducerequests", "Those that were refused.", |topic| topic.traffic.failed_produces),
    ("totalfetchrequests", "Partitions that were asked for.", |topic| topic.traffic.fetches),
    ("failedfetchrequests", "Those with an error.", |topic| topic.traffic.failed_fetches),
];

/// What the exporters end the names of these counters with.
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
        out.single(&name, "counter", "Always 0: records are kept as they come.", 0);
    }
}
