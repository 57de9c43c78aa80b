//! Gives settings their values through a random history of changes, so that a model that relies on
//! them also finds a stale value, a wrong precedence and a change that a restart undoes.

use core::fmt::Display;

use serde_json::json;
use verdict_core::metadata::topic_config;

use super::configs::{BROKER, GROUP, TOPIC};
use super::{CheckResult, Run, transitions};

pub(super) struct Setting {
    name: String,
    value: String,
    /// The values that it may have had before, with which the model would not hold.
    others: &'static [&'static str],
}

impl Setting {
    pub(super) fn new(name: &str, value: &dyn Display, others: &'static [&'static str]) -> Self {
        Self { name: name.to_owned(), value: value.to_string(), others }
    }
}

/// A place at which a setting can have a value.
#[derive(Clone, Copy)]
struct Source<'a> {
    kind: i64,
    resource: &'a str,
    name: &'a str,
}

/// A new value, or the deletion of an override.
#[derive(Clone, Copy)]
struct Change<'a> {
    source: Source<'a>,
    value: Option<&'a str>,
}

impl Change<'_> {
    fn apply(self, run: &mut Run<'_>) -> CheckResult {
        let Source { kind, resource, name } = self.source;
        let request = json!({"resources": {"resource_type": kind, "resource_name": resource,
            "configs": {"name": name, "value": self.value, "config_operation": self.value.is_none()}}});
        run.call("IncrementalAlterConfigs", 0, &request).map(drop)
    }
}

pub(super) fn set_for_group(
    run: &mut Run<'_>,
    group: &str,
    name: &str,
    value: &dyn Display,
) -> CheckResult {
    let source = Source { kind: GROUP, resource: group, name };
    Change { source, value: Some(&value.to_string()) }.apply(run)
}

pub(super) fn set_for_broker(run: &mut Run<'_>, name: &str, value: &dyn Display) -> CheckResult {
    let source = Source { kind: BROKER, resource: "", name };
    Change { source, value: Some(&value.to_string()) }.apply(run)
}

/// Makes the settings apply to a topic, as its overrides or as defaults.
pub(super) fn topic(run: &mut Run<'_>, topic: &str, settings: &[Setting]) -> CheckResult {
    let sources = settings.iter().map(|setting| {
        let synonym = topic_config(&setting.name).and_then(|config| config.broker_synonym);
        with_defaults(Source { kind: TOPIC, resource: topic, name: &setting.name }, synonym)
    });
    change_all(run, settings, sources.collect())
}

/// Makes the settings apply to a group, as its overrides or, where possible, as defaults.
pub(super) fn group(run: &mut Run<'_>, group: &str, settings: &[Setting]) -> CheckResult {
    let sources = settings.iter().map(|setting| {
        let mut dynamic = verdict_core::config::DYNAMIC.iter().copied();
        let synonym = dynamic.find(|name| name.strip_prefix("group.") == Some(&setting.name));
        with_defaults(Source { kind: GROUP, resource: group, name: &setting.name }, synonym)
    });
    change_all(run, settings, sources.collect())
}

/// Makes a setting apply to the broker, as its own or as the cluster's default.
pub(super) fn broker(run: &mut Run<'_>, setting: Setting) -> CheckResult {
    let sources = ["1", ""].map(|resource| Source { kind: BROKER, resource, name: &setting.name });
    change_all(run, core::slice::from_ref(&setting), vec![sources.into()])
}

/// Returns the sources of a setting in order of precedence.
fn with_defaults<'a>(own: Source<'a>, synonym: Option<&'a str>) -> Vec<Source<'a>> {
    let defaults =
        synonym.map(|name| ["1", ""].map(|resource| Source { kind: BROKER, resource, name }));
    [own].into_iter().chain(defaults.into_iter().flatten()).collect()
}

fn change_all(run: &mut Run<'_>, settings: &[Setting], all: Vec<Vec<Source<'_>>>) -> CheckResult {
    let mut earlier = Vec::new();
    let mut last = Vec::new();
    for (setting, sources) in settings.iter().zip(all) {
        let deciding = run.below(sources.len() as i64) as usize;
        for (rank, source) in sources.into_iter().enumerate() {
            if let Some(other) = run.maybe(setting.others) {
                earlier.push(Change { source, value: Some(other) });
            }
            if rank <= deciding {
                let value = (rank == deciding).then_some(setting.value.as_str());
                last.push(Change { source, value });
            }
        }
    }
    for mut changes in [earlier, last] {
        while !changes.is_empty() {
            changes.remove(run.below(changes.len() as i64) as usize).apply(run)?;
        }
        if run.one_in(4) {
            transitions::crash(run)?;
        }
    }
    Ok(())
}
