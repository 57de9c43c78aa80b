//! Changes settings, partition counts and `transaction.version` under load, and leaves them changed.

use kacrab_protocol::generated as k;
use verdict_core::metadata::topic_config;
use verdict_core::wire::{Request, Response};

use super::{Draws, Exchange, Model, ModelResult, Operator, UNKNOWN_TOPIC, code, outcome_of};
use crate::env::Env;
use crate::env::configs::catalog::{
    CHANGING_GROUP, DAY, DRAIN, Effect, KEEPS_FORMAT, LEADER_RACK, MODEL_TOPICS, SETTINGS, Setting,
};
use crate::env::configs::{Override, Resource};
use crate::history::{OpOutcome, PartitionNumber};
use crate::requests::{DOWNGRADE, TOPIC, UPGRADE, text, update_level};
use crate::workloads::Client;
use crate::workloads::share::model::ShareModel;
use crate::workloads::spec::{Keys, Setup, Spec};

/// Static values that would break the workload. The first request overrides them, so that any code
/// that still uses a value from startup fails.
pub(crate) const OVERRIDDEN: [OverriddenSetting; 2] = [
    OverriddenSetting { name: "producer.id.expiration.ms", initial: "1", dynamic: DAY },
    OverriddenSetting {
        name: "transaction.partition.verification.enable",
        initial: "false",
        dynamic: "true",
    },
];

pub(crate) struct OverriddenSetting {
    pub(crate) name: &'static str,
    pub(crate) initial: &'static str,
    dynamic: &'static str,
}

const POLICY: &str = "cleanup.policy";
const POLICIES: [&str; 5] = ["", "delete", "compact", "compact,delete", "delete,compact"];
/// The list operations of IncrementalAlterConfigs.
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// What the other clients of a world can tolerate.
#[derive(Clone, Debug)]
pub(crate) struct AllowedChanges {
    pub(crate) effects: Vec<Effect>,
    pub(crate) changes_level: bool,
    pub(crate) first_parts: PartitionNumber,
    pub(crate) last_parts: PartitionNumber,
}

