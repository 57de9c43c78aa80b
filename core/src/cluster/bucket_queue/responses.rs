//! Derives the result of an operation from the responses to its requests.

use bytes::Bytes;

use super::class::OpClass;
use super::concurrency::TransferLimit;
use super::partial_read::{ObjectVersion, PartialRead};
use super::{BucketAction, BucketQueue, RunningOp};
use crate::cluster::{BucketOp, BucketOutcome, BucketResult, BucketTicket, UnknownOutcome};
use crate::invariants::impossible;
use crate::time::Timestamp;

/// The number of times that timeouts double the timeout of the next attempt.
const DOUBLINGS_MAX: u32 = 2;
/// The same for a LIST. A store may scan deleted keys for minutes before it responds.
const LIST_DOUBLINGS_MAX: u32 = 8;
/// The maximum number of keys of one class whose timeouts are remembered.
const TIMED_OUT_KEYS_MAX: usize = 256;
/// The number of requests in a row that may fail before a read discards the bytes it has.
const RESUMES_MAX: u32 = 4;
const RESUME_BACKOFF_MS: u64 = 100;

impl BucketQueue {
    /// Notes that a LIST has received another page, even an empty one.
    pub fn on_progress(&mut self, now: Timestamp, request: BucketTicket) {
        let ticket = self.requests.get(&request);
        if let Some(running) = ticket.and_then(|ticket| self.running.get_mut(ticket)) {
            running.expires_at = now.after_ms(running.timeout_ms);
        }
    }

    /// Adds the next bytes of the response to a read. [`BucketQueue::on_result`] must follow, with
    /// the bytes that were not reported here.
    pub fn on_data(
        &mut self,
        now: Timestamp,
        request: BucketTicket,
        version: ObjectVersion,
        bytes: Bytes,
    ) {
        let Some(&ticket) = self.requests.get(&request) else { return };
        // The first request to deliver data wins.
        self.cancel_requests(ticket, Some(request), false);
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        let (_, read) =
            running.received.get_or_insert_with(|| (now, PartialRead::new(&running.op, version)));
        if read.version != version {
            // The key was deleted and written again, so the parts do not belong together.
            return self.finish(now, ticket, Err(UnknownOutcome));
        }
        if !bytes.is_empty() {
            running.failures = 0;
        }
        read.append(bytes);
        running.send_at = None;
        running.expires_at = now.after_ms(running.timeout_ms);
    }

    /// Handles the end of a request. The result of a cancelled request is ignored.
    pub fn on_result(&mut self, now: Timestamp, request: BucketTicket, result: BucketResult) {
        let Some(ticket) = self.requests.remove(&request) else { return };
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        running.requests.retain(|other| *other != request);
        match (result, &mut running.received) {
            (Ok(BucketOutcome::Bytes(rest)), Some((_, read))) => {
                if !rest.is_empty() {
                    read.append(rest);
                }
                self.on_request_ended(now, ticket);
            }
            (Ok(BucketOutcome::Exists), _) => {
                running.key_exists = true;
                // The key may be taken by another request of this operation that is still in
                // progress, and that would be lost if it were cancelled now.
                running.expires_at = running.expires_at.min(now.after_ms(running.hedge_delay_ms));
                running.send_at = None;
                self.on_request_ended(now, ticket);
            }
            (Ok(outcome), _) => self.finish(now, ticket, Ok(outcome)),
            (Err(UnknownOutcome), _) => {
                if running.is_put() && running.class.is_urgent() {
                    // The store may reject every hedge while the hung request is open.
                    running.expires_at = running.expires_at.min(now.after_ms(running.overdue_ms));
                }
                self.on_request_ended(now, ticket);
            }
        }
    }

