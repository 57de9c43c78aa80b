//! Parses the `[[check]]` tables, which state the outcome of a scenario.

use toml::Spanned;
use verdict_core::txn::TxnState;
use verdict_core::wire::code_name;

use super::ScenarioError;
use super::clients::{NamedOp, ScenarioClients};
use super::cluster::ClusterSettings;
use super::format::{CheckEntry, NumberOrName, PointEntry, Text};
use super::source::{MS_MAX, ParseError, ParseResult, line_of, mark, number, resolve};
use crate::env::observations::CheckPoint;
use crate::env::snapshot::GroupPartition;
use crate::history::{ClientId, PartitionNumber};
use crate::requests::OpKey;
use crate::workloads::{Client, ClientOp, ShareConsumer, StreamsMember};

/// The results of an operation other than an error code.
pub(super) const OK: &str = "ok";
pub(super) const ABORTED: &str = "aborted";
pub(super) const NO_RESPONSE: &str = "no response";
pub(super) const NOT_SENT: &str = "not sent";

/// The expectations at one point.
#[derive(Clone, Debug)]
pub(super) struct Check {
    pub(super) point: CheckPoint,
    /// The point in words, such as `at 500 ms`.
    pub(super) point_text: String,
    pub(super) expectations: Vec<Expectation>,
}

/// One statement about the outcome.
#[derive(Clone, Debug)]
pub(super) struct Expectation {
    pub(super) line: usize,
    /// The name in the file of the operation, the partition or the transactional ID.
    pub(super) subject: String,
    pub(super) expected: Expected,
}

/// The state of a record for a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    /// A read_committed consumer receives it.
    Visible,
    /// Only a read_uncommitted consumer receives it.
    Hidden,
    /// No consumer receives it.
    Absent,
}

/// The value of a group offset.
#[derive(Clone, Copy, Debug)]
pub(super) enum ExpectedOffset {
    Number(i64),
    /// The offset that this operation committed.
    OfOp(OpKey),
}

#[derive(Clone, Debug)]
pub(super) enum Expected {
    Result { op: OpKey, is_commit: bool, result: String },
    Rejected { op: OpKey, code: String },
    Records(OpKey, Visibility),
    ProcessedOnce(OpKey),
    Deliveries(OpKey, Vec<ClientId>),
    TaskOwners(Vec<ClientId>),
    Transaction(TxnState),
    LastStableOffset(PartitionNumber, i64),
    HighWatermark(PartitionNumber, i64),
    GroupOffset(GroupPartition, ExpectedOffset),
    Offline(PartitionNumber),
    Unreadable(PartitionNumber),
}

/// Parses the checks. `text` is the whole file.
pub(super) fn parse(
    entries: &[Spanned<CheckEntry>],
    cluster: ClusterSettings,
    clients: &ScenarioClients,
    text: &str,
) -> ParseResult<Vec<Check>> {
    let checks = entries.iter().map(|entry| {
        let parser = CheckParser { cluster, clients, text, expectations: Vec::new() };
        parser.check(entry).map_err(|error| error.of_kind(ScenarioError::Expect))
    });
    checks.collect()
}

struct CheckParser<'a> {
    cluster: ClusterSettings,
    clients: &'a ScenarioClients,
    text: &'a str,
    expectations: Vec<Expectation>,
}

