//! The throughput charts.

use maud::{Html, html};

use super::format::{bytes, number};
use crate::http::throughput::{INTERVAL, INTERVALS, Throughput};

/// The height of the tallest bar, in the units of the SVG.
const HEIGHT: f64 = 40.0;

/// Renders the throughput section from the intervals, oldest first.
pub(super) fn throughput(history: &[Throughput]) -> Html {
    let series = |rate: fn(&Throughput) -> f64| history.iter().map(rate).collect::<Vec<_>>();
    let size = |rate: f64| format!("{}/s", bytes(rate.round() as u64));
    let count = |rate: f64| {
        if rate < 10.0 {
            format!("{rate:.1}/s")
        } else {
            format!("{}/s", number(rate.round() as u64))
        }
    };
    html! {
        h2 { "Throughput" }
        @if history.is_empty() {
            p { "The first measurement is available " (INTERVAL.as_secs()) " seconds after the start." }
        } @else {
            dl.facts.charts {
                (chart("Records produced", &series(|it| it.records_in), count))
                (chart("Bytes produced", &series(|it| it.bytes_in), size))
                (chart("Bytes fetched", &series(|it| it.bytes_out), size))
            }
            p.quiet {
                "The last " (INTERVAL.as_secs() * INTERVALS as u64 / 60) " minutes on this broker. Each bar is the average of "
                (INTERVAL.as_secs()) " seconds, and the newest is on the right."
            }
        }
    }
}

fn chart(name: &str, rates: &[f64], format: impl Fn(f64) -> String) -> Html {
    let peak = rates.iter().copied().fold(0.0, f64::max);
    html! {
        div {
            dt { (name) }
            dd {
                (format(rates.last().copied().unwrap_or(0.0))) " " span.why { "peak " (format(peak)) }
                svg viewBox=(format!("0 0 {} {HEIGHT}", INTERVALS * 10)) preserveAspectRatio="none" aria-hidden="true" {
                    @for (slot, rate) in (INTERVALS - rates.len()..).zip(rates) {
                        // An idle interval gets a thin bar, unlike the time before the start.
                        @let height = if peak > 0.0 { (HEIGHT * rate / peak).max(1.0).round() } else { 1.0 };
                        rect x=(slot * 10) y=(HEIGHT - height) width="8" height=(height) { title { (format(*rate)) } }
                    }
                }
            }
        }
    }
}
