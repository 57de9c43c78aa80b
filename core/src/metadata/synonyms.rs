//! The broker configs that stand in for each other, and the form in which DescribeConfigs reports a
//! value.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::ConfigDefType;

pub(super) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 3_600_000;

/// Configs for the same duration, in order of precedence, each with its unit in ms.
const DURATIONS: [&[(&str, i64)]; 4] = [
    &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)],
    &[
        ("log.retention.ms", 1),
        ("log.retention.minutes", MINUTE_MS),
        ("log.retention.hours", HOUR_MS),
    ],
    &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)],
    &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)],
];

/// Returns `name`, followed by the configs that apply if it is not set.
pub(super) fn with_fallbacks(name: &'static str) -> Vec<&'static str> {
    let fallbacks = DURATIONS.iter().flat_map(|names| {
        names.iter().map(|(name, _)| *name).skip_while(|other| *other != name).skip(1)
    });
    core::iter::once(name).chain(fallbacks).collect()
}

/// Returns the durations that are configured in another unit, by their `ms` name.
pub(crate) fn fallback_values(
    static_configs: &BTreeMap<Arc<str>, Arc<str>>,
) -> BTreeMap<&'static str, Arc<str>> {
    let in_ms = |(name, unit_ms): &(&str, i64)| {
        let value: i64 = static_configs.get(*name)?.trim().parse().ok()?;
        Some(Arc::from(value.saturating_mul(*unit_ms).max(-1).to_string()))
    };
    let converted = DURATIONS.iter().filter_map(|names| {
        let ((name, _), fallbacks) = names.split_first()?;
        Some((*name, fallbacks.iter().find_map(in_ms)?))
    });
    converted.collect()
}

/// Formats a value as Kafka does after it has parsed it. Synonyms keep their original text.
pub(super) fn normalized(type_id: i8, text: &str) -> String {
    use ConfigDefType::{Boolean, Double, Int, List, Long, Short};
    let text = text.trim();
    let kind =
        [Boolean, Double, Int, List, Long, Short].into_iter().find(|it| *it as i8 == type_id);
    let parsed = match kind {
        Some(Boolean) => Some(text.to_ascii_lowercase()),
        Some(Int | Long | Short) => text.parse::<i128>().ok().map(|number| number.to_string()),
        Some(Double) => text.parse().ok().map(java_double),
        Some(List) => Some(text.split(',').map(str::trim).collect::<Vec<_>>().join(",")),
        _ => None,
    };
    parsed.unwrap_or_else(|| String::from(text))
}

/// Formats a number as Java's `Double.toString` does.
fn java_double(number: f64) -> String {
    if !number.is_normal() || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_reported_in_the_form_that_kafka_parsed() {
        use ConfigDefType::{Boolean, Double, Int, List, Text};
        for (kind, text, expected) in [
            (Boolean, " TRUE", "true"),
            (Int, "+4", "4"),
            (Int, "many", "many"),
            (Double, ".50", "0.5"),
            (Double, "1000", "1000.0"),
            (Double, "10000000", "1.0E7"),
            (Double, "1.7976931348623157E308", "1.7976931348623157E308"),
            (List, "delete, compact", "delete,compact"),
            (Text, "A, b", "A, b"),
        ] {
            assert_eq!(normalized(kind as i8, text), expected);
        }
    }
}
