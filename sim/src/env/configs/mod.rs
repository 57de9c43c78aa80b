//! A model of the settings that change during a run.
//!
//! Brokers learn of a change at different times, so it is checked in two steps. Each node must
//! describe what the admin client has set (O28). The other checks then require the behaviour that
//! some node described at the time.

pub(crate) mod catalog;
mod compaction;
pub(crate) mod described;

use verdict_collections::ChunkMap;
use verdict_core::config::BrokerConfig;
use verdict_core::metadata::topic_config;
use verdict_core::node::NodeView;

use self::catalog::{Effect, KEEPS_FORMAT, KEEPS_RECORDS, MODEL_TOPICS, SETTINGS};
use self::described::{Description, NodeSettings, is_dynamic};
use super::Env;
use super::cluster::BrokerIncarnation;
use super::register::Register;
use super::settings::RetentionLimits;
use crate::history::{OpOutcome, PartitionNumber};
use crate::oracles::HarnessCheck;
use crate::requests::TOPIC;

/// Something that has dynamic settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    Topic(&'static str),
    /// The share group whose settings change.
    Group,
    /// The broker with this index.
    Broker(usize),
    /// The defaults of all brokers.
    Cluster,
}

/// A dynamic value, or `None` if there is no override.
pub(crate) type Override = Option<&'static str>;

/// A time during which one process described the same settings.
#[derive(Clone, Debug)]
struct Period {
    process: BrokerIncarnation,
    metadata_end: i64,
    was_ready: bool,
    until_us: u64,
    settings: NodeSettings,
}

/// The model. A world whose settings do not change has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigModel {
    /// The number of partitions with which the main topic is created.
    pub(crate) first_parts: PartitionNumber,
    pub(crate) may_compact: bool,
    overrides: ChunkMap<(Resource, &'static str), Register<Override>>,
    current: Vec<Period>,
    /// Ordered by their end.
    past: Vec<Period>,
    /// The most by which any broker's wall clock has been ahead.
    pub(crate) ahead_ms: u64,
    noted_retention: Option<RetentionLimits>,
}

impl ConfigModel {
    pub(crate) fn new(first_parts: PartitionNumber, may_compact: bool) -> Self {
        let mut model = Self { first_parts, may_compact, ..Self::default() };
        let topics = MODEL_TOPICS.map(|topic| (topic, KEEPS_RECORDS));
        for (topic, configs) in topics.into_iter().chain([(TOPIC, KEEPS_FORMAT)]) {
            for (name, value) in configs {
                let register = model.register(Resource::Topic(topic), name);
                register.begin_write(Some(value));
                register.end_write(OpOutcome::Ok);
            }
        }
        model
    }

    pub(crate) fn register(
        &mut self,
        resource: Resource,
        name: &'static str,
    ) -> &mut Register<Override> {
        self.overrides.entry((resource, name)).or_default()
    }

    fn periods_since(&self, since_us: u64) -> impl Iterator<Item = &Period> + Clone {
        let first = self.past.partition_point(|period| period.until_us < since_us);
        self.past[first..].iter().chain(&self.current)
    }

    /// Returns the settings that any broker has had since this time.
    pub(crate) fn since(&self, since_us: u64) -> impl Iterator<Item = &NodeSettings> + Clone {
        self.periods_since(since_us).map(|period| &period.settings)
    }

    fn end_period(&mut self, process: BrokerIncarnation, until_us: u64) {
        if let Some(at) = self.current.iter().position(|period| period.process == process) {
            self.past.push(Period { until_us, ..self.current.remove(at) });
        }
    }

