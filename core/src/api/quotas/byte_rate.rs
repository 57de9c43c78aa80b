//! Enforces the produce and fetch byte-rate quotas, and mutes the connections of clients that
//! exceed a quota.

use crate::api::context::RequestContext;
use crate::api::state::ApiBroker;
use crate::mark;
use crate::quota::{QuotaEntityKey, QuotaKey, QuotaWindow};

impl ApiBroker {
    /// Charges produced bytes to the client's quota. Returns the throttle time in ms.
    pub(in crate::api) fn charge_produce(&mut self, context: &RequestContext, bytes: usize) -> i32 {
        let key = QuotaKey::ProducerByteRate;
        let limit = self.quota_for(context, key);
        limit.map_or(0, |(entity_key, limit)| self.charge(context, key, entity_key, limit, bytes))
    }

    /// Like [`Self::charge_produce`], for a ShareFetch. Its records are acquired, so they are never withheld.
    pub(in crate::api) fn charge_share_fetch(
        &mut self,
        context: &RequestContext,
        bytes: usize,
    ) -> i32 {
        let key = QuotaKey::ConsumerByteRate;
        let limit = self.quota_for(context, key);
        limit.map_or(0, |(entity_key, limit)| self.charge(context, key, entity_key, limit, bytes))
    }

    /// Charges fetched bytes to the client's quota. Returns the throttle time in ms and whether the
    /// records must be withheld, in which case they are not charged.
    ///
    /// A client with no usage in the current windows always gets its records. Otherwise a response
    /// larger than the quota could never be sent.
    pub(in crate::api) fn charge_fetch(
        &mut self,
        context: &RequestContext,
        bytes: usize,
    ) -> (i32, bool) {
        let key = QuotaKey::ConsumerByteRate;
        let Some((entity_key, limit)) = self.quota_for(context, key) else { return (0, false) };
        let is_first =
            self.api.quota_meters.is_unused(key, &entity_key, self.window(), self.now.at.as_ms());
        let throttle_ms = self.charge(context, key, entity_key.clone(), limit, bytes);
        if throttle_ms > 0 && !is_first {
            self.api.quota_meters.refund(key, &entity_key, bytes as f64);
        }
        (throttle_ms, throttle_ms > 0 && !is_first)
    }

    /// Returns the maximum size of one fetch: the bytes that the quota allows over all windows but
    /// one.
    pub(in crate::api) fn max_fetch_bytes(&self, context: &RequestContext) -> i32 {
        let limit = self.quota_for(context, QuotaKey::ConsumerByteRate);
        let windows = f64::from(self.config.quota_window_num - 1);
        let seconds = windows * f64::from(self.config.quota_window_size_seconds);
        limit.map_or(i32::MAX, |(_, limit)| (limit * seconds.max(1.0)) as i32)
    }

    pub(super) fn window(&self) -> QuotaWindow {
        QuotaWindow {
            count: self.config.quota_window_num.unsigned_abs(),
            each_ms: u64::from(self.config.quota_window_size_seconds.unsigned_abs()) * 1_000,
        }
    }

    pub(super) fn quota_for(
        &self,
        context: &RequestContext,
        key: QuotaKey,
    ) -> Option<(QuotaEntityKey, f64)> {
        let quotas = self.meta.quotas();
        if quotas.is_empty() || context.id.is_internal() {
            return None;
        }
        quotas.of(key, self.api.requester(context.conn).principal.name(), &context.client_id)
    }

    fn charge(
        &mut self,
        context: &RequestContext,
        key: QuotaKey,
        entity_key: QuotaEntityKey,
        limit: f64,
        bytes: usize,
    ) -> i32 {
        if bytes == 0 {
            return 0;
        }
        let window = self.window();
        let now_ms = self.now.at.as_ms();
        let meters = &mut self.api.quota_meters;
        let throttle_ms = meters.charge((key, entity_key), bytes as f64, limit, window, now_ms);
        self.mute(context, throttle_ms)
    }

    /// Mutes a connection for the given time. Returns that time as a `throttle_time_ms` value.
    pub(super) fn mute(&mut self, context: &RequestContext, throttle_ms: u64) -> i32 {
        if throttle_ms > 0 {
            mark!(ClientMuted);
            let until = self.now.at.after_ms(throttle_ms);
            let muted = self.api.muted.entry(context.conn).or_insert(until);
            *muted = until.max(*muted);
        }
        i32::try_from(throttle_ms).unwrap_or(i32::MAX)
    }
}
