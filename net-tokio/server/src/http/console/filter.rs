//! Removes from a snapshot what a visitor may not describe. The caches are shared by all visitors, so this
//! runs for each request.
//!
//! The result is built field by field. A new field stays empty, or does not compile, until this file says
//! who may see it.

use verdict_core::access::AclResource;
use verdict_core::api::ShareMetrics;
use verdict_core::node::{BrokerMetrics, GroupMetrics, TopicTraffic};
use verdict_core::txn::OpenTransaction;
use verdict_core::types::TopicPartition;

use super::permissions::Permissions;
use crate::http::snapshot::BrokerSnapshot;

/// The part of a snapshot that a visitor may describe.
pub(super) struct FilteredSnapshot {
    pub(super) snapshot: BrokerSnapshot,
    /// The other open transactions, without their ids. One that blocks a visible partition must not
    /// look as if it were hanging.
    pub(super) hidden_transactions: Vec<OpenTransaction>,
}

pub(super) fn filter(whole: &BrokerSnapshot, permissions: &Permissions) -> FilteredSnapshot {
    let is_visible = |partition: &TopicPartition| permissions.may_describe_topic(&partition.topic);
    let (metrics, hidden_transactions) = filter_metrics(&whole.with_remote_offsets(), permissions);
    // This computes the lags again, and leaves all other fields empty.
    let mut snapshot = BrokerSnapshot::new(metrics, TopicTraffic::default(), whole.wall_ms);
    snapshot.client_reports =
        retained(&whole.client_reports, |it| permissions.may_describe(it.resource()));
    let mut of_topics =
        snapshot.client_reports.iter_mut().filter(|it| it.is_about_a_topic()).peekable();
    if of_topics.peek().is_some() && !permissions.may_describe_everything() {
        of_topics.for_each(|it| it.clients = "a client whose id is hidden".into());
    }
    let deleted = whole.last_deleted_records.iter().filter(|(partition, _)| is_visible(partition));
    snapshot.last_deleted_records =
        deleted.map(|(partition, last)| (partition.clone(), *last)).collect();
    FilteredSnapshot { snapshot, hidden_transactions }
}

fn filter_metrics(
    whole: &BrokerMetrics,
    permissions: &Permissions,
) -> (BrokerMetrics, Vec<OpenTransaction>) {
    let is_visible = |partition: &TopicPartition| permissions.may_describe_topic(&partition.topic);
    let is_visible_group = |id: &str| permissions.may_describe(AclResource::group(id));
    let groups = whole.group_figures.iter().filter(|it| is_visible_group(&it.group.id));
    let group_figures: Vec<_> = groups.map(|it| filter_group(it, permissions)).collect();
    let (transactions, mut hidden): (Vec<_>, Vec<_>) =
        whole.transactions.iter().cloned().partition(|it| {
            permissions.may_describe(AclResource::transactional_id(&it.transactional_id))
        });
    for transaction in &mut hidden {
        transaction.transactional_id = "".into();
    }
    let metrics = BrokerMetrics {
        rack: whole.rack.clone(),
        topics: retained(&whole.topics, |it| permissions.may_describe_topic(&it.name)),
        held: retained(&whole.held, |it| is_visible(&it.partition)),
        knows_logs: whole.knows_logs,
        groups: group_figures.len(),
        knows_groups: whole.knows_groups,
        group_figures,
        share: ShareMetrics {
            partitions: retained(&whole.share.partitions, |it| {
                is_visible_group(&it.group) && is_visible(&it.partition)
            }),
            ..ShareMetrics::default()
        },
        transactional_ids: transactions.len(),
        knows_transactions: whole.knows_transactions,
        transactions,
        open_since_ms: Vec::new(),
    };
    (metrics, hidden)
}

/// Removes the topics that the visitor may not describe from the offsets and the assignments.
fn filter_group(whole: &GroupMetrics, permissions: &Permissions) -> GroupMetrics {
    let GroupMetrics { group, mut members, mut offsets, is_cut, is_share } = whole.clone();
    offsets.retain(|it| permissions.may_describe_topic(&it.partition.topic));
    for member in &mut members {
        member.partitions.retain(|(topic, _)| permissions.may_describe_topic(topic));
    }
    GroupMetrics { group, members, offsets, is_cut, is_share }
}

fn retained<T: Clone>(all: &[T], is_visible: impl Fn(&T) -> bool) -> Vec<T> {
    all.iter().filter(|it| is_visible(it)).cloned().collect()
}
