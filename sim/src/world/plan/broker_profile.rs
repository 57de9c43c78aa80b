//! The two behaviours that a simulated broker can have as a whole: that of `verdict serve`, and that
//! of Apache Kafka. A profile selects code paths, and leaves sizes and intervals alone.

use serde::Deserialize;
use verdict_core::config::{BrokerConfig, Durability};

use super::properties::{HELD_REQUESTS, PROTECTIONS, SHARED_SYNCS};
use super::{WorldPlan, broker_config};

/// The behaviour of the simulated brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum BrokerProfile {
    /// The behaviour of `verdict serve` with its defaults.
    Server,
    /// The behaviour of Apache Kafka: separate syncs, no held requests and no protections.
    Kafka,
}

impl BrokerProfile {
    /// The properties that every profile decides.
    pub(crate) const PROPERTIES: [&str; 3] = [HELD_REQUESTS, SHARED_SYNCS, PROTECTIONS];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Kafka => "kafka",
        }
    }

    fn config(self) -> BrokerConfig {
        match self {
            Self::Server => BrokerConfig::default().with_server_defaults(),
            Self::Kafka => BrokerConfig::default(),
        }
    }

    pub(crate) fn properties(self, has_bucket: bool) -> Vec<(String, String)> {
        let config = self.config();
        let mut properties = vec![
            (HELD_REQUESTS, u8::from(config.holds_txn_requests).to_string()),
            (SHARED_SYNCS, u8::from(config.shares_txn_syncs).to_string()),
            (PROTECTIONS, config.verdict_protections_enable.unwrap_or(false).to_string()),
        ];
        if self == Self::Server && has_bucket {
            let durability = match BrokerConfig::CACHE_DURABILITY {
                Durability::Os => "os",
                Durability::Fsync => "fsync",
            };
            properties.push(("verdict.durability", durability.to_owned()));
        }
        properties.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Selects this profile in the table of a valid scenario, whatever it says.
    pub(crate) fn select_in(self, file: &mut toml::Table) {
        let cluster = file.entry("cluster").or_insert_with(|| toml::Table::new().into());
        let cluster = cluster.as_table_mut().expect("the file has been parsed as a scenario");
        cluster.remove("low_latency");
        cluster.insert("broker".to_owned(), self.name().into());
        if let Some(toml::Value::Table(properties)) = cluster.get_mut("properties") {
            properties.retain(|key, _| !Self::PROPERTIES.contains(&key));
        }
    }
}

impl WorldPlan {
    /// Returns the parts of the server's behaviour that the brokers lack at their first start.
    fn missing_server_behavior(&self, pipelines_requests: bool) -> Vec<&'static str> {
        let config = broker_config(&self.properties).unwrap_or_default();
        let server = BrokerProfile::Server.config();
        let has_bucket = self.brokers.bucket;
        let is_standalone = !has_bucket && self.brokers.count <= 1;
        let differences = [
            (config.verdict_protections_enable != server.verdict_protections_enable, "protections"),
            (config.holds_txn_requests != server.holds_txn_requests, "held requests"),
            (is_standalone && config.shares_txn_syncs != server.shares_txn_syncs, "shared syncs"),
            (!pipelines_requests, "pipelining"),
            (
                has_bucket && config.verdict_durability != BrokerConfig::CACHE_DURABILITY,
                "an unsynced cache",
            ),
        ];
        differences.into_iter().filter(|row| row.0).map(|row| row.1).collect()
    }

    /// Names the profile of the brokers, or says how they differ from the server.
    pub(crate) fn describe_brokers(&self, pipelines_requests: bool) -> String {
        let config = broker_config(&self.properties).unwrap_or_default();
        if !(config.holds_txn_requests || config.shares_txn_syncs || self.has_protections()) {
            return BrokerProfile::Kafka.name().to_owned();
        }
        match self.missing_server_behavior(pipelines_requests).as_slice() {
            [] => BrokerProfile::Server.name().to_owned(),
            [only] => format!("server without {only}"),
            [first @ .., last] => format!("server without {} or {last}", first.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::choices::ChoiceSource;
    use crate::world::{World, WorldOverrides};

    /// A new default of the server fails this test until the profile has it.
    #[test]
    fn server_profile_yields_the_configuration_of_the_server() {
        let mut simulated = broker_config(&BrokerProfile::Server.properties(false)).unwrap();
        // Every simulated broker offloads, and `given` only records which properties were set.
        simulated.offloads_recompression = true;
        simulated.given.clear();
        let served = BrokerConfig::default().with_server_defaults();
        assert_eq!(format!("{simulated:#?}"), format!("{served:#?}"));
    }

    #[test]
    fn at_least_half_of_the_worlds_have_the_behaviour_of_the_server() {
        for bucket in [None, Some(true)] {
            let is_server = |seed: &u64| {
                let mut choices = ChoiceSource::seeded(*seed);
                let given = WorldOverrides { bucket, ..WorldOverrides::default() };
                let plan = WorldPlan::draw(&mut choices, given);
                let trace = crate::trace::Trace::quiet();
                let world = World::new(plan.clone(), choices, trace, Default::default());
                let features = world.unwrap().choose_driver_features();
                plan.missing_server_behavior(features.pipelines_requests).is_empty()
            };
            let count = (0..1_000).filter(is_server).count();
            assert!(count >= 500, "{count} with bucket = {bucket:?}");
        }
    }
}
