//! Records what the oracles need to know about a world: its settings, and the checks and exemptions
//! of the simulator itself.

use verdict_core::config::BrokerConfig;
use verdict_core::types::TopicPartition;

use super::Env;
use super::reads::ReadModel;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, Exemption, History, PartitionNumber};
use crate::oracles::{HarnessCheck, Oracle, assess_history};
use crate::requests::TOPIC;

/// The size of the largest batch with one record that a simulated client writes to the main topic.
const BYTES_PER_OFFSET_MAX: i64 = 90;
/// No workload lasts this long.
const DAY_MS: i64 = 86_400_000;

/// The settings of a world that do not change during a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorldSettings {
    /// The number of partitions of the topic.
    pub(crate) parts: PartitionNumber,
    /// Whether producer state expires within the run. A batch that arrives after the expiry counts
    /// as new (as in KAFKA-7190), so no Produce request may arrive after its sender abandoned it.
    pub(crate) forgets_producers: bool,
    /// Whether clients send FindCoordinator for groups. `__consumer_offsets` does not exist until
    /// they do.
    pub(crate) finds_groups: bool,
    /// Whether power loss is injected with `durability=os`, where it loses more than a process
    /// crash does.
    pub(crate) loses_power: bool,
    /// The multiplier for the idle time of background clients; 1 in a large world.
    pub(crate) idle_factor: u64,
    /// The only client that authenticates.
    pub(crate) restricted_client: Option<ClientId>,
    /// The client of the model topics.
    pub(crate) model_client: Option<ClientId>,
}

/// The fields of [`Event::Retention`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RetentionLimits {
    ms: Option<u64>,
    min_offsets: Option<i64>,
}

impl RetentionLimits {
    pub(super) fn new(ms: i64, bytes: i64, ahead_ms: u64) -> Self {
        Self {
            ms: u64::try_from(ms).ok().map(|ms| ms.saturating_sub(ahead_ms)),
            min_offsets: (bytes >= 0).then_some(bytes / BYTES_PER_OFFSET_MAX),
        }
    }
}

/// Returns the epoch that a new transactional id gets.
pub(crate) fn first_epoch(history: &History) -> i16 {
    let found = history.entries.iter().find_map(|entry| match entry.event {
        Event::ProducerSettings { first_epoch, .. } => Some(first_epoch),
        _ => None,
    });
    found.expect("the oracles are set up")
}

pub(crate) fn has_lost_checkpoints(history: &History) -> bool {
    history.entries.iter().any(|entry| matches!(entry.event, Event::Damaged { records: false }))
}

/// Returns whether records were destroyed or a log is still corrupt.
pub(crate) fn has_lasting_damage(history: &History) -> bool {
    let mut is_corrupt = false;
    for entry in &history.entries {
        match entry.event {
            Event::Damaged { records: true } => return true,
            Event::Corrupted { .. } => is_corrupt = true,
            Event::Restored => is_corrupt = false,
            _ => {}
        }
    }
    is_corrupt
}

/// Returns the partition of the main topic that is corrupt, if no other log is.
pub(crate) fn only_corrupt_partition(history: &History) -> Option<PartitionNumber> {
    let recent = history.entries.iter().rev().take_while(|entry| entry.event != Event::Restored);
    let mut corrupt = recent.filter_map(|entry| match entry.event {
        Event::Corrupted { part } => Some(part),
        _ => None,
    });
    let first = corrupt.next()?;
    if corrupt.all(|other| other == first) { first } else { None }
}

/// Returns whether this epoch of a producer wrote to a partition that was then corrupt during a
/// recovery without a checkpoint. So can any producer lose its coordinator's state, if an internal log was.
pub(crate) fn may_have_lost_marker(
    history: &History,
    log: &TopicPartition,
    producer_id: i64,
    producer_epoch: i32,
) -> bool {
    let is_log = |part| *log == TopicPartition::new(TOPIC, i32::from(part));
    let mut is_corrupt = false;
    let mut has_written = false;
    let mut is_internal_corrupt = false;
    for entry in &history.entries {
        match entry.event {
            Event::Damaged { records: true } if is_internal_corrupt => return true,
            Event::Corrupted { part: None } => is_internal_corrupt = true,
            Event::Damaged { records: true } if is_corrupt && has_written => return true,
            Event::Sent { part, pid, epoch, .. } if pid == producer_id => {
                has_written |= i32::from(epoch) == producer_epoch && is_log(part);
            }
            Event::Corrupted { part: Some(part) } => is_corrupt |= is_log(part),
            Event::Restored => (is_corrupt, is_internal_corrupt) = (false, false),
            _ => {}
        }
    }
    false
}

