//! Parses the `[[fault]]` tables of a scenario and their triggers.

use toml::Spanned;
use verdict_core::wire::APIS;

use super::ScenarioError;
use super::actions::ActionParser;
use super::format::{AnchorEntry, FaultEntry, NumberOrName, Text, TriggerEntry};
use super::roles::FileScope;
use super::source::{
    MS_MAX, ParseError, ParseResult, line_of, mark, number, numbered, resolve, unknown,
};
use crate::faults::event_log::{Anchor, ProtocolEvent};
use crate::faults::scripted::{
    COMMIT, FaultTrigger, PEER, PUT, ScriptedFault, ServiceStep, TxnPoint,
};
use crate::history::ClientId;
use verdict_core::txn::TxnState;
use verdict_core::types::TopicPartition;

pub(super) const MARKERS: &str = "WriteTxnMarkers";

const FILE_OPS: [&str; 14] = [
    "List",
    "Length",
    "Read",
    "Write",
    "WriteSync",
    "Sync",
    "SyncFolder",
    "SyncAll",
    "Truncate",
    "Allocate",
    "Rename",
    "Remove",
    "CreateFolder",
    "RemoveFolder",
];

/// Parses the faults. `text` is the whole file.
pub(super) fn parse(
    entries: &[FaultEntry],
    scope: FileScope<'_>,
    text: &str,
) -> ParseResult<Vec<ScriptedFault>> {
    let parser = FaultParser { scope };
    let first_anchor = entries.first().and_then(|entry| entry.after.as_ref());
    if let Some(anchor) = first_anchor.filter(|anchor| anchor.get_ref().previous_fault) {
        let error = ParseError::at(anchor, "the first fault has no previous one");
        return Err(error.of_kind(ScenarioError::Fault));
    }
    let faults = entries.iter().map(|entry| {
        let mut fault = parser.fault(entry).map_err(|error| error.of_kind(ScenarioError::Fault))?;
        fault.description = describe(entry);
        let line = line_of(text, &entry.action.span());
        Ok(fault.with_label(format!("{:?} in line {line}", entry.action.get_ref())))
    });
    faults.collect()
}

/// Describes a fault in the words of its table.
fn describe(entry: &FaultEntry) -> String {
    let at = entry.at.get_ref();
    let before =
        if at.durable.as_ref().is_some_and(|it| !it.get_ref()) { "before" } else { "after" };
    let nth = entry.nth.as_ref().map(|nth| format!(" {nth}")).unwrap_or_default();
    let words = |key: &Option<Text>, words: &dyn Fn(&Text) -> String| key.as_ref().map(words);
    let parts = [
        Some(entry.action.to_string()),
        words(&at.state, &|state| format!("{before} {state}{nth}")),
        words(&at.marker, &|name| format!("{before} marker{nth} of {name}")),
        words(&at.op, &|name| format!("after {name}")),
        words(&at.request, &|api| format!("at {api} request{nth}")),
        words(&at.response, &|api| format!("at {api} response{nth}")),
        words(&at.step, &|step| format!("at step {step}{nth}")),
        words(&at.mark, &|mark| format!("at mark {mark}{nth}")),
        words(&at.disk, &|op| format!("at file operation {op}{nth}")),
        words(&at.bucket, &|op| format!("at bucket operation {op}{nth}")),
        at.ms.as_ref().map(|ms| format!("at {ms} ms")),
        at.ready.then(|| format!("at start{nth} of a broker")),
        words(&at.partition, &|name| format!("for {name}")),
        words(&at.id, &|id| format!("of {id}")),
        at.client.as_ref().map(|client| match client.get_ref() {
            NumberOrName::Number(number) => format!("of client {number}"),
            NumberOrName::Name(name) => format!("of {name}"),
        }),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(" ")
}

struct FaultParser<'a> {
    scope: FileScope<'a>,
}

