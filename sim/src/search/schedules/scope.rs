//! Finds the parts of a design that no schedule has exercised.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::marks::Mark;

use super::{Coverage, Search};
use crate::scenario::guarantees::Aspect;
use crate::world::World;

/// The settings that have an effect only in some runs. The services note when one has.
const CONDITIONAL_SETTINGS: [&str; 21] = [
    "instances",
    "restart_ms",
    "restarts",
    "fails_on",
    "on_failure",
    "batch",
    "workers",
    "partition_by",
    "require_stable",
    "max_poll_ms",
    "after_abort",
    "after_fenced",
    "commit_timeout_ms",
    "after_unknown_commit",
    "side_effect.idempotent",
    "side_effect.versioned",
    "state.changelog",
    "state.store",
    "state.after_abort",
    "state.after_crash",
    "state.deduplicate",
];
/// The settings whose effect only the broker sees.
const TIMEOUTS: [(&str, Mark); 2] =
    [("transaction_timeout_ms", Mark::TxnTimeoutAbort), ("lock_ms", Mark::ShareLockExpired)];

/// What the schedules have exercised of a design.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    settings: BTreeMap<String, BTreeSet<&'static str>>,
    timeouts: BTreeSet<&'static str>,
    pub(super) compared: BTreeSet<(usize, Aspect)>,
}

impl Scope {
    /// Adds the run that has just ended on this thread.
    pub(super) fn add_run(&mut self, world: &World) {
        for (service, keys) in &world.application().used_settings {
            self.settings.entry(service.clone()).or_default().extend(keys.iter().copied());
        }
        let expired = TIMEOUTS.iter().filter(|(_, mark)| crate::marks::count(*mark) > 0);
        self.timeouts.extend(expired.map(|(key, _)| *key));
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (service, keys) in other.settings {
            self.settings.entry(service).or_default().extend(keys);
        }
        self.timeouts.extend(other.timeouts);
        self.compared.extend(other.compared);
    }

    fn has_used(&self, service: &str, key: &str) -> bool {
        self.timeouts.contains(key) || self.settings.get(service).is_some_and(|it| it.contains(key))
    }
}

/// Returns whether a service has a setting, with a value that asks for something.
fn has_setting(service: &toml::Value, key: &str) -> bool {
    let value = key.split('.').try_fold(service, |table, key| table.get(key));
    let is_single = |value: &toml::Value| {
        ["instances", "batch"].contains(&key) && value.as_integer() == Some(1)
    };
    value.is_some_and(|value| value.as_bool() != Some(false) && !is_single(value))
}

impl Search {
    fn idle_aspects(&self, coverage: &Coverage) -> Vec<(Aspect, String)> {
        let mut idle = Vec::new();
        for (index, guarantee) in self.scenario.guarantees().iter().enumerate() {
            let aspects = guarantee.aspects().into_iter();
            idle.extend(aspects.filter(|(it, _)| !coverage.scope.compared.contains(&(index, *it))));
        }
        idle
    }

    /// Describes the first invariant about services that had nothing to compare in any schedule.
    #[doc(hidden)]
    #[must_use]
    pub fn idle_invariant(&self, coverage: &Coverage) -> Option<String> {
        self.idle_aspects(coverage)
            .into_iter()
            .find(|(it, _)| *it != Aspect::OtherEnds)
            .map(|(_, text)| text)
    }

    /// Returns the settings of the file that had no effect in any schedule.
    #[doc(hidden)]
    #[must_use]
    pub fn unused_settings(&self, coverage: &Coverage) -> Vec<String> {
        let mut unused = Vec::new();
        for service in
            self.table.get("service").and_then(toml::Value::as_array).into_iter().flatten()
        {
            let name = service["name"].as_str().expect("the file has been parsed as a scenario");
            let keys = CONDITIONAL_SETTINGS.into_iter().chain(TIMEOUTS.map(|(key, _)| key));
            let keys =
                keys.filter(|key| has_setting(service, key) && !coverage.scope.has_used(name, key));
            unused.extend(keys.map(|key| format!("{key} of {name}")));
        }
        let ends =
            self.idle_aspects(coverage).into_iter().filter(|(it, _)| *it == Aspect::OtherEnds);
        unused.extend(ends.map(|(_, text)| text));
        unused
    }

    /// Returns whether the file describes services.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_services(&self) -> bool {
        self.scenario.has_services()
    }
}
