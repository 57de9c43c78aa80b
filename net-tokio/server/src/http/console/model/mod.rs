//! The topics, groups and transactions as the pages see them.
//!
//! A snapshot has placeholders for what its leader or coordinator has not reported. It is therefore
//! private to this module, which returns the [types](super::known) that can be unknown.

mod group;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::api::ClientReport;
use verdict_core::cluster::NodeId;
use verdict_core::node::{BlockedPartition, PartitionMetrics, TopicMetrics};
use verdict_core::txn::OpenTransaction;
use verdict_core::types::{ProducerId, TopicId, TopicName, TopicPartition};

pub(super) use self::group::{Group, GroupActivity, PartitionProgress};
use super::known::{Count, Known, Listing, Missing};
use super::lag::StalledOffsets;
use crate::http::cluster_client::Leaders;
use crate::http::snapshot::{BrokerSnapshot, partition_metrics};

/// The reason why the offsets of a partition are unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unavailable {
    /// Another broker leads it.
    NotReported,
    /// This broker is loading it, or it has no leader.
    NotLoaded,
    /// It is not loaded, and this broker has found damaged data.
    Offline,
}

pub(super) struct Partition<'a> {
    pub(super) index: i32,
    pub(super) leader: Known<NodeId>,
    pub(super) log: Result<&'a PartitionMetrics, Unavailable>,
}

#[derive(Clone, Copy)]
pub(super) struct Topic<'a> {
    pub(super) name: &'a TopicName,
    pub(super) id: TopicId,
    /// The records that were produced to this broker since it started.
    pub(super) records_produced: u64,
    metrics: &'a TopicMetrics,
    model: &'a Model,
}

impl<'a> Topic<'a> {
    pub(super) fn partitions(self) -> impl ExactSizeIterator<Item = Partition<'a>> {
        let Model { sources, snapshot, .. } = self.model;
        self.metrics.partitions.iter().enumerate().map(move |(index, log)| {
            let index = i32::try_from(index).expect("a partition has an index of 32 bits");
            let partition = TopicPartition::new(self.name.clone(), index);
            let leader = match sources.leaders.get(&partition) {
                Some(leader) => Some(*leader).filter(|it| *it >= 0),
                None => (!log.is_led_elsewhere).then_some(sources.own_id),
            };
            let log = if log.is_led {
                Ok(log)
            } else if log.is_led_elsewhere {
                Err(Unavailable::NotReported)
            } else if sources.has_damage && snapshot.broker_metrics.knows_logs {
                Err(Unavailable::Offline)
            } else {
                Err(Unavailable::NotLoaded)
            };
            Partition { index, leader: leader.into(), log }
        })
    }

    /// Adds up a figure of all partitions.
    pub(super) fn sum(self, figure: impl Fn(&PartitionMetrics) -> u64) -> Count {
        self.metrics.partitions.iter().map(|log| log.is_led.then(|| figure(log)).into()).sum()
    }
}

/// What the model needs besides the snapshot.
pub(super) struct Sources {
    pub(super) own_id: NodeId,
    pub(super) has_damage: bool,
    pub(super) leaders: Leaders,
    pub(super) knows_blocked: bool,
    /// The open transactions that the visitor may not describe, without their ids.
    pub(super) hidden_transactions: Vec<OpenTransaction>,
    pub(super) stalled: StalledOffsets,
}

/// The coordinator's state of a producer's transaction.
#[derive(Clone, Copy)]
pub(super) struct Owner<'a> {
    pub(super) transaction: &'a OpenTransaction,
    /// Whether the visitor may not describe its transactional id.
    pub(super) is_hidden: bool,
}

/// Everything that the visitor may describe.
pub(super) struct Model {
    pub(super) wall_ms: i64,
    snapshot: BrokerSnapshot,
    sources: Sources,
    /// The topics that have a partition with unknown offsets.
    incomplete_topics: ChunkSet<TopicName>,
}

