//! Renders the Prometheus metrics.
//!
//! Kafka's metrics use the names that the common exporters produce, so that existing dashboards and
//! alerts keep working. Where the exporters disagree, a metric is written under each name. Metrics
//! specific to Verdict have the prefix `verdict_`.

mod bucket;
mod cluster;
mod groups;
mod partitions;
mod process;
mod requests;
mod server;
mod topics;
mod transactions;

use super::exposition::Exposition;
use super::one_minute_rates::Pace;
use super::snapshot::Seen;
use crate::metrics::Meters;

/// The maximum number of topics, partitions, groups or committed offsets that get their own series
/// in a metric.
const EACH_MAX: usize = 2_000;

/// Renders all metrics.
pub(super) fn text(seen: &Seen, meters: &Meters, pace: &Pace) -> String {
    let mut out = Exposition::default();
    topics::write(&mut out, &seen.figures);
    cluster::write(&mut out, &seen.figures, &meters.bucket);
    bucket::write(&mut out, &meters.bucket);
    partitions::write(&mut out, &seen.figures, seen.wall_ms);
    groups::write(&mut out, &seen.figures);
    transactions::write(&mut out, &seen.figures, seen.wall_ms);
    requests::write(&mut out, &meters.requests);
    server::write(&mut out, meters, pace);
    process::write(&mut out);
    out.into_text()
}

/// Converts an elapsed time to seconds. Returns 0 if the clock went backwards.
fn seconds(ms: i64) -> f64 {
    ms.max(0) as f64 / 1_000.0
}
