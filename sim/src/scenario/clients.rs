//! Builds the clients of a scenario, and resolves the names of clients and operations.

use std::collections::BTreeMap;

use super::cluster::ClusterSettings;
use super::features::Feature;
use super::format::{ClientEntry, ScenarioFile, Text};
use super::services::NamedInstance;
use super::settings::Settings;
use super::source::{
    MS_MAX, ParseError, ParseResult, invalid_form, look_up, number, op_error, resolve,
};
use super::topics::{Topology, check_own_name};
use super::{ScenarioError, background, members, services};
use crate::env::client_library::ClientLibrary;
use crate::history::ClientId;
use crate::requests::OpKey;
use crate::workloads;
use crate::workloads::admin::script::AdminOp;
use crate::workloads::share::script::ShareOp;
use crate::workloads::{
    AdminClient, Client, ClientOp, InvalidOpReason, Member, Producer, ProducerKind, ShareConsumer,
    SimpleConsumer, TwoPhaseClient, check_ops, parse_op,
};

const OP_FORMS: [&str; 27] = [
    "wait NAME",
    "save",
    "resume",
    "begin",
    "commit",
    "commit within MS",
    "abort",
    "commit|abort anyway",
    "send pN",
    "send pN COUNT",
    "send pN [COUNT] key KEY",
    "flush",
    "offsets gN pN",
    "offsets gN pN at OFFSET",
    "init",
    "crash",
    "sleep MS",
    "until MS",
    "describe",
    "straggler pN US",
    "marker pN commit|abort +DELTA vVERSION",
    "late-marker pN MS [older-epoch] [older-coordinator]",
    "bump",
    "plain pN",
    "contradict",
    "add-bad pN",
    "side pN",
];

/// The longest string of the Kafka protocol, in bytes.
const ID_LENGTH_MAX: u16 = i16::MAX as u16;

const CLIENTS_MAX: usize = 1_000;
/// The number of the first two-phase client's transactional ID, well above those of the others.
const FIRST_TWO_PHASE_ID: u32 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientKind {
    Producer(ProducerKind),
    TwoPhase,
    Member,
    Admin,
    Share,
    Streams,
    /// An index into [`workloads::KINDS`].
    Background(usize),
}

const KINDS: [(&str, ClientKind); 9] = [
    ("plain", ClientKind::Producer(ProducerKind::Idempotent)),
    ("v2", ClientKind::Producer(ProducerKind::V2)),
    ("classic", ClientKind::Producer(ProducerKind::Classic)),
    ("idempotent", ClientKind::Producer(ProducerKind::Idempotent)),
    ("two-phase", ClientKind::TwoPhase),
    (members::KIND, ClientKind::Member),
    ("admin", ClientKind::Admin),
    (members::SHARE_KIND, ClientKind::Share),
    (members::STREAMS_KIND, ClientKind::Streams),
];

/// An operation that was given a name with `as NAME`.
#[derive(Clone, Debug)]
pub(super) struct NamedOp {
    pub(super) key: OpKey,
    pub(super) op: ClientOp,
    /// Whether it ends a transaction without data, and therefore sends no request.
    pub(super) is_empty_end: bool,
}

impl NamedOp {
    pub(super) const fn has_result(&self) -> bool {
        !self.op.only_waits() && !matches!(self.op, ClientOp::Flush | ClientOp::Die)
    }
}

/// The clients of a scenario.
#[derive(Clone, Debug, Default)]
pub(super) struct ScenarioClients {
    /// The file's clients, the instances of its services, and then one reader for each isolation level.
    pub(super) clients: Vec<Client>,
    pub(super) names: BTreeMap<String, ClientId>,
    /// The number of clients in the file.
    listed: usize,
    /// The number of clients that faults add.
    pub(super) added: ClientId,
    pub(super) ops: BTreeMap<String, NamedOp>,
    /// The producers' transactional IDs. The history numbers them from 1 in this order.
    producer_ids: Vec<String>,
    /// The transactional IDs of all clients, by the names that a check may use for them.
    pub(super) transactional_ids: BTreeMap<String, String>,
    /// The same IDs, in the order of the file.
    pub(super) ordered_ids: Vec<String>,
    /// Whether a producer has an operation that sends WriteTxnMarkers.
    pub(super) sends_markers: bool,
}

