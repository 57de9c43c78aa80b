//! Request counts and latencies.

use crate::http::exposition::Exposition;
use crate::metrics::histogram::{QUANTILES, Summary};
use crate::metrics::requests::{ApiSummary, PARTS, RequestTimes};

pub(super) fn write(out: &mut Exposition, times: &RequestTimes) {
    let summaries: Vec<ApiSummary> = times.summaries().collect();
    let name = "kafka_network_requestmetrics_requests_total";
    out.family(name, "counter", "Number of completed requests, by API.");
    for api in &summaries {
        out.sample(name, &[("request", api.name)], api.parts[0].count);
    }
    let name = "kafka_network_requestmetrics_requestspersec";
    out.family(name, "counter", "Number of completed requests, by API and version.");
    for api in &summaries {
        for (version, count) in &api.versions {
            let version = version.to_string();
            out.sample(name, &[("request", api.name), ("version", &version)], count);
        }
    }
    for (part, (name, help)) in PARTS.iter().enumerate() {
        let name = format!("kafka_network_requestmetrics_{name}");
        out.family(&name, "summary", help);
        for api in &summaries {
            summary(out, &name, Some(("request", api.name)), &api.parts[part]);
        }
    }
}

/// Writes the quantiles, sum and count of a summary.
pub(super) fn summary(out: &mut Exposition, name: &str, of: Option<(&str, &str)>, known: &Summary) {
    let labels: Vec<(&str, &str)> = of.into_iter().collect();
    for ((_, quantile), ms) in QUANTILES.into_iter().zip(known.quantiles_ms) {
        out.sample(name, &[&labels[..], &[("quantile", quantile)]].concat(), ms);
    }
    out.sample(&format!("{name}_sum"), &labels, known.total_ms);
    out.sample(&format!("{name}_count"), &labels, known.count);
}
