//! Describes a response that no possible coordinator state explains.

use verdict_collections::ChunkSet;

use super::id_history::IdHistory;
use super::request::TrackedRequest;
use super::state::{CoordinatorState, TxnPhase, TxnReply, TxnVersionLevels};
use crate::history::Event;
use crate::oracles::Report;
use crate::oracles::explanation::{error_name, request_text};

/// The number of requests and responses that an explanation shows.
const SHOWN_EVENTS: usize = 8;

pub(super) struct UnexplainedResponse<'c> {
    pub(super) history: &'c IdHistory,
    pub(super) request: &'c TrackedRequest,
    pub(super) at_us: u64,
    pub(super) reply: TxnReply,
    /// Some of the states that were possible before the response.
    pub(super) states: Vec<CoordinatorState>,
    pub(super) levels: TxnVersionLevels,
}

impl UnexplainedResponse<'_> {
    pub(super) fn report(&self) -> Report {
        let Self { request, at_us, reply, .. } = *self;
        let summary = format!(
            "at {at_us} us client {} got {} for {}, sent as producer {} epoch {} at {} us, but no \
             sequential coordinator could have returned that",
            request.client,
            reply_text(reply),
            request_text(&request.params.kind),
            request.params.pid,
            request.params.epoch,
            request.sent_us
        );
        let expected: ChunkSet<String> = self.states.iter().map(|it| self.expected(it)).collect();
        let numbers: ChunkSet<u64> = self.history.requests.iter().map(|it| it.number).collect();
        let number = request.number;
        Report::new(summary)
            .expected(format!("for example {}", Vec::from_iter(expected).join("; ")))
            .observed(reply_text(reply))
            .events(2, at_us, move |event| attempt(event) == Some(number))
            .events(SHOWN_EVENTS, at_us, move |event| {
                attempt(event).is_some_and(|number| numbers.contains(&number))
            })
    }

    /// Describes the responses that the model allows in one state.
    fn expected(&self, state: &CoordinatorState) -> String {
        let outcomes = state.outcomes(&self.request.params, false, self.levels);
        let replies: ChunkSet<String> =
            outcomes.into_iter().map(|(_, it)| reply_text(it)).collect();
        let phase = match state.phase {
            TxnPhase::Unknown => "unused",
            TxnPhase::Empty => "Empty",
            TxnPhase::Ongoing => "Ongoing",
            TxnPhase::Prepared(true) => "PrepareCommit",
            TxnPhase::Prepared(false) => "PrepareAbort",
            TxnPhase::Complete(true) => "CompleteCommit",
            TxnPhase::Complete(false) => "CompleteAbort",
        };
        if replies.is_empty() {
            return format!("no such result in state {phase} at epoch {}", state.epoch);
        }
        format!(
            "{} in state {phase} at epoch {}",
            Vec::from_iter(replies).join(" or "),
            state.epoch
        )
    }
}

fn reply_text(reply: TxnReply) -> String {
    match reply {
        TxnReply { code: 0, pid: ..0, .. } => "success".to_owned(),
        TxnReply { code: 0, pid, epoch } => format!("success (producer {pid} epoch {epoch})"),
        TxnReply { code, .. } => error_name(code),
    }
}

/// Returns the number of the attempt that an event starts or ends.
const fn attempt(event: &Event) -> Option<u64> {
    match *event {
        Event::TxnAsked { request, .. } | Event::TxnAnswered { request, .. } => Some(request),
        _ => None,
    }
}
