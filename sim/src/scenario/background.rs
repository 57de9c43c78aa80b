//! Builds the clients of a scenario that draw their own requests, as in a generated world.

use core::ops::RangeInclusive;

use super::cluster::ClusterSettings;
use super::features::Feature;
use super::format::ClientEntry;
use super::settings::Settings;
use super::source::{ParseError, ParseResult, op_error, resolve};
use crate::history::ClientId;
use crate::workloads::spec::{Setup, Spec};
use crate::workloads::{AdminClient, Client, Operator, Parse, ShareConsumer};

/// A `[[client]]` table that a workload is reading.
struct Entry<'a, 'file> {
    entry: &'a ClientEntry,
    settings: &'a mut Settings<'file>,
    has_read_ops: bool,
    first_error: Option<ParseError>,
}

impl Entry<'_, '_> {
    fn or_default<T: Default>(&mut self, result: ParseResult<T>) -> T {
        result.unwrap_or_else(|error| {
            self.first_error.get_or_insert(error);
            T::default()
        })
    }
}

impl Spec for Entry<'_, '_> {
    fn flag(&mut self, setting: &'static str) -> bool {
        let value = self.settings.flag(setting);
        self.or_default(value)
    }

    fn number(&mut self, setting: &'static str, range: RangeInclusive<u16>) -> Option<u16> {
        let value = self.settings.number(setting, range);
        self.or_default(value)
    }

    fn ops(&mut self, what: &str, known: &[&str]) -> Vec<usize> {
        self.has_read_ops = true;
        let ops = self.entry.ops.iter().map(|op| resolve(what, op, known.iter().copied().zip(0..)));
        self.or_default(ops.collect())
    }

    fn reject(&mut self, reason: &str) {
        self.first_error.get_or_insert(ParseError::at(&self.entry.kind, reason));
    }
}

pub(super) fn client(
    parse: Parse,
    others: &[Client],
    entry: &ClientEntry,
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    let setup = Setup {
        id: others.len() as ClientId + 1,
        parts: cluster.all_partitions(),
        shared_parts: cluster.shared_partitions,
        groups: cluster.groups,
        uses_defaults: cluster.features.has(Feature::JavaDefaults),
    };
    let mut spec = Entry { entry, settings, has_read_ops: false, first_error: None };
    let client = parse(setup, &mut spec);
    let name = entry.kind.get_ref();
    if !spec.has_read_ops
        && let Some(op) = entry.ops.first()
    {
        return Err(op_error(op, format!("a client of the kind {name:?} has no operations")));
    }
    if client.role().needs_standalone && cluster.is_clustered() {
        spec.reject(&format!("this {name} client needs a single broker without a bucket"));
    }
    if client.is::<Operator>() && cluster.is_clustered() && !cluster.has_bucket {
        spec.reject("with several brokers, an operator needs a bucket");
    }
    if others.iter().any(|other| client.excludes(other)) {
        spec.reject("another client already has this task");
    }
    spec.first_error.map_or(Ok(client), Err)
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
    Ok(Client::new(admin))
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
    Ok(Client::new(consumer))
}