    /// Returns the values that a setting may have, given its sources in order of precedence.
    fn possible_values(&self, sources: &[(Resource, &'static str)]) -> Vec<Override> {
        let mut values = Vec::new();
        for register in sources.iter().filter_map(|source| self.overrides.get(source)) {
            values.extend(register.values().filter(|value| value.is_some()));
            if register.values().all(Option::is_some) {
                return values;
            }
        }
        values.push(None);
        values
    }

    /// Checks that a node has the values that were set. `initial` is its static configuration.
    pub(crate) fn check_values(
        &self,
        broker: usize,
        node: NodeView<'_>,
        initial: &BrokerConfig,
    ) -> Result<(), String> {
        self.check_descriptions(broker, &Description::all(node))?;
        self.check_broker(broker, node, initial)
    }

    fn check_descriptions(
        &self,
        broker: usize,
        all: &[(Resource, Description)],
    ) -> Result<(), String> {
        for (resource, description) in all {
            for config in description
                .0
                .iter()
                .filter(|config| SETTINGS.iter().any(|row| row.name == config.name))
            {
                let name = config.name;
                let synonym =
                    topic_config(name).and_then(|config| config.broker_synonym).unwrap_or(name);
                let sources = [
                    (*resource, name),
                    (Resource::Broker(broker), synonym),
                    (Resource::Cluster, synonym),
                ];
                let possible = self.possible_values(&sources);
                let actual = config.value.as_deref().filter(|_| is_dynamic(config));
                // A ratio is described with a decimal point.
                if !possible.contains(&actual.map(|text| text.trim_end_matches(".0"))) {
                    return Err(format!(
                        "b{broker} describes the dynamic value {actual:?} for {name} of {resource:?}, \
                         but the requests allow only {possible:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_broker(
        &self,
        broker: usize,
        node: NodeView<'_>,
        initial: &BrokerConfig,
    ) -> Result<(), String> {
        let own = SETTINGS
            .iter()
            .filter(|row| matches!(row.effect, Effect::Broker | Effect::Verification));
        for name in own.map(|setting| setting.name) {
            let possible = self
                .possible_values(&[(Resource::Broker(broker), name), (Resource::Cluster, name)]);
            let actual = node.config().get(name);
            let initial = initial.get(name);
            if !possible.iter().any(|value| value.or(initial.as_deref()) == actual.as_deref()) {
                return Err(format!(
                    "b{broker} uses {actual:?} for {name}, but the requests allow only {possible:?}"
                ));
            }
        }
        Ok(())
    }
}

/// A node whose settings are compared with the model.
#[derive(Clone, Copy)]
pub(crate) struct ObservedNode<'a> {
    pub(crate) process: BrokerIncarnation,
    pub(crate) view: NodeView<'a>,
    pub(crate) initial: &'a BrokerConfig,
    pub(crate) is_ready: bool,
}

impl Env {
    pub(crate) fn config_model(&mut self) -> &mut ConfigModel {
        self.configs.as_mut().expect("the settings of this world change")
    }

    /// Reads the settings of a node again if its metadata has changed.
    pub(crate) fn observe_settings(&mut self, node: ObservedNode<'_>) {
        let ObservedNode { process, view, initial, is_ready } = node;
        let is_standalone = !self.is_cluster();
        let Some(model) = &mut self.configs else { return };
        let metadata_end = view.metadata_end();
        let is_known = |period: &Period| {
            period.process == process
                && period.metadata_end == metadata_end
                && period.was_ready == is_ready
        };
        if (is_standalone && !is_ready) || model.current.iter().any(is_known) {
            return;
        }
        let descriptions = Description::all(view);
        let settings = NodeSettings::of(view, &descriptions);
        let mut result = if is_ready { settings.check_partitions(view) } else { Ok(()) };
        // A broker of a cluster may lag, so its values are checked after the final read.
        if is_standalone && result.is_ok() {
            result = model
                .check_descriptions(0, &descriptions)
                .and(model.check_broker(0, view, initial));
        }
        model.end_period(process, self.now_us);
        let until_us = u64::MAX;
        model.current.push(Period {
            process,
            metadata_end,
            was_ready: is_ready,
            until_us,
            settings,
        });
        self.judge(0, HarnessCheck::STATE, result);
        self.follow_retention();
    }

    /// Checks the partitions that a node has opened since its settings changed.
    pub(crate) fn check_partition_settings(
        &mut self,
        process: BrokerIncarnation,
        node: NodeView<'_>,
    ) {
        let mut periods = self.configs.iter().flat_map(|model| &model.current);
        if let Some(period) = periods.find(|period| period.process == process && period.was_ready) {
            self.judge(0, HarnessCheck::STATE, period.settings.check_partitions(node));
        }
    }

    /// Records that a process has stopped.
    pub(crate) fn end_settings(&mut self, process: BrokerIncarnation) {
        if let Some(model) = &mut self.configs {
            model.end_period(process, self.now_us);
        }
    }

    /// Replaces the retention in the history with the shortest one of the running brokers.
    pub(super) fn follow_retention(&mut self) {
        let model = self.config_model();
        let logs = model.current.iter().filter_map(|period| period.settings.log(TOPIC));
        let logs = logs.filter(|log| log.deleted);
        let ms = logs.clone().map(|log| log.retention_ms).filter(|ms| *ms >= 0).min();
        let bytes = logs.map(|log| log.retention_bytes).filter(|bytes| *bytes >= 0).min();
        let limits = RetentionLimits::new(ms.unwrap_or(-1), bytes.unwrap_or(-1), model.ahead_ms);
        if model.noted_retention.replace(limits) != Some(limits) {
            self.push_retention(RetentionLimits::default());
            self.push_retention(limits);
        }
    }
}
