//! Checks that the broker's metrics agree with its responses to clients.

use kacrab_protocol::generated as k;
use verdict_core::batch;
use verdict_core::group::summary::GroupSummary;
use verdict_core::node::{Figures, GroupFigures};

use super::desk::{holds, request, same};
use super::offsets::all_of;
use super::say::text;
use super::{Desk, Graded, classic};
use crate::disk::SimDisk;

/// Returns the metrics of the current check's groups. Other groups can change at any time.
fn own(desk: &Desk<'_>, figures: Figures) -> Vec<GroupFigures> {
    let prefix = desk.name("");
    figures.group_figures.into_iter().filter(|seen| seen.group.id.starts_with(&prefix)).collect()
}

/// Checks that the broker's metrics show the groups, members, offsets and open transactions of the
/// current check.
pub(super) fn sees_what_clients_do(desk: &mut Desk<'_>) -> Graded {
    let prefix = desk.name("");
    let mut listed = request!(desk, 5, ListGroups(Default::default())).groups;
    listed.retain(|group| group.group_id.as_str().starts_with(&prefix));
    let every = k::ListTransactionsRequestData { duration_filter: -1, ..Default::default() };
    let ids = request!(desk, 2, ListTransactions(every)).transaction_states;
    let figures = desk.figures();
    holds(
        "metrics must include the state of groups and transactions",
        figures.knows_groups && figures.knows_transactions,
    )?;
    for id in ids.iter().filter(|id| id.transactional_id.as_str().starts_with(&prefix)) {
        let seen = figures.transactions.iter().find(|open| open.producer_id == id.producer_id);
        let right = (id.transaction_state.as_str() == "Ongoing").then_some(true);
        same("open transaction in the metrics", seen.map(|open| open.timeout_ms.is_some()), right)?;
    }
    let groups = own(desk, figures);
    same("number of groups in the metrics", groups.len(), listed.len())?;
    for seen in groups {
        let told = listed.iter().find(|told| told.group_id.as_str() == &*seen.group.id);
        let told = told.map(|it| (it.group_state.as_str(), it.group_type.as_str() == "consumer"));
        same(
            "state and type of a group in the metrics",
            Some((seen.group.state, seen.group.is_consumer)),
            told,
        )?;
        has_its_members(desk, &seen)?;
        let offsets = all_of(desk, &seen.group.id, false)?.unwrap_or_default();
        let shown: Vec<i64> = seen.offsets.iter().map(|one| one.offset).collect();
        same(
            "offsets of a group in the metrics",
            shown,
            offsets.iter().map(|one| one.offset).collect(),
        )?;
    }
    Ok(())
}

fn has_its_members(desk: &mut Desk<'_>, seen: &GroupFigures) -> Graded {
    let right: Vec<(String, bool)> = if seen.group.is_consumer {
        let group_ids = vec![text(&seen.group.id)];
        let request = k::ConsumerGroupDescribeRequestData { group_ids, ..Default::default() };
        let told = request!(desk, 1, ConsumerGroupDescribe(request)).groups;
        let members = told.iter().flat_map(|group| &group.members);
        members
            .map(|it| (it.member_id.as_str().to_owned(), it.assignment.topic_partitions.is_empty()))
            .collect()
    } else {
        let told = classic::describe(desk, &seen.group.id)?;
        let is_unreadable = told.protocol_type.as_str() != "consumer";
        told.members.iter().map(|it| (it.member_id.as_str().to_owned(), is_unreadable)).collect()
    };
    same("member count of a group in the metrics", seen.group.members, right.len())?;
    holds(
        "members in the metrics must have their client id",
        seen.members.iter().all(|one| &*one.client_id == "sim"),
    )?;
    let shown = seen.members.iter().map(|one| (one.id.to_string(), one.partitions.is_empty()));
    same("members in the metrics, and whether each has no partitions", shown.collect(), right)
}

/// Checks that an import summary of the stopped broker's logs lists every group that had members.
pub(super) fn reads_of_groups(desk: &Desk<'_>, disk: &SimDisk, before: Figures) -> Graded {
    let mut groups = own(desk, before);
    groups.retain(|seen| seen.group.members > 0);
    if groups.is_empty() {
        return Ok(());
    }
    let mut summary = GroupSummary::default();
    holds("a new group summary must be empty", summary.is_empty())?;
    for name in disk.folders().filter(|name| name.starts_with("__consumer_offsets")) {
        let batches = batch::batches(disk.folder(name).batches()).flatten();
        for record in batches.flat_map(|batch| batch::records(&batch)).flatten() {
            summary.replay(&record.key.unwrap_or_default(), record.value.as_ref());
        }
    }
    let told = summary.to_string();
    same(
        "group count and empty flag of the import summary",
        (summary.len(), summary.is_empty()),
        (told.lines().count(), false),
    )?;
    groups.iter().try_for_each(|GroupFigures { group, offsets, .. }| {
        let kind = if group.is_consumer { "consumer" } else { "classic" };
        let line = format!("group {} ({kind}): {} offsets\n", group.id, offsets.len());
        holds(&format!("import summary must contain {line:?}"), told.contains(&line))
    })
}