impl ScenarioClients {
    pub(super) fn parse(
        file: &ScenarioFile,
        topology: &Topology,
        cluster: ClusterSettings,
    ) -> ParseResult<Self> {
        let entries = &file.clients;
        if let Some(entry) = entries.get(CLIENTS_MAX) {
            return Err(ParseError::at(&entry.kind, format!("the limit is {CLIENTS_MAX} clients")));
        }
        let mut all = Self { listed: entries.len(), ..Self::default() };
        for entry in entries {
            all.add(entry, cluster).map_err(|error| error.of_kind(ScenarioError::Client))?;
        }
        for record in file.services.iter().flat_map(|service| service.fails_on.keys()) {
            if !matches!(all.find_op(record)?.op, ClientOp::Send { .. }) {
                return Err(ParseError::at(record, "this operation sends no record"));
            }
        }
        for instance in services::instances(file, topology, cluster, all.next_id())? {
            let NamedInstance { name, service, member, ids } = instance;
            ids.into_iter().for_each(|id| all.add_transactional_id(id));
            if all.names.insert(name, all.next_id()).is_some() {
                return Err(ParseError::at(service, "a client has the name of an instance"));
            }
            all.clients.push(Client::new(member));
            all.listed += 1;
        }
        all.name_by_ids(entries);
        all.check_waits(entries)?;
        if cluster.features.has(Feature::NoReaders) || cluster.skips_idle_requests {
            return Ok(all);
        }
        for committed in [true, false] {
            let reader =
                SimpleConsumer::new(all.next_id(), committed, cluster.all_partitions(), 20);
            all.clients.push(Client::new(if committed && cluster.is_searched {
                reader.dedicated_to(0)
            } else {
                reader
            }));
        }
        if cluster.is_searched {
            for part in 1..cluster.all_partitions() {
                let reader = SimpleConsumer::new(all.next_id(), true, cluster.all_partitions(), 20);
                all.clients.push(Client::new(reader.dedicated_to(part)));
            }
        }
        Ok(all)
    }

    fn add_transactional_id(&mut self, id: String) {
        self.ordered_ids.extend((!self.ordered_ids.contains(&id)).then(|| id.clone()));
        self.transactional_ids.insert(id.clone(), id);
    }

    /// Calls each client without a name by its transactional ID, with a number if that name is taken.
    fn name_by_ids(&mut self, entries: &[ClientEntry]) {
        for (client, entry) in (1..).zip(entries).filter(|(_, entry)| entry.name.is_none()) {
            let Some(id) = entry.id.as_ref().filter(|id| check_own_name(id).is_ok()) else {
                continue;
            };
            let mut names =
                [id.to_string()].into_iter().chain((2..).map(|nth: u32| format!("{id}-{nth}")));
            let name =
                names.find(|name| !self.names.contains_key(name)).expect("the names are endless");
            self.names.insert(name, client);
        }
    }

    /// Rejects a `wait` for an unknown operation, or for a later one of the same client.
    fn check_waits(&self, entries: &[ClientEntry]) -> ParseResult<()> {
        for (client, entry) in (1..).zip(entries) {
            for (at, text) in entry.ops.iter().enumerate() {
                let Ok(ClientOp::Wait(name)) = parse_op(split_name(text.get_ref()).0) else {
                    continue;
                };
                let awaited = self.find_op(&Text::new(text.span(), name))?.key;
                if awaited.client == client && awaited.remaining <= entry.ops.len() - at {
                    return Err(op_error(
                        text,
                        "the client would wait for its own later operation",
                    ));
                }
            }
        }
        Ok(())
    }

