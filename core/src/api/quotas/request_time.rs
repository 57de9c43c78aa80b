//! The `request_percentage` quota, which limits the share of one thread's time that a client uses.
//!
//! The core has no clock that advances while it works, so the driver measures each request that has
//! such a quota and reports the time afterwards. The throttle time of a response therefore results
//! from the client's earlier requests.

use crate::api::context::RequestContext;
use crate::api::state::{ApiBroker, MeteredRequest};
use crate::io::RequestId;
use crate::quota::QuotaKey;
use crate::wire::{Request, Response};

/// The time that uses 1% of one second, in microseconds.
const PERCENT_MICROS: f64 = 10_000.0;

impl ApiBroker {
    /// Starts to meter a new request if its client has a quota.
    pub(in crate::api) fn meter_request(&mut self, context: &RequestContext, request: &Request) {
        let Some((entity_key, limit)) = self.quota_for(context, QuotaKey::RequestPercentage) else {
            return;
        };
        // As in Kafka, the requests that brokers send to each other are exempt, and so is a Produce
        // request without a response.
        let is_exempt = match request {
            Request::Produce(produce) => produce.acks == 0,
            Request::AddPartitionsToTxn(_) if context.version < 4 => false,
            Request::AddPartitionsToTxn(_)
            | Request::WriteTxnMarkers(_)
            | Request::InitializeShareGroupState(_)
            | Request::ReadShareGroupState(_)
            | Request::WriteShareGroupState(_)
            | Request::DeleteShareGroupState(_)
            | Request::ReadShareGroupStateSummary(_) => self.has_cluster_action(context.conn),
            _ => false,
        };
        if !is_exempt {
            let metered = MeteredRequest { context: context.clone(), entity_key, limit };
            self.api.metered.insert(context.id, metered.clone());
            self.api.latest_metered = Some(metered);
        }
    }

    /// Charges the time that the driver has measured for a request to the client's quota.
    pub(crate) fn charge_request_time(&mut self, id: RequestId, micros: u64) {
        if let Some(metered) = self.api.metered_request(id).cloned() {
            self.charge_percent(metered, micros as f64 / PERCENT_MICROS);
        }
    }

    /// Sets the throttle time of a response and mutes its connection if the client is over its quota.
    pub(in crate::api) fn throttle_request(&mut self, id: RequestId, response: &mut Response) {
        let Some(metered) = self.api.metered.remove(&id) else { return };
        let context = metered.context.clone();
        // Kafka caps this at one window, so that a pause of the broker does not block a client.
        let throttle_ms = self.charge_percent(metered, 0.0).min(self.window().each_ms);
        let throttle_ms = self.mute(&context, throttle_ms);
        if let Some(field) = response.throttle_time_mut() {
            *field = throttle_ms.max(*field);
        }
    }

    /// Records usage, and returns the throttle time in ms.
    fn charge_percent(&mut self, metered: MeteredRequest, percent: f64) -> u64 {
        let window = self.window();
        let now_ms = self.now.at.as_ms();
        let key = (QuotaKey::RequestPercentage, metered.entity_key);
        self.api.quota_meters.charge(key, percent, metered.limit, window, now_ms)
    }
}
