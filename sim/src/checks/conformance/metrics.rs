//! Checks that the broker's metrics agree with its responses to clients.

use kacrab_protocol::generated as k;
use verdict_core::batch;
use verdict_core::group::summary::GroupSummary;
use verdict_core::node::{BrokerMetrics, GroupMetrics};

use super::harness::{check_eq, check_that, request};
use super::offsets::fetch_offsets;
use super::request_helpers::{describe_group, text};
use super::{BrokerHarness, CheckResult};
use crate::env::disk::SimDisk;

/// Returns the metrics of the current check's groups. Other groups can change at any time.
fn own_groups(harness: &BrokerHarness<'_>, metrics: BrokerMetrics) -> Vec<GroupMetrics> {
    metrics.group_figures.into_iter().filter(|observed| harness.owns(&observed.group.id)).collect()
}

/// Checks that the broker's metrics show the groups, members, offsets and open transactions of the
/// current check.
pub(super) fn check_metrics(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let mut listed = request!(harness, 5, ListGroups(Default::default())).groups;
    listed.retain(|group| harness.owns(group.group_id.as_str()));
    let every = k::ListTransactionsRequestData { duration_filter: -1, ..Default::default() };
    let ids = request!(harness, 2, ListTransactions(every)).transaction_states;
    let metrics = harness.metrics();
    check_that(
        "metrics must include the state of groups and transactions",
        metrics.knows_groups && metrics.knows_transactions,
    )?;
    for id in ids.iter().filter(|id| harness.owns(id.transactional_id.as_str())) {
        let observed = metrics.transactions.iter().find(|open| open.producer_id == id.producer_id);
        let expected = (id.transaction_state.as_str() == "Ongoing").then_some(true);
        check_eq(
            "open transaction in the metrics",
            observed.map(|open| open.timeout_ms.is_some()),
            expected,
        )?;
    }
    let groups = own_groups(harness, metrics);
    check_eq("number of groups in the metrics", groups.len(), listed.len())?;
    for observed in groups {
        let reported =
            listed.iter().find(|reported| reported.group_id.as_str() == &*observed.group.id);
        let reported = reported
            .map(|group| (group.group_state.as_str(), group.group_type.as_str() == "consumer"));
        check_eq(
            "state and type of a group in the metrics",
            Some((observed.group.state, observed.group.is_consumer)),
            reported,
        )?;
        check_members(harness, &observed)?;
        let offsets = fetch_offsets(harness, &observed.group.id, false)?.unwrap_or_default();
        let shown: Vec<i64> = observed.offsets.iter().map(|one| one.offset).collect();
        check_eq(
            "offsets of a group in the metrics",
            shown,
            offsets.iter().map(|one| one.offset).collect(),
        )?;
    }
    Ok(())
}

fn check_members(harness: &mut BrokerHarness<'_>, observed: &GroupMetrics) -> CheckResult {
    let expected: Vec<(String, bool)> = if observed.group.is_consumer {
        let group_ids = vec![text(&observed.group.id)];
        let request = k::ConsumerGroupDescribeRequestData { group_ids, ..Default::default() };
        let reported = request!(harness, 1, ConsumerGroupDescribe(request)).groups;
        let members = reported.iter().flat_map(|group| &group.members);
        members
            .map(|member| {
                (
                    member.member_id.as_str().to_owned(),
                    member.assignment.topic_partitions.is_empty(),
                )
            })
            .collect()
    } else {
        let reported = describe_group(harness, &observed.group.id)?;
        let is_unreadable = reported.protocol_type.as_str() != "consumer";
        reported
            .members
            .iter()
            .map(|member| (member.member_id.as_str().to_owned(), is_unreadable))
            .collect()
    };
    check_eq("member count of a group in the metrics", observed.group.members, expected.len())?;
    check_that(
        "members in the metrics must have their client id",
        observed.members.iter().all(|one| &*one.client_id == "sim"),
    )?;
    let shown = observed.members.iter().map(|one| (one.id.to_string(), one.partitions.is_empty()));
    check_eq(
        "members in the metrics, and whether each has no partitions",
        shown.collect(),
        expected,
    )
}

/// Checks that an import summary of the stopped broker's logs lists every group that had members.
pub(super) fn check_import_summary(
    harness: &BrokerHarness<'_>,
    disk: &SimDisk,
    before: BrokerMetrics,
) -> CheckResult {
    let mut groups = own_groups(harness, before);
    groups.retain(|observed| observed.group.members > 0);
    if groups.is_empty() {
        return Ok(());
    }
    let mut summary = GroupSummary::default();
    check_that("a new group summary must be empty", summary.is_empty())?;
    for name in disk.dir_names().filter(|name| name.starts_with("__consumer_offsets")) {
        let batches = batch::batches(disk.copy_dir(name).batches()).flatten();
        for record in batches.flat_map(|batch| batch::records(&batch)).flatten() {
            summary.replay(&record.key.unwrap_or_default(), record.value.as_ref());
        }
    }
    let reported = summary.to_string();
    check_eq(
        "group count and empty flag of the import summary",
        (summary.len(), summary.is_empty()),
        (reported.lines().count(), false),
    )?;
    groups.iter().try_for_each(|GroupMetrics { group, offsets, .. }| {
        let kind = if group.is_consumer { "consumer" } else { "classic" };
        let line = format!("group {} ({kind}): {} offsets\n", group.id, offsets.len());
        check_that(&format!("import summary must contain {line:?}"), reported.contains(&line))
    })
}
