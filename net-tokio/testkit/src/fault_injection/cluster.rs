//! Forms a test cluster, and makes its nodes move partitions and take over from dead brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_client::ClientError;
use verdict_client::routing::Target;
use verdict_core::node::Node;
use verdict_core::types::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};

use super::broker_status::BrokerStage;
use super::placement::{ClusterPicture, Placement, RoleError};
use super::roles::{BrokerName, Role, RoleName};
use super::state::InjectorState;
use super::{Event, FaultInjector};
use crate::topics::KitClient;

/// The time that a cluster may take to complete a change. It normally takes milliseconds.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The time that the brokers may take to learn of a topic. One that a fault holds may never do so.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn node_id(broker: usize) -> i32 {
    i32::try_from(broker).expect("a test cluster has few brokers")
}

fn broker_of(node: i32) -> usize {
    usize::try_from(node).expect("the node ids of a test cluster are the indices of its brokers")
}

impl InjectorState {
    pub(super) fn ready_brokers(&self) -> BTreeSet<usize> {
        (0..self.brokers.len()).filter(|broker| self.brokers[*broker].is_ready()).collect()
    }

    pub(super) fn add_roles(&mut self, roles: Vec<(Role, usize)>) {
        for (role, broker) in roles {
            self.events.add_for(broker, Event::Role { role: role.to_string() });
        }
    }

    pub(super) fn settle(&mut self) {
        let ready = self.ready_brokers();
        if let Some(placement) = &mut self.placement {
            let roles = placement.settle(&ready);
            self.add_roles(roles);
        }
    }
}

impl FaultInjector {
    /// Returns the broker that has each role, by the name of that role in a fault.
    pub(crate) fn roles(&self) -> BTreeMap<String, usize> {
        let state = self.state();
        let roles = state.placement.iter().flat_map(Placement::roles);
        roles.map(|(role, broker)| (role.to_string(), broker)).collect()
    }

    /// Waits until all brokers are ready, then creates the coordinators' topics and spreads them.
    pub(super) async fn form_cluster(&self) -> Result<(), ClientError> {
        let is_formed = |state: &InjectorState| {
            state.is_serving() && state.ready_brokers().len() == state.brokers.len()
        };
        self.wait_for_cluster(is_formed).await?;
        // This listener needs no credentials.
        let inter_broker = self.state().brokers[0].addresses.last().copied();
        let mut client = KitClient::connect(inter_broker.expect("the broker has started")).await?;
        for (target, topic) in [
            (Target::GroupCoordinator("any".to_owned()), CONSUMER_OFFSETS_TOPIC),
            (Target::TxnCoordinator("any".to_owned()), TRANSACTION_STATE_TOPIC),
        ] {
            client.find_coordinator(&target).await?;
            let exists = |placement: &Placement| placement.has_topic(topic);
            self.wait_for_cluster(|state| state.placement.as_ref().is_some_and(exists)).await?;
        }
        let brokers = self.brokers();
        self.state().placement.iter_mut().for_each(|placement| placement.spread(brokers));
        self.on_change_begun();
        self.wait_for_cluster(is_formed).await
    }

    async fn wait_for_cluster(
        &self,
        is_done: impl Fn(&InjectorState) -> bool,
    ) -> Result<(), ClientError> {
        self.wait(CHANGE_TIMEOUT, || is_done(&self.state())).await;
        if is_done(&self.state()) { Ok(()) } else { Err(ClientError::Timeout) }
    }

    /// Waits until a move, a handover or a takeover is complete, or no broker is left to complete it.
    pub(crate) async fn change_completed(&self) {
        let is_complete = || {
            let state = self.state();
            state.is_serving() || state.ready_brokers().is_empty() || state.is_stopped
        };
        self.wait(CHANGE_TIMEOUT, is_complete).await;
    }

    /// Waits until the roles include a topic whose creation has just returned.
    pub(crate) async fn roles_current(&self) {
        let is_current = || {
            let state = self.state();
            let ready = state.ready_brokers();
            ready.is_empty() || state.placement.as_ref().is_none_or(|it| it.is_current(&ready))
        };
        self.wait(AGREEMENT_TIMEOUT, is_current).await;
    }

    pub(super) fn move_role(
        &self,
        role: &RoleName,
        to: Option<&BrokerName>,
    ) -> Result<(), RoleError> {
        let mut state = self.state();
        let ready = state.ready_brokers();
        let placement = state.placement.as_mut().expect("only a cluster accepts a move");
        placement.move_role(role, to, &ready)?;
        drop(state);
        self.on_change_begun();
        Ok(())
    }

    pub(super) fn on_change_begun(&self) {
        self.state().settle();
        self.wake_nodes();
        self.wake();
    }

    /// Gives a node its part of the pending change, and records what it sees. Returns whether it has work.
    pub(super) fn steer(&self, broker: usize, node: &mut Node) -> bool {
        let mut guard = self.state();
        let state = &mut *guard;
        let Some(placement) = &mut state.placement else { return false };
        let mut has_work = false;
        if !placement.is_settled() {
            // The lock keeps these brokers from starting.
            let brokers = state.brokers.iter().enumerate();
            for (dead, _) in brokers.filter(|(_, it)| it.stage == BrokerStage::Down) {
                has_work |= node.seal_dead_broker(node_id(dead));
            }
            has_work |= placement.begin_moves(broker, |it, to| node.hand_over(it, node_id(to)));
        }
        let view = node.view();
        let picture = view.settled_leaders().map(|leaders| ClusterPicture {
            members: view.members().iter().map(|it| broker_of(it.id)).collect(),
            leaders: leaders.into_iter().map(|(it, leader)| (it, broker_of(leader))).collect(),
        });
        if placement.on_picture(broker, picture) {
            let was_restarting = placement.is_restarting();
            state.settle();
            drop(guard);
            if was_restarting {
                self.wake_nodes();
            }
            self.wake();
        }
        has_work
    }
}
