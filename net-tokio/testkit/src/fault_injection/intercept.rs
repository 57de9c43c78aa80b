//! Intercepts requests and responses, and applies message faults to them.

use std::num::NonZeroUsize;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use verdict_core::wire::{Request, Response, code_name, code_of};
use verdict_server::hooks::Disposition;
use verdict_server::lifecycle::LifecycleState;

use super::FaultInjector;
use super::events::{Event, RequestInfo};
use super::held_requests::RequestHold;
use super::message_attributes::MessageAttributes;
use super::message_attributes::MessageDirection;
use super::observer::RequestTreatment;
use super::parse::FaultAction;

/// A request whose response will be intercepted.
pub(super) struct TrackedRequest {
    info: RequestInfo,
    message: MessageAttributes,
    /// Whether faults may fire at the response.
    is_counted: bool,
    pub(super) hold: Option<RequestHold>,
}

/// What the faults at a message do with it.
struct MessageFate {
    disposition: Disposition,
    /// Set if the network holds the request.
    hold: Option<RequestHold>,
}

impl MessageFate {
    const fn of(disposition: Disposition) -> Self {
        Self { disposition, hold: None }
    }
}

impl FaultInjector {
    /// Records a request, applies its faults, and returns what the connection should do with it.
    pub(super) async fn intercept_request(
        &self,
        connection: u64,
        mut message: MessageAttributes,
        request: &Request,
    ) -> (TrackedRequest, Disposition) {
        let info = {
            let mut state = self.state();
            let roles = state.placement.as_mut().map(|placement| placement.on_request(&message));
            state.add_roles(roles.unwrap_or_default());
            state.add_keys(&mut message, request);
            state.events.request(connection, &message)
        };
        if let Some(work) = self.observer.as_ref().and_then(|observer| observer.prepare(&info)) {
            work.await;
        }
        let treatment = self.observer.as_ref().map_or(RequestTreatment::Counted, |observer| {
            observer.on_request(self.now_us(), &info, &message.partitions, request)
        });
        let MessageFate { disposition, hold } = match treatment {
            RequestTreatment::Counted => {
                self.apply_message_faults(MessageDirection::Request, &info, &message).await
            }
            RequestTreatment::Exempt => MessageFate::of(Disposition::Deliver),
            RequestTreatment::Rejected(code) => MessageFate::of(Disposition::Reject(code)),
        };
        if let Some(observer) = &self.observer
            && hold.is_some()
        {
            observer.on_disconnected(connection);
        }
        if disposition == Disposition::Deliver {
            let mut state = self.state();
            let now_us = state.events.now_us();
            state.recorder.on_request(now_us, &info, request);
        }
        let is_counted = treatment == RequestTreatment::Counted;
        (TrackedRequest { info, message, is_counted, hold }, disposition)
    }

    /// Applies the faults for a response, records it, and returns what the connection should do
    /// with it.
    pub(super) async fn intercept_response(
        &self,
        TrackedRequest { info: request, message, is_counted, hold }: TrackedRequest,
        request_body: &Request,
        response: &Response,
    ) -> Disposition {
        let started = Instant::now();
        self.observer
            .iter()
            .for_each(|observer| observer.on_response(self.now_us(), &request, response));
        let disposition = if hold.is_some() {
            Disposition::Disconnect
        } else if let Some(observer) = &self.observer
            && observer.withholds_response(&request)
        {
            observer.on_silence(self.now_us(), &request);
            Disposition::Hang
        } else if is_counted {
            self.apply_message_faults(MessageDirection::Response, &request, &message)
                .await
                .disposition
        } else {
            Disposition::Deliver
        };
        if let Some(observer) =
            self.observer.as_ref().filter(|_| disposition != Disposition::Deliver)
        {
            observer.on_response_lost(&request);
        }
        let late_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let late_ms = if late_ms < REPORTED_DELAY_MIN_MS { 0 } else { late_ms };
        let code = code_of(response);
        let mut state = self.state();
        let now_us = state.events.now_us();
        state.recorder.on_response(
            now_us,
            &request,
            request_body,
            response,
            disposition == Disposition::Deliver,
        );
        drop(state);
        let code = match disposition {
            Disposition::Reject(code) => code.code(),
            _ => code,
        };
        let error = (code != 0).then(|| code_name(code));
        let lost = matches!(disposition, Disposition::Disconnect | Disposition::Hang);
        self.state()
            .events
            .add_for(message.broker, Event::Response { request, error, late_ms, lost });
        self.wake();
        disposition
    }

    async fn apply_message_faults(
        &self,
        direction: MessageDirection,
        info: &RequestInfo,
        message: &MessageAttributes,
    ) -> MessageFate {
        let mut disposition = Disposition::Deliver;
        let mut hold = None;
        let (actions, releases) =
            self.fire(message.broker, |trigger| trigger.matches_message(direction, message));
        for (number, action) in actions {
            match action {
                FaultAction::Drop => disposition = Disposition::Disconnect,
                FaultAction::Silence => disposition = Disposition::Hang,
                FaultAction::Reject(code) => disposition = Disposition::Reject(code),
                FaultAction::Delay(time) => self.delay_message(time).await,
                FaultAction::Advance(time) => self.advance_before_message(number, time).await,
                FaultAction::Observer => {
                    if let Some(observer) = &self.observer {
                        disposition = observer.on_fault(number, info).await;
                    }
                }
                FaultAction::Hold => self.hold_message(message, releases).await,
                FaultAction::HoldRequest => hold = Some(self.state().held_requests.hold()),
                FaultAction::ReleaseRequest(nth) => self.release_before_message(number, nth).await,
                FaultAction::Crash(..) | FaultAction::Shutdown(..) | FaultAction::Move(..) => {
                    self.roles_current().await;
                    let stopped = self.apply_triggered(number, &action, message.broker);
                    if stopped == Some(LifecycleState::Kill) {
                        // Never return: the crash closes the connection.
                        std::future::pending::<()>().await;
                    }
                    self.change_completed().await;
                    if stopped.is_some() && direction == MessageDirection::Request {
                        disposition = Disposition::Disconnect;
                    }
                }
                action => drop(self.apply_triggered(number, &action, message.broker)),
            }
        }
        self.wait_while_paused(&message.client).await;
        if let Some(observer) = &self.observer
            && disposition == Disposition::Hang
        {
            observer.on_silence(self.now_us(), info);
        }
        // Another fault may have discarded the request.
        MessageFate { disposition, hold: hold.filter(|_| disposition == Disposition::Deliver) }
    }

