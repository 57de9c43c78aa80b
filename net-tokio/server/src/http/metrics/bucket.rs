//! The bucket metrics of a clustered broker. A standalone broker does not report them.

use std::sync::atomic::Ordering::Relaxed;

use super::requests::write_summary;
use crate::http::exposition::MetricsWriter;
use crate::metrics::bucket::{BucketMetrics, RESULTS};

/// Returns the S3 Standard list price of one million operations, in US dollars.
fn price(op: &str) -> f64 {
    match op {
        "create" | "list" => 5.0,
        "get" | "read" => 0.4,
        _ => 0.0,
    }
}

pub(super) fn write(out: &mut MetricsWriter, metrics: &BucketMetrics) {
    if metrics.is_standalone() {
        return;
    }
    let ops: Vec<_> = metrics.ops().collect();
    let help = "1 if this broker has joined its cluster. While it is 0, other brokers lead its \
         partitions.";
    let joined = u8::from(metrics.has_joined());
    out.single("verdict_cluster_joined", "gauge", help, joined);
    let help = "The format of the bucket, or 0 until the broker has read its metadata.";
    out.single("verdict_bucket_format", "gauge", help, metrics.format());
    let lag = metrics.lag();
    let [sent, read] = [&metrics.sent_bytes, &metrics.read_bytes].map(|bytes| bytes.load(Relaxed));
    for (name, kind, help, value) in [
        (
            "verdict_bucket_lag_bytes",
            "gauge",
            "Size of the changes not yet committed to the bucket.",
            lag.bytes,
        ),
        (
            "verdict_bucket_lag_ms",
            "gauge",
            "Age of the oldest change not yet committed to the bucket, in ms.",
            lag.ms,
        ),
        (
            "verdict_bucket_tail_bytes",
            "gauge",
            "Bytes written to the journal since the last checkpoint began.",
            lag.tail_bytes,
        ),
        ("verdict_bucket_sent_bytes_total", "counter", "Bytes sent to the bucket.", sent),
        ("verdict_bucket_read_bytes_total", "counter", "Bytes read from the bucket.", read),
    ] {
        out.single(name, kind, help, value);
    }
    write_link(out, metrics);
    let costs = ops.iter().map(|(op, _, results)| price(op) * results.iter().sum::<u64>() as f64);
    let help = "Estimated cost of the bucket operations at S3 Standard list prices, in US dollars.";
    out.single("verdict_bucket_cost_dollars_total", "counter", help, costs.sum::<f64>() / 1e6);
    let name = "verdict_bucket_operations_total";
    out.family(name, "counter", "Number of bucket operations, by operation and result.");
    for (op, _, results) in &ops {
        for (result, count) in RESULTS.iter().zip(results) {
            out.sample(name, &[("operation", op), ("result", result)], count);
        }
    }
    let name = "verdict_bucket_operation_time_ms";
    out.family(name, "summary", "Latency of bucket operations, in ms, by operation.");
    for (op, times, _) in &ops {
        write_summary(out, name, Some(("operation", op)), &times.summary());
    }
}

/// Writes the metrics that show how the broker adapts to a slow store or link.
fn write_link(out: &mut MetricsWriter, metrics: &BucketMetrics) {
    let help = "Number of slow bucket requests that were sent a second time.";
    out.single("verdict_bucket_hedges_total", "counter", help, metrics.hedges.load(Relaxed));
    let help = "Number of interrupted bucket reads that continued where they had stopped.";
    let resumed = metrics.resumed_reads.load(Relaxed);
    out.single("verdict_bucket_resumed_reads_total", "counter", help, resumed);
    let help = "Current limit on concurrent reads of remote segments, from 4 to 64.";
    let limit = metrics.read_concurrency.load(Relaxed);
    out.single("verdict_bucket_read_concurrency", "gauge", help, limit);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use verdict_core::cluster::BucketOutcome;

    use super::*;

    #[test]
    fn clustered_broker_is_not_the_controller_before_it_knows_the_brokers() {
        let metrics = BucketMetrics::default();
        assert_eq!(metrics.brokers(), (1, true));
        metrics.record("get", None, Duration::from_millis(4));
        assert_eq!(metrics.brokers(), (0, false));
    }

    #[test]
    fn bucket_operations_are_counted_by_result_and_omitted_when_standalone() {
        let text = |metrics: &BucketMetrics| {
            let mut out = MetricsWriter::default();
            write(&mut out, metrics);
            out.into_text()
        };
        let metrics = BucketMetrics::default();
        assert_eq!(text(&metrics), "");
        metrics.record("create", Some(&BucketOutcome::Done), Duration::from_millis(4));
        metrics.record("create", Some(&BucketOutcome::Exists), Duration::from_millis(4));
        metrics.record("get", None, Duration::from_millis(4));
        let text = text(&metrics);
        for line in [
            "verdict_cluster_joined 0",
            "verdict_bucket_cost_dollars_total 0.0000104",
            "verdict_bucket_operations_total{operation=\"create\",result=\"done\"} 1",
            "verdict_bucket_operations_total{operation=\"create\",result=\"exists\"} 1",
            "verdict_bucket_operations_total{operation=\"get\",result=\"silent\"} 1",
            "verdict_bucket_operation_time_ms_count{operation=\"create\"} 2",
        ] {
            assert!(text.lines().any(|one| one == line), "{line}\n{text}");
        }
    }
}
