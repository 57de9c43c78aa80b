//! Makes the clients of a world behave like real ones: they use default settings, and an operator
//! changes the configuration while they run. The choice 0 leaves a plan unchanged.

use super::WorldPlan;
use super::broker_profile::BrokerProfile;
use super::properties::PROTECTIONS;
use crate::env::client_library::ClientLibrary::{
    self, AioKafka, FranzGo, Java, KafkaGo, KafkaJs, Librdkafka, Sarama,
};
use crate::env::configs::ConfigModel;
use crate::env::configs::catalog::Effect;
use crate::faults::Fault;
use crate::faults::choices::{ChoiceSource, Choices, Label, owners};
use crate::history::{ClientId, PartitionNumber};
use crate::workloads::modelled::FREQUENT_COMPACTION;
use crate::workloads::modelled::reconfiguration::{AllowedChanges, OVERRIDDEN, Reconfiguration};
use crate::workloads::modelled::topics::TopicWorkload;
use crate::workloads::{
    AdminClient, Client, ConformanceClient, ModelTopics, Operator, Producer, ProducerKind,
    ShareConsumer, SimpleConsumer, share,
};

/// The share of the worlds that get the server's profile. Others draw all its parts by chance.
const SERVER_PERCENT: u32 = 45;
/// One in this many worlds with the protections has no fault but those in [`PLANNED`].
const WORLDS_PER_PLANNED: u32 = 24;
/// What an operator does to a healthy cluster, and the checks at the end of a run.
const PLANNED: [Fault; 5] =
    [Fault::Shutdown, Fault::Upgrade, Fault::MoveLeader, Fault::DaysPass, Fault::LeakCheck];

impl WorldPlan {
    /// `version` is the initial level of `transaction.version`.
    pub(super) fn with_real_clients(mut self, source: &mut ChoiceSource, version: i16) -> Self {
        let choices = &mut source.of(owners::REAL_CLIENTS);
        let checks_dead_letters = choices.below(Label::RestartConfig, 8) > 0;
        // Retries for two minutes would outlast the state of their producer.
        let uses_defaults = choices.below(Label::RestartConfig, 8) == 7 && !self.forgets_producers;
        for client in &mut self.clients {
            if let Some(consumer) = client.get_mut::<ShareConsumer>() {
                consumer.is_modelled = checks_dead_letters;
            } else if uses_defaults && let Some(producer) = client.get_mut::<Producer>() {
                producer.use_defaults();
                self.timeout_ms = Producer::DEFAULT_TIMEOUT_MS;
            } else if uses_defaults && let Some(reader) = client.get_mut::<SimpleConsumer>() {
                reader.use_defaults();
            }
        }
        if self.may_reconfigure() && choices.below(Label::RestartConfig, 2) == 1 {
            self.add_reconfiguration(choices, version);
        }
        self.with_protections(source).with_theme(source)
    }

    /// Gives the brokers the whole behaviour of the server, in place of the parts that were drawn.
    fn use_server_profile(&mut self) {
        self.properties.extend(BrokerProfile::Server.properties(self.brokers.bucket));
    }

    /// Turns the protections on in most worlds. Their producers then do what Apache Kafka would not
    /// survive.
    fn with_protections(mut self, source: &mut ChoiceSource) -> Self {
        let draw = source.of(owners::BROKER_PROFILE).below(Label::RestartConfig, 100);
        let is_server = draw >= 100 - SERVER_PERCENT;
        if is_server {
            self.use_server_profile();
        }
        let choices = &mut source.of(owners::PROTECTIONS);
        if choices.below(Label::RestartConfig, 4) == 0 && !is_server {
            return self;
        }
        self.set(&[(PROTECTIONS, "true")]);
        // The oracles take the time of sending for the age of a record.
        let may_be_old = self.forgets_producers
            && self.properties.iter().all(|property| property.0 != "log.retention.ms");
        for client in &mut self.clients {
            let Some(producer) = client.get_mut::<Producer>() else { continue };
            if producer.kind() == ProducerKind::Classic
                && choices.below(Label::RestartConfig, 2) == 1
            {
                producer.reuse_sequences();
            }
            if may_be_old && choices.below(Label::RestartConfig, 2) == 1 {
                producer.use_old_timestamps();
            }
        }
        self.with_libraries(source)
    }

    /// Gives half of the producers the habits of a real library. In a few worlds all have
    /// them, and the only faults are planned restarts and moves.
    fn with_libraries(mut self, source: &mut ChoiceSource) -> Self {
        let choices = &mut source.of(owners::LIBRARIES);
        let is_planned = choices.below(Label::RestartConfig, WORLDS_PER_PLANNED) == 1;
        for client in &mut self.clients {
            let Some(producer) = client.get_mut::<Producer>() else { continue };
            let libraries: &[ClientLibrary] = match producer.kind() {
                ProducerKind::Idempotent => &[Librdkafka],
                ProducerKind::V2 => &[Java, FranzGo],
                ProducerKind::Classic if producer.settings().reuses_sequences => {
                    &[Librdkafka, KafkaJs]
                }
                ProducerKind::Classic => &[Java, FranzGo, Sarama, KafkaJs, KafkaGo, AioKafka],
            };
            if is_planned || choices.below(Label::RestartConfig, 2) == 1 {
                producer.imitate(
                    libraries[choices.below(Label::RestartConfig, libraries.len() as u32) as usize],
                );
            }
        }
        if is_planned {
            self.remove_faults();
        }
        self
    }