    /// Cancels the requests of an operation that has made no progress.
    pub(super) fn expire(&mut self, now: Timestamp, ticket: BucketTicket) {
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        let timeouts = &mut self.classes[running.class as usize].timeouts;
        if timeouts.len() >= TIMED_OUT_KEYS_MAX {
            timeouts.pop_first();
        }
        let count = timeouts.entry(running.op.key().into()).or_default();
        // After an outage, a long timeout would delay the LIST that was sent just before its end.
        let is_slow_list = matches!(running.op, BucketOp::List { .. }) && !self.is_failing;
        if *count < if is_slow_list { LIST_DOUBLINGS_MAX } else { DOUBLINGS_MAX } {
            *count += 1;
            running.timeout_ms *= 2;
        }
        let has_timed_out = !running.key_exists;
        self.cancel_requests(ticket, None, has_timed_out);
        self.on_request_ended(now, ticket);
    }

    /// Waits for the other requests of an operation, resumes it, or finishes it.
    fn on_request_ended(&mut self, now: Timestamp, ticket: BucketTicket) {
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        if !running.requests.is_empty() {
            return;
        }
        let result = match &running.received {
            Some((_, read)) if read.is_complete() => Ok(BucketOutcome::Bytes(read.bytes())),
            Some(_) if running.failures < RESUMES_MAX => {
                let resume_at = now.after_ms(RESUME_BACKOFF_MS * ((1 << running.failures) - 1));
                running.send_at = Some(resume_at);
                running.expires_at = resume_at;
                running.failures += 1;
                return;
            }
            // The writer reads the object back to learn whether it is its own.
            None if running.key_exists => Ok(BucketOutcome::Exists),
            _ => Err(UnknownOutcome),
        };
        self.finish(now, ticket, result);
    }

    fn cancel_requests(
        &mut self,
        ticket: BucketTicket,
        except: Option<BucketTicket>,
        has_timed_out: bool,
    ) {
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        for request in running.requests.extract_if(.., |request| Some(*request) != except) {
            self.requests.remove(&request);
            self.actions.push_back(BucketAction::Cancel { request, has_timed_out });
        }
    }

    fn finish(&mut self, now: Timestamp, ticket: BucketTicket, result: BucketResult) {
        self.cancel_requests(ticket, None, false);
        let Some(running) = self.running.remove(&ticket) else {
            return impossible("the operation is not running");
        };
        let has_succeeded = matches!(&result, Ok(outcome) if *outcome != BucketOutcome::Exists);
        if !matches!(running.op, BucketOp::List { .. }) {
            self.is_failing = result.is_err();
        }
        if has_succeeded {
            self.record_latency(now, &running);
        }
        let queue = &mut self.classes[running.class as usize];
        queue.running -= 1;
        if let Some(limit) = &mut queue.limit {
            // The wait for a response to begin says nothing about the link.
            let began_at = running.received.as_ref().map_or(running.started_at, |(at, _)| *at);
            let is_slow = !has_succeeded || limit.record(running.size, now.ms_since(began_at));
            if is_slow || self.journal_delay.is_delayed() {
                limit.shrink(running.size);
            } else if !queue.waiting.is_empty() {
                limit.grow(running.size);
            }
            limit.release(running.size);
        }
        self.actions.push_back(BucketAction::Complete { ticket, result });
    }

    fn record_latency(&mut self, now: Timestamp, running: &RunningOp) {
        let responded_at = running.received.as_ref().map_or(now, |(at, _)| *at);
        let latency_ms = responded_at.ms_since(running.started_at);
        if running.class == OpClass::JournalWrite {
            let mut limits = self.classes.iter().filter_map(|queue| queue.limit.as_ref());
            self.journal_delay.record(latency_ms, limits.all(TransferLimit::is_at_minimum));
        }
        let is_list = matches!(running.op, BucketOp::List { .. });
        // The next LIST of a prefix has to scan the same deleted keys.
        let stays_slow = is_list && latency_ms >= self.idle_timeout_ms();
        let queue = &mut self.classes[running.class as usize];
        if !stays_slow {
            queue.timeouts.remove(running.op.key());
        }
        if !is_list {
            queue.hedging.record(running.request_bytes(), latency_ms);
        }
    }
}