impl CheckParser<'_> {
    fn check(mut self, table: &Spanned<CheckEntry>) -> ParseResult<Check> {
        let entry = table.get_ref();
        let (point, point_text) = match &entry.at {
            Some(at) => self.point(at, entry.nth.as_ref())?,
            None => (CheckPoint::End, "at the end".to_owned()),
        };
        if let Some(nth) = entry.nth.as_ref().filter(|_| !matches!(point, CheckPoint::Mark { .. }))
        {
            return Err(ParseError::at(nth, "nth applies only to a check at a mark"));
        }
        let mut final_only = entry
            .results
            .keys()
            .chain(entry.rejected.keys())
            .chain(&entry.processed_once)
            .chain(entry.deliveries.keys())
            .chain(entry.task_owners.keys());
        if let Some(name) = final_only.next()
            && point != CheckPoint::End
        {
            return Err(ParseError::at(
                name,
                "this is known only at the end; move it to a check without at",
            ));
        }
        self.add_results(entry)?;
        self.add_records(entry)?;
        self.add_deliveries(entry)?;
        self.add_states(entry)?;
        self.add_group_offsets(entry)?;
        if self.expectations.is_empty() {
            return Err(ParseError::at(table, "the check expects nothing"));
        }
        Ok(Check { point, point_text, expectations: self.expectations })
    }

    fn point(
        &self,
        at: &Spanned<PointEntry>,
        nth: Option<&Spanned<u64>>,
    ) -> ParseResult<(CheckPoint, String)> {
        Ok(match at.get_ref() {
            PointEntry { op: Some(name), mark: None, ms: None } => {
                (CheckPoint::AfterOp(self.clients.find_op(name)?.key), format!("after {name}"))
            }
            PointEntry { op: None, mark: Some(name), ms: None } => {
                let mark = mark(name)?;
                let nth = number(nth, 1, 1..=u64::from(u32::MAX))?;
                (CheckPoint::Mark { mark, nth }, format!("at hit {nth} of {}", mark.name()))
            }
            PointEntry { op: None, mark: None, ms: Some(ms) } => {
                let ms = number(Some(ms), 0, 0..=MS_MAX)?;
                (CheckPoint::Time { us: ms * 1_000 }, format!("at {ms} ms"))
            }
            _ => return Err(ParseError::at(at, "a point has exactly one of op, mark and ms")),
        })
    }

    fn add(&mut self, subject: &Text, expected: Expected) {
        let line = line_of(self.text, &subject.span());
        self.expectations.push(Expectation { line, subject: subject.get_ref().clone(), expected });
    }

    fn add_results(&mut self, entry: &CheckEntry) -> ParseResult<()> {
        let codes: Vec<String> = (-1..=255).filter(|code| *code != 0).map(code_name).collect();
        let codes = || codes.iter().map(|name| (name.as_str(), name.as_str()));
        for (name, result) in &entry.results {
            let others = [OK, ABORTED, NO_RESPONSE, NOT_SENT].map(|name| (name, name));
            let result = resolve("result", result, codes().chain(others))?.to_owned();
            let named = self.requesting_op(name)?;
            let is_commit = named.op == ClientOp::Commit;
            self.add(name, Expected::Result { op: named.key, is_commit, result });
        }
        for (name, code) in &entry.rejected {
            let code = resolve("error code", code, codes())?.to_owned();
            self.add(name, Expected::Rejected { op: self.requesting_op(name)?.key, code });
        }
        Ok(())
    }

    /// Returns a named operation that can send a request.
    fn requesting_op(&self, name: &Text) -> ParseResult<&NamedOp> {
        let named = self.clients.find_op(name)?;
        let error = || ParseError::at(name, "this operation sends no request, so it has no result");
        named.has_result().then_some(named).ok_or_else(error)
    }

    /// Returns a named operation that sends records.
    fn records(&self, name: &Text) -> ParseResult<OpKey> {
        let named = self.clients.find_op(name)?;
        match named.op {
            ClientOp::Send { .. } | ClientOp::Straggler { .. } | ClientOp::Plain { .. } => {
                Ok(named.key)
            }
            _ => Err(ParseError::at(name, "this operation sends no record")),
        }
    }

    fn add_records(&mut self, entry: &CheckEntry) -> ParseResult<()> {
        for (names, visibility) in [
            (&entry.visible, Visibility::Visible),
            (&entry.hidden, Visibility::Hidden),
            (&entry.absent, Visibility::Absent),
        ] {
            for name in names {
                self.add(name, Expected::Records(self.records(name)?, visibility));
            }
        }
        for name in &entry.processed_once {
            if !self.cluster.has_members {
                return Err(ParseError::at(
                    name,
                    "processed_once needs a client with kind = \"member\"",
                ));
            }
            self.add(name, Expected::ProcessedOnce(self.records(name)?));
        }
        Ok(())
    }

    fn add_deliveries(&mut self, entry: &CheckEntry) -> ParseResult<()> {
        for (name, consumers) in &entry.deliveries {
            if !self.cluster.has_share_group {
                return Err(ParseError::at(
                    name,
                    "deliveries needs a client with kind = \"share\"",
                ));
            }
            let clients =
                self.clients_of(consumers, "share consumer", Client::is::<ShareConsumer>)?;
            self.add(name, Expected::Deliveries(self.records(name)?, clients));
        }
        for (task, members) in &entry.task_owners {
            if members.is_empty() {
                return Err(ParseError::at(task, "name at least one streams member"));
            }
            let clients =
                self.clients_of(members, "streams member", Client::is::<StreamsMember>)?;
            self.add(task, Expected::TaskOwners(clients));
        }
        Ok(())
    }

    /// Resolves the names of clients that must be of one kind.
    fn clients_of(
        &self,
        names: &[Text],
        kind: &str,
        is_kind: fn(&Client) -> bool,
    ) -> ParseResult<Vec<ClientId>> {
        let clients = names.iter().map(|name| {
            let id =
                self.clients.find(name.get_ref()).map_err(|error| ParseError::at(name, error))?;
            let client = usize::from(id).checked_sub(1).and_then(|at| self.clients.clients.get(at));
            client
                .is_some_and(is_kind)
                .then_some(id)
                .ok_or_else(|| ParseError::at(name, format!("this client is not a {kind}")))
        });
        clients.collect()
    }

    fn partition(&self, name: &Text) -> ParseResult<PartitionNumber> {
        self.cluster.partition(name.get_ref()).map_err(|message| ParseError::at(name, message))
    }

    fn add_states(&mut self, entry: &CheckEntry) -> ParseResult<()> {
        let ids = &self.clients.transactional_ids;
        for (id, state) in &entry.transactions {
            let known = ids.iter().map(|(name, actual)| (name.as_str(), actual.as_str()));
            let actual = Text::new(id.span(), resolve("transactional ID", id, known)?.to_owned());
            let state = resolve(
                "transaction state",
                state,
                TxnState::ALL.map(|known| (known.name(), known)),
            )?;
            self.add(&actual, Expected::Transaction(state));
        }
        for (name, offset) in &entry.last_stable_offsets {
            self.add(name, Expected::LastStableOffset(self.partition(name)?, *offset));
        }
        for (name, offset) in &entry.high_watermarks {
            self.add(name, Expected::HighWatermark(self.partition(name)?, *offset));
        }
        for name in &entry.unreadable {
            self.add(name, Expected::Unreadable(self.partition(name)?));
        }
        for name in &entry.offline {
            self.add(name, Expected::Offline(self.partition(name)?));
        }
        Ok(())
    }

    fn add_group_offsets(&mut self, entry: &CheckEntry) -> ParseResult<()> {
        for (group, offsets) in &entry.group_offsets {
            let number = self
                .cluster
                .group(group.get_ref())
                .map_err(|error| ParseError::at(group, error))?;
            for (partition, value) in offsets {
                let offset = match value.get_ref() {
                    NumberOrName::Number(offset) => ExpectedOffset::Number(*offset),
                    NumberOrName::Name(name) => {
                        let named =
                            self.clients.find_op(&Spanned::new(value.span(), name.clone()))?;
                        if !matches!(named.op, ClientOp::Offsets { .. }) {
                            return Err(ParseError::at(value, "this operation commits no offset"));
                        }
                        ExpectedOffset::OfOp(named.key)
                    }
                };
                let key = GroupPartition {
                    group: format!("g{number}"),
                    part: self.partition(partition)?,
                };
                self.add(partition, Expected::GroupOffset(key, offset));
            }
        }
        Ok(())
    }
}