    /// Releases a held request and waits until the broker has handled it, so that the client's next
    /// request does not overtake it.
    async fn release_before_message(&self, fault: u64, nth: NonZeroUsize) {
        let handled = self.state().held_requests.release(nth);
        match handled {
            // A request that waits for other clients, such as JoinGroup, may outlast the timeout.
            Some(handled) => drop(timeout(RELEASE_TIMEOUT, handled).await),
            None => self.state().faults.set_lack_of_effect(fault, "no request was held"),
        }
    }

    async fn delay_message(&self, time: Duration) {
        {
            let mut state = self.state();
            state.delayed_until = state.delayed_until.max(Some(Instant::now() + time));
        }
        self.wait(time, || self.state().skips_delays).await;
    }

    /// Advances the clock and waits for the timers, so that the message does not overtake them.
    async fn advance_before_message(&self, fault: u64, time: Duration) {
        let expired = || {
            let state = self.state();
            (state.expired_transactions, state.expired_members)
        };
        let before = expired();
        self.advanced(time).await;
        let expects_abort = time >= TRANSACTION_TIMEOUT_MAX;
        // A transaction has timed out only once its abort is persisted.
        self.wait(ABORT_TIMEOUT, || !expects_abort || expired().0 > before.0).await;
        let after = expired();
        if expects_abort && after.0 == before.0 {
            self.state().faults.set_lack_of_effect(fault, "no transaction timed out");
        } else if after == before {
            self.state().faults.set_lack_of_effect(fault, "no session timed out");
        }
    }

    /// Holds a message until the resume count exceeds `releases`.
    async fn hold_message(&self, message: &MessageAttributes, releases: u64) {
        self.state().events.add_for(message.broker, Event::Held { at: message.api });
        self.wake();
        self.wait(FOREVER, || self.state().brokers[message.broker].releases > releases).await;
    }

    async fn wait_while_paused(&self, client: &str) {
        loop {
            let until = self.state().paused.get(client).copied();
            match until.filter(|until| *until > Instant::now()) {
                Some(until) if !self.state().skips_delays => {
                    let rest = until.saturating_duration_since(Instant::now());
                    self.wait(rest, || self.state().skips_delays).await;
                }
                _ => return,
            }
        }
    }
}

/// The default of `transaction.max.timeout.ms`. The clock is advanced this far to time out a
/// transaction.
const TRANSACTION_TIMEOUT_MAX: Duration = Duration::from_secs(15 * 60);

/// The time that the coordinator may take to persist the abort of a transaction.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest time that a message waits for the request that it has released.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The shortest delay that events report.
const REPORTED_DELAY_MIN_MS: u64 = 20;

/// A timeout that is longer than any test.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3_600);

#[cfg(all(test, not(madsim)))]
mod tests {
    use kacrab_protocol::generated as kafka;
    use verdict_client::Client;
    use verdict_core::batch::BatchBuilder;
    use verdict_core::error::ErrorCode;
    use verdict_transport::clock::wall_ms;

    use super::*;
    use crate::fault_injection::{Fault, FaultyBroker};

    #[tokio::test]
    async fn producer_may_skip_its_first_batch_after_an_injected_rejection() {
        for code in [
            ErrorCode::MessageTooLarge,
            ErrorCode::InvalidRecord,
            ErrorCode::TopicAuthorizationFailed,
        ] {
            assert_eq!(results_after_rejection(code).await, [code.code(), 0, 0]);
        }
    }

    /// Returns the error codes for a producer's first three batches, the first of which is rejected.
    async fn results_after_rejection(code: ErrorCode) -> Vec<i16> {
        let broker = FaultyBroker::start();
        broker.create_topic("t", 1);
        broker.fault(&Fault::at_request("Produce", &format!("reject {}", code_name(code.code()))));
        let mut client =
            Client::connect(&broker.bootstrap(), "application").await.expect("the broker responds");
        let init = kafka::InitProducerIdRequestData::default()
            .with_transactional_id(None)
            .with_producer_id(-1)
            .with_producer_epoch(-1);
        let response =
            client.call(4, &Request::InitProducerId(init)).await.expect("the broker responds");
        let Response::InitProducerId(producer) = response else { panic!("{response:?}") };
        let mut codes = Vec::new();
        for sequence in 0..3 {
            let mut batch =
                BatchBuilder::new(wall_ms()).producer(producer.producer_id, 0, sequence);
            batch.push(None, Some(b"v"), &[]);
            let partition = kafka::PartitionProduceData::default()
                .with_records(Some(batch.build().bytes().clone()));
            let topic = kafka::TopicProduceData::default()
                .with_name("t".to_owned().into())
                .with_partition_data(vec![partition]);
            let data = kafka::ProduceRequestData::default()
                .with_acks(-1)
                .with_timeout_ms(i32::MAX)
                .with_topic_data(vec![topic]);
            codes.push(code_of(&client.produce(9, &data).await.expect("the broker responds")));
        }
        codes
    }
}
