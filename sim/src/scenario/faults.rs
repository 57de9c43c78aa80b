//! Parses the `[[fault]]` tables of a scenario, and rejects a fault that cannot apply at its trigger.

use toml::Spanned;
use verdict_core::wire::APIS;

use super::ScenarioError;
use super::clients::ScenarioClients;
use super::cluster::ClusterSettings;
use super::format::{AnchorEntry, FaultEntry, NumberOrName, Text, TriggerEntry};
use super::source::{
    MS_MAX, ParseError, ParseResult, invalid_form, line_of, look_up, mark, number, numbered,
    resolve, unknown,
};
use crate::faults::event_log::{Anchor, ProtocolEvent};
use crate::faults::scripted::{
    ActionVariant, COMMIT, COMPACTED_SEGMENT, DiskDamage, FaultAction, FaultTrigger, MovedTopic,
    ScriptedFault,
};
use crate::history::ClientId;

const ACTION_FORMS: [&str; 30] = [
    "power-off [MS]",
    "kill [MS]",
    "hold",
    "release [N]",
    "resume CLIENT",
    "crash-client CLIENT",
    "new-instance CLIENT",
    "fail INSTANCE",
    "slow INSTANCE MS",
    "crash [bN] [MS]",
    "shutdown [bN]",
    "tear TURNS",
    "drop",
    "delay MS",
    "stall MS",
    "io",
    "no-space",
    "lose-response [MS]",
    "repeated",
    "conflict",
    "hang",
    "hang-response",
    "cut MS",
    "cut bN bN MS",
    "pause CLIENT|bN MS",
    "jump [bN] MS",
    "move records|transactions|offsets PARTITION BROKER [late MS]",
    "lose checkpoints",
    "lose segment PARTITION INDEX|compacted",
    "corrupt PARTITION",
];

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

/// The core's name for a conditional PUT, which scenarios call `put`.
const PUT: &str = "create";
/// The prefix of an API name that selects the requests between brokers.
const PEER: &str = "peer ";
const RESTART_US: u64 = 50_000;

/// Parses the faults. `text` is the whole file.
pub(super) fn parse(
    entries: &[FaultEntry],
    cluster: ClusterSettings,
    clients: &ScenarioClients,
    text: &str,
) -> ParseResult<Vec<ScriptedFault>> {
    let parser = FaultParser { cluster, clients };
    let first_anchor = entries.first().and_then(|entry| entry.after.as_ref());
    if let Some(anchor) = first_anchor.filter(|anchor| anchor.get_ref().previous_fault) {
        let error = ParseError::at(anchor, "the first fault has no previous one");
        return Err(error.of_kind(ScenarioError::Fault));
    }
    let faults = entries.iter().map(|entry| {
        let fault = parser.fault(entry).map_err(|error| error.of_kind(ScenarioError::Fault))?;
        let line = line_of(text, &entry.action.span());
        Ok(fault.with_label(format!("{:?} in line {line}", entry.action.get_ref())))
    });
    faults.collect()
}

struct FaultParser<'a> {
    cluster: ClusterSettings,
    clients: &'a ScenarioClients,
}

