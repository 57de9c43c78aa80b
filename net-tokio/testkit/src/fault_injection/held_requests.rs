//! The requests that a `hold-request` fault keeps after their connections have closed.

use std::num::NonZeroUsize;

use tokio::sync::oneshot;

/// The connection's side of a held request.
pub(super) struct RequestHold {
    /// Completes when the request is released.
    pub(super) released: Option<oneshot::Receiver<()>>,
    /// Dropped when the broker has handled the request, or has stopped.
    _in_progress: oneshot::Sender<()>,
}

struct HeldRequest {
    /// Releases the request on drop.
    _release: oneshot::Sender<()>,
    handled: oneshot::Receiver<()>,
}

/// The requests in the order in which they were held. One that has been released leaves `None`.
#[derive(Default)]
pub(super) struct HeldRequests(Vec<Option<HeldRequest>>);

impl HeldRequests {
    pub(super) fn hold(&mut self) -> RequestHold {
        let (release, released) = oneshot::channel();
        let (in_progress, handled) = oneshot::channel();
        self.0.push(Some(HeldRequest { _release: release, handled }));
        RequestHold { released: Some(released), _in_progress: in_progress }
    }

    /// Releases a request. Returns a receiver that completes when the broker has handled it, or `None`
    /// if the request is not held, or a crash of the broker has discarded it.
    pub(super) fn release(&mut self, nth: NonZeroUsize) -> Option<oneshot::Receiver<()>> {
        let mut held = self.0.get_mut(nth.get() - 1)?.take()?;
        let is_held = held.handled.try_recv() == Err(oneshot::error::TryRecvError::Empty);
        is_held.then_some(held.handled)
    }

    pub(super) fn release_all(&mut self) {
        self.0.fill_with(|| None);
    }
}
