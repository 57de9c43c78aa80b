//! Builds an update of a consumer group: its records, each replayed as it is added, and its side
//! effects.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Arguments;

use verdict_collections::ChunkSet;

use super::GroupKind;
use super::record::{ConsumerKey, ConsumerRecord};
use super::state::ConsumerGroup;
use super::streams::AssignmentInputs;
use super::topic_metadata::GroupTopicsImage;
use crate::group::classic::ClassicGroup;
use crate::group::records::GroupKey;
pub(super) use crate::group::timers::MemberTimeoutKind;
use crate::group::{
    ConsumerConfig, GroupConfig, GroupError, GroupId, GroupRecord, GroupRecordValue, GroupReply,
    MemberId,
};
use crate::id_generator::IdGenerator;
use crate::time::Now;

/// An update of a consumer group that is being built.
pub(super) struct ConsumerGroupUpdate<'a> {
    pub(super) now: Now,
    pub(super) id: &'a GroupId,
    pub(super) topics: &'a GroupTopicsImage,
    pub(super) config: &'a GroupConfig,
    /// The effective configuration of this group.
    pub(super) consumer_config: ConsumerConfig,
    pub(super) ids: &'a mut IdGenerator,
    /// The group with the records so far applied.
    pub(super) group: Arc<ConsumerGroup>,
    /// The topic metadata version that the group last processed.
    pub(super) topics_version: u64,
    /// The resulting classic group, if this update is a downgrade.
    pub(super) downgraded: Option<DowngradedGroup>,
    /// Timers to set or cancel.
    pub(super) timer_changes: Vec<(MemberTimeoutKind, MemberId, TimerChange)>,
    pub(super) entries: Vec<GroupRecord>,
}

/// The classic group that results from a downgrade.
pub(super) struct DowngradedGroup {
    pub(super) classic: ClassicGroup,
    /// Whether its members must rejoin.
    pub(super) rebalance: bool,
}

/// A finished update, ready to be applied and appended.
pub(super) struct FinishedGroupUpdate {
    pub(super) group: Arc<ConsumerGroup>,
    pub(super) topics_version: u64,
    pub(super) downgraded: Option<DowngradedGroup>,
    pub(super) entries: Vec<GroupRecord>,
}

/// The response for an update; `None` if no request is waiting.
pub(super) type GroupUpdateResult = Result<Option<GroupReply>, GroupError>;

/// The ids of the members to remove.
pub(super) type LeavingMemberIds = ChunkSet<MemberId>;

/// A change to a timer. Times are in ms from now.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimerChange {
    Off,
    In(i32),
    InUnlessSet(i32),
}

impl ConsumerGroupUpdate<'_> {
    pub(super) fn put(&mut self, key: ConsumerKey, value: ConsumerRecord) {
        Arc::make_mut(&mut self.group).replay(&key, Some(&value));
        self.push(key, Some(value));
    }

    pub(super) fn put_tombstone(&mut self, key: ConsumerKey) {
        Arc::make_mut(&mut self.group).replay(&key, None);
        self.push(key, None);
    }

    fn push(&mut self, consumer_key: ConsumerKey, value: Option<ConsumerRecord>) {
        let key = GroupKey::of(self.group.kind(), self.id, consumer_key);
        let value = value.map(|value| GroupRecordValue::Consumer(Box::new(value)));
        self.entries.push(GroupRecord { key, value });
    }

    pub(super) fn set_timer(
        &mut self,
        kind: MemberTimeoutKind,
        member: &MemberId,
        ms: Option<i32>,
    ) {
        self.timer_changes.push((
            kind,
            member.clone(),
            ms.map_or(TimerChange::Off, TimerChange::In),
        ));
    }

    /// Sets a timer unless it is set already.
    pub(super) fn set_timer_if_unset(
        &mut self,
        kind: MemberTimeoutKind,
        member: &MemberId,
        ms: i32,
    ) {
        self.timer_changes.push((kind, member.clone(), TimerChange::InUnlessSet(ms)));
    }

    /// Bumps the group epoch if there is a `reason` or the hash of the subscribed topics changed. Also
    /// deletes the legacy partition metadata record, if there is one.
    pub(super) fn put_epoch(&mut self, reason: Option<Arguments<'_>>) {
        let inputs = self.group.streams().map(|streams| streams.inputs.clone());
        self.put_epoch_with(reason, inputs);
    }

    /// Like [`Self::put_epoch`], with the inputs that a streams group stores with its epoch.
    pub(super) fn put_epoch_with(
        &mut self,
        reason: Option<Arguments<'_>>,
        inputs: Option<AssignmentInputs>,
    ) {
        let hash = self.topics.hash(&self.group.subscribed());
        // A share group must also initialize new partitions, which only a heartbeat does.
        if self.group.kind() != GroupKind::Share {
            self.topics_version = self.topics.version;
        }
        if reason.is_some() || hash != self.group.topics_hash {
            let epoch = self.group.epoch.saturating_add(1);
            let reason = reason.unwrap_or(format_args!("the subscribed topics changed"));
            tracing::info!(group = %self.id, epoch, %reason, "rebalance started");
            let record = match inputs {
                Some(inputs) => ConsumerRecord::StreamsGroup { epoch, topics_hash: hash, inputs },
                None => ConsumerRecord::Group { epoch, topics_hash: hash },
            };
            self.put(ConsumerKey::Group, record);
        }
        if self.group.has_topics_record() {
            crate::mark!(ConsumerTopicsRecordDropped);
            self.put_tombstone(ConsumerKey::Topics);
        }
    }
}
