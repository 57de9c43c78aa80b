//! `verdict group describe`: the members of a group, and its offset and lag in each partition.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use verdict_client::consumer::IsolationLevel;
use verdict_core::group_lag::{self, LogStart};
use verdict_core::types::TopicPartition;

use super::{Group, find, share};
use crate::cli::CliError;
use crate::cli::admin::cluster::Cluster;
use crate::cli::admin::offsets::{LATEST, Offsets};
use crate::cli::admin::output::{Format, Report, Table, row};
use crate::cli::admin::{failure, warn};

pub(super) async fn describe(
    cluster: &mut Cluster,
    id: &str,
    format: Format,
) -> Result<Report, CliError> {
    let group = find(cluster, id)
        .await?
        .ok_or_else(|| failure(format_args!("group {id} does not exist")))?;
    let (committed, share_lags) = match group.kind {
        share::KIND => share::offsets(cluster, id).await?,
        _ => (cluster.committed_offsets(id).await?, BTreeMap::new()),
    };
    let owners: BTreeMap<_, _> = group
        .members
        .iter()
        .flat_map(|member| member.partitions.iter().map(move |it| (it, &member.id)))
        .collect();
    let listed: BTreeSet<&TopicPartition> =
        committed.keys().chain(owners.keys().copied()).collect();
    let topics: BTreeSet<_> = listed.iter().map(|it| &it.topic).collect();
    let mut of_topics = cluster.partitions(None).await?;
    of_topics.retain(|it| topics.contains(&it.topic));
    // A partition that is deleted or offline has no end offset.
    let readable: Vec<_> = of_topics.iter().filter(|it| cluster.has_leader(it)).cloned().collect();
    let starts = cluster.log_starts(&readable).await?;
    let ends = cluster.list_offsets(&readable, LATEST, IsolationLevel::Uncommitted).await?;
    let mut offsets =
        Table::new(&["topic", "partition", "committed_offset", "end_offset", "lag", "member"]);
    let is_text = format == Format::Table;
    let mut total = TotalLag { known: 0, unknown_partitions: 0, is_unused: listed.is_empty() };
    for key in listed.iter().copied().chain(&of_topics).collect::<BTreeSet<_>>() {
        let log = starts.get(key).zip(ends.get(key)).map(|(start, end)| start.offset..*end);
        let lag = log.clone().and_then(|log| group_lag::lag(committed.get(key).copied(), log));
        let lag = share_lags.get(key).map(|it| it.unsigned_abs()).or(lag);
        let has_offsets = log.is_some() && committed.contains_key(key);
        if has_offsets && lag.is_none() {
            warn(format_args!("offset {} of {key} is beyond the end of the log", committed[key]));
        }
        total.known += lag.unwrap_or(0);
        total.unknown_partitions += usize::from(lag.is_none());
        // JSON has only the partitions with an offset or an owner, and a lag only with an offset.
        let lag = match lag {
            None if is_text => json!("unknown"),
            _ if !listed.contains(key) => continue,
            None if has_offsets => json!(0),
            _ => json!(lag.filter(|_| is_text || committed.contains_key(key))),
        };
        row!(
            offsets,
            key.topic.as_str(),
            key.partition,
            committed.get(key),
            ends.get(key),
            lag,
            owners.get(key)
        );
    }
    let mut fields = vec![
        ("group", json!(id)),
        ("type", json!(group.kind)),
        ("state", json!(group.state)),
        ("assignor", json!(group.assignor)),
    ];
    fields.extend(total.fields(format));
    fields.extend(
        unread_deletions(&committed, &starts).map(|count| ("deleted_unread", json!(count))),
    );
    Ok(Report {
        fields,
        tables: vec![("offsets", offsets), ("members", members(&group))],
        errors: Vec::new(),
    })
}

struct TotalLag {
    known: u64,
    unknown_partitions: usize,
    /// The group has no offset and owns no partition.
    is_unused: bool,
}

impl TotalLag {
    fn fields(&self, format: Format) -> Vec<(&'static str, Value)> {
        let is_partial = self.unknown_partitions > 0;
        let lag = match self.known {
            known if format != Format::Table => json!(known),
            0 if is_partial || self.is_unused => json!("unknown"),
            known if is_partial => json!(format!("at least {known}")),
            known => json!(known),
        };
        let mut fields = vec![("lag", lag)];
        if format != Format::Table && is_partial {
            fields.push(("partitions_with_unknown_lag", json!(self.unknown_partitions)));
        }
        fields
    }
}

fn members(group: &Group) -> Table {
    let mut members = Table::new(&["member", "instance_id", "client_id", "host", "partitions"]);
    for it in &group.members {
        row!(
            members,
            it.id,
            it.instance_id,
            it.client_id,
            it.host.trim_start_matches('/'),
            it.partitions.len()
        );
    }
    members.sorted()
}

/// Warns of the offsets that were deleted before the group committed them, and returns their number, if any.
fn unread_deletions(
    committed: &Offsets,
    starts: &BTreeMap<TopicPartition, LogStart>,
) -> Option<u64> {
    let mut total = 0;
    for (partition, offset) in committed {
        if let Some(start) = starts.get(partition)
            && let Some(deletion) = start.unread_deletion(*offset)
        {
            let doubt = match deletion.offsets {
                _ if deletion.is_certain => "",
                1 => "; this may be only a transaction marker",
                _ => "; it is unknown whether they had committed records",
            };
            warn(format_args!(
                "offsets {offset} to {} of {partition} were deleted before the group read them{doubt}",
                start.offset - 1
            ));
            total += deletion.offsets;
        }
    }
    (total > 0).then_some(total)
}
