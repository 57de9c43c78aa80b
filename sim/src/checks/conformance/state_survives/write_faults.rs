//! Repeats a successful request on copies of the broker whose write stalls or fails. This covers
//! every API that a step sends, without a model of it.

use std::sync::Arc;

use verdict_core::access::Principal;
use verdict_core::io::{ConnId, Input};
use verdict_core::wire::{Request, Response, code_name};

use super::{CheckFailure, CheckResult, HOSTS, SingleBroker, USERS, check_that};
use crate::checks::conformance::single_broker::WriteFault;

/// The APIs whose response does not depend on the writes that they cause.
const WRITES_IN_BACKGROUND: [&str; 4] = ["Metadata", "FindCoordinator", "ShareFetch", "JoinGroup"];
/// The APIs after whose failure a client must start again with another request.
const NOT_REPEATABLE: [&str; 3] = ["ShareAcknowledge", "SyncGroup", "LeaveGroup"];
/// The errors from which a client concludes that an earlier attempt has succeeded.
const IMPLY_SUCCESS: [&str; 6] = [
    "TOPIC_ALREADY_EXISTS",
    "INVALID_PARTITIONS",
    "UNKNOWN_TOPIC_OR_PARTITION",
    "UNKNOWN_TOPIC_ID",
    "GROUP_ID_NOT_FOUND",
    "DELEGATION_TOKEN_NOT_FOUND",
];
const RETRIES_MAX: usize = 50;

/// A request of the super user, and the broker before it.
pub(super) struct Attempt {
    pub(super) broker: SingleBroker,
    pub(super) api: &'static str,
    pub(super) version: i16,
    pub(super) client_id: Arc<str>,
    pub(super) request: Request,
}

fn last_error(response: &Response) -> Option<i16> {
    let mut last = None;
    response.for_each_error(|code| last = Some(code));
    last
}

impl Attempt {
    fn submit(&mut self, conn: ConnId) {
        self.broker.submit(conn, self.client_id.clone(), self.version, self.request.clone());
    }

    /// Checks that neither the request nor its retry succeeds before its write is durable.
    pub(super) fn check_stalled_write(mut self) -> CheckResult {
        const RETRY: ConnId = ConnId(USERS.len() as u64);
        self.broker.write_fault = WriteFault::Stalls;
        self.submit(ConnId(0));
        if self.broker.faulted_writes == 0 || WRITES_IN_BACKGROUND.contains(&self.api) {
            return Ok(());
        }
        self.broker.input(Input::ConnectionOpened { conn: RETRY, host: HOSTS[0].into() });
        self.broker.input(Input::LoggedIn { conn: RETRY, principal: Principal::user(USERS[0]) });
        self.check_no_success("request")?;
        self.submit(RETRY);
        self.check_no_success("retry")
    }

    fn check_no_success(&mut self, what: &str) -> CheckResult {
        let code = self.broker.response.take().map(|response| last_error(&response));
        let is_early = code.is_some_and(|code| {
            code.is_none_or(|it| IMPLY_SUCCESS.contains(&code_name(it).as_ref()))
        });
        check_that(&format!("a {} {what} waits for its write", self.api), !is_early)
    }

    /// Checks that the request fails if its write does, and that a retry then succeeds.
    pub(super) fn check_failed_write(mut self) -> CheckResult {
        let api = self.api;
        self.broker.write_fault = WriteFault::Fails;
        let mut code = self.send()?;
        self.broker.write_fault = WriteFault::None;
        if self.broker.faulted_writes == 0 || WRITES_IN_BACKGROUND.contains(&api) {
            return Ok(());
        }
        check_that(&format!("{api} fails if its write does"), code.is_some())?;
        if NOT_REPEATABLE.contains(&api) {
            return Ok(());
        }
        for _ in 0..RETRIES_MAX {
            self.broker.pass_ms(60)?;
            code = self.send()?;
            if code.is_none() {
                return Ok(());
            }
        }
        let code = code_name(code.unwrap_or_default());
        Err(CheckFailure(format!("after a failed write, {api} keeps failing with {code}")))
    }

    fn send(&mut self) -> CheckResult<Option<i16>> {
        let Self { broker, version, client_id, request, .. } = self;
        Ok(last_error(&broker.request_from(
            ConnId(0),
            client_id.clone(),
            *version,
            request.clone(),
        )?))
    }
}