    fn next_id(&self) -> ClientId {
        self.clients.len() as ClientId + 1
    }

    /// Returns the client with this name or number. Client 0 is the auditor.
    pub(super) fn find(&self, word: &str) -> Result<ClientId, String> {
        match word.parse::<i64>() {
            Ok(number) => ClientId::try_from(number)
                .ok()
                .filter(|id| *id < self.next_id() + self.added)
                .ok_or_else(|| {
                    let last = self.listed;
                    format!("unknown client {number}; the file's clients are numbered 1 to {last}")
                }),
            Err(_) => {
                look_up("client name", word, self.names.iter().map(|(name, id)| (&**name, *id)))
            }
        }
    }

    /// Returns whether a client is an instance of a service, or one that a fault adds.
    pub(super) fn may_be_instance(&self, client: ClientId) -> bool {
        let listed = usize::from(client).checked_sub(1).map(|at| self.clients.get(at));
        listed.is_some_and(|entry| entry.is_none_or(|client| client.as_service().is_some()))
    }

    pub(super) fn find_op(&self, name: &Text) -> ParseResult<&NamedOp> {
        resolve("operation name", name, self.ops.iter().map(|(name, op)| (&**name, op)))
    }

    fn add(&mut self, entry: &ClientEntry, cluster: ClusterSettings) -> ParseResult<()> {
        let others =
            (0..).zip(workloads::KINDS).map(|(at, (name, _))| (*name, ClientKind::Background(at)));
        let kind = resolve("client kind", &entry.kind, KINDS.into_iter().chain(others))?;
        // Without `begin`, a two-phase client generates its transactions, and has a database.
        let has_begin = entry.ops.iter().any(|op| split_name(op.get_ref()).0.trim() == "begin");
        let is_two_phase = kind == ClientKind::TwoPhase;
        let kind =
            if is_two_phase && has_begin { ClientKind::Producer(ProducerKind::V2) } else { kind };
        let settings = &mut Settings::of(entry);
        let id = self.next_id();
        check_keys(entry, kind)?;
        if let Some(name) = &entry.name {
            check_name(name.get_ref()).map_err(|message| ParseError::at(name, message))?;
            if self.names.insert(name.get_ref().clone(), id).is_some() {
                return Err(ParseError::at(name, "another client has the same name"));
            }
        }
        let client = match kind {
            ClientKind::Producer(kind) => {
                let mut producer = self.producer(kind, entry, cluster)?;
                if is_two_phase {
                    producer.use_two_phase_commit();
                }
                Client::new(with_settings(producer, settings, cluster)?)
            }
            ClientKind::TwoPhase => two_phase(id, &self.clients, entry, cluster)?,
            ClientKind::Admin if settings.is_random(entry)? => {
                background::random_admin(id, settings, cluster)?
            }
            ClientKind::Admin => admin(id, entry, cluster)?,
            ClientKind::Share => share_consumer(id, entry, settings, cluster)?,
            ClientKind::Streams => {
                members::streams_member(id, &self.clients, entry, settings, cluster)?
            }
            ClientKind::Member => {
                let before = self.clients.iter().filter(|client| client.is::<Member>());
                members::member(id, before.count() as u32, entry, settings, cluster)?
            }
            ClientKind::Background(at) => {
                let (_, parse) = workloads::KINDS[at];
                background::client(parse, &self.clients, entry, settings, cluster)?
            }
        };
        settings.reject_unknown()?;
        let actual = client.transactional_id().map(|(id, _)| id);
        if let Some(written) = entry.id.as_ref().map(Text::get_ref) {
            let padded = actual.as_ref().filter(|id| id.starts_with(written));
            self.transactional_ids.insert(written.clone(), padded.unwrap_or(written).clone());
        }
        actual.into_iter().for_each(|id| self.add_transactional_id(id));
        self.clients.push(client);
        Ok(())
    }