/// One resource of a request.
#[derive(Clone, Debug)]
struct Change {
    resource: Resource,
    values: Vec<(&'static str, Override)>,
    /// Whether an invalid value makes the broker reject all values of this resource.
    is_invalid: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Reconfiguration {
    pub(crate) allowed: AllowedChanges,
    /// The confirmed partition count of the main topic.
    parts: PartitionNumber,
    /// A change that is repeated until it succeeds.
    required: Option<Change>,
    in_flight: Vec<Change>,
    validates_only: bool,
    /// Whether the request in flight is an APPEND or a SUBTRACT.
    edits_list: bool,
}

impl Reconfiguration {
    pub(crate) fn new(allowed: AllowedChanges) -> Self {
        let parts = allowed.first_parts;
        let mut workload = Self {
            allowed,
            parts,
            required: None,
            in_flight: Vec::new(),
            validates_only: false,
            edits_list: false,
        };
        workload
            .require(Resource::Cluster, &OVERRIDDEN.map(|setting| (setting.name, setting.dynamic)));
        workload
    }

    pub(crate) fn require(&mut self, resource: Resource, values: &[(&'static str, &'static str)]) {
        let values = values.iter().map(|&(name, value)| (name, Some(value))).collect();
        self.required = Some(Change { resource, values, is_invalid: false });
    }

    pub(crate) const fn has_required_change(&self) -> bool {
        self.required.is_some()
    }

    fn settings_of(&self, resource: Resource) -> Vec<&'static Setting> {
        let applies = |setting: &&Setting| match (resource, setting.effect) {
            (_, effect) if !self.allowed.effects.contains(&effect) => false,
            (Resource::Broker(_), Effect::Placement) => setting.name == DRAIN,
            (_, Effect::Placement) => resource == Resource::Topic(TOPIC) && setting.name != DRAIN,
            (Resource::Topic(TOPIC), effect) => {
                matches!(effect, Effect::Retention | Effect::Compaction | Effect::Segments)
            }
            (Resource::Topic(_), effect) => effect == Effect::Batches,
            (Resource::Group, effect) => effect == Effect::Delivery,
            // The check after the final read lowers the cluster's value.
            (Resource::Broker(_), _) if setting.name == OVERRIDDEN[0].name => false,
            (Resource::Broker(_) | Resource::Cluster, effect) => effect != Effect::Delivery,
        };
        SETTINGS.iter().filter(applies).collect()
    }

    fn draw_change(&self, draws: &mut Draws<'_>, resource: Resource) -> Change {
        let is_broker = matches!(resource, Resource::Broker(_) | Resource::Cluster);
        let mut settings = draws.some(self.settings_of(resource));
        settings.truncate(4);
        let mut values = Vec::new();
        for setting in settings {
            let synonym = topic_config(setting.name).and_then(|config| config.broker_synonym);
            let name = synonym.filter(|_| is_broker).unwrap_or(setting.name);
            let options = match name {
                // The default also limits the batches of the workload and of the coordinators.
                "message.max.bytes" => &setting.values[..2],
                // As in Kafka, only a topic accepts 0.
                "log.retention.ms" => &setting.values[..setting.values.len() - 1],
                _ => setting.values,
            };
            let is_deleted = name != OVERRIDDEN[0].name && draws.one_in(4);
            values.push((name, if is_deleted { None } else { Some(draws.pick(options)) }));
        }
        let mut is_invalid = draws.one_in(8);
        if is_invalid {
            let at = draws.below(values.len());
            values[at].1 = Some("invalid");
            is_invalid = values[at].0 != LEADER_RACK;
        }
        Change { resource, values, is_invalid }
    }

    /// Adds a cleanup policy to the main topic or removes one, if its current list is known.
    fn edit_policy(&mut self, draws: &mut Draws<'_>) -> Option<Request> {
        let resource = Resource::Topic(TOPIC);
        let operation = draws.pick(&[APPEND, SUBTRACT]);
        let word = draws.pick(&["compact", "delete"]);
        let register = draws.env.config_model().register(resource, POLICY);
        let [&current] = register.values().collect::<Vec<_>>()[..] else { return None };
        // As in Kafka, the list starts from the built-in default, not from the broker's.
        let mut words: Vec<_> = current.unwrap_or("delete").split_terminator(',').collect();
        if operation == SUBTRACT {
            words.retain(|other| *other != word);
        } else if !words.contains(&word) {
            words.push(word);
        }
        let result = POLICIES.into_iter().find(|policy| *policy == words.join(","));
        // A request without a response may be applied to a later list.
        POLICIES.into_iter().for_each(|any| register.begin_write(Some(any)));
        self.edits_list = true;
        self.begin(
            draws.env,
            vec![Change { resource, values: vec![(POLICY, result)], is_invalid: false }],
        );
        let mut request = self.incremental_request();
        if let Request::IncrementalAlterConfigs(data) = &mut request {
            data.resources[0].configs[0].config_operation = operation;
            data.resources[0].configs[0].value = Some(text(word));
        }
        Some(request)
    }

    /// Builds an AlterConfigs request, which deletes the overrides that it does not list.
    fn replace_main_topic(&mut self, draws: &mut Draws<'_>) -> Request {
        use k::alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let mut change = self.draw_change(draws, Resource::Topic(TOPIC));
        let listed = change.values.iter().filter_map(|&(name, value)| Some((name, value?)));
        let configs = listed.chain(KEEPS_FORMAT).map(|(name, value)| AlterableConfig {
            name: text(name),
            value: Some(text(value)),
            ..Default::default()
        });
        let (resource_type, resource_name) = wire_name(change.resource);
        let resource = AlterConfigsResource {
            resource_type,
            resource_name,
            configs: configs.collect(),
            ..Default::default()
        };
        for setting in self.settings_of(change.resource) {
            if change.values.iter().all(|(name, _)| *name != setting.name) {
                change.values.push((setting.name, None));
            }
        }
        self.begin(draws.env, vec![change]);
        Request::AlterConfigs(k::AlterConfigsRequestData {
            resources: vec![resource],
            validate_only: self.validates_only,
            ..Default::default()
        })
    }

    fn begin(&mut self, env: &mut Env, changes: Vec<Change>) {
        for change in changes.iter().filter(|change| !change.is_invalid && !self.validates_only) {
            for &(name, value) in &change.values {
                env.config_model().register(change.resource, name).begin_write(value);
            }
        }
        self.in_flight = changes;
    }

    fn incremental_request(&self) -> Request {
        use k::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let resources = self.in_flight.iter().map(|change| {
            let configs = change.values.iter().map(|&(name, value)| AlterableConfig {
                name: text(name),
                config_operation: i8::from(value.is_none()),
                value: value.map(text),
                ..Default::default()
            });
            let (resource_type, resource_name) = wire_name(change.resource);
            AlterConfigsResource {
                resource_type,
                resource_name,
                configs: configs.collect(),
                ..Default::default()
            }
        });
        Request::IncrementalAlterConfigs(k::IncrementalAlterConfigsRequestData {
            resources: resources.collect(),
            validate_only: self.validates_only,
            ..Default::default()
        })
    }
}

fn allowed_codes(env: &mut Env, change: &Change, asked_us: u64) -> Vec<i16> {
    let mut allowed = if change.is_invalid {
        vec![code::INVALID_CONFIG, code::INVALID_REQUEST]
    } else {
        vec![code::NONE]
    };
    match change.resource {
        Resource::Topic(name)
            if env.config_model().since(asked_us).any(|configs| configs.log(name).is_none()) =>
        {
            allowed.push(code::UNKNOWN_TOPIC_OR_PARTITION);
        }
        // The request may have gone to another broker, because its own has failed.
        Resource::Broker(index)
            if env.cluster.as_ref().is_some_and(|cluster| cluster.failed_broker == Some(index)) =>
        {
            allowed.push(code::INVALID_REQUEST);
        }
        _ => {}
    }
    allowed
}

/// Returns Kafka's resource type and the resource's name.
fn wire_name(resource: Resource) -> (i8, kacrab_protocol::KafkaString) {
    match resource {
        Resource::Topic(name) => (2, text(name)),
        Resource::Broker(index) => (4, text(&(index + 1).to_string())),
        Resource::Cluster => (4, text("")),
        Resource::Group => (32, text(CHANGING_GROUP)),
    }
}

fn create_partitions(draws: &mut Draws<'_>, count: i32) -> Request {
    let names = draws.pick(&[&[TOPIC][..], &[UNKNOWN_TOPIC, TOPIC], &[TOPIC, UNKNOWN_TOPIC]]);
    super::topics::create_partitions(names.iter().map(|name| (*name, count)))
}

/// The kinds of setting that every operator changes. Each resource needs at least one.
const USUAL_EFFECTS: [Effect; 3] = [Effect::Segments, Effect::Batches, Effect::Broker];

/// The operations of an operator, which are the further kinds of setting that it changes.
const EFFECTS: [(&str, Effect); 5] = [
    ("retention", Effect::Retention),
    ("compaction", Effect::Compaction),
    ("verification", Effect::Verification),
    ("delivery", Effect::Delivery),
    ("placement", Effect::Placement),
];

impl Operator {
    pub(crate) fn parse(setup: Setup, spec: &mut dyn Spec) -> Client {
        let further = spec.ops("kind of setting", &EFFECTS.map(|(name, _)| name));
        let added = spec.number("added_partitions", 0..=setup.parts - 1).unwrap_or(0);
        let allowed = AllowedChanges {
            effects: USUAL_EFFECTS
                .into_iter()
                .chain(further.into_iter().map(|at| EFFECTS[at].1))
                .collect(),
            changes_level: spec.flag("changes_level"),
            first_parts: setup.parts - added,
            last_parts: setup.parts,
        };
        Client::new(Self::new(setup.id, Reconfiguration::new(allowed)))
    }
}

impl Model for Reconfiguration {
    const PAUSE_MS: u64 = 400;
    const DESCRIPTION: &'static str = "an operator who changes settings";
    const NEEDS_DURABILITY: bool = true;

