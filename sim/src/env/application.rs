//! What the services of a scenario have done, including their effects outside Kafka. No fault changes it.

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::wire::Response;

use crate::history::{ClientId, Event, OpOutcome, PartitionNumber};

/// The largest number of sentences about one record.
const SENTENCES_MAX: usize = 8;
/// The largest number of actions in one sentence.
const CLAUSES_MAX: usize = 14;

/// An effect outside Kafka, such as a payment.
#[derive(Clone, Debug)]
pub(crate) struct SideEffect {
    pub(crate) name: String,
    /// The record that the service was processing.
    pub(crate) input: u64,
    pub(crate) part: PartitionNumber,
    pub(crate) at_us: u64,
}

/// One thing that an instance did.
#[derive(Clone, Debug)]
struct Action {
    /// Its position among all actions.
    number: usize,
    client: ClientId,
    /// The original records that it concerns. A start or an exit has none.
    origins: Vec<u64>,
    /// A clause in the past tense.
    text: String,
    /// The number of processes that the instance had ended before.
    process: u32,
    /// If the instance never learned the result: an output record that is visible if it succeeded.
    evidence: Option<u64>,
}

/// The actions of all services.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplicationLog {
    /// The instances of all services.
    pub(crate) instances: ChunkSet<ClientId>,
    /// The input record of each output record.
    inputs: ChunkMap<u64, u64>,
    /// The records that the count in an output record includes.
    pub(crate) counts: ChunkMap<u64, Vec<u64>>,
    pub(crate) side_effects: Vec<SideEffect>,
    /// The positions that services store together with a side effect, by group and partition.
    pub(crate) stored_offsets: ChunkMap<(u16, PartitionNumber), i64>,
    /// The first instance of each service that was fenced.
    pub(crate) fenced: ChunkMap<String, ClientId>,
    /// How often each service has tried a record of its `fails_on`.
    pub(crate) failures: ChunkMap<(String, u64), u32>,
    /// The last instance that has begun to read a partition for a group.
    pub(crate) readers: ChunkMap<(u16, PartitionNumber), ClientId>,
    /// The number of processes of each instance that have ended.
    pub(crate) exits: ChunkMap<ClientId, u32>,
    /// The settings of each service, by their key, that have had an effect.
    pub(crate) used_settings: ChunkMap<String, ChunkSet<&'static str>>,
    /// The number of ways in which the latest assignment can be shifted.
    pub(crate) assignment_shifts: usize,
    /// For each group, the time at which a restarted static member can join, if it is to be the first to notice.
    pub(crate) early_rejoins: ChunkMap<u16, u64>,
    /// For each group, an instance that restarts about when its session expires, and the time of that.
    pub(crate) close_restarts: ChunkMap<u16, (ClientId, u64)>,
    /// Whether the latest assignment has given away the partitions of such an instance.
    pub(crate) is_assignment_before_restart: bool,
    actions: Vec<Action>,
    /// The last time at which a client began or finished a write.
    pub(crate) last_write_us: u64,
    /// Whether a producer has given up on a record, which a broker may still be writing.
    pub(crate) has_abandoned_write: bool,
    /// The number of partitions of the last topic that do not exist yet.
    pub(crate) partitions_to_add: PartitionNumber,
    /// The last time at which a broker sent records to each instance.
    last_delivery_us: ChunkMap<ClientId, u64>,
}

impl ApplicationLog {
    pub(crate) fn on_event(&mut self, now_us: u64, event: &Event) {
        if let Event::Sent { .. } | Event::SendEnded { .. } | Event::Ended { .. } = event {
            self.last_write_us = now_us;
        }
        self.has_abandoned_write |= !self.instances.is_empty()
            && matches!(event, Event::SendEnded { outcome: OpOutcome::Maybe, .. });
    }

    pub(crate) fn on_response(&mut self, now_us: u64, client: ClientId, response: &Response) {
        let has_records = || match response {
            Response::Fetch(fetch) => {
                fetch.records.iter().flatten().flatten().any(|bytes| !bytes.is_empty())
            }
            Response::ShareFetch(fetch) => fetch
                .responses
                .iter()
                .flat_map(|it| &it.partitions)
                .any(|it| !it.acquired_records.is_empty()),
            _ => false,
        };
        if self.instances.contains(&client) && has_records() {
            self.last_delivery_us.insert(client, now_us);
        }
    }

