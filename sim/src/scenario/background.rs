//! Builds the clients of a scenario that draw their own requests, as in a generated world.

use super::cluster::ClusterSettings;
use super::features::Feature;
use super::format::ClientEntry;
use super::settings::Settings;
use super::source::{ParseError, ParseResult, op_error, resolve};
use crate::checks::conformance::all_checks;
use crate::env::configs::catalog::Effect;
use crate::history::ClientId;
use crate::workloads::modelled::ModelledWorkload;
use crate::workloads::modelled::reconfiguration::{AllowedChanges, Reconfiguration};
use crate::workloads::modelled::topics::TopicWorkload;
use crate::workloads::{
    AclAdmin, AdminClient, Client, ConformanceClient, FetchSessionConsumer, OffsetClient,
    RestrictedClient, ShareConsumer, SimpleConsumer, share,
};
use crate::world::plan::properties::{FREQUENT_COMPACTION, RETENTION_CHECKS};

/// The longest idle time of a consumer between two fetches, unless the file sets it.
pub(super) const PACE_MS: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Consumer,
    Reader,
    Offsets,
    Restricted,
    AclAdmin,
    Operator,
    ModelTopics,
    Conformance,
}

pub(super) const KINDS: [(&str, Kind); 8] = [
    ("consumer", Kind::Consumer),
    ("reader", Kind::Reader),
    ("offsets", Kind::Offsets),
    ("restricted", Kind::Restricted),
    ("acl-admin", Kind::AclAdmin),
    ("operator", Kind::Operator),
    ("model-topics", Kind::ModelTopics),
    ("conformance", Kind::Conformance),
];

/// The kinds of setting that every operator changes. Each resource needs at least one.
const USUAL_EFFECTS: [Effect; 3] = [Effect::Segments, Effect::Batches, Effect::Broker];
/// The operations of an operator, which are the further kinds of setting that it changes.
pub(super) const EFFECTS: [(&str, Effect); 4] = [
    ("retention", Effect::Retention),
    ("compaction", Effect::Compaction),
    ("verification", Effect::Verification),
    ("delivery", Effect::Delivery),
];

/// A `[[client]]` table of one of these kinds.
pub(super) struct Entry<'a> {
    pub(super) id: ClientId,
    pub(super) entry: &'a ClientEntry,
    pub(super) cluster: ClusterSettings,
}

/// Returns a value that two clients share if their checks assume that the other does not exist.
fn exclusive_role(client: &Client) -> Option<(Kind, u16)> {
    Some(match client {
        Client::Offsets(client) => (Kind::Offsets, client.group),
        Client::Guest(_) => (Kind::Restricted, 0),
        Client::Guard(_) => (Kind::AclAdmin, 0),
        Client::Examiner(_) => (Kind::Conformance, 0),
        Client::Admin(admin) => match admin.workload()? {
            ModelledWorkload::Settings(_) => (Kind::Operator, 0),
            ModelledWorkload::Topics(_) => (Kind::ModelTopics, 0),
        },
        _ => return None,
    })
}

