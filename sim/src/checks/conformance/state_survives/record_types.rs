//! Names the APIs through which this check generates each type of stored record. The matches have no
//! wildcard, so a new type does not compile until a step generates it.

use serde_json::{Value, json};
use verdict_core::ShareRecordType;
use verdict_core::access::AccessRecord;
use verdict_core::batch::{self, CheckedBatch, Record};
use verdict_core::group::ConsumerKey;
use verdict_core::group::records::GroupKey;
use verdict_core::metadata::records::MetadataRecord;
use verdict_core::txn::TxnState;
use verdict_core::types::{CONSUMER_OFFSETS_TOPIC, METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC};

use super::json::{int, text};
use super::table::Table;
use super::topics::Partition;
use super::{CheckResult, LATEST, Run, check_that, describe, failure};

type Apis = &'static [&'static str];

/// A start writes these too, and every run sends Metadata.
const ALWAYS: Apis = &["Metadata"];
const NEVER: Apis = &[];

const fn metadata_apis(record: &MetadataRecord) -> Apis {
    match record {
        MetadataRecord::RegisterBroker(_)
        | MetadataRecord::FeatureLevel { .. }
        | MetadataRecord::Config { .. }
        | MetadataRecord::ProducerIds { .. } => ALWAYS,
        MetadataRecord::Topic { .. } | MetadataRecord::Partition(_) => &["CreateTopics"],
        MetadataRecord::RemoveTopic { .. } => &["DeleteTopics"],
        MetadataRecord::Quota(_) => &["AlterClientQuotas"],
        MetadataRecord::Access(record) => match record {
            AccessRecord::Acl { .. } => &["CreateAcls"],
            AccessRecord::RemoveAcl { .. } => &["DeleteAcls"],
            AccessRecord::Scram { .. } | AccessRecord::RemoveScram { .. } => {
                &["AlterUserScramCredentials"]
            }
            AccessRecord::Token(_) => &["CreateDelegationToken"],
            AccessRecord::RemoveToken { .. } => &["ExpireDelegationToken"],
        },
        MetadataRecord::Other(_) => NEVER,
    }
}

const fn group_apis(key: &GroupKey) -> Apis {
    use ConsumerKey::{Current, Group, Member, Regex, Target, TargetEpoch, Topics};
    let (what, apis): (_, Apis) = match key {
        GroupKey::Offset { .. } => return &["OffsetCommit", "TxnOffsetCommit"],
        GroupKey::Classic(_) => return &["JoinGroup", "DeleteGroups"],
        GroupKey::Other(_) => return NEVER,
        GroupKey::Consumer { what, .. } => (what, &["ConsumerGroupHeartbeat"]),
        GroupKey::Share { what, .. } => (what, &["ShareGroupHeartbeat", "AlterShareGroupOffsets"]),
        GroupKey::Streams { what, .. } => (what, &["StreamsGroupHeartbeat"]),
    };
    match what {
        Group | Topics | Member(_) | TargetEpoch | Target(_) | Current(_) | Regex(_) => apis,
    }
}

const fn share_apis(record: ShareRecordType) -> Apis {
    match record {
        ShareRecordType::Snapshot => {
            &["ShareGroupHeartbeat", "AlterShareGroupOffsets", "InitializeShareGroupState"]
        }
        ShareRecordType::Update => &["ShareFetch", "InitializeShareGroupState"],
        ShareRecordType::Tombstone => {
            &["DeleteTopics", "DeleteGroups", "DeleteShareGroupOffsets", "DeleteShareGroupState"]
        }
    }
}

/// The transaction log has one type of record, which holds a state.
const fn transaction_apis(state: TxnState) -> Apis {
    match state {
        TxnState::Empty => &["InitProducerId"],
        TxnState::Ongoing => &["Produce", "TxnOffsetCommit"],
        TxnState::PrepareCommit | TxnState::CompleteCommit => &["EndTxn"],
        TxnState::PrepareAbort | TxnState::CompleteAbort => &["EndTxn", "InitProducerId"],
        TxnState::Dead | TxnState::PrepareEpochFence => NEVER,
    }
}

fn records(batches: &[CheckedBatch]) -> impl Iterator<Item = Record> {
    batches.iter().filter(|batch| !batch.header().is_control()).flat_map(batch::records).flatten()
}

/// Checks that a request of this run explains every stored record.
pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let mut stored = Vec::new();
    let mut batches = Vec::new();
    run.broker.files.change(|path, bytes| {
        if path.starts_with(METADATA_TOPIC) && path.ends_with(".log") {
            batches.extend(batch::batches(bytes.clone().into()).flatten());
        }
        true
    });
    for value in records(&batches).filter_map(|record| record.value) {
        stored.push(metadata_apis(&MetadataRecord::decode(&value).map_err(failure)?));
    }
    let partitions =
        Table::of(&run.call("Metadata", LATEST, &Value::Null)?, "name topic_id partition_index");
    for topic in [CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC] {
        for row in partitions.filter(&|row| row[0] == topic).0 {
            let at = Partition { topic, id: row[1].clone(), index: int(&row[2]) as usize };
            for Record { key, value, .. } in records(&describe::read(run, &at, false)?) {
                let key = key.unwrap_or_default();
                stored.push(match topic {
                    CONSUMER_OFFSETS_TOPIC => group_apis(&GroupKey::decode(&key).map_err(failure)?),
                    _ => ShareRecordType::of(&key, value.as_deref()).map_or(NEVER, share_apis),
                });
            }
        }
    }
    let listed = run.call("ListTransactions", 0, &json!({"duration_filter": -1}))?;
    for row in Table::of(&listed, "transaction_state").0 {
        stored.push(TxnState::from_name(text(&row[0])).map_or(NEVER, transaction_apis));
    }
    let unexplained =
        stored.iter().find(|apis| !apis.iter().any(|api| run.used_apis.contains(api)));
    check_that(
        &format!("a record is stored without a request of {unexplained:?}"),
        unexplained.is_none(),
    )
}