impl Model {
    pub(super) fn new(snapshot: BrokerSnapshot, sources: Sources) -> Self {
        let topics = snapshot.broker_metrics.topics.iter();
        let incomplete = topics.filter(|topic| topic.partitions.iter().any(|it| !it.is_led));
        let incomplete_topics = incomplete.map(|topic| topic.name.clone()).collect();
        Self { wall_ms: snapshot.wall_ms, snapshot, sources, incomplete_topics }
    }

    /// Returns all topics by name. Every broker knows them.
    pub(super) fn topics(&self) -> impl ExactSizeIterator<Item = Topic<'_>> {
        self.snapshot.broker_metrics.topics.iter().map(|metrics| self.topic_of(metrics))
    }

    pub(super) fn topic(&self, name: &str) -> Result<Topic<'_>, Missing> {
        let topics = &self.snapshot.broker_metrics.topics;
        let at = topics.binary_search_by(|it| it.name.as_str().cmp(name));
        at.map(|at| self.topic_of(&topics[at])).map_err(|_| Missing::Absent)
    }

    const fn topic_of<'a>(&'a self, metrics: &'a TopicMetrics) -> Topic<'a> {
        let records_produced = metrics.traffic.messages_in;
        Topic { name: &metrics.name, id: metrics.id, records_produced, metrics, model: self }
    }

    fn log(&self, partition: &TopicPartition) -> Option<&PartitionMetrics> {
        partition_metrics(&self.snapshot.broker_metrics, partition).filter(|it| it.is_led)
    }

    /// Returns the groups by id.
    pub(super) fn groups(&self) -> Listing<Group<'_>> {
        let metrics = &self.snapshot.broker_metrics;
        let groups = (0..metrics.group_figures.len()).map(|at| Group::new(self, at));
        Listing::new(groups, metrics.knows_groups)
    }

    pub(super) fn group(&self, id: &str) -> Result<Group<'_>, Missing> {
        let metrics = &self.snapshot.broker_metrics;
        let at = metrics.group_figures.binary_search_by(|it| (*it.group.id).cmp(id)).ok();
        Listing::new(at, metrics.knows_groups).find(|_| true).map(|at| Group::new(self, at))
    }

    /// Returns the open transactions that the visitor may describe, oldest first.
    pub(super) fn transactions(&self) -> Listing<&OpenTransaction> {
        let metrics = &self.snapshot.broker_metrics;
        Listing::new(&metrics.transactions, metrics.knows_transactions)
    }

    /// Returns a function that finds the open transaction of a producer.
    pub(super) fn owners<'a>(&'a self) -> impl Fn(ProducerId) -> Result<Owner<'a>, Missing> {
        let metrics = &self.snapshot.broker_metrics;
        let visible = metrics.transactions.iter().map(|it| (it, false));
        let all = visible.chain(self.sources.hidden_transactions.iter().map(|it| (it, true)));
        let owners: ChunkMap<_, _> = all
            .map(|(transaction, is_hidden)| {
                (transaction.producer_id, Owner { transaction, is_hidden })
            })
            .collect();
        let missing = if metrics.knows_transactions { Missing::Absent } else { Missing::Unknown };
        move |producer| owners.get(&producer).copied().ok_or(missing)
    }

    /// Returns whether every leader has reported its offsets and open transactions.
    pub(super) fn knows_all_partitions(&self) -> bool {
        self.sources.knows_blocked && self.incomplete_topics.is_empty()
    }

    pub(super) fn blocked_partitions(&self) -> Listing<&BlockedPartition> {
        Listing::new(&self.snapshot.broker_metrics.held, self.knows_all_partitions())
    }

    /// Returns the reports of the brokers that have responded.
    pub(super) fn client_reports(&self) -> &[ClientReport] {
        &self.snapshot.client_reports
    }

    /// Returns, for each group and topic, the offsets that are known to have been deleted unread.
    pub(super) fn unread_deletions(&self) -> ChunkMap<(&str, &str), u64> {
        self.snapshot.unread_deletions()
    }

    /// Returns the rack of this broker.
    pub(super) fn rack(&self) -> Option<&str> {
        self.snapshot.broker_metrics.rack.as_deref()
    }
}
