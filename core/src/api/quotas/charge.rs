//! Enforces the produce and fetch byte-rate quotas, and mutes the connections of clients that
//! exceed a quota.

use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::mark;
use crate::quota::{Payer, QuotaKey, Window};

impl Broker {
    /// Charges produced bytes to the client's quota. Returns the throttle time in ms.
    pub(in crate::api) fn charge_written(&mut self, context: &Context, bytes: usize) -> i32 {
        let key = QuotaKey::ProducerByteRate;
        let limit = self.limit_of(context, key);
        limit.map_or(0, |limit| self.charge(context, key, limit, bytes))
    }

    /// Charges fetched bytes to the client's quota. Returns the throttle time in ms and whether the
    /// records must be withheld, in which case they are not charged.
    ///
    /// A client with no usage in the current windows always gets its records. Otherwise a response
    /// larger than the quota could never be sent.
    pub(in crate::api) fn charge_read(&mut self, context: &Context, bytes: usize) -> (i32, bool) {
        let key = QuotaKey::ConsumerByteRate;
        let Some((payer, limit)) = self.limit_of(context, key) else { return (0, false) };
        let is_first =
            self.clients.meters.is_unused(key, &payer, self.window(), self.now.at.as_ms());
        let wait_ms = self.charge(context, key, (payer.clone(), limit), bytes);
        if wait_ms > 0 && !is_first {
            self.clients.meters.refund(key, &payer, bytes as f64);
        }
        (wait_ms, wait_ms > 0 && !is_first)
    }

    /// Returns the maximum size of one fetch: the bytes that the quota allows over all windows but
    /// one.
    pub(in crate::api) fn most_to_read(&self, context: &Context) -> i32 {
        let limit = self.limit_of(context, QuotaKey::ConsumerByteRate);
        let windows = f64::from(self.config.quota_window_num - 1);
        let seconds = windows * f64::from(self.config.quota_window_size_seconds);
        limit.map_or(i32::MAX, |(_, limit)| (limit * seconds.max(1.0)) as i32)
    }

    fn window(&self) -> Window {
        Window {
            count: self.config.quota_window_num.unsigned_abs(),
            each_ms: u64::from(self.config.quota_window_size_seconds.unsigned_abs()) * 1_000,
        }
    }

    pub(super) fn limit_of(&self, context: &Context, key: QuotaKey) -> Option<(Payer, f64)> {
        let quotas = self.meta.quotas();
        if quotas.is_empty() {
            return None;
        }
        quotas.of(key, self.clients.who(context.conn).principal.name(), &context.client_id)
    }

    fn charge(
        &mut self,
        context: &Context,
        key: QuotaKey,
        (payer, limit): (Payer, f64),
        bytes: usize,
    ) -> i32 {
        if bytes == 0 {
            return 0;
        }
        let window = self.window();
        let now_ms = self.now.at.as_ms();
        let meters = &mut self.clients.meters;
        let wait_ms = meters.charge((key, payer), bytes as f64, limit, window, now_ms);
        self.mute(context, wait_ms)
    }

    /// Mutes a connection for the given time. Returns that time as a `throttle_time_ms` value.
    pub(super) fn mute(&mut self, context: &Context, wait_ms: u64) -> i32 {
        if wait_ms > 0 {
            mark!(ClientMuted);
            let until = self.now.at.after_ms(wait_ms);
            let muted = self.clients.muted.entry(context.conn).or_insert(until);
            *muted = until.max(*muted);
        }
        i32::try_from(wait_ms).unwrap_or(i32::MAX)
    }
}
