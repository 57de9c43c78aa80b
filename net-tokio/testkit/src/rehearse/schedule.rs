//! The faults of a run, stored as a TOML file that users can edit and replay.

use crate::counterexample::{self, Supervisor, Translation};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::action;
use super::plan::RehearsalPlan;
use super::redaction::{map_names, references};
use crate::fault_injection::{BadFault, Fault};

/// The faults of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// The description of the violation that the faults caused.
    #[serde(default)]
    pub(crate) title: String,
    /// The number of runs that reproduced the violation, and the total number of runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) came_in: Option<(u32, u32)>,
    /// The command and its arguments.
    #[serde(default)]
    pub command: Vec<String>,
    /// The directory to which the paths in the command and the options are relative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<PathBuf>,
    /// The options of the rehearsal, as in `rehearse.toml`.
    #[serde(default, skip_serializing_if = "toml::Table::is_empty")]
    pub options: toml::Table,
    /// The faults.
    #[serde(default, rename = "fault")]
    pub(crate) faults: Vec<Fault>,
    /// The number of brokers of a counterexample's design.
    #[serde(skip)]
    pub brokers: Option<usize>,
}

/// The error for an unreadable or invalid schedule file.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Syntax(String),
    #[error("{0}")]
    Fault(#[from] BadFault),
}

impl Schedule {
    /// Returns a schedule that can be saved. It has only the names of the variables, except for bare placeholders.
    pub(super) fn without_values(plan: &RehearsalPlan, faults: &[Fault]) -> Self {
        let redactor = plan.redactor();
        let mut schedule = Self {
            command: plan.command.clone(),
            directory: Some(plan.directory.clone()),
            options: plan.options.clone(),
            faults: faults.to_vec(),
            ..Self::default()
        };
        schedule.map_texts(|text| redactor.text(text));
        let variables = plan.env.iter().map(|(name, value)| {
            if plan.is_bare_placeholder(value) { format!("{name}={value}") } else { name.clone() }
        });
        if !plan.env.is_empty() {
            schedule.options.insert("env".to_owned(), Vec::from_iter(variables).into());
        }
        schedule
    }

    /// Replaces the references to variables, such as `{env.NAME}`, with the values of a replay.
    #[doc(hidden)]
    pub fn resolve_variables(&mut self, env: &[(String, String)]) {
        for (value, reference) in references(env) {
            self.map_texts(|text| text.replace(&reference, &value));
        }
    }

    /// Replaces the texts that can repeat the value of a variable.
    fn map_texts(&mut self, map: impl Fn(&str) -> String) {
        let values = self.options.iter_mut().flat_map(|(_, value)| match value {
            toml::Value::Array(list) => list.as_mut_slice(),
            one => std::slice::from_mut(one),
        });
        let options = values.filter_map(|value| match value {
            toml::Value::String(text) => Some(text),
            _ => None,
        });
        self.command.iter_mut().chain(options).for_each(|text| *text = map(text));
        self.faults.iter_mut().for_each(|fault| map_names(fault, &map));
    }

    /// Reads a schedule from a file and validates its faults. A counterexample of the simulator gives one without a command.
    pub fn read(path: &Path) -> Result<Self, ScheduleError> {
        let text = std::fs::read_to_string(path)?;
        let syntax = |error| ScheduleError::Syntax(describe_toml_error(&text, &error));
        let schedule: Self = if counterexample::is_scenario(&text.parse().map_err(syntax)?) {
            let Translation { faults, brokers } =
                counterexample::translate(&text, Supervisor::Rehearsal)?;
            Self { faults, brokers: Some(brokers), ..Self::default() }
        } else {
            toml::from_str(&text).map_err(syntax)?
        };
        schedule.faults.iter().try_for_each(action::validate)?;
        Ok(schedule)
    }

    pub(crate) fn write(&self, path: &Path) -> std::io::Result<()> {
        let text = toml::to_string(self).map_err(std::io::Error::other)?;
        std::fs::write(path, text)
    }
}

/// Describes an error in a TOML document without quoting its line, which may have a secret.
#[doc(hidden)]
#[must_use]
pub fn describe_toml_error(document: &str, error: &toml::de::Error) -> String {
    match error.span().and_then(|span| document.get(..span.start)) {
        Some(before) => format!("line {}: {}", before.split('\n').count(), error.message()),
        None => error.to_string().trim_end().replace('\n', " "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_round_trips_through_its_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("rehearsal-1.toml");
        let schedule = Schedule {
            title: "`a \"b\"` was processed twice".to_owned(),
            came_in: Some((2, 3)),
            command: vec!["pytest".to_owned(), "-k".to_owned(), "x y".to_owned()],
            directory: Some(dir.path().to_owned()),
            brokers: None,
            options: toml::toml! { to = ["receipts"] },
            faults: vec![
                Fault::at_response("EndTxn", "drop").of_client("c").nth(2),
                Fault::now("jump 5"),
                Fault::at_request("Produce", "kill"),
            ],
        };
        schedule.write(&path).expect("written");
        assert_eq!(Schedule::read(&path).expect("read"), schedule);
        std::fs::write(&path, "[[fault]]\nat = { response = \"EndTx\" }\ndo = \"drop\"\n")
            .expect("written");
        assert!(Schedule::read(&path).expect_err("unknown API").to_string().contains("`EndTx`"));
    }
}
