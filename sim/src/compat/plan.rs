//! The released plan, which converts to the simulator's own.

use super::clients::{Client, ClientOp};
use super::scripted_faults::ScriptedFaults;
use crate::faults::FaultProfile;
use crate::faults::choices::{ChoiceLog, ChoiceSource};
use crate::history::{ClientId, PartitionNumber};
use crate::trace::Trace;
use crate::world::run::{plan_hash, recorded_plan};
use crate::world::{BrokerPlan, PlanRemovals, World, WorldOverrides, WorldPlan};

/// The parameters of a world that are fixed before it starts.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The broker properties, with Kafka's names.
    pub properties: Vec<(String, String)>,
    /// The number of partitions of the topic.
    pub parts: PartitionNumber,
    /// The number of groups that commit offsets.
    pub groups: u16,
    /// The clients, starting with client 1. Client 0 is the auditor, which is not in this list.
    pub clients: Vec<Client>,
    /// The fault rates.
    pub profile: FaultProfile,
    /// The latest time at which faults stop, in microseconds.
    pub work_us: u64,
    /// The multiplier for the idle time of background clients; 1 in a large world.
    pub leisure: u64,
    /// The multiplier for the fault rates in `profile` during the work phase.
    pub intensity: u32,
    /// Whether producer state expires within the run.
    pub forgets_producers: bool,
    /// Whether producer epochs are advanced to near exhaustion at the first clean shutdown.
    pub ages_epochs: bool,
    /// The probability, out of 10,000, that the checkpoint is lost when a crash leaves a hole in a
    /// log. It is 0 in large worlds, where holes are frequent.
    pub holes_rot: u32,
    /// `Some` if the clients' topic is compacted. The value is whether tombstones expire within the
    /// run.
    pub compacts: Option<bool>,
    /// Whether the last group has members that run a consume-transform-produce loop.
    pub pipeline: bool,
    /// Whether `__consumer_offsets` is created on demand, by the first client that needs it.
    pub late_groups: bool,
    /// The transaction timeout, in ms.
    pub timeout_ms: i32,
    /// `group.max.size` from the second incarnation of a node on, as if an operator had changed it.
    pub later_group_size: Option<i32>,
    /// Whether power loss is injected with `durability=os`.
    pub loses_power: bool,
    /// Whether the data directory contains a directory that the broker does not own.
    pub has_bystander: bool,
    /// Whether the disk acknowledges syncs without performing them. This is the canary, which the
    /// oracles must detect.
    pub lying_disk: bool,
    /// The brokers.
    pub brokers: BrokerPlan,
}

impl Plan {
    fn of(mut plan: WorldPlan) -> Self {
        plan.properties.extend(plan.replacement_property());
        Self {
            clients: plan.clients.into_iter().map(Client::of).collect(),
            properties: plan.properties,
            parts: plan.parts,
            groups: plan.groups,
            profile: plan.profile,
            work_us: plan.work_us,
            leisure: plan.idle_factor,
            intensity: plan.intensity,
            forgets_producers: plan.forgets_producers,
            ages_epochs: plan.ages_epochs,
            holes_rot: plan.checkpoint_loss_with_gap,
            compacts: plan.compacts,
            pipeline: plan.pipeline,
            late_groups: plan.late_groups,
            timeout_ms: plan.timeout_ms,
            later_group_size: plan.later_group_size,
            loses_power: plan.loses_power,
            has_bystander: plan.has_unknown_dir,
            lying_disk: plan.lying_disk,
            brokers: plan.brokers,
        }
    }

    fn into_own(self) -> WorldPlan {
        WorldPlan {
            clients: self.clients.iter().map(|client| client.workload().clone_client()).collect(),
            properties: self.properties,
            parts: self.parts,
            groups: self.groups,
            profile: self.profile,
            work_us: self.work_us,
            idle_factor: self.leisure,
            intensity: self.intensity,
            forgets_producers: self.forgets_producers,
            ages_epochs: self.ages_epochs,
            checkpoint_loss_with_gap: self.holes_rot,
            compacts: self.compacts,
            pipeline: self.pipeline,
            late_groups: self.late_groups,
            timeout_ms: self.timeout_ms,
            later_group_size: self.later_group_size,
            loses_power: self.loses_power,
            has_unknown_dir: self.has_bystander,
            lying_disk: self.lying_disk,
            brokers: self.brokers,
            ..WorldPlan::empty()
        }
    }

    /// Returns a plan with one broker, no clients and no faults.
    #[must_use]
    pub fn dull() -> Self {
        Self::of(WorldPlan::empty())
    }

    /// Generates a standard world. Parameters that are set in `overrides` are not chosen at random.
    #[must_use]
    pub fn draw(choices: &mut ChoiceSource, overrides: WorldOverrides) -> Self {
        Self::of(WorldPlan::draw(choices, overrides))
    }

    /// Applies the removals to this plan.
    #[must_use]
    pub fn without(self, removals: &PlanRemovals) -> Self {
        Self::of(self.into_own().without(removals))
    }

    /// Returns the steps of each producer.
    pub fn steps(&self) -> impl Iterator<Item = (ClientId, Vec<&ClientOp>)> {
        (1..).zip(&self.clients).filter_map(|(id, client)| match client {
            Client::Producer(producer) => Some((id, producer.ops().collect())),
            _ => None,
        })
    }

    /// Returns the number of producer steps, and of other clients that do more than read.
    #[must_use]
    pub fn size(&self) -> usize {
        self.clients.iter().map(|client| client.workload().size()).sum()
    }

    /// Removes the scripted checks at the end of the world.
    #[doc(hidden)]
    pub fn remove_checks(&mut self) {
        let checks = self.clients.iter_mut().filter(|client| matches!(client, Client::Examiner(_)));
        checks.for_each(|client| *client = Client::Gone);
    }
}

impl World {
    /// Creates a world from a plan.
    ///
    /// # Errors
    ///
    /// Returns an error if the core rejects one of the plan's properties.
    pub fn new(
        plan: Plan,
        choices: ChoiceSource,
        trace: Trace,
        scripted_faults: ScriptedFaults,
    ) -> Result<Self, String> {
        let mut plan = plan.into_own();
        plan.read_replacement_property()?;
        Self::of_plan(plan, choices, trace, scripted_faults.into_own())
    }
}

/// Returns the plan that a choice log generates, with the given parts removed.
#[must_use]
pub fn plan_of(recording: &ChoiceLog, cuts: &PlanRemovals) -> Plan {
    Plan::of(recorded_plan(recording, cuts))
}

/// Returns a hash of a plan's configuration, clients and fault rates.
#[must_use]
pub fn config_hash(plan: &Plan) -> u64 {
    let mut plan = plan.clone().into_own();
    // An invalid property stays, and is hashed like any other.
    let _ = plan.read_replacement_property();
    plan_hash(&plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_plan_of_a_seed_keeps_its_whole_world() {
        for seed in 0..200 {
            let own = WorldPlan::draw(&mut ChoiceSource::seeded(seed), WorldOverrides::default());
            assert_eq!(config_hash(&Plan::of(own.clone())), plan_hash(&own), "seed {seed}");
        }
    }
}
