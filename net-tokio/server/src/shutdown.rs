//! Until when a server takes connections, and what it says of itself meanwhile.
//!
//! A broker that is alone takes none any more as soon as it is told to stop. One of several first hands
//! over what it leads, and serves its clients until others lead.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::dispatch::events::Notice;
use crate::lifecycle::Phase;

/// How long a member of a cluster may take to hand over what it leads.
const LEAVE_TIME: Duration = Duration::from_secs(20);

/// A server that takes connections.
pub(crate) struct Serving {
    pub(crate) local: SocketAddr,
    /// Told the address, once the node serves.
    pub(crate) on_ready: Option<Box<dyn FnOnce(SocketAddr) + Send>>,
    /// Whether clients are to come here.
    pub(crate) ready: watch::Sender<bool>,
    /// Whether it is one of several.
    pub(crate) is_member: bool,
    /// Set while it hands over.
    pub(crate) leaves_until: Option<Instant>,
    /// Why it can be none of them.
    pub(crate) unusable: Option<String>,
}

/// What follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    GoOn,
    /// The node is to hand over.
    Leave,
    /// No more connections.
    End,
}

impl Serving {
    /// The phase that changes something.
    pub(crate) const fn next_phase(&self) -> Phase {
        if self.leaves_until.is_some() { Phase::Kill } else { Phase::Stop }
    }

    /// That phase has come.
    pub(crate) fn phase_came(&mut self) -> Next {
        if self.is_member && self.leaves_until.is_none() { self.leave() } else { Next::End }
    }

    fn leave(&mut self) -> Next {
        self.ready.send_replace(false);
        self.leaves_until = Some(Instant::now() + LEAVE_TIME);
        Next::Leave
    }

    /// The node has said something, or is gone.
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
                    // Who has never served leads nothing.
                    (Some(_), _) => Next::End,
                    (None, None) => self.leave(),
                    (None, Some(_)) => Next::GoOn,
                }
            }
            // Nobody asked a broker that is alone to stop: it is over only if it was killed.
            Some(Notice::Stopped) | None => Next::End,
        }
    }
}

/// Returns when handing over takes too long.
pub(crate) async fn late(leaves_until: Option<Instant>) -> Next {
    match leaves_until {
        Some(until) => tokio::time::sleep_until(until).await,
        None => std::future::pending().await,
    }
    tracing::warn!("nobody has taken over in time: others lead when the lease is over");
    Next::End
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn serving(is_member: bool) -> (Serving, watch::Receiver<bool>) {
        let (ready, is_ready) = watch::channel(false);
        let serving = Serving {
            local: "127.0.0.1:1".parse().expect("an address"),
            on_ready: Some(Box::new(|_| {})),
            ready,
            is_member,
            leaves_until: None,
            unusable: None,
        };
        (serving, is_ready)
    }

    #[test]
    fn only_a_member_serves_on_while_others_take_over() {
        for (is_member, next) in [(true, Next::Leave), (false, Next::End)] {
            let (mut serving, is_ready) = serving(is_member);
            assert_eq!(serving.heard(Some(Notice::Ready)), Next::GoOn);
            assert!(*is_ready.borrow());
            assert_eq!(serving.next_phase(), Phase::Stop);
            assert_eq!(serving.phase_came(), next);
            assert_eq!(*is_ready.borrow(), !is_member, "new clients are sent elsewhere");
            assert_eq!(serving.heard(Some(Notice::Stopped)), Next::End);
        }
    }

    #[test]
    fn clients_are_to_come_only_while_it_is_a_member_that_serves() {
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
        assert!(!*is_ready.borrow(), "it leaves");
    }

    #[test]
    fn a_member_that_can_be_none_hands_over_first_if_it_leads_anything() {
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
