//! Configuration changes across restarts. Every second incarnation of a broker uses these
//! overrides. They are stored among the world's properties, with a prefix. Another prefix limits a
//! property to one broker.

use crate::faults::choices::{ChoiceSource, Choices, Label};

/// The prefix of properties that apply only to every second incarnation.
const OVERRIDE_PREFIX: &str = "later.";
/// The prefix of properties that apply to one broker, as in `sim.broker.0.verdict.lease.ms`.
const BROKER_PREFIX: &str = "sim.broker.";
/// The leases of brokers that use a bucket.
pub(super) const LEASES_MS: [u64; 3] = [1_000, 300, 3_000];

/// In half of the worlds, chooses two leases for each broker, between which its restarts alternate.
/// None is below `shortest_ms`, because the latency of the bucket is based on that.
pub(super) fn draw_leases(
    choices: &mut ChoiceSource,
    brokers: usize,
    shortest_ms: u64,
    set: &mut impl FnMut(&str, String),
) {
    if choices.below(Label::RestartConfig, 2) == 0 {
        return;
    }
    for (broker, prefix) in (0..brokers).flat_map(|at| [(at, ""), (at, OVERRIDE_PREFIX)]) {
        let lease_ms = LEASES_MS[choices.below(Label::RestartConfig, 3) as usize].max(shortest_ms);
        set(&format!("{prefix}{BROKER_PREFIX}{broker}.verdict.lease.ms"), lease_ms.to_string());
    }
}

/// In half of the worlds, gives most processes a short lease, which is a fraction of `shortest_ms`.
pub(super) fn draw_short_leases(
    choices: &mut ChoiceSource,
    brokers: usize,
    shortest_ms: u64,
    set: &mut impl FnMut(&str, String),
) {
    if choices.below(Label::ShortLease, 2) == 0 {
        return;
    }
    for (broker, prefix) in (0..brokers).flat_map(|at| [(at, ""), (at, OVERRIDE_PREFIX)]) {
        let divisor = choices.weighted(Label::ShortLease, &[(4, 3), (1, 6), (1, 1)]);
        let key = format!("{prefix}{BROKER_PREFIX}{broker}.verdict.lease.short.ms");
        set(&key, (shortest_ms / divisor).max(100).to_string());
    }
}

/// In two worlds of nine, one broker is cordoned until or from its first restart.
pub(super) fn draw_cordon(choices: &mut ChoiceSource, set: &mut impl FnMut(&str, String)) {
    let (first, later) = match choices.below(Label::RestartConfig, 9) {
        4 => ("*", ""),
        5 => ("", "*"),
        _ => return,
    };
    let key = format!("{BROKER_PREFIX}0.cordoned.log.dirs");
    set(&key, first.to_owned());
    set(&format!("{OVERRIDE_PREFIX}{key}"), later.to_owned());
}

/// Returns the properties that apply to one broker, without the prefix of that broker.
pub(crate) fn of_broker(properties: &[(String, String)], broker: usize) -> Vec<(String, String)> {
    let prefix = format!("{BROKER_PREFIX}{broker}.");
    let common = properties.iter().filter(|(key, _)| !key.starts_with(BROKER_PREFIX)).cloned();
    let own = |(key, value): &(String, String)| {
        Some((key.strip_prefix(&prefix)?.to_owned(), value.clone()))
    };
    common.chain(properties.iter().filter_map(own)).collect()
}

/// In one in four worlds with a standalone broker, chooses overrides for properties that can change
/// at any restart without affecting clients.
pub(super) fn draw_restart_overrides(
    choices: &mut ChoiceSource,
    standalone: bool,
    properties: &mut Vec<(String, String)>,
) {
    if !standalone || choices.below(Label::RestartConfig, 4) < 3 {
        return;
    }
    let syncs = !properties.iter().any(|(key, value)| key == "verdict.durability" && value == "os");
    let mut later = |key: &str, values: &[&str]| {
        // Each property is left unchanged half of the time.
        let drawn = choices.below(Label::RestartConfig, 2 * values.len() as u32) as usize;
        if let Some(value) = values.get(drawn) {
            properties.push((format!("{OVERRIDE_PREFIX}{key}"), (*value).to_owned()));
        }
    };
    if !syncs {
        later("verdict.durability", &["fsync"]);
    }
    later("sim.journal.bytes", &["16384", "32768", "65536"]);
    later("sim.segment.bytes", &["2000", "10000", "1048576"]);
    later("verdict.direct.write.bytes", &["0", "200", "1000", "9223372036854775807"]);
    later("verdict.cache.bytes", &["0", "4000", "1048576"]);
    later("offsets.topic.num.partitions", &["1", "3"]);
    later("transaction.state.log.num.partitions", &["1", "3"]);
}

/// Returns whether a property applies only to some brokers or incarnations.
pub(super) fn is_override(key: &str) -> bool {
    key.starts_with(OVERRIDE_PREFIX) || key.starts_with(BROKER_PREFIX)
}

/// Returns the name of a property without the prefixes that restrict it to some brokers or incarnations.
pub(super) fn without_prefixes(key: &str) -> &str {
    let key = key.strip_prefix(OVERRIDE_PREFIX).unwrap_or(key);
    let of_broker = key.strip_prefix(BROKER_PREFIX).and_then(|rest| rest.split_once('.'));
    of_broker.map_or(key, |(_, name)| name)
}

/// Returns the restart overrides with their prefix removed.
pub(crate) fn restart_overrides(properties: &[(String, String)]) -> Vec<(String, String)> {
    let later = |(key, value): &(String, String)| {
        Some((key.strip_prefix(OVERRIDE_PREFIX)?.to_owned(), value.clone()))
    };
    properties.iter().filter_map(later).collect()
}