    fn describe(&self) -> Keys {
        let allowed = &self.allowed;
        let added = allowed.last_parts - allowed.first_parts;
        let settings = Keys::default().flag("changes_level", allowed.changes_level).number(
            "added_partitions",
            added,
            0,
        );
        let effects = EFFECTS.iter().filter(|(_, effect)| allowed.effects.contains(effect));
        Keys::of_kind("operator")
            .table("settings", settings)
            .list("ops", effects.map(|(name, _)| *name))
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        let mut properties = Vec::new();
        if self.allowed.effects.contains(&Effect::Compaction) {
            properties.extend(super::FREQUENT_COMPACTION);
        }
        if self.allowed.effects.contains(&Effect::Delivery) {
            properties.extend(crate::workloads::share::PROPERTIES);
        }
        properties
    }

    fn next(&mut self, draws: &mut Draws<'_>) -> (i16, Request) {
        self.validates_only = false;
        self.edits_list = false;
        if let Some(change) = self.required.clone() {
            self.begin(draws.env, vec![change]);
            return (1, self.incremental_request());
        }
        // A share group treats the partitions that are added after its start differently.
        let awaits_group = self.allowed.effects.contains(&Effect::Delivery)
            && ShareModel::of(&mut draws.env.models).first_fetch_us.is_none();
        if self.has_required_work() && draws.below(if awaits_group { 24 } else { 4 }) == 0 {
            let fewer = draws.below((self.allowed.last_parts - self.parts).into()) as i32;
            return (3, create_partitions(draws, i32::from(self.allowed.last_parts) - fewer));
        }
        if self.allowed.changes_level && draws.one_in(5) {
            let level = draws.pick(&[2, 1, 0]);
            draws.env.note_level(level);
            return (2, update_level(level, draws.pick(&[UPGRADE, DOWNGRADE])));
        }
        if self.allowed.effects.contains(&Effect::Compaction)
            && draws.one_in(8)
            && let Some(request) = self.edit_policy(draws)
        {
            return (1, request);
        }
        self.validates_only = draws.one_in(10);
        if draws.one_in(10) {
            return (2, self.replace_main_topic(draws));
        }
        let broker =
            draws.env.cluster.as_ref().map_or(0, |cluster| cluster.any_broker(draws.client));
        let mut resources =
            vec![Resource::Topic(TOPIC), Resource::Cluster, Resource::Broker(broker)];
        resources.extend(MODEL_TOPICS.map(Resource::Topic));
        if self.allowed.effects.contains(&Effect::Delivery) {
            resources.push(Resource::Group);
        }
        let mut resources = draws.some(resources);
        resources.truncate(1 + draws.below(4));
        let changes =
            resources.into_iter().map(|resource| self.draw_change(draws, resource)).collect();
        self.begin(draws.env, changes);
        (1, self.incremental_request())
    }

