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
    /// Returns each way in which the server differs from Kafka, and whether the brokers have it at their first start.
    fn server_behavior(&self, pipelines_requests: bool) -> Vec<(&'static str, bool)> {
        let config = broker_config(&self.properties).unwrap_or_default();
        let has_bucket = self.brokers.bucket;
        let mut all = vec![
            ("protections", self.has_protections()),
            ("held requests", config.holds_txn_requests),
        ];
        all.extend(
            (!has_bucket && self.brokers.count <= 1)
                .then_some(("shared syncs", config.shares_txn_syncs)),
        );
        all.push(("pipelining", pipelines_requests));
        let is_unsynced = config.verdict_durability == BrokerConfig::CACHE_DURABILITY;
        all.extend(has_bucket.then_some(("an unsynced cache", is_unsynced)));
        all
    }

    /// Names the profile of the brokers, or says how they differ from `kafka`.
    pub(crate) fn describe_brokers(&self, pipelines_requests: bool) -> String {
        let all = self.server_behavior(pipelines_requests);
        match *Vec::from_iter(all.iter().filter(|row| row.1).map(|row| row.0)) {
            ref found if found.len() == all.len() => BrokerProfile::Server.name().to_owned(),
            [] => BrokerProfile::Kafka.name().to_owned(),
            [only] => format!("kafka with {only}"),
            [ref first @ .., last] => format!("kafka with {} and {last}", first.join(", ")),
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
                plan.server_behavior(features.pipelines_requests).iter().all(|row| row.1)
            };
            let count = (0..1_000).filter(is_server).count();
            assert!(count >= 500, "{count} with bucket = {bucket:?}");
        }
    }
}
