//! Decides when the server stops accepting connections, and tracks its readiness.
//!
//! A standalone broker stops accepting as soon as shutdown is requested. A clustered broker first
//! hands over its partitions, and serves clients until other brokers lead them.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::dispatch::events::NodeNotice;
use crate::error::{ExitCause, ServeError};
use crate::lifecycle::LifecycleState;

/// The time limit for a clustered broker to hand over its partitions.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of the accept loop.
pub(crate) struct AcceptLoopState {
    pub(crate) local: SocketAddr,
    /// Called with the local address when the node is ready.
    pub(crate) on_ready: Option<Box<dyn FnOnce(SocketAddr) + Send>>,
    /// Whether the broker has started and is not shutting down.
    pub(crate) ready: watch::Sender<bool>,
    /// Whether the broker is clustered.
    pub(crate) is_clustered: bool,
    /// The deadline of the handover, while one is in progress.
    pub(crate) handover_deadline: Option<Instant>,
    /// The error that ends the start or forces a clustered broker to leave the cluster.
    pub(crate) fatal_error: Option<ExitCause>,
}

/// The next action of the accept loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcceptLoopAction {
    Continue,
    /// Start the handover.
    Leave,
    /// Stop accepting connections.
    End,
}

impl AcceptLoopState {
    /// Returns the next lifecycle state that requires an action.
    pub(crate) const fn next_phase(&self) -> LifecycleState {
        if self.handover_deadline.is_some() { LifecycleState::Kill } else { LifecycleState::Stop }
    }

    /// Handles the transition to the state that [`Self::next_phase`] returned.
    pub(crate) fn on_phase_reached(&mut self) -> AcceptLoopAction {
        if self.is_clustered && self.handover_deadline.is_none() {
            self.leave()
        } else {
            AcceptLoopAction::End
        }
    }

    fn leave(&mut self) -> AcceptLoopAction {
        self.ready.send_replace(false);
        self.handover_deadline = Some(Instant::now() + HANDOVER_TIMEOUT);
        AcceptLoopAction::Leave
    }

    /// Handles a notification from the node. `None` means that the node was dropped.
    pub(crate) fn on_notice(&mut self, notice: Option<NodeNotice>) -> AcceptLoopAction {
        match notice {
            Some(NodeNotice::Ready) => {
                self.ready.send_replace(true);
                if let Some(on_ready) = self.on_ready.take() {
                    on_ready(self.local);
                }
                AcceptLoopAction::Continue
            }
            Some(NodeNotice::BucketLost(reason)) => {
                self.fatal_error = Some(ServeError::Unusable(reason).into());
                AcceptLoopAction::End
            }
            Some(NodeNotice::InvalidConfig(reason)) => {
                self.fatal_error = Some(ExitCause::Config(reason));
                AcceptLoopAction::End
            }
            Some(NodeNotice::Fatal(reason)) => {
                self.fatal_error.get_or_insert(ServeError::Unusable(reason).into());
                match (&self.on_ready, self.handover_deadline) {
                    // A broker that was never ready has no partitions to hand over.
                    (Some(_), _) => AcceptLoopAction::End,
                    (None, None) => self.leave(),
                    (None, Some(_)) => AcceptLoopAction::Continue,
                }
            }
            // A standalone node is not stopped until after the accept loop, so it can only end here
            // if it was killed.
            Some(NodeNotice::Stopped) | None => AcceptLoopAction::End,
        }
    }
}

/// Waits until the handover deadline, if there is one, has passed.
pub(crate) async fn handover_timeout(handover_deadline: Option<Instant>) -> AcceptLoopAction {
    match handover_deadline {
        Some(until) => tokio::time::sleep_until(until).await,
        None => std::future::pending().await,
    }
    tracing::warn!(
        "partition handover timed out; other brokers will take over when the lease expires"
    );
    AcceptLoopAction::End
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn serving(is_member: bool) -> (AcceptLoopState, watch::Receiver<bool>) {
        let (ready, is_ready) = watch::channel(false);
        let serving = AcceptLoopState {
            local: "127.0.0.1:1".parse().expect("valid address"),
            on_ready: Some(Box::new(|_| {})),
            ready,
            is_clustered: is_member,
            handover_deadline: None,
            fatal_error: None,
        };
        (serving, is_ready)
    }

    #[test]
    fn only_clustered_broker_keeps_serving_during_handover() {
        for (is_member, next) in [(true, AcceptLoopAction::Leave), (false, AcceptLoopAction::End)] {
            let (mut serving, is_ready) = serving(is_member);
            assert_eq!(serving.on_notice(Some(NodeNotice::Ready)), AcceptLoopAction::Continue);
            assert!(*is_ready.borrow());
            assert_eq!(serving.next_phase(), LifecycleState::Stop);
            assert_eq!(serving.on_phase_reached(), next);
            assert_eq!(
                *is_ready.borrow(),
                !is_member,
                "the broker is not ready during the handover"
            );
            assert_eq!(serving.on_notice(Some(NodeNotice::Stopped)), AcceptLoopAction::End);
        }
    }

    #[test]
    fn fatal_error_triggers_handover_only_if_broker_was_ready() {
        let reason = || Some(NodeNotice::Fatal("why".to_owned()));
        let (mut new, _ready) = serving(true);
        assert_eq!(new.on_notice(reason()), AcceptLoopAction::End);
        assert_eq!(new.fatal_error.unwrap().to_string(), "why");
        let (mut old, _ready) = serving(true);
        old.on_notice(Some(NodeNotice::Ready));
        assert_eq!(old.on_notice(reason()), AcceptLoopAction::Leave);
        assert_eq!(old.on_notice(reason()), AcceptLoopAction::Continue);
        assert_eq!(old.next_phase(), LifecycleState::Kill);
    }
}