impl FaultParser<'_> {
    fn fault(&self, entry: &FaultEntry) -> ParseResult<ScriptedFault> {
        let trigger = self.trigger(entry)?;
        check_filters(entry, &trigger)?;
        let mut words: Vec<&str> = entry.action.get_ref().split_whitespace().collect();
        let at_action = |message| ParseError::at(&entry.action, message);
        let variant = match words[..] {
            ["shutdown", ..] => ActionVariant::Shutdown,
            // A client may have the name of a broker.
            ["pause", name, _] if is_broker(name) && self.clients.find(name).is_err() => {
                ActionVariant::Pause
            }
            ["slow", _, _] => ActionVariant::SlowBatch,
            ["fail", _] => ActionVariant::FailBatch,
            ["cut", one, other, _] => {
                words.drain(1..3);
                self.brokers_of_cut(one, other).map_err(at_action)?
            }
            _ => ActionVariant::Plain,
        };
        let may_name_broker = matches!(variant, ActionVariant::Shutdown | ActionVariant::Pause)
            || matches!(words[..], ["crash" | "jump", ..]);
        let broker = match words[..] {
            [_, word, ..] if may_name_broker && word.starts_with('b') => Some(
                numbered("broker", 'b', words.remove(1), self.cluster.brokers)
                    .map_err(at_action)?,
            ),
            _ => None,
        };
        let invalid = || invalid_form("action", entry.action.get_ref(), &ACTION_FORMS);
        if variant == ActionVariant::Pause {
            words[0] = "crash";
        }
        let action = self.action(&words).map_err(|it| at_action(it.unwrap_or_else(invalid)))?;
        let unmet = match (variant, action) {
            (ActionVariant::BetweenBrokers(..), FaultAction::Cut(1..)) => None,
            (ActionVariant::FailBatch, FaultAction::CrashClient(client))
            | (ActionVariant::SlowBatch, FaultAction::PauseClient(client, 1..)) => {
                (!self.clients.may_be_instance(client)).then_some("an instance of a service")
            }
            _ => self.unmet_requirement(words[0], action, &trigger),
        };
        if let Some(needed) = unmet {
            return Err(at_action(format!("{:?} cannot apply here; it needs {needed}", words[0])));
        }
        let nth = number(entry.nth.as_ref(), 1, 1..=u64::from(u32::MAX))?;
        let after = entry.at.get_ref().after.as_ref().map(mark).transpose()?;
        let anchor = entry.after.as_ref().map(|anchor| self.anchor(anchor)).transpose()?;
        let fault = ScriptedFault::new(trigger, nth, action).after(after).with_anchor(anchor);
        Ok(fault.on_broker(broker.map(usize::from)).with_variant(variant))
    }

    fn brokers_of_cut(&self, one: &str, other: &str) -> Result<ActionVariant, String> {
        let one = numbered("broker", 'b', one, self.cluster.brokers)?;
        let other = numbered("broker", 'b', other, self.cluster.brokers)?;
        if one == other {
            return Err("a cut needs two different brokers".to_owned());
        }
        Ok(ActionVariant::BetweenBrokers(one.into(), other.into()))
    }

    fn anchor(&self, entry: &Spanned<AnchorEntry>) -> ParseResult<Anchor> {
        let after = entry.get_ref();
        let invalid = |message: &str| Err(ParseError::at(entry, message));
        let at = TriggerEntry {
            client: after.client.clone(),
            broker: after.broker.clone(),
            ..TriggerEntry::default()
        };
        let is_peer = after.response.as_ref().is_some_and(|api| api.get_ref().starts_with(PEER));
        if after.broker.is_some() && !is_peer {
            return invalid("broker applies only to a peer response");
        }
        let event = match (&after.request, &after.response, &after.mark, after.previous_fault) {
            (Some(api), None, None, false) if api.get_ref().starts_with(PEER) => {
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
        let mut found = Vec::new();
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
        let keys = "mark, request, response, disk, bucket, ready and ms";
        let only = found.pop().filter(|_| found.is_empty());
        only.ok_or_else(|| {
            ParseError::at(&entry.at, format!("a trigger has exactly one of {keys}"))
        })
    }

    fn api(&self, text: &Text) -> ParseResult<String> {
        let peer_api = text.get_ref().strip_prefix(PEER);
        let name = peer_api.unwrap_or(text.get_ref());
        let known = APIS.iter().map(|api| api.name);
        if !known.clone().any(|known| known == name) {
            return Err(ParseError::at(text, unknown("API", name, known)));
        }
        if peer_api.is_some() && !self.cluster.is_clustered() {
            return Err(ParseError::at(text, "a single broker has no peer; set cluster.brokers"));
        }
        Ok(text.get_ref().clone())
    }

    fn bucket_op(&self, name: &Text) -> ParseResult<&'static str> {
        if name.get_ref() == COMMIT {
            let has_store = self.cluster.brokers > 1 && !self.cluster.has_bucket;
            let message = "this operation needs several brokers without a bucket";
            return has_store.then_some(COMMIT).ok_or_else(|| ParseError::at(name, message));
        }
        if !self.cluster.has_bucket {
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
        at.broker.as_ref().map(|it| number(Some(it), 0, 0..=self.cluster.brokers - 1)).transpose()
    }

    /// Returns the client or the broker to which a trigger is restricted.
    fn sender(&self, at: &TriggerEntry, api: &Text) -> ParseResult<Option<ClientId>> {
        let Some(client) = &at.client else { return self.broker(at) };
        let word = match client.get_ref() {
            NumberOrName::Number(number) => number.to_string(),
            NumberOrName::Name(name) => name.clone(),
        };
        // Released files name the sender of a request between brokers with `client`.
        let found = match api.get_ref().starts_with(PEER) {
            true => numbered("broker", 'b', &format!("b{word}"), self.cluster.brokers),
            false => self.clients.find(&word),
        };
        found.map(Some).map_err(|message| ParseError::at(client, message))
    }

    /// Parses an action. The error has no message if the words have none of the valid forms.
    fn action(&self, words: &[&str]) -> Result<FaultAction, Option<String>> {
        let count = |word: &str| word.parse::<u64>().ok().filter(|it| *it <= MS_MAX).ok_or(None);
        let us = |word: &str| count(word).map(|ms| ms * 1_000);
        let partition =
            |word: &str| self.cluster.partition(&format!("p{}", word.trim_start_matches('p')));
        Ok(match *words {
            ["crash" | "shutdown"] => FaultAction::Crash(RESTART_US),
            ["crash", ms] => FaultAction::Crash(us(ms)?),
            ["tear", frames] => FaultAction::Tear(count(frames)?, RESTART_US),
            ["drop"] => FaultAction::Drop,
            ["power-off"] => FaultAction::PowerOff(RESTART_US),
            ["power-off", ms] => FaultAction::PowerOff(us(ms)?),
            ["kill"] => FaultAction::Kill(RESTART_US),
            ["kill", ms] => FaultAction::Kill(us(ms)?),
            ["hold"] => FaultAction::Hold,
            ["release"] => FaultAction::Release(1),
            ["release", number] => FaultAction::Release(count(number)? as usize),
            ["resume", client] => FaultAction::ResumeClient(self.clients.find(client)?),
            ["crash-client" | "fail", client] => {
                FaultAction::CrashClient(self.clients.find(client)?)
            }
            ["new-instance", client] => FaultAction::NewInstance(self.clients.find(client)?),
            ["delay" | "stall", ms] => FaultAction::Delay(us(ms)?),
            ["io"] => FaultAction::DiskIo,
            ["no-space"] => FaultAction::DiskNoSpace,
            ["lose-response" | "unheard"] => FaultAction::Unheard(0),
            ["lose-response" | "unheard", ms] => FaultAction::Unheard(us(ms)?),
            ["repeated"] => FaultAction::Repeated,
            ["conflict"] => FaultAction::Conflict,
            ["hang"] => FaultAction::Hang,
            ["hang-response"] => FaultAction::HangResponse,
            ["cut", ms] => FaultAction::Cut(us(ms)?),
            ["pause" | "slow", client, ms] => {
                FaultAction::PauseClient(self.clients.find(client)?, us(ms)?)
            }
            ["move", topic, index, to, ref rest @ ..] => {
                let late_us = match *rest {
                    [] => 0,
                    ["late", ms] => us(ms)?,
                    _ => return Err(None),
                };
                let topics = [
                    ("records", MovedTopic::Records),
                    ("transactions", MovedTopic::Transactions),
                    ("offsets", MovedTopic::Offsets),
                ];
                let (topic, index) = match look_up("topic", topic, topics)? {
                    MovedTopic::Records => (MovedTopic::Records, partition(index)?),
                    internal => (internal, index.parse().map_err(|_| None)?),
                };
                let to = format!("b{}", to.trim_start_matches('b'));
                let to = numbered("broker", 'b', &to, self.cluster.brokers)?;
                FaultAction::Move(topic, index.into(), to.into(), late_us)
            }
            ["lose", "checkpoints"] => FaultAction::Harm(DiskDamage::LoseCheckpoints),
            ["lose", "segment", part, "compacted"] => {
                FaultAction::Harm(DiskDamage::LoseSegment(partition(part)?, COMPACTED_SEGMENT))
            }
            ["lose", "segment", part, nth] => {
                FaultAction::Harm(DiskDamage::LoseSegment(partition(part)?, count(nth)? as usize))
            }
            ["corrupt" | "rot", part] => FaultAction::Harm(DiskDamage::Rot(partition(part)?)),
            ["jump", ms] => {
                let ms = ms.parse::<i64>().ok().filter(|ms| ms.unsigned_abs() <= MS_MAX);
                FaultAction::ClockJump(ms.ok_or(None)?)
            }
            _ => return Err(None),
        })
    }

    /// Returns what an action needs, if the trigger or the cluster does not provide it.
    fn unmet_requirement(
        &self,
        word: &str,
        action: FaultAction,
        trigger: &FaultTrigger,
    ) -> Option<&'static str> {
        use FaultTrigger::{Bucket, Disk, Request, Response};
        let (is_met, needed) = match action {
            FaultAction::Delay(0)
            | FaultAction::Cut(0)
            | FaultAction::PauseClient(_, 0)
            | FaultAction::ClockJump(0) => (false, "a time other than 0"),
            FaultAction::Crash(_)
            | FaultAction::PauseClient(..)
            | FaultAction::ClockJump(_)
            | FaultAction::Release(_)
            | FaultAction::ResumeClient(_)
            | FaultAction::CrashClient(_)
            | FaultAction::NewInstance(_) => return None,
            FaultAction::Delay(_) if matches!(trigger, Bucket { .. }) => return None,
            FaultAction::Hold => (matches!(trigger, Request { .. }), "a request trigger"),
            FaultAction::PowerOff(_) | FaultAction::Kill(_) => {
                (is_broker_output(trigger), "a response, disk, bucket or peer trigger")
            }
            FaultAction::Drop
            | FaultAction::Unheard(_)
            | FaultAction::Cut(_)
            | FaultAction::Hang
            | FaultAction::HangResponse
                if matches!(trigger, Bucket { op, .. } if op == COMMIT) =>
            {
                (false, "another trigger; a commit can only be delayed")
            }
            FaultAction::Drop | FaultAction::Delay(_) if word != "stall" => (
                matches!(trigger, Request { .. } | Response { .. } | Bucket { .. }),
                "a request, response or bucket trigger, such as at = { response = \"EndTxn\" }",
            ),
            FaultAction::Drop
            | FaultAction::Delay(_)
            | FaultAction::DiskIo
            | FaultAction::DiskNoSpace => (
                matches!(trigger, Disk { .. }),
                "a disk trigger, such as at = { disk = \"WriteSync\" }",
            ),
            FaultAction::Tear(..) => (
                matches!(trigger, Disk { op, path } if op.starts_with("Write") && path.starts_with("journal")),
                "a journal write, such as at = { disk = \"WriteSync\", path = \"journal\" }",
            ),
            FaultAction::Unheard(_)
            | FaultAction::Cut(_)
            | FaultAction::Hang
            | FaultAction::HangResponse => (
                matches!(trigger, Bucket { .. }),
                "a bucket trigger, such as at = { bucket = \"put\" }",
            ),
            FaultAction::Repeated | FaultAction::Conflict => (
                matches!(trigger, Bucket { op, .. } if op == PUT),
                "the trigger at = { bucket = \"put\" }",
            ),
            FaultAction::Move(..) => {
                (self.cluster.brokers > 1, "several brokers; set cluster.brokers")
            }
            FaultAction::Harm(_) => {
                (!self.cluster.is_clustered(), "a single broker without a bucket")
            }
        };
        (!is_met).then_some(needed)
    }
}

fn is_broker(name: &str) -> bool {
    name.strip_prefix('b').is_some_and(|number| number.parse::<u16>().is_ok())
}

fn is_broker_output(trigger: &FaultTrigger) -> bool {
    match trigger {
        FaultTrigger::Request { api, .. } => api.starts_with(PEER),
        FaultTrigger::Response { .. } | FaultTrigger::Disk { .. } | FaultTrigger::Bucket { .. } => {
            true
        }
        FaultTrigger::Mark(_) | FaultTrigger::Ready | FaultTrigger::Time(_) => false,
    }
}

/// Rejects the keys that the trigger would ignore.
fn check_filters(entry: &FaultEntry, trigger: &FaultTrigger) -> ParseResult<()> {
    use FaultTrigger::{Bucket, Disk, Request, Response, Time};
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
        api.is_some(),
        "client applies only to a request or response trigger",
    )?;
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
