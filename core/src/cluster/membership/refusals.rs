//! Tracks whether another broker refuses new connections, which means that its process has probably ended.
//!
//! Its failure detector then waits only for its [short lease](super::lease). That lease is read from the
//! metadata object in which the broker joined, because a snapshot does not have it.

use crate::cluster::PeerError;
use crate::cluster::chain::failure_detector::RefusalPeriod;
use crate::time::Timestamp;

/// The outcome of the latest pings to one broker.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Refusals {
    /// The first and the last of the consecutive pings that were refused.
    period: Option<(Timestamp, Timestamp)>,
    short_lease: ShortLease,
}

#[derive(Clone, Copy, Debug, Default)]
enum ShortLease {
    #[default]
    Unread,
    Reading,
    /// The broker has published none, or the object was unreadable. The next period reads it again.
    Missing,
    Published(u64),
}

impl Refusals {
    /// Records the outcome of a ping. Returns whether to read the broker's `Join` entry.
    pub(super) fn on_ping(&mut self, now: Timestamp, error: Option<PeerError>) -> bool {
        if error != Some(PeerError::Refused) {
            self.period = None;
            return false;
        }
        let is_new = self.period.is_none();
        self.period = Some((self.period.map_or(now, |(first, _)| first), now));
        let must_read =
            is_new && matches!(self.short_lease, ShortLease::Unread | ShortLease::Missing);
        if must_read {
            self.short_lease = ShortLease::Reading;
        }
        must_read
    }

    pub(super) fn on_join_read(&mut self, short_lease_ms: Option<u32>) {
        self.short_lease =
            short_lease_ms.map_or(ShortLease::Missing, |ms| ShortLease::Published(ms.into()));
    }

    /// Returns the current period, if the broker is known to have a short lease.
    pub(super) fn period(&self) -> Option<RefusalPeriod> {
        let ShortLease::Published(short_lease_ms) = self.short_lease else { return None };
        self.period.map(|(first_at, last_at)| RefusalPeriod { first_at, last_at, short_lease_ms })
    }
}