    fn producer(
        &mut self,
        kind: ProducerKind,
        entry: &ClientEntry,
        cluster: ClusterSettings,
    ) -> ParseResult<Producer> {
        let client = self.next_id();
        let mut ops = Vec::new();
        let mut values = BTreeMap::new();
        let mut limits = Vec::new();
        for text in &entry.ops {
            let (op_text, name) = split_name(text.get_ref());
            let (op_text, limit_ms) =
                split_limit(op_text).map_err(|message| op_error(text, message))?;
            limits.extend(limit_ms.map(|ms| (ops.len(), ms)));
            let (op_text, value) =
                split_value(op_text).map_err(|message| op_error(text, message))?;
            values.extend(value.map(|value| (entry.ops.len() - ops.len(), value)));
            let op = checked_op(op_text, cluster).map_err(|message| op_error(text, message))?;
            if op == ClientOp::Bump && entry.kind.get_ref() == "plain" {
                return Err(op_error(text, "a plain producer has no epoch"));
            }
            if let Some(name) = name {
                check_name(name).map_err(|message| op_error(text, message))?;
                let key = OpKey { client, remaining: entry.ops.len() - ops.len() };
                let is_end = matches!(op, ClientOp::Commit | ClientOp::Abort);
                let is_empty_end = is_end && value.is_none() && !has_open_data(&ops);
                if self
                    .ops
                    .insert(name.to_owned(), NamedOp { key, op: op.clone(), is_empty_end })
                    .is_some()
                {
                    return Err(op_error(text, format!("another operation is named {name:?}")));
                }
            }
            ops.push(op);
        }
        self.sends_markers |= ops
            .iter()
            .any(|op| matches!(op, ClientOp::Marker { .. } | ClientOp::LateMarker { .. }));
        check_order(kind, entry, ops.clone(), &limits)?;
        let length = usize::from(number(entry.id_length.as_ref(), 0, 1..=ID_LENGTH_MAX)?);
        let id = entry.id.as_ref().map(|id| {
            let id = id.get_ref().clone() + &"x".repeat(length.saturating_sub(id.get_ref().len()));
            let number = self.number_of(&id);
            (id, number)
        });
        let mut producer = Producer::new(client, kind, id, cluster.timeout_ms, ops);
        producer.choose_values(values);
        limits
            .into_iter()
            .for_each(|(at, ms)| producer.limit_commit(entry.ops.len() - at, ms * 1_000));
        // Under random faults, two producers with one ID could fence each other at every operation.
        if !cluster.is_random {
            producer.limit_restarts_per_op();
        }
        with_keys(producer, entry)
    }

    fn number_of(&mut self, id: &str) -> u32 {
        let at = self.producer_ids.iter().position(|known| known == id).unwrap_or_else(|| {
            self.producer_ids.push(id.to_owned());
            self.producer_ids.len() - 1
        });
        at as u32 + 1
    }
}

/// Rejects an operation that the producer cannot execute at its position. `limits` has each `commit within`.
fn check_order(
    kind: ProducerKind,
    entry: &ClientEntry,
    mut ops: Vec<ClientOp>,
    limits: &[(usize, u64)],
) -> ParseResult<()> {
    for &(at, _) in limits {
        // The transaction stays open if the producer gives up.
        if ops[at + 1..].iter().find(|op| !op.only_waits()) == Some(&ClientOp::Abort) {
            ops[at] = ClientOp::Flush;
        }
    }
    match check_ops(kind, &ops) {
        // A forged marker is the purpose of the `marker` operation.
        Err(invalid) if invalid.reason != InvalidOpReason::ForgedMarker => {
            Err(op_error(&entry.ops[invalid.index], invalid.reason.to_string()))
        }
        _ => Ok(()),
    }
}

