//! Writes the timeline of a run as an HTML file.

use std::path::Path;

use verdict_page::{DeliveryStatus, StepKind, Timeline, TimelineStep, TimelineViolation, render};

use crate::scenario::CHECKS_ORACLE;
use crate::world::run::{RunFailure, RunResult};

/// Writes the HTML page of a run that recorded a timeline. `facts` are name-value pairs that
/// describe the run.
///
/// # Errors
///
/// Fails if the file cannot be written.
pub fn write(
    path: &Path,
    title: &str,
    facts: &[(&str, String)],
    run: &mut RunResult,
) -> std::io::Result<()> {
    let mut story = run.timeline.take().map_or_else(Timeline::default, |story| *story);
    title.clone_into(&mut story.title);
    story.facts = facts.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    if let Some(RunFailure::Violations(found)) = &run.failure
        && found.iter().all(|it| it.oracle == CHECKS_ORACLE)
    {
        hide_observers(&mut story);
    }
    match &run.failure {
        Some(RunFailure::Violations(found)) => {
            for violation in found {
                // The other lines of a failed invariant say what the services did.
                let text = if violation.oracle == CHECKS_ORACLE {
                    &violation.what
                } else {
                    violation.summary()
                };
                story.add_violation(violation.oracle_name(), text);
            }
        }
        Some(other) => story.add_violation(other.found_by(), other.to_string()),
        None => {}
    }
    add_causes(&mut story, &run.causes);
    std::fs::write(path, render(&story))
}

/// Makes the steps of the simulator's own consumers routine. They play no part in a file's invariant.
fn hide_observers(timeline: &mut Timeline) {
    let is_observer = |lane: usize| {
        timeline
            .lanes
            .get(lane)
            .is_some_and(|lane| matches!(lane.name.rsplit(' ').next(), Some("auditor" | "reader")))
    };
    for step in timeline.steps.iter_mut().filter(|step| step.kind != StepKind::Part) {
        step.is_minor |=
            is_observer(step.lane) || step.trip.is_some_and(|trip| is_observer(trip.to));
    }
}

/// Starts the first violation at the first of the faults without which the run passes.
fn add_causes(timeline: &mut Timeline, found: &[(String, Option<u64>)]) {
    let step_at = |at_us: u64| {
        let steps = timeline
            .steps
            .iter()
            .enumerate()
            .filter(|(_, step)| step.at_us >= at_us && !step.is_minor);
        let is_fault = |step: &TimelineStep| {
            matches!(step.kind, StepKind::Crash | StepKind::Fault)
                || step.trip.is_some_and(|trip| !matches!(trip.fate, DeliveryStatus::Arrived(_)))
        };
        steps.min_by_key(|(_, step)| (step.at_us, !is_fault(step))).map(|(id, _)| id)
    };
    let mut causes = Vec::from_iter(found.iter().map(|(what, at_us)| TimelineViolation {
        by: "fault".to_owned(),
        what: what.clone(),
        began: at_us.and_then(step_at),
    }));
    if let Some(first) = timeline.findings.first_mut()
        && !causes.is_empty()
    {
        let faults: Vec<&str> = causes.iter().map(|cause| cause.what.as_str()).collect();
        let separator = if first.what.contains('\n') { "\n" } else { ". " };
        first.what = format!("{}{separator}Cause: {}.", first.what, faults.join("; then "));
        let began = first.began;
        first.began = causes[0].began.or(began);
        let what = "the first step that the violation concerns".to_owned();
        causes.push(TimelineViolation { by: "effect".to_owned(), what, began });
        timeline.findings.extend(causes.into_iter().skip(1));
    }
}