impl Entry<'_> {
    pub(super) fn client(
        &self,
        kind: Kind,
        settings: &mut Settings<'_>,
        others: &[Client],
    ) -> ParseResult<Client> {
        let Self { id, entry, cluster } = *self;
        let name = entry.kind.get_ref();
        if let Some(op) = entry.ops.first()
            && !matches!(kind, Kind::Operator | Kind::Conformance)
        {
            return Err(op_error(op, format!("a client of the kind {name:?} has no operations")));
        }
        let client = match kind {
            Kind::Consumer | Kind::Reader => self.consumer(kind, settings)?,
            Kind::Offsets => self.offsets(settings)?,
            Kind::Restricted => Client::Guest(RestrictedClient::new(id, cluster.shared_partitions)),
            Kind::AclAdmin => Client::Guard(AclAdmin::new(id)),
            Kind::Operator => self.operator(settings)?,
            Kind::ModelTopics => {
                let workload = ModelledWorkload::Topics(TopicWorkload::default());
                Client::Admin(AdminClient::modelled(id, workload))
            }
            Kind::Conformance if entry.ops.is_empty() => {
                return Err(ParseError::at(&entry.kind, "name at least one check in `ops`"));
            }
            Kind::Conformance => {
                let known = || all_checks().map(|(number, name)| (name, number));
                let checks = entry.ops.iter().map(|op| resolve("check", op, known()));
                Client::Examiner(ConformanceClient::new(checks.collect::<ParseResult<_>>()?))
            }
        };
        let needs_standalone = match &client {
            Client::Follower(_) | Client::Guest(_) | Client::Guard(_) => true,
            Client::Examiner(client) => client.uses_broker(),
            _ => false,
        };
        if needs_standalone && cluster.is_clustered() {
            let message = format!("this {name} client needs a single broker without a bucket");
            return Err(ParseError::at(&entry.kind, message));
        }
        let role = exclusive_role(&client);
        if role.is_some() && others.iter().any(|other| exclusive_role(other) == role) {
            return Err(ParseError::at(&entry.kind, "another client already has this task"));
        }
        Ok(client)
    }

    fn consumer(&self, kind: Kind, settings: &mut Settings<'_>) -> ParseResult<Client> {
        let committed = !settings.flag("read_uncommitted")?;
        let pace_ms = settings.number("pace_ms", 1..=60_000)?.unwrap_or(PACE_MS);
        let parts = self.cluster.all_partitions();
        if kind == Kind::Consumer {
            let consumer = FetchSessionConsumer::new(self.id, committed, parts, pace_ms);
            return Ok(Client::Follower(Box::new(consumer)));
        }
        let mut reader = SimpleConsumer::new(self.id, committed, parts, pace_ms);
        if self.cluster.features.has(Feature::JavaDefaults) {
            reader.use_defaults();
        }
        Ok(Client::Reader(reader))
    }

    fn offsets(&self, settings: &mut Settings<'_>) -> ParseResult<Client> {
        let Some(last) = self.cluster.groups.checked_sub(1) else {
            return Err(ParseError::at(&self.entry.kind, "this client needs a group"));
        };
        let group = settings.number("group", 0..=last)?.unwrap_or(0);
        let commits = settings.flag("commits")?;
        let parts = self.cluster.shared_partitions;
        Ok(Client::Offsets(OffsetClient::new(self.id, group, commits, parts)))
    }

    fn operator(&self, settings: &mut Settings<'_>) -> ParseResult<Client> {
        let further = self.entry.ops.iter().map(|op| resolve("kind of setting", op, EFFECTS));
        let effects = USUAL_EFFECTS.into_iter().map(Ok).chain(further);
        let last_parts = self.cluster.all_partitions();
        let added = settings.number("added_partitions", 0..=last_parts - 1)?.unwrap_or(0);
        let allowed = AllowedChanges {
            effects: effects.collect::<ParseResult<_>>()?,
            changes_level: settings.flag("changes_level")?,
            first_parts: last_parts - added,
            last_parts,
        };
        let workload = ModelledWorkload::Settings(Reconfiguration::new(allowed));
        Ok(Client::Admin(AdminClient::modelled(self.id, workload)))
    }
}

pub(super) fn random_admin(
    id: ClientId,
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    let deletes_all = settings.flag("deletes_all_records")?;
    let deletes = settings.flag("deletes_records")? || deletes_all;
    let mut admin =
        AdminClient::new(id, cluster.shared_partitions, deletes).with_frequent_trims(deletes_all);
    admin.uses_many_groups = settings.flag("many_groups")?;
    if settings.flag("changes_level")? {
        admin = admin.with_txn_version_changes(cluster.txn_level);
    }
    Ok(Client::Admin(admin))
}

pub(super) fn random_share_consumer(
    id: ClientId,
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    let parts = cluster.all_partitions();
    let mut consumer = if settings.flag("changing_settings")? {
        ShareConsumer::with_changing_settings(id, parts)
    } else {
        ShareConsumer::new(id, parts)
    };
    consumer.is_modelled |= settings.flag("checks_dead_letters")?;
    Ok(Client::Share(Box::new(consumer)))
}

/// Returns the broker properties on which the checks of a client rely.
pub(super) fn properties(client: &Client) -> Vec<(&'static str, &'static str)> {
    let Client::Admin(admin) = client else { return Vec::new() };
    let Some(workload) = admin.workload() else { return Vec::new() };
    let mut properties = Vec::from(RETENTION_CHECKS);
    if let ModelledWorkload::Settings(operator) = workload {
        if operator.allowed.effects.contains(&Effect::Compaction) {
            properties.extend(FREQUENT_COMPACTION);
        }
        if operator.allowed.effects.contains(&Effect::Delivery) {
            properties.extend(share::PROPERTIES);
        }
    }
    properties
}
