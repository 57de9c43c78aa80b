//! Passes the events of the clients and the network to the trace, the timeline and the story.

use verdict_core::wire::{Request, Response, code_name, code_of};
use verdict_page::StepKind;

use super::Env;
use crate::faults::scripted::is_write_api;
use crate::faults::{Action, Fault};
use crate::history::ClientId;
use crate::requests::{RequestKey, partition_list, partitions_in_response};
use crate::trace::timeline::ApiResponse;
use crate::trace::timeline::story::result_of;
use verdict_core::io::ConnId;

impl Env {
    pub(super) fn add_request_to_timeline(
        &mut self,
        client: ClientId,
        key: RequestKey,
        request: &Request,
        at_us: Option<u64>,
    ) {
        let broker = self.broker_of(key.conn);
        let now_us = self.now_us;
        self.trace.update_timeline(|timeline| {
            timeline.client_request(now_us, client, key, broker, request, at_us);
        });
    }

    pub(super) fn add_response_to_timeline(
        &mut self,
        client: ClientId,
        key: RequestKey,
        api: &str,
        response: &Response,
        at_us: Option<u64>,
    ) {
        let broker = self.broker_of(key.conn);
        self.trace.update_timeline(|timeline| {
            timeline.client_response(
                self.now_us,
                broker,
                client,
                key,
                ApiResponse { api, body: response },
                at_us,
            );
        });
    }

    /// Adds a client event to both the trace and the HTML timeline.
    pub(crate) fn mark(&mut self, client: ClientId, kind: StepKind, text: impl Fn() -> String) {
        self.trace_line(client, &text);
        self.trace.update_timeline(|timeline| timeline.client(self.now_us, client, kind, &text()));
    }

    /// Traces the crash of a client.
    pub(crate) fn note_client_crash(&mut self, client: ClientId) {
        self.mark(client, StepKind::Crash, || "crashes".to_owned());
    }

    /// Adds a line for a client to the trace, if trace lines are enabled.
    pub(crate) fn trace_line(&mut self, client: ClientId, text: impl FnOnce() -> String) {
        if self.trace.wants_lines() {
            self.trace_as(&format!("c{client}"), text);
        }
    }

    /// Adds a line to the trace, with the names of the scenario.
    pub(crate) fn trace_as(&mut self, actor: &str, text: impl FnOnce() -> String) {
        if self.trace.wants_lines() {
            let names = &self.observations.names;
            self.trace.line(self.now_us, &names.apply(actor), &names.apply(&text()));
        }
    }

    pub(super) fn note_message_fault(
        &mut self,
        action: Option<Action>,
        client: ClientId,
        api: &str,
    ) {
        if let Some(action) = action {
            self.trace.fault(self.now_us, || action.message_story(&format!("{api} of c{client}")));
        }
    }

    /// Decides whether a random fault hits a message, and reports it.
    pub(super) fn fires_for(&mut self, client: ClientId, fault: Fault, api: &str) -> bool {
        let fires = self.fires(client, fault);
        self.note_message_fault(
            (fires && is_write_api(api)).then(|| Action::of(fault)),
            client,
            api,
        );
        fires
    }

    /// Adds to the story the result of a write that no client's call shows: a late request or a rejected marker.
    pub(super) fn note_unawaited_response(
        &mut self,
        key: RequestKey,
        api: &str,
        response: &Response,
    ) {
        if self.trace.timeline().is_none() || !is_write_api(api) {
            return;
        }
        let partitions = partition_list(&partitions_in_response(response));
        let text = match self.network.client_of(key.conn) {
            Some(client) if !self.network.is_open(key.conn) || self.is_extra_connection(key) => {
                format!("handles a late {api} of c{client}: {}", result_of(response, &partitions))
            }
            None if matches!(response, Response::WriteTxnMarkers(_)) && code_of(response) != 0 => {
                format!("rejects the marker of {partitions}: {}", code_name(code_of(response)))
            }
            _ => return,
        };
        let broker = format!("b{}", self.broker_of(key.conn));
        self.trace.update_story(|story| story.note(self.now_us, &broker, &text));
    }

    /// Adds to the story a write that does not arrive, because its sender has reset the connection.
    pub(crate) fn note_discarded(&mut self, conn: ConnId, api: &str) {
        if let Some(client) = self.network.client_of(conn).filter(|_| is_write_api(api)) {
            self.trace.update_story(|story| {
                story.note(
                    self.now_us,
                    &format!("c{client}"),
                    &format!("an earlier {api} is discarded with its connection"),
                );
            });
        }
    }

    /// Adds to the story what a broker does with a write whose client has closed the connection.
    pub(crate) fn note_late_write(&mut self, conn: ConnId, api: &str, verb: &str) {
        let is_late = || is_write_api(api) && !self.network.is_open(conn);
        if let Some(client) =
            self.trace.timeline().and_then(|_| self.network.client_of(conn)).filter(|_| is_late())
        {
            let (broker, text) =
                (format!("b{}", self.broker_of(conn)), format!("{verb} a late {api} of c{client}"));
            self.trace.update_story(|story| story.note(self.now_us, &broker, &text));
        }
    }

    /// Adds a client's reaction to an error to the story.
    pub(crate) fn note_reaction(&mut self, client: ClientId, text: &str) {
        self.trace.update_story(|story| story.note(self.now_us, &format!("c{client}"), text));
    }

    /// Returns whether the network has opened a connection for a held or duplicated request.
    fn is_extra_connection(&self, key: RequestKey) -> bool {
        self.held_requests.is_released(key.conn)
            || self.trace.timeline().is_some_and(|it| it.is_copy(key))
    }
}