impl FaultParser<'_> {
    fn fault(&self, entry: &FaultEntry) -> ParseResult<ScriptedFault> {
        let trigger = self.trigger(entry)?;
        check_filters(entry, &trigger)?;
        let parser = ActionParser { scope: self.scope, trigger: &trigger };
        let action = parser
            .parse(entry.action.get_ref())
            .map_err(|message| ParseError::at(&entry.action, message))?;
        let nth = number(entry.nth.as_ref(), 1, 1..=u64::from(u32::MAX))?;
        let after = entry.at.get_ref().after.as_ref().map(mark).transpose()?;
        let anchor = entry.after.as_ref().map(|anchor| self.anchor(anchor)).transpose()?;
        let partition =
            entry.at.get_ref().partition.as_ref().map(|name| self.marked(name)).transpose()?;
        Ok(ScriptedFault::new(trigger, nth, action)
            .after(after)
            .with_anchor(anchor)
            .with_partition(partition))
    }

    fn marked(&self, name: &Text) -> ParseResult<TopicPartition> {
        self.scope.marked(name.get_ref()).map_err(|message| ParseError::at(name, message))
    }

    /// Returns the triggers at a record of a transaction.
    fn record_triggers(&self, at: &TriggerEntry) -> ParseResult<Vec<FaultTrigger>> {
        use TxnState::{
            CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit,
        };
        let states = [Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort];
        let mut points = Vec::new();
        if let Some(name) = &at.state {
            points.push(TxnPoint::State(resolve(
                "durable state",
                name,
                states.map(|it| (it.name(), it)),
            )?));
        }
        if let Some(name) = &at.marker {
            points.push(TxnPoint::Marker(self.marked(name)?));
        }
        let id = at.id.as_ref().map(|id| {
            self.scope.transactional_id(id.get_ref()).map_err(|message| ParseError::at(id, message))
        });
        let id = id.transpose()?;
        let is_before = at.durable.as_ref().is_some_and(|durable| !durable.get_ref());
        let trigger = |point| FaultTrigger::Durable { point, id: id.map(str::to_owned), is_before };
        Ok(points.into_iter().map(trigger).collect())
    }

    fn anchor(&self, entry: &Spanned<AnchorEntry>) -> ParseResult<Anchor> {
        let after = entry.get_ref();
        let invalid = |message: &str| Err(ParseError::at(entry, message));
        let at = TriggerEntry {
            client: after.client.clone(),
            broker: after.broker.clone(),
            ..TriggerEntry::default()
        };
        let is_peer = after.response.as_ref().is_some_and(|api| self.is_peer(api));
        if after.broker.is_some() && !is_peer {
            return invalid("broker applies only to a peer response");
        }
        let event = match (&after.request, &after.response, &after.mark, after.previous_fault) {
            (Some(api), None, None, false) if self.is_peer(api) => {
                return invalid("`after` accepts only the response to a peer request");
            }
            (Some(api), None, None, false) => {
                ProtocolEvent::Arrival { api: self.api(api)?, client: self.sender(&at, api)? }
            }
            (None, Some(api), None, false) => {
                ProtocolEvent::Response { api: self.api(api)?, client: self.sender(&at, api)? }
            }
            (None, None, ..) if after.client.is_some() => {
                return invalid("client applies only to a request or a response");
            }
            (None, None, Some(name), false) => ProtocolEvent::Mark(mark(name)?),
            (None, None, None, true) if after.nth.is_some() => {
                return invalid("a fault fires once");
            }
            (None, None, None, true) => ProtocolEvent::PreviousFault,
            _ => {
                return invalid(
                    "`after` has exactly one of request, response, mark and previous_fault",
                );
            }
        };
        Ok(Anchor { event, nth: number(after.nth.as_ref(), 1, 1..=u64::from(u32::MAX))? })
    }

    fn trigger(&self, entry: &FaultEntry) -> ParseResult<FaultTrigger> {
        let at = entry.at.get_ref();
        let path = at.path.as_ref().map(|path| path.get_ref().clone()).unwrap_or_default();
        let mut found = self.record_triggers(at)?;
        if let Some(name) = &at.op {
            found.push(FaultTrigger::Op(self.scope.clients.find_op(name)?.key));
        }
        if let Some(name) = &at.mark {
            found.push(FaultTrigger::Mark(mark(name)?));
        }
        if let Some(api) = &at.request {
            found
                .push(FaultTrigger::Request { api: self.api(api)?, client: self.sender(at, api)? });
        }
        if let Some(api) = &at.response {
            found.push(FaultTrigger::Response {
                api: self.api(api)?,
                client: self.sender(at, api)?,
            });
        }
        if let Some(name) = &at.step {
            let step = resolve("step", name, ServiceStep::ALL.map(|it| (it.name(), it)))?;
            found.push(FaultTrigger::Step { step, client: self.sender(at, name)? });
        }
        if let Some(op) = &at.disk {
            let op = resolve("file operation", op, FILE_OPS.map(|op| (op, op)))?.to_owned();
            found.push(FaultTrigger::Disk { op, path: path.clone() });
        }
        if let Some(op) = &at.bucket {
            let member = self.broker(at)?.map(usize::from);
            found.push(FaultTrigger::Bucket { op: self.bucket_op(op)?.to_owned(), path, member });
        }
        if let Some(ms) = &at.ms {
            found.push(FaultTrigger::Time(number(Some(ms), 0, 0..=MS_MAX)? * 1_000));
        }
        found.extend(at.ready.then_some(FaultTrigger::Ready));
        let keys = "state, marker, op, request, response, step, ms, mark, disk, bucket and ready";
        let only = found.pop().filter(|_| found.is_empty());
        only.ok_or_else(|| {
            ParseError::at(&entry.at, format!("a trigger has exactly one of {keys}"))
        })
    }

    /// Returns whether an API name selects the requests between brokers.
    fn is_peer(&self, api: &Text) -> bool {
        api.get_ref().starts_with(PEER)
            || (api.get_ref() == MARKERS && !self.scope.clients.sends_markers)
    }

    fn api(&self, text: &Text) -> ParseResult<String> {
        let name = text.get_ref().trim_start_matches(PEER);
        let known = APIS.iter().map(|api| api.name);
        if !known.clone().any(|known| known == name) {
            return Err(ParseError::at(text, unknown("API", name, known)));
        }
        if !self.is_peer(text) {
            return Ok(name.to_owned());
        }
        if !self.scope.cluster.is_clustered() {
            let message = match name {
                MARKERS => {
                    "a single broker writes its markers without a request; set cluster.brokers"
                }
                _ => "a single broker has no peer; set cluster.brokers",
            };
            return Err(ParseError::at(text, message));
        }
        Ok(format!("{PEER}{name}"))
    }

    fn bucket_op(&self, name: &Text) -> ParseResult<&'static str> {
        if name.get_ref() == COMMIT {
            let has_store = self.scope.cluster.brokers > 1 && !self.scope.cluster.has_bucket;
            let message = "this operation needs several brokers without a bucket";
            return has_store.then_some(COMMIT).ok_or_else(|| ParseError::at(name, message));
        }
        if !self.scope.cluster.has_bucket {
            return Err(ParseError::at(
                name,
                "the scenario has no bucket; set cluster.bucket = true",
            ));
        }
        if name.get_ref() == PUT {
            return Ok(PUT);
        }
        let others = ["get", "read", "list", "delete"].map(|op| (op, op));
        resolve("bucket operation", name, [("put", PUT)].into_iter().chain(others))
    }

    fn broker(&self, at: &TriggerEntry) -> ParseResult<Option<u16>> {
        at.broker
            .as_ref()
            .map(|id| number(Some(id), 0, 0..=self.scope.cluster.brokers - 1))
            .transpose()
    }

    /// Returns the client or the broker to which a trigger is restricted.
    fn sender(&self, at: &TriggerEntry, api: &Text) -> ParseResult<Option<ClientId>> {
        let Some(client) = &at.client else { return self.broker(at) };
        let word = match client.get_ref() {
            NumberOrName::Number(number) => number.to_string(),
            NumberOrName::Name(name) => name.clone(),
        };
        // Released files name the sender of a request between brokers with `client`.
        let found = match self.is_peer(api) {
            true => numbered("broker", 'b', &format!("b{word}"), self.scope.cluster.brokers),
            false => self.scope.clients.find(&word),
        };
        found.map(Some).map_err(|message| ParseError::at(client, message))
    }
}

