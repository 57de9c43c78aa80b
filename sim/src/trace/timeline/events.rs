//! Converts clients' history events to timeline entries.

use verdict_collections::ChunkMap;
use verdict_page::StepKind;

use super::TimelineBuilder;
use super::display::event_text;
use super::labels::numbered;
use crate::history::{ClientId, Event, ObservedFetch, OpOutcome, TxnNumber, deliver};

/// Maps records, clients and transactional IDs to transaction numbers, for use in labels.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransactionIndex {
    txn_of: ChunkMap<u64, TxnNumber>,
    /// For each client, the transaction that it is ending.
    ending: ChunkMap<ClientId, TxnNumber>,
    /// For each transactional ID's number in the history, the last transaction begun.
    begun: ChunkMap<u32, TxnNumber>,
    pub(super) ids: ChunkMap<String, u32>,
}

impl TransactionIndex {
    pub(super) fn txn_of(&self, app: u64) -> Option<TxnNumber> {
        self.txn_of.get(&app).copied()
    }

    /// Returns the last transaction that was begun with a transactional ID.
    pub(super) fn begun(&self, id: &str) -> Option<TxnNumber> {
        self.begun.get(self.ids.get(id)?).copied()
    }

    pub(super) fn ending(&self, client: ClientId) -> Option<TxnNumber> {
        self.ending.get(&client).copied()
    }
}

/// Returns "committed" or "aborted".
const fn ended(commit: bool) -> &'static str {
    if commit { "committed" } else { "aborted" }
}

impl TimelineBuilder {
    /// Adds a history event of a client.
    pub(crate) fn event(&mut self, now_us: u64, client: ClientId, event: &Event) {
        self.story.event(now_us, client, self.observers.contains(&client), event);
        let (text, is_minor) = match event {
            // Already shown by the request.
            &Event::Sent { app, txn, .. } => {
                self.txn_index.txn_of.extend(txn.map(|txn| (app, txn)));
                return;
            }
            &Event::EndAsked { txn, .. } => {
                self.txn_index.ending.insert(client, txn);
                return;
            }
            Event::Initialized { .. } => return,
            // Already shown by the response.
            Event::SendEnded { outcome: OpOutcome::Ok, .. } => return,
            &Event::SendEnded { app, outcome, .. } => match outcome {
                OpOutcome::Failed => (format!("observes that record {app} was not written"), false),
                _ => (format!("does not know whether record {app} was written"), false),
            },
            &Event::Begun { txn, id } => {
                self.txn_index.begun.insert(id, txn);
                (format!("begins transaction {txn}"), false)
            }
            &Event::Ended { txn, commit, outcome } => {
                let text = match outcome {
                    OpOutcome::Ok => {
                        format!("observes that transaction {txn} is {}", ended(commit))
                    }
                    OpOutcome::Failed => {
                        format!("observes that transaction {txn} is not {}", ended(commit))
                    }
                    OpOutcome::Maybe => format!("does not know the outcome of transaction {txn}"),
                };
                (text, false)
            }
            &Event::Decided { txn, commit } => {
                let decision = if commit { "committed" } else { "aborted" };
                (format!("its database decides that transaction {txn} must be {decision}"), false)
            }
            Event::Fetched(fetch) => {
                let shows = !deliver(fetch).is_empty() || fetch.is_final;
                (fetch_label(fetch), !shows)
            }
            Event::Stuck { reason } => {
                let lane = self.clients[usize::from(client)];
                self.timeline.note(now_us, lane, StepKind::Fault, reason.clone());
                return;
            }
            other => (event_text(other), true),
        };
        let step =
            self.timeline.note(now_us, self.clients[usize::from(client)], StepKind::Note, text);
        self.timeline.steps[step].is_minor = is_minor;
        if let Event::Fetched(_) = event {
            self.timeline.steps[step].detail = event_text(event);
        }
    }
}

/// Describes the records that a fetch delivered to the application.
fn fetch_label(fetch: &ObservedFetch) -> String {
    let shown: Vec<u64> = deliver(fetch).iter().map(|delivered| delivered.app).collect();
    let how = if fetch.committed { "read_committed" } else { "read_uncommitted" };
    let when = if fetch.is_final { ", final read" } else { "" };
    let what = if shown.is_empty() { "no records".to_owned() } else { numbered("record", &shown) };
    format!("reads {what} from p{} at fetch offset {} ({how}{when})", fetch.part, fetch.from)
}
