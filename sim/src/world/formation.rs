//! Starts a scenario on a formed cluster, in which every broker has a known role.
//!
//! Otherwise the first broker leads everything until the balancer runs, and no transaction has two leaders.

use verdict_core::types::{TopicPartition, partition_for};

use super::World;
use crate::faults::action::MovedTopic;
use crate::history::PartitionNumber;
use crate::requests::find_coordinator;

/// The time after which the simulator repeats the requests that form the cluster.
const RETRY_US: u64 = 200_000;

/// What a cluster still needs before the workload starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Formation {
    #[default]
    Done,
    /// A cluster without a bucket waits only until its brokers know their roles.
    Starting,
    Joining,
    CreatingTopics {
        retry_us: u64,
    },
    Placing {
        retry_us: u64,
    },
}

impl World {
    /// Makes a world with several brokers start its workload with the [placement](Self::placement).
    pub(crate) fn with_formed_cluster(mut self) -> Self {
        self.env.scripted_faults.suspend();
        if self.env.has_bucket() {
            self.formation = Formation::Joining;
        } else {
            self.formation = Formation::Starting;
            for (topic, partition, broker) in self.placement() {
                self.env.assign_first_leader(topic, partition, broker);
            }
        }
        self
    }

    /// Returns the leader of each partition. The coordinator of the first transactional ID is on the last broker
    /// and those of the groups are on the one before, so that the first partitions get their markers in requests.
    fn placement(&self) -> Vec<(MovedTopic, PartitionNumber, usize)> {
        let (size, config) = (self.brokers.len(), &self.brokers[0].config);
        // An assignment names one replica, whereas a topic has one in each rack.
        if config.broker_rack.is_some() {
            return Vec::new();
        }
        let homes = config.transaction_state_log_num_partitions;
        let first = self
            .env
            .observations
            .transactional_ids
            .first()
            .map_or(0, |id| partition_for(id, homes));
        let records = (0..self.env.settings.parts)
            .map(|part| (MovedTopic::Records, part, usize::from(part) % size));
        let transactions = (0..homes).map(|home| {
            let distance = (home - first).rem_euclid(homes) as usize;
            (MovedTopic::Transactions, home as PartitionNumber, size - 1 - distance % size)
        });
        let offsets = (0..config.offsets_topic_num_partitions)
            .map(|at| (MovedTopic::Offsets, at as PartitionNumber, size - 2));
        records.chain(transactions).chain(offsets).collect()
    }

    /// Returns whether every broker knows that a partition has this leader, and that leader serves it.
    fn is_placed(&self, (topic, partition, broker): (MovedTopic, PartitionNumber, usize)) -> bool {
        let name = TopicPartition::new(topic.name(), partition.into());
        let views = || self.brokers.iter().map(|it| it.node.as_ref().map(|node| node.view()));
        views()
            .all(|view| view.is_some_and(|view| view.leader_of(&name) == Some(broker as i32 + 1)))
            && views()
                .nth(broker)
                .flatten()
                .is_some_and(|view| view.partitions().any(|log| *log.topic() == name))
    }

    /// Advances the formation, and returns whether it is complete.
    pub(super) fn form_cluster(&mut self) -> bool {
        let (now_us, size) = (self.env.now_us, self.brokers.len());
        let retry_us = now_us + RETRY_US;
        match self.formation {
            Formation::Done => return true,
            Formation::Starting
                if self.placement().into_iter().all(|place| self.is_placed(place)) =>
            {
                self.formation = Formation::Done;
                self.env.scripted_faults.resume(now_us);
                self.wake_first_client();
            }
            Formation::Joining => {
                let mut nodes = self.brokers.iter().map(|it| it.node.as_ref().filter(|_| it.ready));
                if nodes.all(|node| node.is_some_and(|node| node.view().members().len() == size)) {
                    self.formation = Formation::CreatingTopics { retry_us: now_us };
                    self.wake_first_client();
                }
            }
            Formation::CreatingTopics { .. }
                if self.env.topic_created
                    && self.env.leader_of(MovedTopic::Transactions, 0).is_some() =>
            {
                self.formation = Formation::Placing { retry_us: now_us };
            }
            Formation::CreatingTopics { retry_us: due_us } if due_us <= now_us => {
                self.formation = Formation::CreatingTopics { retry_us };
                // This creates `__transaction_state`.
                self.env.send_as_operator(0, 4, find_coordinator("any", 1));
            }
            Formation::Starting | Formation::CreatingTopics { .. } => {}
            Formation::Placing { retry_us: due_us } => {
                let mut wanted = self.placement();
                // A client may create a partition or the offsets topic later.
                wanted.retain(|&(topic, partition, _)| self.env.has_partition(topic, partition));
                if due_us <= now_us {
                    self.formation = Formation::Placing { retry_us };
                    // The balancer leaves an assigned partition where it is, so all are assigned.
                    let named = |&(topic, at, to): &(MovedTopic, PartitionNumber, usize)| {
                        (TopicPartition::new(topic.name(), at.into()), to)
                    };
                    self.env.reassign(0, &Vec::from_iter(wanted.iter().map(named)));
                } else if wanted.into_iter().all(|place| self.is_placed(place)) {
                    self.formation = Formation::Done;
                    self.env.scripted_faults.resume(now_us);
                    return true;
                }
            }
        }
        false
    }

    /// Describes which broker has each partition and each coordinator, if there are several.
    pub(super) fn describe_placement(&self) -> Option<String> {
        const SHOWN_MAX: usize = 12;
        let config = &self.brokers.get(1)?.config;
        let home = |key: &str, count| partition_for(key, count) as PartitionNumber;
        let mut roles = Vec::from_iter(
            (0..self.env.settings.parts)
                .map(|part| (format!("p{part}"), MovedTopic::Records, part)),
        );
        for id in self.env.observations.transactional_ids.iter() {
            let at = home(id, config.transaction_state_log_num_partitions);
            roles.push((format!("coordinator({id:.40})"), MovedTopic::Transactions, at));
        }
        for group in (0..self.group_count()).map(|group| format!("g{group}")) {
            let at = home(&group, config.offsets_topic_num_partitions);
            roles.push((format!("coordinator({group})"), MovedTopic::Offsets, at));
        }
        let brokers = (0..self.brokers.len()).filter_map(|broker| {
            let own = roles
                .iter()
                .filter(|(_, topic, at)| self.env.leader_of(*topic, *at) == Some(broker));
            let mut own = Vec::from_iter(own.map(|(name, ..)| name.clone()));
            if own.len() > SHOWN_MAX {
                let more = own.drain(..own.len() - SHOWN_MAX).count();
                own.push(format!("{more} more"));
            }
            (!own.is_empty()).then(|| format!("b{broker} has {}", own.join(", ")))
        });
        Some(Vec::from_iter(brokers).join("; "))
    }
}
