//! Tracks which broker of a test cluster has which role, and when a change of that is complete.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::types::{
    CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, TopicPartition, partition_for,
};

use super::message_attributes::MessageAttributes;
use super::roles::{BrokerName, Role, RoleName, parse_partition};

/// The broker that leads each partition.
pub(super) type Leaders = BTreeMap<TopicPartition, usize>;

/// The cluster as one broker sees it while no partition is moving to or from that broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClusterPicture {
    pub(super) members: BTreeSet<usize>,
    pub(super) leaders: Leaders,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PlacementStage {
    /// The brokers that are ready agree that they are the members, and on all leaders.
    Settled,
    Changing,
    /// All brokers were stopped together. They get their partitions back once they are ready.
    Restarting,
}

/// The reason why a fault cannot move a role or stop its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoleError {
    UnknownPartition,
    UnknownName,
    NoRequest,
    TargetDown,
    AlreadyThere,
}

impl RoleError {
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::UnknownPartition => "the partition does not exist",
            Self::UnknownName => {
                "no client has used the name; put `transaction:` or `group:` before it"
            }
            Self::NoRequest => "no client has sent a request for such a role",
            Self::TargetDown => "the broker that should get the role is down",
            Self::AlreadyThere => "the broker already had the role",
        }
    }
}

/// The roles of a cluster.
pub(super) struct Placement {
    stage: PlacementStage,
    /// The leaders on which the brokers last agreed.
    leaders: Leaders,
    /// The moves that no broker has begun yet.
    wanted: Leaders,
    pictures: BTreeMap<usize, ClusterPicture>,
    /// The coordinators that clients have used.
    coordinators: BTreeSet<Role>,
    /// The roles that the names with a wildcard stand for.
    last_produced: Option<Role>,
    last_fetched: Option<Role>,
    last_transaction: Option<Role>,
    last_group: Option<Role>,
}

