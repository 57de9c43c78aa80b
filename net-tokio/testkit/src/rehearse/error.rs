//! The errors that end a rehearsal without a result for the program.

use verdict_client::ClientError;

use super::redaction::Redactor;
use crate::fault_injection::BadFault;
use crate::topics::WriteError;

/// An error that prevented a run from being completed or checked.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A command cannot be started.
    #[error("failed to run {0}: {1}")]
    Command(String, std::io::Error),
    /// The working directory cannot be created.
    #[error("failed to prepare the working directory: {0}")]
    WorkDir(std::io::Error),
    /// The setup command failed, with this description.
    #[error("the setup command {0}")]
    Setup(String),
    /// The broker failed.
    #[error("the broker failed: {0}")]
    Broker(String),
    /// A request of the rehearsal itself failed.
    #[error("a request to the broker failed: {0}")]
    Client(#[from] ClientError),
    /// The topics cannot be created or filled.
    #[error(transparent)]
    Input(#[from] WriteError),
    /// A fault is invalid.
    #[error(transparent)]
    Fault(#[from] BadFault),
    /// A comparison would prove nothing, for this reason.
    #[error("{0}")]
    NothingToCheck(String),
    /// Two runs without faults differ in this way.
    #[error(
        "two runs without faults already differ: {0}. Exclude fields that vary with --ignore, or use --expect last-per-key if the number of updates varies"
    )]
    Nondeterministic(String),
    /// No run had a fault that took effect, for this reason.
    #[error("no fault was tested: {0}")]
    NothingTested(&'static str),
}

impl RunError {
    /// Removes the values of variables from the texts that repeat a command or a record.
    pub(super) fn redacted(self, redactor: &Redactor) -> Self {
        match self {
            Self::Command(program, error) => Self::Command(redactor.line(&program), error),
            Self::NothingToCheck(reason) => Self::NothingToCheck(redactor.text(&reason)),
            Self::Nondeterministic(summary) => Self::Nondeterministic(redactor.line(&summary)),
            other => other,
        }
    }
}
