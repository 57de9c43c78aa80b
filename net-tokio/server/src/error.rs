//! Errors that prevent the server from starting or force it to stop.

use std::io;

/// An error that prevents the server from starting or forces it to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Another process is bound to the address.
    #[error("the address {0} is in use by another process")]
    AddressInUse(String),
    /// Binding to the address failed for another reason.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address of the listener.
        address: String,
        /// The error from the operating system.
        error: io::Error,
    },
    /// Recovery failed, or a clustered broker cannot join the cluster or stay in it. Contains the
    /// reason.
    #[error("{0}")]
    Unusable(String),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// The error with which the server exits. It distinguishes the failures that have their own exit code.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
pub enum ExitCause {
    /// The configuration does not fit the stored data. Contains the reason and the remedy.
    #[error("{0}")]
    Config(String),
    /// Any other failure.
    #[error(transparent)]
    Failure(#[from] ServeError),
}

impl From<ExitCause> for ServeError {
    fn from(cause: ExitCause) -> Self {
        match cause {
            ExitCause::Config(reason) => Self::Unusable(reason),
            ExitCause::Failure(error) => error,
        }
    }
}
