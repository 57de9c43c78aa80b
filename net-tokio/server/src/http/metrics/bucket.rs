//! What a member of a cluster says of its bucket. A broker that is alone has none of these.

use std::sync::atomic::Ordering::Relaxed;

use super::requests::summary;
use crate::http::exposition::Exposition;
use crate::metrics::bucket::{BucketMeter, RESULTS};

/// US dollars for a million operations of a kind, as S3 Standard lists them.
fn price(op: &str) -> f64 {
    match op {
        "create" | "list" => 5.0,
        "get" | "read" => 0.4,
        _ => 0.0,
    }
}

pub(super) fn write(out: &mut Exposition, meter: &BucketMeter) {
    let known: Vec<_> = meter.ops().collect();
    // Nobody becomes a member without any.
    if known.iter().all(|(.., results)| results.iter().all(|count| *count == 0)) {
        return;
    }
    let help = "Whether this broker is a member: others lead in its place when it is not.";
    let joined = u8::from(meter.was_member());
    out.single("verdict_cluster_joined", "gauge", help, joined);
    out.single(
        "verdict_cluster_member",
        "gauge",
        "Deprecated: use verdict_cluster_joined.",
        joined,
    );
    let lag = meter.lag();
    let [sent, read] = [&meter.sent_bytes, &meter.read_bytes].map(|bytes| bytes.load(Relaxed));
    for (name, kind, help, value) in [
        ("verdict_bucket_lag_bytes", "gauge", "Changes that wait for the bucket.", lag.bytes),
        ("verdict_bucket_lag_ms", "gauge", "How long the oldest of them has waited.", lag.ms),
        ("verdict_bucket_tail_bytes", "gauge", "Journal behind the checkpoint.", lag.tail_bytes),
        ("verdict_bucket_sent_bytes_total", "counter", "Bytes sent to the bucket.", sent),
        ("verdict_bucket_read_bytes_total", "counter", "Bytes read from the bucket.", read),
    ] {
        out.single(name, kind, help, value);
    }
    let costs = known.iter().map(|(op, _, results)| price(op) * results.iter().sum::<u64>() as f64);
    let help = "What the operations cost at the list prices of S3 Standard.";
    out.single("verdict_bucket_cost_dollars_total", "counter", help, costs.sum::<f64>() / 1e6);
    let name = "verdict_bucket_operations_total";
    out.family(name, "counter", "Operations on the bucket by how they ended.");
    for (op, _, results) in &known {
        for (result, count) in RESULTS.iter().zip(results) {
            out.sample(name, &[("operation", op), ("result", result)], count);
        }
    }
    let name = "verdict_bucket_operation_time_ms";
    out.family(name, "summary", "How long operations on the bucket took, in ms.");
    for (op, times, _) in &known {
        summary(out, name, Some(("operation", op)), &times.summary());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use verdict_core::cluster::BucketOutcome;

    use super::*;

    #[test]
    fn operations_are_told_by_kind_and_end_and_a_broker_alone_says_nothing() {
        let text = |meter: &BucketMeter| {
            let mut out = Exposition::default();
            write(&mut out, meter);
            out.into_text()
        };
        let meter = BucketMeter::default();
        assert_eq!(text(&meter), "");
        meter.add("create", Some(&BucketOutcome::Done), Duration::from_millis(4));
        meter.add("create", Some(&BucketOutcome::Exists), Duration::from_millis(4));
        meter.add("get", None, Duration::from_millis(4));
        let text = text(&meter);
        for line in [
            "verdict_cluster_joined 0",
            "verdict_cluster_member 0",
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