    fn remove_faults(&mut self) {
        for &fault in Fault::ALL.iter().filter(|fault| !PLANNED.contains(fault)) {
            self.profile.set_rate(fault, 0);
        }
        if self.brokers.count > 1 {
            self.profile.set_rate(Fault::MoveLeader, Fault::MoveLeader.row().rate.most);
        }
        self.profile.pacing.transaction_crashes = 0;
        self.profile.pacing.new_path_crashes = 0;
        self.checkpoint_loss_with_gap = 0;
        self.replacement = None;
        // A burst of long transactional ids fills the usual journal, which is far below the server's minimum.
        self.properties.retain(|(key, _)| !(key.contains(".journal.") && key.ends_with(".bytes")));
        self.set(&[("sim.journal.bytes", "262144")]);
    }

    /// Returns whether anything can happen to a broker or a producer, other than planned restarts and moves.
    pub(in crate::world) fn has_faults(&self) -> bool {
        let pacing = self.profile.pacing;
        self.profile.enabled().any(|(fault, _)| !PLANNED.contains(&fault))
            || pacing.transaction_crashes > 0
            || pacing.new_path_crashes > 0
            || self.replacement.is_some()
    }

    /// Returns whether any broker has the protections at any time.
    pub(crate) fn has_protections(&self) -> bool {
        let is_on = |value: &str| value.trim().eq_ignore_ascii_case("true");
        self.properties.iter().any(|(key, value)| key.ends_with(PROTECTIONS) && is_on(value))
    }

    /// The other checks rely on the static settings, and a power loss would undo a confirmed change.
    fn may_reconfigure(&self) -> bool {
        let has_checks = self.clients.iter().any(|client| {
            client.get::<ConformanceClient>().is_some_and(ConformanceClient::uses_broker)
        });
        !has_checks
            && !self.loses_power
            && !self.forgets_producers
            && self.profile.rate_of(Fault::DaysPass) == 0
    }

    fn add_reconfiguration(&mut self, choices: &mut impl Choices, version: i16) {
        let mut effects = vec![Effect::Segments, Effect::Batches, Effect::Broker];
        // The output of group members is compared with their input at the end.
        if !self.pipeline {
            effects.push(Effect::Retention);
        }
        if self.compacts.is_some() || choices.below(Label::RestartConfig, 2) == 1 {
            effects.push(Effect::Compaction);
            self.set(&FREQUENT_COMPACTION);
        }
        // Without verification, a late classic batch starts a hanging transaction.
        let is_classic = |client: &Client| {
            client
                .get::<Producer>()
                .is_some_and(|producer| producer.kind() == ProducerKind::Classic)
        };
        if !self.pipeline && !self.clients.iter().any(is_classic) {
            effects.push(Effect::Verification);
        }
        if choices.below(Label::RestartConfig, 3) == 2 {
            effects.push(Effect::Delivery);
            self.set(&share::PROPERTIES);
            let consumer = ShareConsumer::with_changing_settings(self.next_client(), self.parts);
            self.clients.push(Client::new(consumer));
        }
        if self.brokers.bucket && self.brokers.count > 1 {
            effects.push(Effect::Placement);
        }
        let mut first_parts = self.parts;
        if choices.below(Label::RestartConfig, 2) == 1 {
            first_parts -=
                choices.below(Label::RestartConfig, self.parts.into()) as PartitionNumber;
        }
        // An import or a restore starts a broker with a pause, which the operator later ends with 0.
        if choices.below(Label::RestartConfig, 4) == 3 {
            self.set(&[
                ("verdict.retention.pause.ms", "1500"),
                ("later.verdict.retention.pause.ms", "0"),
            ]);
        }
        // Below level 2, the clients that must make progress work at every level.
        let allowed = AllowedChanges {
            effects,
            changes_level: version < 2,
            first_parts,
            last_parts: self.parts,
        };
        self.clients
            .push(Client::new(Operator::new(self.next_client(), Reconfiguration::new(allowed))));
        self.clients
            .push(Client::new(ModelTopics::new(self.next_client(), TopicWorkload::default())));
    }

    fn next_client(&self) -> ClientId {
        self.clients.len() as ClientId + 1
    }

    pub(super) fn set(&mut self, properties: &[(&str, &str)]) {
        self.properties
            .extend(properties.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
    }

    /// Returns the client of the model topics.
    pub(crate) fn model_client(&self) -> Option<ClientId> {
        self.clients.iter().position(Client::is::<ModelTopics>).map(|at| at as ClientId + 1)
    }

    /// Returns the model of the settings if a client needs it, and adds the static values that the
    /// operator overrides. Shrinking may have removed any of these clients.
    pub(in crate::world) fn prepare_reconfiguration(&mut self) -> Option<ConfigModel> {
        let Some(operator) = self.clients.iter().find_map(Client::get::<Operator>) else {
            let has_group = self.clients.iter().any(|client| {
                client.get::<ShareConsumer>().is_some_and(|consumer| !consumer.is_in_history())
            });
            let added =
                self.clients.iter().filter_map(Client::get).map(AdminClient::partitions_to_add);
            let added = added.max().unwrap_or(0);
            return (has_group || added > 0 || self.model_client().is_some())
                .then(|| ConfigModel::new(self.parts - added, false));
        };
        let allowed = &operator.model.allowed;
        let model =
            ConfigModel::new(allowed.first_parts, allowed.effects.contains(&Effect::Compaction));
        self.set(&OVERRIDDEN.map(|setting| (setting.name, setting.initial)));
        self.set(&[("producer.id.expiration.check.interval.ms", "900")]);
        Some(model)
    }
}
