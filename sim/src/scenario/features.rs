//! The optional parts of a generated world, which a scenario lists in `cluster.features`.

use verdict_core::config::Durability;

use super::format::{ScenarioFile, Text};
use super::source::{ParseError, ParseResult, resolve};
use crate::faults::Fault;
use crate::workloads::modelled::RETENTION_CHECKS;
use crate::workloads::{Client, ConformanceClient, Operator, Producer};
use crate::world::driver_features::DriverFeatures;
use crate::world::plan::DELAYS;
use crate::world::plan::properties::{DAYS_PASS, PRODUCER_EXPIRY};
use crate::world::{BrokerProfile, WorldPlan, broker_config};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    Backups,
    WireFormat,
    CombinedRequests,
    Pipelining,
    PowerLoss,
    IgnoredSyncs,
    UnknownDirectory,
    ProducerExpiry,
    DaysPass,
    LeakCheck,
    AgedEpochs,
    JavaDefaults,
    NoReaders,
}

pub(super) const FEATURES: [(&str, Feature); 13] = [
    ("backups", Feature::Backups),
    ("wire-format", Feature::WireFormat),
    ("combined-requests", Feature::CombinedRequests),
    ("pipelining", Feature::Pipelining),
    ("power-loss", Feature::PowerLoss),
    ("ignored-syncs", Feature::IgnoredSyncs),
    ("unknown-directory", Feature::UnknownDirectory),
    ("producer-expiry", Feature::ProducerExpiry),
    ("days-pass", Feature::DaysPass),
    ("leak-check", Feature::LeakCheck),
    ("aged-epochs", Feature::AgedEpochs),
    ("java-defaults", Feature::JavaDefaults),
    ("no-readers", Feature::NoReaders),
];

/// A set of features.
#[derive(Clone, Copy, Debug)]
pub(super) struct Features(u16);

impl Features {
    pub(super) fn parse(names: &[Text]) -> ParseResult<Self> {
        let mut bits = 0;
        for name in names {
            bits |= 1 << resolve("feature", name, FEATURES)? as u8;
        }
        Ok(Self(bits))
    }

    pub(super) const fn has(self, feature: Feature) -> bool {
        self.0 & (1 << feature as u8) != 0
    }

    /// Returns the broker properties that the features need.
    pub(super) fn properties(self) -> Vec<(&'static str, &'static str)> {
        let needs: [(Feature, &[(&str, &str)]); 5] = [
            (Feature::PowerLoss, &[("verdict.durability", "os")]),
            (Feature::ProducerExpiry, &PRODUCER_EXPIRY),
            (Feature::DaysPass, &DAYS_PASS),
            (Feature::DaysPass, &RETENTION_CHECKS),
            (Feature::LeakCheck, &RETENTION_CHECKS),
        ];
        needs.into_iter().filter(|need| self.has(need.0)).flat_map(|need| need.1).copied().collect()
    }

    pub(super) fn apply(self, plan: &mut WorldPlan) {
        plan.loses_power = self.has(Feature::PowerLoss);
        plan.lying_disk = self.has(Feature::IgnoredSyncs);
        plan.has_unknown_dir = self.has(Feature::UnknownDirectory);
        plan.forgets_producers = self.has(Feature::ProducerExpiry);
        plan.ages_epochs = self.has(Feature::AgedEpochs);
        plan.profile.set_rate(Fault::DaysPass, self.has(Feature::DaysPass).into());
        plan.profile.set_rate(Fault::LeakCheck, self.has(Feature::LeakCheck).into());
        if self.has(Feature::JavaDefaults) {
            plan.timeout_ms = plan.timeout_ms.max(Producer::DEFAULT_TIMEOUT_MS);
        }
    }

    pub(super) fn of_driver(self, file: &ScenarioFile) -> DriverFeatures {
        // In released files, `seed` also decides whether there are backups.
        let is_drawn = file.seed.is_some() && file.runs.is_none() && !self.has(Feature::Backups);
        DriverFeatures {
            encodes_messages: self.has(Feature::WireFormat),
            batches_requests: self.has(Feature::CombinedRequests),
            pipelines_requests: self.has(Feature::Pipelining)
                || file.cluster.broker == Some(BrokerProfile::Server),
            takes_backups: (!is_drawn).then_some(self.has(Feature::Backups)),
        }
    }
}

/// Rejects the combinations that the fault model excludes, because the oracles would blame a correct
/// broker for them, and those in which a feature would do nothing.
pub(super) fn check_combinations(file: &ScenarioFile, plan: &WorldPlan) -> ParseResult<()> {
    let features = Features::parse(&file.cluster.features)?;
    let has_fault = |faults: &[Fault]| faults.iter().any(|fault| plan.profile.rate_of(*fault) > 0);
    let has_client = |is_wanted: fn(&Client) -> bool| plan.clients.iter().any(is_wanted);
    let is_clustered = plan.brokers.bucket || plan.brokers.count > 1;
    let config = broker_config(&plan.properties).unwrap_or_default();
    let is_os = !is_clustered && config.verdict_durability == Durability::Os;
    let has_broker_checks = has_client(|client| {
        client.get::<ConformanceClient>().is_some_and(ConformanceClient::uses_broker)
    });
    let has_operator = has_client(Client::is::<Operator>);
    let needs_durability = has_client(|client| client.role().needs_durability);
    let edits_files = has_fault(&[Fault::LoseCheckpoints, Fault::NewerRecord])
        || plan.checkpoint_loss_with_gap > 0;
    let days_pass = features.has(Feature::DaysPass);
    let rules = [
        (plan.loses_power && !is_os, "power-loss needs a standalone broker with os durability"),
        (
            plan.loses_power && needs_durability,
            "power-loss excludes two-phase, share, streams, restricted, operator and conformance clients",
        ),
        (
            plan.loses_power && (plan.ages_epochs || features.has(Feature::Backups)),
            "power-loss excludes aged-epochs and backups",
        ),
        (
            (plan.loses_power || is_clustered) && edits_files,
            "lost checkpoints and newer records need a standalone broker without power-loss",
        ),
        (is_os && has_fault(&[Fault::Corrupt]), "corruption needs fsync durability"),
        (
            is_os && !plan.loses_power && has_fault(&[Fault::SyncFails]),
            "with os durability, sync-fails needs power-loss",
        ),
        (
            plan.forgets_producers
                && (has_fault(&DELAYS) || days_pass || features.has(Feature::JavaDefaults)),
            "producer-expiry excludes delays, clock jumps, long outages, days-pass and java-defaults",
        ),
        (
            has_operator && (has_broker_checks || plan.forgets_producers || days_pass),
            "an operator excludes conformance checks of the broker, producer-expiry and days-pass",
        ),
        (
            features.has(Feature::Backups)
                && (file.search.is_some() || (is_clustered && !plan.brokers.bucket)),
            "backups need a standalone broker or a bucket, and no [search] table",
        ),
    ];
    match rules.into_iter().find(|(is_broken, _)| *is_broken) {
        Some((_, message)) => Err(ParseError::at(&file.title, message)),
        None => Ok(()),
    }
}
