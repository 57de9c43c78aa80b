//! The faults of a run, as a file that people read and change.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::fault_injection::{BadFault, Fault};

/// The faults of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// What came of them.
    #[serde(default)]
    pub(crate) title: String,
    /// In how many of how many runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) came_in: Option<(u32, u32)>,
    /// What was run.
    #[serde(default)]
    pub(crate) command: Vec<String>,
    /// The faults.
    #[serde(default, rename = "fault")]
    pub(crate) faults: Vec<Fault>,
}

/// Why a file is no schedule.
#[derive(Debug, thiserror::Error)]
pub enum BadSchedule {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Form(#[from] toml::de::Error),
    #[error("{0}")]
    Fault(#[from] BadFault),
}

impl Schedule {
    pub(crate) fn of(faults: Vec<Fault>) -> Self {
        Self { faults, ..Self::default() }
    }

    /// Reads a file, and checks its faults.
    pub fn read(path: &Path) -> Result<Self, BadSchedule> {
        let schedule: Self = toml::from_str(&std::fs::read_to_string(path)?)?;
        schedule.faults.iter().try_for_each(Fault::check)?;
        Ok(schedule)
    }

    pub(crate) fn write(&self, path: &Path) -> std::io::Result<()> {
        let text = toml::to_string(self).map_err(std::io::Error::other)?;
        std::fs::write(path, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_read_back_as_it_was_written() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("rehearsal-1.toml");
        let schedule = Schedule {
            title: "`a \"b\"` was done twice".to_owned(),
            came_in: Some((2, 3)),
            command: vec!["pytest".to_owned(), "-k".to_owned(), "x y".to_owned()],
            faults: vec![
                Fault::at_answer("EndTxn", "drop").of_client("c").nth(2),
                Fault::now("jump 5"),
            ],
        };
        schedule.write(&path).expect("written");
        assert_eq!(Schedule::read(&path).expect("read"), schedule);
        std::fs::write(&path, "[[fault]]\nat = { response = \"EndTx\" }\ndo = \"drop\"\n")
            .expect("written");
        assert!(Schedule::read(&path).expect_err("refused").to_string().contains("`EndTx`"));
    }
}
