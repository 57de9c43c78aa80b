//! The `verdict quota` subcommand.

use std::fmt;

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kacrab_protocol::generated::describe_client_quotas_request::ComponentData;
use kacrab_protocol::generated::describe_client_quotas_response::EntryData as DescribedEntry;
use kacrab_protocol::generated::{AlterClientQuotasRequestData, DescribeClientQuotasRequestData};
use serde_json::Value;
use verdict_core::quota::QuotaKey;

use super::cluster::{Cluster, Target, call, check};
use super::output::{Report, Table, row};
use super::{CommonOptions, failure, key_value, text, usage_error, warn};
use crate::cli::CliError;

/// Kafka's entity types, in the order of the columns.
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", "ip"];
const ENTITY_OPTIONS: [&str; 6] =
    ["user", "default_user", "client_id", "default_client_id", "ip", "default_ip"];
/// The name under which the output shows a default entity.
const DEFAULT_NAME: &str = "<default>";
const CHANGE_COLUMNS: &[&str] = &["user", "client_id", "ip", "quota", "value", "result"];

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the quotas, or those that match the options
    List(Entity),
    /// Set quotas of a user, a client id, a combination of both, or an IP address
    #[command(group(ArgGroup::new("entity").required(true).multiple(true).args(ENTITY_OPTIONS)))]
    Set {
        #[command(flatten)]
        entity: Entity,
        /// The limits on each broker: producer_byte_rate, consumer_byte_rate, request_percentage or
        /// controller_mutation_rate, and for an IP address connection_creation_rate
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = parse_limit)]
        limits: Vec<(QuotaKey, f64)>,
    },
    /// Delete quotas of a user, a client id, a combination of both, or an IP address
    #[command(group(ArgGroup::new("entity").required(true).multiple(true).args(ENTITY_OPTIONS)))]
    Delete {
        #[command(flatten)]
        entity: Entity,
        /// The quotas [default: all quotas of exactly this entity]
        #[arg(value_name = "QUOTA", value_parser = PossibleValuesParser::new(QuotaKey::ALL.map(QuotaKey::name)).try_map(|name| parse_key(&name)))]
        keys: Vec<QuotaKey>,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("address").args(["ip", "default_ip"]).conflicts_with_all(["user", "default_user", "client_id", "default_client_id"])))]
struct Entity {
    /// A user name, without the prefix User:
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Each client id that has no quota of its own
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// The IP address of a client
    #[arg(long, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    ip: Option<String>,
    /// Each IP address that has no quota of its own
    #[arg(long)]
    default_ip: bool,
}

impl Entity {
    /// Returns the type and name of each component. A default has no name.
    fn components(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let options = [
            (&self.user, self.default_user),
            (&self.client_id, self.default_client_id),
            (&self.ip, self.default_ip),
        ];
        ENTITY_TYPES
            .into_iter()
            .zip(options)
            .filter(|(_, (name, is_default))| name.is_some() || *is_default)
            .map(|(kind, (name, _))| (kind, name.as_deref()))
    }

    /// Rejects or warns about the names that a broker would accept, but probably no client has.
    fn check_names(&self) -> Result<(), CliError> {
        for (kind, name) in self.components() {
            match name {
                Some(name @ (DEFAULT_NAME | "*")) => {
                    return Err(usage_error(format_args!(
                        "{name:?} would be a literal name; for the default, use --default-{kind}"
                    )));
                }
                Some(name) if kind == "user" && name.starts_with("User:") => warn(format_args!(
                    "{name:?} is a literal user name; a quota names a user without the prefix User:"
                )),
                _ => {}
            }
        }
        Ok(())
    }

    /// A broker's error for these cases would say neither which quotas are valid nor which is repeated.
    fn check_keys(&self, keys: &[QuotaKey]) -> Result<(), CliError> {
        let is_address = self.ip.is_some() || self.default_ip;
        for (at, key) in keys.iter().enumerate() {
            let problem = match (*key == QuotaKey::ConnectionCreationRate, is_address) {
                (true, false) => "needs --ip or --default-ip",
                (false, true) => "needs a user or a client id instead of an IP address",
                _ if keys[..at].contains(key) => "is given twice",
                _ => continue,
            };
            return Err(usage_error(format_args!("{} {problem}", key.name())));
        }
        Ok(())
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self
            .components()
            .map(|(kind, name)| format!("{kind} {}", name.unwrap_or(DEFAULT_NAME)));
        out.write_str(&parts.collect::<Vec<_>>().join(" with "))
    }
}

#[derive(Debug, thiserror::Error)]
enum InvalidQuota {
    #[error("expected QUOTA=VALUE")]
    NoValue,
    #[error("the quotas are {}", QuotaKey::ALL.map(QuotaKey::name).join(", "))]
    UnknownKey,
    #[error("expected a number above 0 without a unit; separate several quotas with spaces")]
    Value,
}

fn parse_key(name: &str) -> Result<QuotaKey, InvalidQuota> {
    QuotaKey::ALL.into_iter().find(|key| key.name() == name).ok_or(InvalidQuota::UnknownKey)
}

fn parse_limit(argument: &str) -> Result<(QuotaKey, f64), InvalidQuota> {
    let (name, value) = key_value(argument).map_err(|_| InvalidQuota::NoValue)?;
    let value = value.parse().ok().filter(|it: &f64| it.is_finite() && *it > 0.0);
    Ok((parse_key(&name)?, value.ok_or(InvalidQuota::Value)?))
}

