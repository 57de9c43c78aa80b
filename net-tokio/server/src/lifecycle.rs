//! The lifecycle state of a server, which all of its tasks and threads watch.

use tokio::sync::watch;

/// The lifecycle state of a server. It only moves forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LifecycleState {
    /// The server is running.
    Run,
    /// The server must shut down cleanly.
    Stop,
    /// The server must stop immediately, as if its process had been killed.
    Kill,
}

/// Waits until the state is `target` or later. Never returns if the sender is dropped before then.
pub async fn reached(phase: &mut watch::Receiver<LifecycleState>, target: LifecycleState) {
    if phase.wait_for(|phase| *phase >= target).await.is_err() {
        std::future::pending::<()>().await;
    }
}