    /// Returns whether a broker has just sent records to an instance.
    pub(crate) fn is_delivering(&self, now_us: u64, client: ClientId) -> bool {
        self.last_delivery_us.get(&client) == Some(&now_us)
    }

    pub(crate) fn note_used(&mut self, service: &str, key: &'static str) {
        if !self.has_used(service, key) {
            self.used_settings.entry(service.to_owned()).or_default().insert(key);
        }
    }

    pub(crate) fn has_used(&self, service: &str, key: &'static str) -> bool {
        self.used_settings.get(service).is_some_and(|keys| keys.contains(key))
    }

    pub(crate) fn add_output(&mut self, output: u64, input: u64) {
        self.inputs.insert(output, input);
    }

    /// Iterates over a record, its input, the input of that, and so on.
    pub(crate) fn ancestors(&self, app: u64) -> impl Iterator<Item = u64> {
        core::iter::successors(Some(app), |app| self.inputs.get(app).copied())
    }

    /// Returns the record, written by no service, from which this one is derived.
    pub(crate) fn origin(&self, app: u64) -> u64 {
        self.ancestors(app).last().unwrap_or(app)
    }

    /// Notes what an instance did with these records.
    pub(crate) fn add_action(&mut self, client: ClientId, records: &[u64], text: String) {
        let origins = records.iter().map(|app| self.origin(*app)).collect();
        let number = self.actions.len();
        let process = self.exits.get(&client).copied().unwrap_or(0);
        self.actions.push(Action { number, client, origins, text, process, evidence: None });
    }

    /// Notes that the last action has succeeded if this output record is visible in the end.
    pub(crate) fn set_evidence(&mut self, output: Option<u64>) {
        self.actions.last_mut().expect("an action was just added").evidence = output;
    }

    /// Returns one line for each process, on what it did with a record or else on all that it did.
    pub(crate) fn story(&self, record: Option<u64>, is_visible: &dyn Fn(u64) -> bool) -> String {
        let origin = record.map(|app| self.origin(app));
        let is_about =
            |action: &Action| origin.is_none_or(|origin| action.origins.contains(&origin));
        let involved: ChunkSet<_> = self
            .actions
            .iter()
            .filter(|action| is_about(action))
            .map(|action| action.client)
            .collect();
        let mut processes: ChunkMap<(ClientId, u32), Vec<&Action>> = ChunkMap::new();
        for action in &self.actions {
            let is_involved = involved.is_empty() || involved.contains(&action.client);
            if is_about(action) || (action.origins.is_empty() && is_involved) {
                processes.entry((action.client, action.process)).or_default().push(action);
            }
        }
        // A replacement can start before the process that it replaces has read the record.
        let mut processes: Vec<_> = processes.into_values().collect();
        processes.order_by_key(|process| {
            let read = process.iter().find(|action| !action.origins.is_empty());
            read.unwrap_or(&process[0]).number
        });
        let mut sentences: Vec<_> =
            processes.iter().map(|process| sentence(process, is_visible)).collect();
        if sentences.len() > SENTENCES_MAX {
            sentences.drain(2..sentences.len() - 1);
            sentences.insert(2, "The timeline has the processes in between.".to_owned());
        }
        sentences.iter().flat_map(|sentence| ["\n    ", sentence]).collect()
    }
}

fn sentence(actions: &[&Action], is_visible: &dyn Fn(u64) -> bool) -> String {
    let clause = |action: &&Action| {
        let has_succeeded = action.evidence.is_some_and(is_visible);
        format!("{}{}", action.text, if has_succeeded { " (which succeeded)" } else { "" })
    };
    let mut clauses: Vec<String> = actions.iter().take(CLAUSES_MAX).map(clause).collect();
    clauses.extend((actions.len() > CLAUSES_MAX).then(|| "so on".to_owned()));
    let client = actions[0].client;
    match clauses.split_last() {
        Some((last, [first])) => format!("c{client} {first} and {last}."),
        Some((last, earlier @ [_, ..])) => format!("c{client} {}, and {last}.", earlier.join(", ")),
        _ => format!("c{client} {}.", clauses[0]),
    }
}