pub(in crate::cli) fn run(Options { command, common }: Options) -> Result<(), CliError> {
    match command {
        Command::List(filter) => common.run(async |cluster| list(cluster, &filter).await),
        Command::Set { entity, limits } => {
            entity.check_keys(&Vec::from_iter(limits.iter().map(|(key, _)| *key)))?;
            entity.check_names()?;
            common.run(async |cluster| set(cluster, &entity, &limits).await)
        }
        Command::Delete { entity, keys } => {
            entity.check_keys(&keys)?;
            common.run(async |cluster| delete(cluster, &entity, &keys).await)
        }
    }
}

/// Returns the cells of the columns `user`, `client_id` and `ip`.
fn entity_cells<'k, 'a>(
    components: impl Iterator<Item = (&'k str, Option<&'a str>)>,
) -> [Option<&'a str>; 3] {
    let components: Vec<_> = components.collect();
    ENTITY_TYPES.map(|column| {
        let component = components.iter().find(|(kind, _)| *kind == column);
        component.map(|(_, name)| name.unwrap_or(DEFAULT_NAME))
    })
}

/// The protocol has only floating-point values, but most quotas are integers.
fn number(value: f64) -> Value {
    let integer = value as i64;
    if integer as f64 == value { integer.into() } else { value.into() }
}

/// Returns the quotas of the entities that have these components, and if `is_exact`, no others.
async fn describe(
    cluster: &mut Cluster,
    filter: &Entity,
    is_exact: bool,
) -> Result<Vec<DescribedEntry>, CliError> {
    // The match type is 0 for a name and 1 for the default.
    let components = filter.components().map(|(kind, name)| ComponentData {
        entity_type: text(kind),
        match_type: name.is_none().into(),
        r#match: name.map(text),
        ..ComponentData::default()
    });
    let request = DescribeClientQuotasRequestData::default()
        .with_components(components.collect())
        .with_strict(is_exact);
    let response = call!(cluster, Target::Controller, DescribeClientQuotas 1, request);
    check("cannot list the quotas", response.error_code, response.error_message.as_ref())?;
    Ok(response.entries.unwrap_or_default())
}

async fn alter(cluster: &mut Cluster, entity: &Entity, ops: Vec<OpData>) -> Result<(), CliError> {
    let components = entity.components().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    });
    let entry = EntryData::default().with_entity(components.collect()).with_ops(ops);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    let results = call!(cluster, Target::Controller, AlterClientQuotas 1, request).entries;
    results.iter().try_for_each(|it| {
        check(format_args!("quotas of {entity}"), it.error_code, it.error_message.as_ref())
    })
}

async fn list(cluster: &mut Cluster, filter: &Entity) -> Result<Report, CliError> {
    let mut table = Table::new(&["user", "client_id", "ip", "quota", "value"]);
    for entry in describe(cluster, filter, false).await? {
        let [user, client_id, ip] =
            entity_cells(entry.entity.iter().map(|it| {
                (it.entity_type.as_str(), it.entity_name.as_ref().map(KafkaString::as_str))
            }));
        for quota in &entry.values {
            row!(table, user, client_id, ip, quota.key.as_str(), number(quota.value));
        }
    }
    Ok(table.sorted().into())
}

async fn set(
    cluster: &mut Cluster,
    entity: &Entity,
    limits: &[(QuotaKey, f64)],
) -> Result<Report, CliError> {
    let op = |&(key, value): &(QuotaKey, f64)| {
        OpData::default().with_key(text(key.name())).with_value(value)
    };
    alter(cluster, entity, limits.iter().map(op).collect()).await?;
    let [user, client_id, ip] = entity_cells(entity.components());
    let mut table = Table::new(CHANGE_COLUMNS);
    for (key, value) in limits {
        row!(table, user, client_id, ip, key.name(), number(*value), "set");
    }
    Ok(table.sorted().into())
}

async fn delete(
    cluster: &mut Cluster,
    entity: &Entity,
    keys: &[QuotaKey],
) -> Result<Report, CliError> {
    // A broker reports success for a quota that is not set, which would hide a wrong entity.
    let entries = describe(cluster, entity, true).await?;
    let mut quotas: Vec<_> = entries.into_iter().flat_map(|entry| entry.values).collect();
    if quotas.is_empty() {
        return Err(failure(format_args!("{entity} has no quotas")));
    }
    quotas.retain(|it| keys.is_empty() || keys.iter().any(|key| key.name() == it.key.as_str()));
    let unset = keys.iter().filter(|key| !quotas.iter().any(|it| it.key.as_str() == key.name()));
    let errors = unset.map(|key| format!("{entity} has no quota {}", key.name())).collect();
    let ops = quotas.iter().map(|it| OpData::default().with_key(it.key.clone()).with_remove(true));
    alter(cluster, entity, ops.collect()).await?;
    let [user, client_id, ip] = entity_cells(entity.components());
    let mut table = Table::new(CHANGE_COLUMNS);
    for quota in &quotas {
        row!(table, user, client_id, ip, quota.key.as_str(), number(quota.value), "deleted");
    }
    Ok(Report::of_changes(table.sorted(), errors))
}