    fn on_end(&mut self, env: &mut Env, exchange: Exchange<'_>) -> ModelResult {
        let changes = core::mem::take(&mut self.in_flight);
        let codes: Vec<i16> = match (exchange.request, exchange.response) {
            (_, Some(Response::IncrementalAlterConfigs(data))) => {
                data.responses.iter().map(|result| result.error_code).collect()
            }
            (_, Some(Response::AlterConfigs(data))) => {
                data.responses.iter().map(|result| result.error_code).collect()
            }
            (Request::CreatePartitions(request), Some(Response::CreatePartitions(response))) => {
                let result = response.results.iter().find(|result| result.name.as_str() == TOPIC);
                // An earlier attempt may have added them. Otherwise the final read will fail.
                if result.is_some_and(|result| {
                    [code::NONE, code::INVALID_PARTITIONS].contains(&result.error_code)
                }) {
                    self.parts = request.topics[0].count as PartitionNumber;
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        for (at, change) in changes.iter().enumerate() {
            let allowed = allowed_codes(env, change, exchange.asked_us);
            let outcome = outcome_of(change, codes.get(at).copied(), &allowed)?;
            if change.is_invalid || self.validates_only {
                continue;
            }
            for &(name, _) in &change.values {
                env.config_model().register(change.resource, name).end_write(outcome);
            }
            if self.edits_list && outcome != OpOutcome::Maybe {
                let register = env.config_model().register(change.resource, POLICY);
                POLICIES.iter().for_each(|_| register.end_write(OpOutcome::Failed));
            }
            if outcome == OpOutcome::Ok {
                self.required.take_if(|required| required.values == change.values);
            }
        }
        Ok(())
    }

    fn has_required_work(&self) -> bool {
        self.required.is_some() || self.parts < self.allowed.last_parts
    }

    fn precedes_topic(&self) -> bool {
        self.has_required_change()
    }
}
