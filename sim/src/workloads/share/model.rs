//! O26 for what a history cannot express: dead letters, and a share group whose settings change.
//!
//! In the end, each record has been accepted or has a dead letter. Lost fetches excuse nothing here,
//! because a record that reaches its delivery limit through them has a dead letter too.

use verdict_collections::ChunkMap;

use crate::env::Env;
use crate::env::configs::catalog::CHANGING_GROUP;
use crate::env::configs::described::DeliverySettings;
use crate::env::final_read::FinalRead;
use crate::env::shared_state::{SharedModel, SharedModels};
use crate::history::{Exemption, PartitionNumber, is_tombstone, key_of};
use crate::requests::TOPIC;

/// The acknowledgement types of the protocol.
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const RENEW: i8 = 4;

/// The settings of the group that the history describes.
const FIXED: DeliverySettings = DeliverySettings {
    reads_committed: true,
    starts_earliest: true,
    limit: 5,
    lock_ms: 1_000,
    allows_renewal: true,
};

/// An offset of the main topic, as one group sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharedOffset {
    pub(crate) group: &'static str,
    pub(crate) part: PartitionNumber,
    pub(crate) offset: i64,
}

impl core::fmt::Display for SharedOffset {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "offset {} of partition {} in group {}", self.offset, self.part, self.group)
    }
}

/// A record in a ShareFetch response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delivery {
    /// `None` if the offset has a marker, or no record.
    pub(crate) app: Option<u64>,
    pub(crate) count: i16,
    pub(crate) lock_ms: i32,
    pub(crate) asked_us: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct DeadLetter {
    pub(crate) count: i16,
    /// The key that was copied from the record.
    pub(crate) key: Option<u64>,
}

