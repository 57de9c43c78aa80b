//! Request counts and latencies.

use verdict_core::wire::code_name;

use crate::http::exposition::MetricsWriter;
use crate::metrics::histogram::{HistogramSummary, QUANTILES};
use crate::metrics::requests::{ApiSummary, RequestMetrics, STAGES};

pub(super) fn write(out: &mut MetricsWriter, times: &RequestMetrics) {
    let summaries: Vec<ApiSummary> = times.summaries().collect();
    let name = "kafka_network_requestmetrics_requests_total";
    out.family(name, "counter", "Number of completed requests, by API.");
    for api in &summaries {
        out.sample(name, &[("request", api.name)], api.stages[0].count);
    }
    let name = "kafka_network_requestmetrics_requestspersec";
    out.family(name, "counter", "Number of completed requests, by API and version.");
    for api in &summaries {
        for (version, count) in &api.versions {
            let version = version.to_string();
            out.sample(name, &[("request", api.name), ("version", &version)], count);
        }
    }
    for name in
        ["kafka_network_requestmetrics_errors_total", "kafka_network_requestmetrics_errorspersec"]
    {
        out.family(name, "counter", "Number of errors in responses, by API and error code.");
        for api in &summaries {
            for (code, count) in &api.errors {
                out.sample(name, &[("request", api.name), ("error", &code_name(*code))], count);
            }
        }
    }
    for (part, (name, help)) in STAGES.iter().enumerate() {
        let name = format!("kafka_network_requestmetrics_{name}");
        out.family(&name, "summary", help);
        for api in &summaries {
            write_summary(out, &name, Some(("request", api.name)), &api.stages[part]);
        }
    }
}

/// Writes the quantiles, sum and count of a summary.
pub(super) fn write_summary(
    out: &mut MetricsWriter,
    name: &str,
    label: Option<(&str, &str)>,
    summary: &HistogramSummary,
) {
    let labels: Vec<(&str, &str)> = label.into_iter().collect();
    for ((_, quantile), ms) in QUANTILES.into_iter().zip(summary.quantiles_ms) {
        out.sample(name, &[&labels[..], &[("quantile", quantile)]].concat(), ms);
    }
    out.sample(&format!("{name}_sum"), &labels, summary.total_ms);
    out.sample(&format!("{name}_count"), &labels, summary.count);
}