impl Env {
    /// Derives the settings of the oracles from those of the brokers.
    pub(crate) fn set_up_oracles(&mut self, config: &BrokerConfig) {
        let settings = Event::ProducerSettings {
            // The static value is overridden before the first producer starts.
            producer_expiration_ms: match self.configs {
                Some(_) => DAY_MS as u64,
                None => config.producer_id_expiration_ms as u64,
            },
            id_expiration_ms: config.transactional_id_expiration_ms as u64,
            first_epoch: config.first_producer_epoch,
        };
        self.history.push(0, 0, settings);
        self.note_level(config.transaction_version);
        self.note_retention(config, 0);
        if self.is_cluster() {
            self.history.push(0, 0, Event::Members);
        }
        let may_change = self.configs.as_ref().is_some_and(|model| model.may_compact);
        let is_compacted = may_change || config.log_cleanup_policy.compact;
        if is_compacted {
            let tombstones_expire = may_change || config.log_cleaner_delete_retention_ms < DAY_MS;
            self.history.push(0, 0, Event::Compacts { tombstones_expire });
        }
        // Without a bucket, a replaced leader serves its old log.
        if !self.is_cluster() || self.has_bucket() {
            self.reads = ReadModel::new(self.settings.parts.into(), is_compacted);
        }
    }

    /// Records the retention settings of a broker whose wall clock is `ahead_ms` fast.
    pub(crate) fn note_retention(&mut self, config: &BrokerConfig, ahead_ms: u64) {
        if let Some(model) = &mut self.configs {
            model.ahead_ms = model.ahead_ms.max(ahead_ms);
            return self.follow_retention();
        }
        let ms = config.effective_log_retention_ms();
        self.push_retention(RetentionLimits::new(ms, config.log_retention_bytes, ahead_ms));
    }

    pub(super) fn push_retention(&mut self, limits: RetentionLimits) {
        let RetentionLimits { ms, min_offsets } = limits;
        for part in 0..self.settings.parts {
            self.history.push(self.now_us, 0, Event::Retention { part, ms, min_offsets });
        }
    }

    /// Records the result of a model's check.
    pub(crate) fn judge(
        &mut self,
        client: ClientId,
        check: HarnessCheck,
        result: Result<(), String>,
    ) {
        self.note_checked(check.oracle());
        let Err(what) = result else { return };
        let is_destroyed = self
            .history
            .entries
            .iter()
            .any(|entry| entry.event == Event::Damaged { records: true });
        if !self.exempts(Exemption::DataDestroyed, is_destroyed) {
            self.note(client, check.failed(&what));
        }
    }

    /// Fails a world that needs an exemption for what only another broker does. A history does not say
    /// which broker it is about.
    pub(crate) fn check_exemptions_of_other_brokers(&mut self) {
        let mut entries = self.history.entries.iter();
        // The late requests of other libraries have the same effects as on Kafka.
        let has_rejection = self.has_protections
            && entries.any(|entry| {
                matches!(entry.event, Event::Refused { batch: Some(_), .. })
                    && self.library_of(entry.client).is_listed()
            });
        if !has_rejection && !self.has_reused_sequence {
            return;
        }
        let exemptions = assess_history(&self.history).account.exemptions;
        if has_rejection && exemptions.contains_key(&Exemption::LateClassicRetry) {
            let what = "a stale retry made the broker reject the first batch of a transaction";
            self.judge(0, HarnessCheck::RESPONSES, Err(what.to_owned()));
        }
        // Kafka also stores any sequence of a producer that has expired.
        if exemptions.contains_key(&Exemption::ReusedSequence) && !self.settings.forgets_producers {
            let what = "the broker stored a batch with the sequence of an aborted one";
            self.judge(0, HarnessCheck::RESPONSES, Err(what.to_owned()));
        }
    }

    /// Returns whether a client's next request has several elements.
    pub(crate) fn draws_batch(&mut self, client: ClientId) -> bool {
        self.batches_requests && self.choices.of(client).below(Label::Encoding, 2) == 1
    }

    /// Records that the simulator has evaluated an oracle in this run.
    pub(crate) fn note_checked(&mut self, oracle: Oracle) {
        self.note_once(Event::Checked { oracle: oracle.number() });
    }

    /// Counts an exemption if it applies, and returns whether it does.
    pub(crate) fn exempts(&mut self, exemption: Exemption, applies: bool) -> bool {
        if applies {
            self.note_once(Event::Exempted { exemption });
        }
        applies
    }

    fn note_once(&mut self, event: Event) {
        if !self.noted_once.contains(&event) {
            self.noted_once.push(event.clone());
            self.history.push(self.now_us, 0, event);
        }
    }

    /// Records that the fault model no longer guarantees any particular record.
    pub(crate) fn note_destroyed(&mut self) {
        self.history.push(self.now_us, 0, Event::Damaged { records: true });
        self.reads = ReadModel::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_transaction_in_a_truncated_log_may_lose_its_marker() {
        let log = |partition| TopicPartition::new(TOPIC, partition);
        let sent =
            |part, epoch| Event::Sent { app: 1, part, txn: Some(1), pid: 7, epoch, sequence: 0 };
        let mut history = History::default();
        history.push(0, 0, sent(1, 0));
        history.push(0, 0, sent(2, 0));
        history.push(1, 0, Event::Corrupted { part: Some(2) });
        assert!(!may_have_lost_marker(&history, &log(2), 7, 0));

        history.push(2, 0, Event::Damaged { records: true });
        history.push(3, 0, sent(2, 1));
        assert!(may_have_lost_marker(&history, &log(2), 7, 0));
        assert!(!may_have_lost_marker(&history, &log(1), 7, 0));
        assert!(!may_have_lost_marker(&history, &log(2), 8, 0));
        assert!(!may_have_lost_marker(&history, &log(2), 7, 1));
    }
}