#[derive(Clone, Debug, Default)]
struct OffsetState {
    delivery: Option<Delivery>,
    /// When it was first delivered while every broker had `read_committed`.
    committed_by_us: Option<u64>,
    may_be_accepted: bool,
    may_be_rejected: bool,
    /// When a response confirmed that it will not be delivered again.
    finished_us: Option<u64>,
    letter: Option<DeadLetter>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ShareModel {
    offsets: ChunkMap<SharedOffset, OffsetState>,
    /// The lowest offset that each group is known to have started at or before.
    starts: ChunkMap<(&'static str, PartitionNumber), i64>,
    /// When the group whose settings change sent its first fetch.
    pub(crate) first_fetch_us: Option<u64>,
}

impl SharedModel for ShareModel {
    fn boxed(&self) -> Box<dyn SharedModel> {
        Box::new(self.clone())
    }
}

impl ShareModel {
    pub(crate) fn of(models: &mut SharedModels) -> &mut Self {
        models.get_or_default()
    }

    pub(super) fn delivery_count(&self, at: SharedOffset) -> Option<i16> {
        Some(self.offsets.get(&at)?.delivery?.count)
    }

    pub(crate) fn on_start_seen(&mut self, at: SharedOffset) {
        let start = self.starts.entry((at.group, at.part)).or_insert(at.offset);
        *start = at.offset.min(*start);
    }

    pub(crate) fn on_acknowledging(&mut self, at: SharedOffset, kind: i8) {
        let state = self.offsets.entry(at).or_default();
        state.may_be_accepted |= kind == ACCEPT;
        state.may_be_rejected |= kind == REJECT;
    }

    pub(crate) fn on_dead_letter(&mut self, at: SharedOffset, letter: DeadLetter) {
        self.offsets.entry(at).or_default().letter = Some(letter);
    }
}

impl Env {
    fn shares(&self) -> &ShareModel {
        self.models.get().expect("the dead letters have been read")
    }

    /// Returns whether every broker's settings for a group have met a condition since some time.
    fn has_always(
        &self,
        group: &str,
        since_us: u64,
        condition: impl Fn(DeliverySettings) -> bool,
    ) -> bool {
        match &self.configs {
            Some(model) if group == CHANGING_GROUP => {
                model.since(since_us).all(|configs| condition(configs.delivery))
            }
            _ => condition(FIXED),
        }
    }

    /// Records that a group has an assignment. It must start any partition that is added later at 0.
    pub(crate) fn note_share_assignment(&mut self, group: &'static str) {
        let Some(model) = &self.configs else { return };
        let known = model
            .since(0)
            .filter_map(|configs| configs.topics.get(TOPIC))
            .map(|topic| topic.partitions)
            .max();
        for part in known.unwrap_or(0) as PartitionNumber..self.settings.parts {
            ShareModel::of(&mut self.models).on_start_seen(SharedOffset { group, part, offset: 0 });
        }
    }

    pub(crate) fn check_delivery(
        &mut self,
        at: SharedOffset,
        delivery: Delivery,
    ) -> Result<(), String> {
        let Delivery { lock_ms, asked_us, .. } = delivery;
        if self.has_always(at.group, asked_us, |config| config.lock_ms != lock_ms) {
            return Err(format!(
                "{at} is locked for {lock_ms} ms, which is not the group's setting"
            ));
        }
        let is_committed = self.has_always(at.group, asked_us, |config| config.reads_committed);
        ShareModel::of(&mut self.models).on_start_seen(at);
        let state = ShareModel::of(&mut self.models).offsets.entry(at).or_default();
        state.delivery = Some(delivery);
        if is_committed {
            state.committed_by_us.get_or_insert(self.now_us);
        }
        match state.finished_us {
            Some(us) if us < asked_us => {
                Err(format!("{at} was finished at {us} us, but is delivered again"))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn check_acknowledged(
        &mut self,
        at: SharedOffset,
        kind: i8,
        asked_us: u64,
    ) -> Result<(), String> {
        if kind == RENEW && self.has_always(at.group, asked_us, |config| !config.allows_renewal) {
            return Err(format!("the lock of {at} was renewed, although the group forbids that"));
        }
        let count = ShareModel::of(&mut self.models).offsets[&at]
            .delivery
            .map_or(0, |delivery| delivery.count);
        // Only this group has a single member, whose last delivery is the one that it releases.
        let is_exhausted = at.group == CHANGING_GROUP
            && self.has_always(at.group, asked_us, |config| count >= config.limit);
        if kind == ACCEPT || kind == REJECT || (kind == RELEASE && is_exhausted) {
            ShareModel::of(&mut self.models)
                .offsets
                .entry(at)
                .or_default()
                .finished_us
                .get_or_insert(self.now_us);
        }
        Ok(())
    }

    /// Returns a record of the final read that was not accepted and has no dead letter yet.
    pub(crate) fn unfinished_record(
        &mut self,
        group: &'static str,
        read: &FinalRead,
    ) -> Option<SharedOffset> {
        let first_fetch_us = self.shares().first_fetch_us.unwrap_or(0);
        let starts_earliest =
            self.has_always(group, first_fetch_us, |config| config.starts_earliest);
        let mut is_excused = false;
        let unfinished = read.records.iter().find_map(|record| {
            let at = SharedOffset { group, part: record.part, offset: record.offset };
            let start = self.shares().starts.get(&(group, at.part));
            let is_visible = read.visible.contains(&record.app);
            // Compaction continues after the final read.
            let is_removable = self.reads.is_compacted
                && (!is_visible || is_tombstone(record.app) || key_of(record.app) <= record.app);
            let sent_us = read.sent.get(&record.app)?.at_us;
            let is_due = (starts_earliest || start.is_some_and(|&start| start <= at.offset))
                && (is_visible
                    || self.has_always(group, sent_us, |config| !config.reads_committed));
            let state = self.shares().offsets.get(&at);
            let is_finished =
                state.is_some_and(|state| state.may_be_accepted || state.letter.is_some());
            is_excused |= is_due && is_removable && !is_finished;
            (is_due && !is_removable && !is_finished).then_some(at)
        });
        self.exempts(Exemption::Compacted, is_excused);
        unfinished
    }

    /// Checks that each delivery and each dead letter had a cause.
    pub(crate) fn check_share_outputs(&self, read: &FinalRead) -> Result<(), String> {
        for (at, state) in &self.shares().offsets {
            let Some(app) = state.delivery.and_then(|delivery| delivery.app) else { continue };
            let Some(&sent) = read.sent.get(&app) else {
                return Err(format!("{at} has record {app}, which no client sent"));
            };
            if state.committed_by_us.is_some_and(|us| !read.may_be_committed_at(sent, us)) {
                return Err(format!("{at} was delivered with read_committed before its commit"));
            }
            let Some(DeadLetter { count, key }) = state.letter else { continue };
            if !state.may_be_rejected
                && self.has_always(at.group, sent.at_us, |config| count < config.limit)
            {
                return Err(format!(
                    "{at} has a dead letter after {count} deliveries, but no member rejected it"
                ));
            }
            if key.is_some_and(|key| key != key_of(app)) {
                return Err(format!("the dead letter for {at} is a copy of another record"));
            }
        }
        Ok(())
    }
}
