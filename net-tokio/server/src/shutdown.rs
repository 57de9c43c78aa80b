//! Decides when the server stops accepting connections, and tracks its readiness.
//!
//! A standalone broker stops accepting as soon as shutdown is requested. A clustered broker first
//! hands over its partitions, and serves clients until other brokers lead them.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::dispatch::events::Notice;
use crate::lifecycle::Phase;

/// The time limit for a clustered broker to hand over its partitions.
const LEAVE_TIME: Duration = Duration::from_secs(20);

/// The state of the accept loop.
pub(crate) struct Serving {
    pub(crate) local: SocketAddr,
    /// Called with the local address when the node is ready.
    pub(crate) on_ready: Option<Box<dyn FnOnce(SocketAddr) + Send>>,
    /// Whether the broker reports itself as ready for new clients.
    pub(crate) ready: watch::Sender<bool>,
    /// Whether the broker is clustered.
    pub(crate) is_member: bool,
    /// The deadline of the handover, while one is in progress.
    pub(crate) leaves_until: Option<Instant>,
    /// The error that forces a clustered broker to leave the cluster.
    pub(crate) unusable: Option<String>,
}

/// The next action of the accept loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    GoOn,
    /// Start the handover.
    Leave,
    /// Stop accepting connections.
    End,
}

impl Serving {
    /// Returns the next lifecycle state that requires an action.
    pub(crate) const fn next_phase(&self) -> Phase {
        if self.leaves_until.is_some() { Phase::Kill } else { Phase::Stop }
    }

    /// Handles the transition to the state that [`Self::next_phase`] returned.
    pub(crate) fn phase_came(&mut self) -> Next {
        if self.is_member && self.leaves_until.is_none() { self.leave() } else { Next::End }
    }

    fn leave(&mut self) -> Next {
        self.ready.send_replace(false);
        self.leaves_until = Some(Instant::now() + LEAVE_TIME);
        Next::Leave
    }

    /// Handles a notification from the node. `None` means that the node was dropped.
    pub(crate) fn heard(&mut self, notice: Option<Notice>) -> Next {
        match notice {
            Some(Notice::Ready) => {
                self.ready.send_replace(true);
                if let Some(on_ready) = self.on_ready.take() {
                    on_ready(self.local);
                }
                Next::GoOn
            }
            Some(Notice::Member(is_member)) => {
                if self.on_ready.is_none() && self.leaves_until.is_none() {
                    self.ready.send_replace(is_member);
                }
                Next::GoOn
            }
            Some(Notice::Unusable(reason)) => {
                self.unusable.get_or_insert(reason);
                match (&self.on_ready, self.leaves_until) {
                    // A broker that was never ready has no partitions to hand over.
                    (Some(_), _) => Next::End,
                    (None, None) => self.leave(),
                    (None, Some(_)) => Next::GoOn,
                }
            }
            // A standalone node is not stopped until after the accept loop, so it can only end here
            // if it was killed.
            Some(Notice::Stopped) | None => Next::End,
        }
    }
}

/// Waits until the handover deadline, if there is one, has passed.
pub(crate) async fn late(leaves_until: Option<Instant>) -> Next {
    match leaves_until {
        Some(until) => tokio::time::sleep_until(until).await,
        None => std::future::pending().await,
    }
    tracing::warn!(
        "partition handover timed out; other brokers will take over when the lease expires"
    );
    Next::End
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn serving(is_member: bool) -> (Serving, watch::Receiver<bool>) {
        let (ready, is_ready) = watch::channel(false);
        let serving = Serving {
            local: "127.0.0.1:1".parse().expect("valid address"),
            on_ready: Some(Box::new(|_| {})),
            ready,
            is_member,
            leaves_until: None,
            unusable: None,
        };
        (serving, is_ready)
    }

    #[test]
    fn only_clustered_broker_keeps_serving_during_handover() {
        for (is_member, next) in [(true, Next::Leave), (false, Next::End)] {
            let (mut serving, is_ready) = serving(is_member);
            assert_eq!(serving.heard(Some(Notice::Ready)), Next::GoOn);
            assert!(*is_ready.borrow());
            assert_eq!(serving.next_phase(), Phase::Stop);
            assert_eq!(serving.phase_came(), next);
            assert_eq!(
                *is_ready.borrow(),
                !is_member,
                "the broker is not ready during the handover"
            );
            assert_eq!(serving.heard(Some(Notice::Stopped)), Next::End);
        }
    }

    #[test]
    fn broker_is_ready_only_while_started_and_in_cluster() {
        let (mut serving, is_ready) = serving(true);
        for (notice, expected) in [
            (Notice::Member(true), false),
            (Notice::Ready, true),
            (Notice::Member(false), false),
            (Notice::Member(true), true),
        ] {
            assert_eq!(serving.heard(Some(notice.clone())), Next::GoOn);
            assert_eq!(*is_ready.borrow(), expected, "{notice:?}");
        }
        serving.phase_came();
        serving.heard(Some(Notice::Member(true)));
        assert!(!*is_ready.borrow(), "the broker is not ready while it leaves");
    }

    #[test]
    fn fatal_error_triggers_handover_only_if_broker_was_ready() {
        let reason = || Some(Notice::Unusable("why".to_owned()));
        let (mut new, _seen) = serving(true);
        assert_eq!(new.heard(reason()), Next::End);
        assert_eq!(new.unusable.as_deref(), Some("why"));
        let (mut old, _seen) = serving(true);
        old.heard(Some(Notice::Ready));
        assert_eq!(old.heard(reason()), Next::Leave);
        assert_eq!(old.heard(reason()), Next::GoOn);
        assert_eq!(old.next_phase(), Phase::Kill);
    }
}