fn with_keys(mut producer: Producer, entry: &ClientEntry) -> ParseResult<Producer> {
    if entry.kind.get_ref() == "plain" {
        producer.disable_idempotence();
    }
    if entry.pipeline.as_ref().is_some_and(|pipeline| *pipeline.get_ref()) {
        producer.pipeline_first_batch();
    }
    if entry.delivery_ms.is_some() {
        producer.give_up_after(number(entry.delivery_ms.as_ref(), 0, 1..=12_000)? * 1_000);
    }
    if entry.late.as_ref().is_some_and(|late| *late.get_ref()) {
        producer = producer.with_late_arrivals();
    }
    Ok(producer)
}

fn with_settings(
    mut producer: Producer,
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Producer> {
    if cluster.features.has(Feature::JavaDefaults) {
        producer.use_defaults();
    }
    if let Some(ms) = settings.number("backoff_ms", 1..=10_000_u64)? {
        producer = producer.with_back_off(ms * 1_000);
    }
    if let Some(ms) = settings.number("batch_delivery_ms", 1..=12_000_u64)? {
        producer = producer.with_delivery_timeout(ms * 1_000);
    }
    if let Some(ms) = settings.number("produce_timeout_ms", 1..=60_000)? {
        producer = producer.with_produce_timeout(ms);
    }
    // Only a classic producer keeps its epoch after an abort, so the key is unknown for others.
    if producer.kind() == ProducerKind::Classic && settings.flag("reuses_sequences")? {
        producer.reuse_sequences();
    }
    if let Some(library) = settings.one_of("software", &ClientLibrary::NAMED)? {
        producer.imitate(library);
    }
    if settings.flag("old_timestamps")? {
        producer.use_old_timestamps();
    }
    Ok(producer
        .with_own_partition(settings.number("own_partition", 1..=cluster.partitions - 1)?)
        .with_high_sequences(settings.flag("high_sequences")?)
        .with_old_produce(settings.flag("old_produce")?)
        .with_unsupported_version(settings.flag("unsupported_version")?))
}

/// Returns whether the last transaction in these operations has reached the coordinator.
fn has_open_data(ops: &[ClientOp]) -> bool {
    use ClientOp::{Begin, Offsets, Resume, Send, Side, Straggler};
    let mut open = ops.iter().rev().take_while(|op| **op != Begin);
    open.any(|op| {
        matches!(op, Send { .. } | Offsets { .. } | Side { .. } | Straggler { .. } | Resume)
    })
}

fn split_name(op: &str) -> (&str, Option<&str>) {
    op.split_once(" as ").map_or((op, None), |(op, name)| (op, Some(name.trim())))
}

/// Splits the time in milliseconds off a `commit within`.
fn split_limit(op: &str) -> Result<(&str, Option<u64>), String> {
    let ["commit", "within", ms] = *Vec::from_iter(op.split_whitespace()) else {
        return Ok((op, None));
    };
    let ms = ms.parse().ok().filter(|ms| (1..=MS_MAX).contains(ms));
    Ok((
        "commit",
        Some(ms.ok_or_else(|| format!("the time must be from 1 to {MS_MAX} milliseconds"))?),
    ))
}

/// Splits the chosen key off a `send`, the offset off an `offsets`, or `anyway` off an ending.
fn split_value(op: &str) -> Result<(&str, Option<u32>), String> {
    let (separator, most) = match op.split_whitespace().next() {
        Some("send") => (" key ", 6),
        Some("offsets") => (" at ", u32::MAX),
        Some(end @ ("commit" | "abort")) if op.split_whitespace().eq([end, "anyway"]) => {
            return Ok((end, Some(0)));
        }
        _ => return Ok((op, None)),
    };
    let Some((op, value)) = op.split_once(separator) else { return Ok((op, None)) };
    match value.trim().parse() {
        Ok(value) if value <= most => Ok((op, Some(value))),
        _ => Err(format!("the number after {:?} must be from 0 to {most}", separator.trim())),
    }
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(char::is_alphabetic)
        && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.'));
    let rule = "a name begins with a letter, and has only letters, digits, \".\", \"-\" and \"_\"";
    if is_valid { Ok(()) } else { Err(format!("invalid name {name:?}; {rule}")) }
}

/// Rejects the keys that a kind of client would ignore, and requires a transactional ID.
fn check_keys(entry: &ClientEntry, kind: ClientKind) -> ParseResult<()> {
    const FOR_MEMBERS: &str = "this key applies only to kind = \"member\"";
    let is_idempotent = kind == ClientKind::Producer(ProducerKind::Idempotent);
    let for_members = [&entry.protocol, &entry.producer].into_iter().flatten();
    let error = for_members
        .map(|key| ParseError::at(key, FOR_MEMBERS))
        .chain(entry.instance.iter().map(|key| ParseError::at(key, FOR_MEMBERS)))
        .chain(
            entry
                .require_stable
                .iter()
                .chain(&entry.group_metadata)
                .map(|key| ParseError::at(key, FOR_MEMBERS)),
        )
        .find(|_| kind != ClientKind::Member);
    if let Some(key) = &entry.pipeline
        && !matches!(kind, ClientKind::Producer(_))
    {
        return Err(ParseError::at(key, "this key applies only to producers"));
    }
    if let Some(key) = &entry.delivery_ms
        && !matches!(kind, ClientKind::Producer(_))
    {
        return Err(ParseError::at(
            key,
            "this key applies only to a v2, classic, idempotent or plain producer",
        ));
    }
    let has_no_id = matches!(
        kind,
        ClientKind::Admin | ClientKind::Background(_) | ClientKind::Share | ClientKind::Streams
    );
    let is_transactional = matches!(kind, ClientKind::Producer(_)) && !is_idempotent;
    let error = error.or_else(|| {
        let length = entry.id_length.as_ref().filter(|_| !is_transactional)?;
        Some(ParseError::at(length, "this key applies only to a v2 or classic producer"))
    });
    let error = error.or_else(|| match (&entry.id, &entry.late) {
        (Some(id), _) if has_no_id => {
            Some(ParseError::at(id, "this client has no transactional ID"))
        }
        (Some(id), _) if is_idempotent => {
            Some(ParseError::at(id, "an idempotent producer has no transactional ID"))
        }
        (Some(id), _) if id.get_ref().is_empty() => Some(ParseError::at(id, "the ID is empty")),
        (None, _) if is_transactional || kind == ClientKind::TwoPhase => Some(ParseError::at(
            &entry.kind,
            "this client needs a transactional ID, such as id = \"t1\"",
        )),
        (_, Some(late)) if !matches!(kind, ClientKind::Producer(_)) => Some(ParseError::at(
            late,
            "this key applies only to a v2, classic or idempotent producer",
        )),
        _ => None,
    });
    error.map_or(Ok(()), Err)
}

/// Parses an operation, and checks that what it refers to exists.
fn checked_op(text: &str, cluster: ClusterSettings) -> Result<ClientOp, String> {
    let op = parse_op(text).map_err(|_| invalid_form("operation", text, &OP_FORMS))?;
    let (part, group) = match op {
        ClientOp::Sleep { ms }
        | ClientOp::Until { ms }
        | ClientOp::LateMarker { ms, .. }
        | ClientOp::Straggler { us: ms, .. }
            if ms > MS_MAX =>
        {
            return Err(format!("the time must be at most {MS_MAX}"));
        }
        ClientOp::Offsets { group, part } => (Some(part), Some(group)),
        ClientOp::Send { part, .. }
        | ClientOp::Plain { part }
        | ClientOp::AddBad { part }
        | ClientOp::Straggler { part, .. }
        | ClientOp::LateMarker { part, .. }
        | ClientOp::Marker { part, .. } => (Some(part), None),
        _ => (None, None),
    };
    part.map(|part| cluster.partition(&format!("p{part}"))).transpose()?;
    group.map(|group| cluster.group(&format!("g{group}"))).transpose()?;
    Ok(op)
}

fn admin(client: ClientId, entry: &ClientEntry, cluster: ClusterSettings) -> ParseResult<Client> {
    let partitions = cluster.all_partitions();
    let mut first_partitions = partitions;
    let ops = entry.ops.iter().map(|text| {
        let invalid = || invalid_form("operation", text.get_ref(), &AdminOp::FORMS);
        let checked = match AdminOp::parse(text.get_ref()) {
            Some(AdminOp::AddPartition) if first_partitions == 1 => {
                Err("the topic must begin with a partition, so raise cluster.partitions".to_owned())
            }
            Some(op @ AdminOp::AddPartition) => {
                first_partitions -= 1;
                Ok(op)
            }
            Some(AdminOp::Until(ms)) if ms > MS_MAX => {
                Err(format!("the time must be at most {MS_MAX}"))
            }
            Some(op @ AdminOp::DeleteRecords { part, .. }) => {
                cluster.partition(&format!("p{part}")).map(|_| op)
            }
            op => op.ok_or_else(invalid),
        };
        checked.map_err(|message| op_error(text, message))
    });
    let ops = ops.collect::<ParseResult<_>>()?;
    Ok(Client::new(AdminClient::new(client, partitions, false).with_script(ops)))
}

fn share_consumer(
    client: ClientId,
    entry: &ClientEntry,
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    if cluster.is_clustered() && !cluster.has_bucket {
        return Err(ParseError::at(
            &entry.kind,
            "a share consumer needs a single broker or a bucket",
        ));
    }
    if settings.is_random(entry)? {
        return background::random_share_consumer(client, settings, cluster);
    }
    let mut has_fetched = false;
    let ops = entry.ops.iter().map(|text| {
        let checked = match ShareOp::parse(text.get_ref()) {
            Some(ShareOp::Until(ms)) if ms > MS_MAX => {
                Err(format!("the time must be at most {MS_MAX}"))
            }
            Some(op @ ShareOp::Fetch(part)) => {
                has_fetched = true;
                cluster.partition(&format!("p{part}")).map(|_| op)
            }
            Some(ShareOp::Acknowledge { .. }) if !has_fetched => {
                Err("the consumer has not fetched any records".to_owned())
            }
            op => op.ok_or_else(|| invalid_form("operation", text.get_ref(), &ShareOp::FORMS)),
        };
        checked.map_err(|message| op_error(text, message))
    });
    let consumer = ShareConsumer::new(client, cluster.all_partitions());
    Ok(Client::new(consumer.with_script(ops.collect::<ParseResult<_>>()?)))
}

/// Builds a two-phase commit client. Each `commit` or `abort` is one transaction with that
/// decision, and a leading `until` sets the start time. Clients with one ID share a database.
fn two_phase(
    client: ClientId,
    others: &[Client],
    entry: &ClientEntry,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    let mut planned_commits = Vec::new();
    let mut from_us = 0;
    for text in &entry.ops {
        match checked_op(text.get_ref(), cluster) {
            Ok(ClientOp::Commit) => planned_commits.push(true),
            Ok(ClientOp::Abort) => planned_commits.push(false),
            Ok(ClientOp::Until { ms }) if planned_commits.is_empty() => from_us = ms * 1_000,
            _ => {
                let expected = "an optional \"until MS\", and then \"commit\" and \"abort\"";
                return Err(op_error(
                    text,
                    format!("without \"begin\", the operations of this client are {expected}"),
                ));
            }
        }
    }
    let id = entry.id.as_ref().map(|id| id.get_ref().clone()).unwrap_or_default();
    let others = others.iter().filter(|other| other.is::<TwoPhaseClient>());
    let known: BTreeMap<String, u32> =
        others.filter_map(|client| client.transactional_id()).collect();
    let number = known.get(&id).copied().unwrap_or(FIRST_TWO_PHASE_ID + known.len() as u32);
    let client =
        TwoPhaseClient::new(client, (id, number), cluster.shared_partitions, planned_commits);
    Ok(Client::new(client.starting_at(from_us)))
}
