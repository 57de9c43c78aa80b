//! Finds the setting that allows an anomaly, by repeating the run with one safe default at a time.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use toml::{Table, Value};

use super::{Bounds, KEYS_OF_ONE_RUN, Search};
use crate::faults::Fault;
use crate::scenario::Scenario;
use crate::trace::Trace;

/// The number of schedules in which a change is tried. That covers every crash of a few services.
const SCHEDULES_MAX: u32 = 2_000;

/// The keys that describe the task of a service rather than the way in which it does it.
const TASK_KEYS: [&str; 10] = [
    "name",
    "reads",
    "writes",
    "fails_on",
    "instances",
    "start_ms",
    "group",
    "batch",
    "process_ms",
    "changelog",
];

/// Returns whether a file passes, and if so whether all its faults still fire.
fn passes(file: &Table) -> Option<bool> {
    let run = Scenario::parse(&file.to_string()).ok()?.run(Trace::quiet());
    run.failure.is_none().then_some(run.unused_pins.is_empty())
}

/// Returns a table without each of its settings, and that setting. Those of an inner table come first.
fn variants(table: &Table) -> Vec<(Table, String)> {
    let mut all = Vec::new();
    for (key, value) in table.iter().filter(|it| !TASK_KEYS.contains(&it.0.as_str())) {
        let mut changed = table.clone();
        for (inner, setting) in value.as_table().map(variants).unwrap_or_default() {
            changed[key] = inner.into();
            all.insert(0, (changed.clone(), format!("{key}.{setting}")));
        }
        changed.remove(key);
        all.push((changed, format!("{key} = {value}")));
    }
    all
}

/// Returns whether a changed design has the same kind of failure when one of these faults fires
/// at any point. The change has then only moved the problem.
fn fails_at_another_point(changed: &Table, faults: &[Fault], failure_kind: &str) -> bool {
    let mut file = changed.clone();
    file.retain(|key, _| key != "fault" && !KEYS_OF_ONE_RUN.contains(&key));
    if file.remove("search").is_none() {
        return false;
    }
    let Ok(mut search) = Search::new(&file.to_string(), Bounds::default()) else { return false };
    search.only_faults = Some(faults.to_vec());
    let tried = AtomicU32::new(0);
    let continues = |_| tried.fetch_add(1, Relaxed) < SCHEDULES_MAX;
    let found = search.exhaust(1, &continues).ok().and_then(|report| report.counterexample);
    found.is_some_and(|found| found.failure.kind() == failure_kind)
}

/// Parses a counterexample, without the keys that describe its failing run.
fn without_checks(text: &str) -> Option<Table> {
    let mut file: Table = text.parse().ok()?;
    file.retain(|key, _| {
        !["check", "marks", "counts", "expect", "runs", "min_reached"].contains(&key)
    });
    Some(file)
}

/// Returns whether a crash of an instance causes the failure of a counterexample even with the protections.
pub(super) fn fails_with_protections(text: &str) -> bool {
    let Some(file) = without_checks(text) else { return false };
    let failure =
        Scenario::parse(&file.to_string()).ok().and_then(|it| it.run(Trace::quiet()).failure);
    failure.is_some_and(|failure| {
        fails_at_another_point(
            &super::with_protections(file),
            &[Fault::CrashClient],
            &failure.kind(),
        )
    })
}

/// Describes the first setting of a service without which a failing file passes.
pub(crate) fn likely_mistake(text: &str) -> Option<String> {
    let file = without_checks(text)?;
    let original = Scenario::parse(&file.to_string()).ok()?;
    let failure_kind = original.run(Trace::quiet()).failure?.kind();
    let faults: Vec<Fault> = original.faults().map(|action| action.fault).collect();
    let mut without_fault = None;
    for (index, service) in file.get("service")?.as_array()?.iter().enumerate() {
        for (variant, setting) in variants(service.as_table()?) {
            let mut changed = file.clone();
            changed["service"][index] = Value::Table(variant);
            let change = if setting.starts_with("producer ") {
                "With version 2 transactions"
            } else {
                "Without that setting"
            };
            let start = format!("{} has {setting}. {change},", service["name"].as_str()?);
            match passes(&changed) {
                Some(false) if without_fault.is_some() => {}
                Some(_) if fails_at_another_point(&changed, &faults, &failure_kind) => {}
                Some(true) => return Some(format!("{start} this run has no violation.")),
                Some(false) => {
                    without_fault = Some(format!("{start} it never gets into this situation."));
                }
                None => {}
            }
        }
    }
    without_fault
}