/// Rejects the keys that the trigger would ignore.
fn check_filters(entry: &FaultEntry, trigger: &FaultTrigger) -> ParseResult<()> {
    use FaultTrigger::{Bucket, Disk, Durable, Op, Request, Response, Step, Time};
    fn reject<T>(key: Option<&Spanned<T>>, applies: bool, message: &str) -> ParseResult<()> {
        key.filter(|_| !applies).map_or(Ok(()), |key| Err(ParseError::at(key, message)))
    }
    let at = entry.at.get_ref();
    let api =
        if let Request { api, .. } | Response { api, .. } = trigger { Some(api) } else { None };
    let is_peer = api.is_some_and(|api| api.starts_with(PEER)) && at.client.is_none();
    let is_bucket = matches!(trigger, Bucket { .. });
    let counts = !matches!(trigger, Time(_));
    let has_path = is_bucket || matches!(trigger, Disk { .. });
    reject(
        at.client.as_ref(),
        api.is_some() || matches!(trigger, Step { .. }),
        "client applies only to a request or response trigger, or to a step",
    )?;
    let is_record = matches!(trigger, Durable { .. });
    reject(at.durable.as_ref(), is_record, "durable applies only to a state or marker trigger")?;
    reject(at.id.as_ref(), is_record, "id applies only to a state or marker trigger")?;
    reject(
        at.partition.as_ref(),
        api.is_some_and(|api| ["Produce", MARKERS].contains(&api.trim_start_matches(PEER))),
        "partition applies only to Produce and WriteTxnMarkers",
    )?;
    reject(entry.nth.as_ref(), !matches!(trigger, Op(_)), "an operation runs once")?;
    reject(at.path.as_ref(), has_path, "path applies only to a disk or bucket trigger")?;
    reject(
        at.broker.as_ref(),
        is_bucket || is_peer,
        "broker applies only to a bucket or peer trigger",
    )?;
    reject(at.after.as_ref(), counts, "after does not apply to an ms trigger")?;
    reject(entry.after.as_ref(), counts, "after does not apply to an ms trigger")?;
    reject(entry.within.as_ref(), counts, "within does not apply to an ms trigger")?;
    reject(entry.nth.as_ref(), counts, "nth does not apply to an ms trigger")
}
