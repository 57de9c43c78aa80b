//! Which figures have which names. Apache Kafka's come as the exporters that most people use write
//! them, so that dashboards and alerts go on working; where those differ, in each of their ways. What
//! only Verdict knows is behind `verdict_`.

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

/// Topics, partitions, groups and committed offsets that are told one by one at most.
const EACH_MAX: usize = 2_000;

/// All metrics.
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

/// A time that passed; none if the clock was set back.
fn seconds(ms: i64) -> f64 {
    ms.max(0) as f64 / 1_000.0
}
