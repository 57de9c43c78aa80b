//! How far a broker's life has come, which all that belongs to it watches.

use tokio::sync::watch;

/// How far a broker's life has come. Only ever goes up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// It serves.
    Run,
    /// It is to stop cleanly.
    Stop,
    /// It is to drop everything, as if its process had been killed.
    Kill,
}

/// Returns when the phase is `least` or later; never when it can no longer come.
pub async fn reached(phase: &mut watch::Receiver<Phase>, least: Phase) {
    if phase.wait_for(|phase| *phase >= least).await.is_err() {
        std::future::pending::<()>().await;
    }
}
