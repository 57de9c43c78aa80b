//! Builds an update of a consumer group: its records, each replayed as it is added, and its side
//! effects.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::record::{ConsumerKey, ConsumerRecord};
use super::state::Consumer;
use super::topics::Topics;
use crate::group::classic::Classic;
use crate::group::records::GroupKey;
pub(super) use crate::group::timers::Alarm;
use crate::group::{
    ConsumerConfig, Entry, GroupConfig, GroupError, GroupId, GroupReply, MemberId, Value,
};
use crate::ids::IdSource;
use crate::time::Now;

/// An update of a consumer group that is being built.
pub(super) struct Plan<'a> {
    pub(super) now: Now,
    pub(super) id: &'a GroupId,
    pub(super) topics: &'a Topics,
    pub(super) config: &'a GroupConfig,
    /// The effective configuration of this group.
    pub(super) consumer: ConsumerConfig,
    pub(super) ids: &'a mut IdSource,
    /// The group with the records so far applied.
    pub(super) group: Arc<Consumer>,
    /// The topic metadata version that the group last processed.
    pub(super) seen_topics: u64,
    /// Whether the group's regular expressions must be resolved again.
    pub(super) match_topics: bool,
    /// The resulting classic group, if this update is a downgrade.
    pub(super) becomes: Option<Downgrade>,
    /// Timers to set or cancel.
    pub(super) alarms: Vec<(Alarm, MemberId, Setting)>,
    pub(super) entries: Vec<Entry>,
}

/// The classic group that results from a downgrade.
pub(super) struct Downgrade {
    pub(super) classic: Classic,
    /// Whether its members must rejoin.
    pub(super) rebalance: bool,
}

/// A finished update, ready to be applied and appended.
pub(super) struct Decision {
    pub(super) group: Arc<Consumer>,
    pub(super) seen_topics: u64,
    pub(super) becomes: Option<Downgrade>,
    pub(super) entries: Vec<Entry>,
}

/// The response for an update; `None` if no request is waiting.
pub(super) type Decided = Result<Option<GroupReply>, GroupError>;

/// The ids of the members to remove.
pub(super) type Leaving = BTreeSet<MemberId>;

/// A change to a timer. Times are in ms from now.
#[derive(Clone, Copy, Debug)]
pub(super) enum Setting {
    Off,
    In(i32),
    InUnlessSet(i32),
}

impl Plan<'_> {
    pub(super) fn put(&mut self, key: ConsumerKey, value: ConsumerRecord) {
        Arc::make_mut(&mut self.group).replay(&key, Some(&value));
        self.push(key, Some(value));
    }

    pub(super) fn take_away(&mut self, key: ConsumerKey) {
        Arc::make_mut(&mut self.group).replay(&key, None);
        self.push(key, None);
    }

    fn push(&mut self, what: ConsumerKey, value: Option<ConsumerRecord>) {
        let key = GroupKey::Consumer { group: self.id.clone(), what };
        let value = value.map(|value| Value::Consumer(Box::new(value)));
        self.entries.push(Entry { key, value });
    }

    pub(super) fn alarm(&mut self, alarm: Alarm, member: &MemberId, ms: Option<i32>) {
        self.alarms.push((alarm, member.clone(), ms.map_or(Setting::Off, Setting::In)));
    }

    /// Sets a timer unless it is set already.
    pub(super) fn alarm_if_off(&mut self, alarm: Alarm, member: &MemberId, ms: i32) {
        self.alarms.push((alarm, member.clone(), Setting::InUnlessSet(ms)));
    }

    /// Bumps the group epoch if `bump` is set or the hash of the subscribed topics changed. Also
    /// deletes the legacy partition metadata record, if there is one.
    pub(super) fn put_epoch(&mut self, bump: bool) {
        let hash = self.topics.hash(&self.group.subscribed());
        self.seen_topics = self.topics.version;
        if bump || hash != self.group.topics_hash {
            let epoch = self.group.epoch.saturating_add(1);
            self.put(ConsumerKey::Group, ConsumerRecord::Group { epoch, topics_hash: hash });
        }
        if self.group.has_topics_record {
            crate::mark!(ConsumerTopicsRecordDropped);
            self.take_away(ConsumerKey::Topics);
        }
    }
}
