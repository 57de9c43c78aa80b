//! Writes the timeline of a run as an HTML file.

use std::path::Path;

use verdict_page::{Timeline, render};

use crate::explore::{RunFailure, RunResult};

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
    let mut story = run.story.take().map_or_else(Timeline::default, |story| *story);
    title.clone_into(&mut story.title);
    story.facts = facts.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    match &run.failure {
        Some(RunFailure::Violations(found)) => {
            for violation in found {
                story.add_violation(
                    format!("O{}", violation.oracle),
                    format!("[{}] {}", violation.oracle_name(), violation.summary()),
                );
            }
        }
        Some(other) => story.add_violation(other.found_by(), other.to_string()),
        None => {}
    }
    std::fs::write(path, render(&story))
}
