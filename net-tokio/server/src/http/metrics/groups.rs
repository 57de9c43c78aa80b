//! Groups, and what they have not read: the coordinator's own figures, and those that
//! kafka-exporter asks brokers for.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_core::node::{CommittedOffset, Figures, GroupFigures};

use super::EACH_MAX;
use crate::http::exposition::Exposition;

/// The states of classic groups, as the coordinator counts them.
const STATES: [&str; 5] = ["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty"];

pub(super) fn write(out: &mut Exposition, figures: &Figures) {
    let begins = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    out.single(begins, "gauge", "Groups.", figures.groups);
    for state in STATES {
        let of_state = |group: &&GroupFigures| {
            !group.group.is_consumer && group.group.state.eq_ignore_ascii_case(state)
        };
        let count = figures.group_figures.iter().filter(of_state).count();
        let name = format!("{begins}{}", state.to_ascii_lowercase());
        out.single(&name, "gauge", "Classic groups in this state.", count);
    }
    let name = "kafka_consumergroup_members";
    out.family(name, "gauge", "How many members a group has.");
    for group in figures.group_figures.iter().take(EACH_MAX) {
        out.sample(name, &[("consumergroup", &group.group.id)], group.group.members);
    }
    offsets(out, figures);
    sums(out, figures);
}

/// An offset's value: its name, what it tells, and where that is.
type OfOffset = (&'static str, &'static str, fn(&CommittedOffset) -> i64);

const OF_OFFSETS: [OfOffset; 2] = [
    ("kafka_consumergroup_current_offset", "What a group has committed.", |one| one.offset),
    ("kafka_consumergroup_lag", "Records that a group has not read.", lag),
];

fn lag(offset: &CommittedOffset) -> i64 {
    i64::try_from(offset.lag()).unwrap_or(i64::MAX)
}

fn offsets(out: &mut Exposition, figures: &Figures) {
    let all = figures
        .group_figures
        .iter()
        .flat_map(|group| group.offsets.iter().map(move |offset| (&group.group.id, offset)));
    let mut each: Vec<_> = all.collect();
    if each.len() > EACH_MAX {
        // Who is behind is what people look for.
        each.sort_by_key(|(_, offset)| Reverse(offset.lag()));
        each.truncate(EACH_MAX);
    }
    for (name, help, value) in OF_OFFSETS {
        out.family(name, "gauge", help);
        for (group, offset) in &each {
            let partition = offset.partition.partition.to_string();
            let labels = [
                ("consumergroup", group.as_ref()),
                ("topic", offset.partition.topic.as_str()),
                ("partition", &partition),
            ];
            out.sample(name, &labels, value(offset));
        }
    }
}

/// The same for whole topics; there are more of these that fit.
fn sums(out: &mut Exposition, figures: &Figures) {
    for (name, help, value) in OF_OFFSETS {
        let name = format!("{name}_sum");
        out.family(&name, "gauge", help);
        let each = figures.group_figures.iter().flat_map(|group| {
            let mut topics: BTreeMap<&str, i64> = BTreeMap::new();
            for offset in &group.offsets {
                let sum = topics.entry(offset.partition.topic.as_str()).or_default();
                // Clients may commit any number.
                *sum = sum.saturating_add(value(offset));
            }
            topics.into_iter().map(move |(topic, sum)| (&group.group.id, topic, sum))
        });
        for (group, topic, sum) in each.take(EACH_MAX) {
            out.sample(&name, &[("consumergroup", group), ("topic", topic)], sum);
        }
    }
}