impl Placement {
    pub(super) const fn new() -> Self {
        Self {
            stage: PlacementStage::Changing,
            leaders: Leaders::new(),
            wanted: Leaders::new(),
            pictures: BTreeMap::new(),
            coordinators: BTreeSet::new(),
            last_produced: None,
            last_fetched: None,
            last_transaction: None,
            last_group: None,
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.stage == PlacementStage::Settled
    }

    /// Returns whether no broker knows of a partition or a leader that the others do not know yet.
    pub(super) fn is_current(&self, ready: &BTreeSet<usize>) -> bool {
        let agrees =
            |broker| self.pictures.get(broker).is_some_and(|it| it.leaders == self.leaders);
        self.is_settled() && ready.iter().all(agrees)
    }

    pub(super) fn is_restarting(&self) -> bool {
        self.stage == PlacementStage::Restarting
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.leaders.contains_key(&TopicPartition::new(topic, 0))
    }

    /// Records that a broker has started or is stopping.
    pub(super) fn on_member_changed(&mut self, broker: usize) {
        self.pictures.remove(&broker);
        self.begin_change();
    }

    /// Records that all brokers are stopping, so that none can take over.
    pub(super) fn on_restart(&mut self) {
        self.stage = PlacementStage::Restarting;
        self.wanted.clear();
    }

    /// Records that one broker may stay down for longer than the others, which must then take over.
    pub(super) fn on_single_stop(&mut self) {
        if self.is_restarting() {
            self.stage = PlacementStage::Changing;
        }
    }

    fn begin_change(&mut self) {
        if self.is_settled() {
            self.stage = PlacementStage::Changing;
        }
    }

    /// Moves the partitions so that each broker leads every nth.
    pub(super) fn spread(&mut self, brokers: usize) {
        self.wanted = self.leaders.keys().cloned().zip((0..brokers).cycle()).collect();
        self.begin_change();
    }

    /// Moves a role to a broker, or to the next one that is ready.
    pub(super) fn move_role(
        &mut self,
        role: &RoleName,
        to: Option<&BrokerName>,
        ready: &BTreeSet<usize>,
    ) -> Result<(), RoleError> {
        let partition = self.partition_of(&self.resolve(role)?);
        let from = *self.leaders.get(&partition).ok_or(RoleError::UnknownPartition)?;
        let to = match to {
            Some(name) => self.broker(name)?,
            None => {
                let mut others = ready.range(from + 1..).chain(ready.range(..from));
                *others.next().ok_or(RoleError::TargetDown)?
            }
        };
        if !ready.contains(&to) {
            return Err(RoleError::TargetDown);
        }
        if to == from && self.is_settled() {
            return Err(RoleError::AlreadyThere);
        }
        self.wanted.insert(partition, to);
        self.begin_change();
        Ok(())
    }

    /// Offers each pending move to a broker, which returns whether it has begun that move.
    pub(super) fn begin_moves(
        &mut self,
        broker: usize,
        mut begin: impl FnMut(&TopicPartition, usize) -> bool,
    ) -> bool {
        let before = self.wanted.len();
        self.wanted.retain(|partition, to| *to == broker || !begin(partition, *to));
        self.wanted.len() < before
    }

    /// Records what a broker sees. Returns whether that has changed.
    pub(super) fn on_picture(&mut self, broker: usize, picture: Option<ClusterPicture>) -> bool {
        if self.pictures.get(&broker) == picture.as_ref() {
            return false;
        }
        match picture {
            Some(picture) => self.pictures.insert(broker, picture),
            None => self.pictures.remove(&broker),
        };
        true
    }

    /// Adopts the leaders if the brokers agree on them. Returns the roles that have a new broker.
    pub(super) fn settle(&mut self, ready: &BTreeSet<usize>) -> Vec<(Role, usize)> {
        let mut pictures = ready.iter().map(|broker| self.pictures.get(broker));
        let Some(Some(agreed)) = pictures.next() else { return Vec::new() };
        if pictures.any(|picture| picture != Some(agreed))
            || agreed.members != *ready
            || !agreed.leaders.values().all(|leader| ready.contains(leader))
        {
            return Vec::new();
        }
        if self.is_restarting() {
            if !self.leaders.values().all(|leader| ready.contains(leader)) {
                return Vec::new();
            }
            self.wanted = self.leaders.clone();
            self.stage = PlacementStage::Changing;
        }
        self.wanted.retain(|partition, to| {
            ready.contains(to) && agreed.leaders.get(partition).is_some_and(|leader| leader != to)
        });
        if !self.wanted.is_empty() {
            return Vec::new();
        }
        self.stage = PlacementStage::Settled;
        let leaders = agreed.leaders.clone();
        let before: BTreeMap<Role, usize> = self.roles().collect();
        self.leaders = leaders;
        self.roles().filter(|(role, broker)| before.get(role) != Some(broker)).collect()
    }

    /// Returns the leaders of the users' partitions and the coordinators that clients have used.
    pub(super) fn roles(&self) -> impl Iterator<Item = (Role, usize)> {
        let leaders = self.leaders.iter().filter(|(it, _)| !it.topic.is_internal());
        let coordinators = self.coordinators.iter();
        leaders
            .map(|(partition, broker)| (Role::Leader(partition.clone()), *broker))
            .chain(coordinators.filter_map(|role| Some((role.clone(), self.holder(role)?))))
    }

    /// Records the names in a request. Returns the coordinators that no client has used before.
    pub(super) fn on_request(&mut self, message: &MessageAttributes) -> Vec<(Role, usize)> {
        let partition = message.partitions.first().cloned().map(Role::Leader);
        let last = match message.api {
            "Produce" => &mut self.last_produced,
            _ => &mut self.last_fetched,
        };
        let transaction = message.id.clone().map(Role::TxnCoordinator);
        let group = message.group.clone().map(Role::GroupCoordinator);
        *last = partition.or(last.take());
        self.last_transaction = transaction.clone().or(self.last_transaction.take());
        self.last_group = group.clone().or(self.last_group.take());
        let mut new = Vec::new();
        for role in transaction.into_iter().chain(group) {
            if self.coordinators.insert(role.clone()) {
                new.extend(self.holder(&role).map(|broker| (role, broker)));
            }
        }
        new
    }

    pub(super) fn broker(&self, name: &BrokerName) -> Result<usize, RoleError> {
        match name {
            BrokerName::Number(number) => Ok(*number),
            BrokerName::Of(role) => {
                self.holder(&self.resolve(role)?).ok_or(RoleError::UnknownPartition)
            }
        }
    }

    fn holder(&self, role: &Role) -> Option<usize> {
        self.leaders.get(&self.partition_of(role)).copied()
    }

    fn partition_of(&self, role: &Role) -> TopicPartition {
        let (topic, key) = match role {
            Role::Leader(partition) => return partition.clone(),
            Role::TxnCoordinator(id) => (TRANSACTION_STATE_TOPIC, id),
            Role::GroupCoordinator(group) => (CONSUMER_OFFSETS_TOPIC, group),
        };
        let mut all = self.leaders.range(..=TopicPartition::new(topic, i32::MAX));
        let last = all.next_back().map(|(it, _)| it).filter(|it| it.topic.as_str() == topic);
        TopicPartition::new(topic, partition_for(key, last.map_or(1, |it| it.partition + 1)))
    }

    fn resolve(&self, name: &RoleName) -> Result<Role, RoleError> {
        let latest = |role: &Option<Role>| role.clone().ok_or(RoleError::NoRequest);
        match name {
            RoleName::Partition(text) => {
                let candidates = [parse_partition(text), Some(TopicPartition::new(&**text, 0))];
                let mut existing = candidates.into_iter().flatten();
                let found = existing.find(|partition| self.leaders.contains_key(partition));
                found.map(Role::Leader).ok_or(RoleError::UnknownPartition)
            }
            RoleName::Coordinated(name) => {
                [Role::TxnCoordinator(name.clone()), Role::GroupCoordinator(name.clone())]
                    .into_iter()
                    .find(|role| self.coordinators.contains(role))
                    .ok_or(RoleError::UnknownName)
            }
            RoleName::Transaction(id) => Ok(Role::TxnCoordinator(id.clone())),
            RoleName::Group(group) => Ok(Role::GroupCoordinator(group.clone())),
            RoleName::LastProduced => latest(&self.last_produced),
            RoleName::LastFetched => latest(&self.last_fetched),
            RoleName::LastTransaction => latest(&self.last_transaction),
            RoleName::LastGroup => latest(&self.last_group),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition() -> TopicPartition {
        TopicPartition::new("t", 0)
    }

    /// Lets these brokers see each other and the leader, and returns the changed roles.
    fn agree(placement: &mut Placement, brokers: &[usize], leader: usize) -> Vec<(Role, usize)> {
        let members: BTreeSet<usize> = brokers.iter().copied().collect();
        for broker in brokers {
            let leaders = Leaders::from([(partition(), leader)]);
            placement
                .on_picture(*broker, Some(ClusterPicture { members: members.clone(), leaders }));
        }
        placement.settle(&members)
    }

    fn settled_on(leader: usize) -> Placement {
        let mut placement = Placement::new();
        agree(&mut placement, &[0, 1, 2], leader);
        placement
    }

    #[test]
    fn move_is_complete_only_when_every_broker_knows_of_it() {
        let (mut placement, ready) = (settled_on(2), BTreeSet::from([0, 1, 2]));
        placement.move_role(&RoleName::Partition("t".to_owned()), None, &ready).unwrap();
        assert!(placement.begin_moves(2, |_, to| to == 0));
        for broker in [0, 2] {
            let leaders = Leaders::from([(partition(), 0)]);
            placement.on_picture(broker, Some(ClusterPicture { members: ready.clone(), leaders }));
        }
        assert_eq!((placement.settle(&ready), placement.is_settled()), (vec![], false));
        assert_eq!(agree(&mut placement, &[0, 1, 2], 0), [(Role::Leader(partition()), 0)]);
        assert!(placement.is_settled());
    }

    #[test]
    fn brokers_that_restart_together_get_their_partitions_back() {
        let mut placement = settled_on(1);
        placement.on_restart();
        assert_eq!(agree(&mut placement, &[0], 0), []);
        assert_eq!(agree(&mut placement, &[0, 1, 2], 0), []);
        assert!(placement.begin_moves(0, |_, to| to == 1) && !placement.is_settled());
        assert_eq!((agree(&mut placement, &[0, 1, 2], 1), placement.is_settled()), (vec![], true));
    }

    #[test]
    fn move_to_a_broker_that_then_crashes_is_given_up() {
        let mut placement = settled_on(0);
        let role = RoleName::Partition("t-0".to_owned());
        placement.move_role(&role, Some(&BrokerName::Number(2)), &[0, 1, 2].into()).unwrap();
        placement.on_member_changed(2);
        agree(&mut placement, &[0, 1], 0);
        assert!(placement.is_settled());
    }
}
