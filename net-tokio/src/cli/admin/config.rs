//! The `verdict config` subcommand.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResourceResult;
use tokio::time::timeout;

use super::cluster::Cluster;
use super::config_resource::ConfigResource;
use super::output::{Report, Table, row};
use super::{CommonOptions, key_value, names_or_stdin, usage_error};
use crate::cli::CliError;

/// `--timeout` limits retries, and may be too short for one request to a busy broker.
const DESCRIBE_TIMEOUT_MIN: Duration = Duration::from_secs(5);
const CHANGE_COLUMNS: &[&str] = &["config", "broker", "result"];

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the dynamic configs of the cluster and of every running broker, or those that apply to one broker
    List {
        #[command(flatten)]
        scope: Scope,
        /// Include the broker's static configs and the built-in defaults
        #[arg(long, requires = "broker", conflicts_with = "cluster")]
        all: bool,
    },
    /// Set dynamic configs. If one is invalid, none is set
    #[command(group(ArgGroup::new("resource").required(true).args(["broker", "cluster"])))]
    Set {
        #[command(flatten)]
        scope: Scope,
        /// The configs, or - to read one from each line of stdin, which keeps a secret out of the process list
        #[arg(required = true, value_name = "KEY=VALUE")]
        configs: Vec<String>,
    },
    /// Delete dynamic configs, so that the cluster's default or the static value applies again
    #[command(group(ArgGroup::new("resource").required(true).args(["broker", "cluster"])))]
    Delete {
        #[command(flatten)]
        scope: Scope,
        /// The configs, or - to read their names from stdin
        #[arg(required = true, value_name = "KEY")]
        names: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct Scope {
    /// The running broker with this node id. Its dynamic configs override those of the cluster
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// The cluster-wide defaults, which override each broker's static configs
    #[arg(long, conflicts_with = "broker")]
    cluster: bool,
    /// The broker's log levels, such as root=DEBUG, instead of its configs. They last until it restarts
    #[arg(long, requires = "broker", conflicts_with = "cluster")]
    loggers: bool,
}

impl Scope {
    const fn resource(&self) -> ConfigResource<'static> {
        match self.broker {
            Some(id) if self.loggers => ConfigResource::Loggers(id),
            Some(id) => ConfigResource::Broker(id),
            None => ConfigResource::Cluster,
        }
    }
}

/// The origin of a config's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Broker,
    Cluster,
    Static,
    Default,
}

impl Source {
    fn of(config: &DescribeConfigsResourceResult) -> Self {
        // `config_source` can be that of a synonym, so `log.retention.hours` would seem to be
        // dynamic if `log.retention.ms` is.
        let (own, others): (Vec<_>, Vec<_>) =
            config.synonyms.iter().partition(|it| it.name == config.name);
        let code = if others.iter().any(|it| it.source == config.config_source) {
            own.first().map(|it| it.source)
        } else {
            Some(config.config_source)
        };
        // These are the codes of Kafka's `ConfigSource`, in which 6 is that of a logger.
        match code {
            Some(2 | 6) => Self::Broker,
            Some(3) => Self::Cluster,
            Some(4) => Self::Static,
            _ => Self::Default,
        }
    }

    /// Returns the source of the configs that are set on this resource itself.
    const fn of_resource(resource: ConfigResource<'_>) -> Self {
        if resource.broker().is_some() { Self::Broker } else { Self::Cluster }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Cluster => "cluster",
            Self::Static => "static",
            Self::Default => "default",
        }
    }
}

pub(in crate::cli) fn run(Options { command, common }: Options) -> Result<(), CliError> {
    match command {
        Command::List { scope, all } => {
            common.run(async |cluster| list(cluster, &scope, all).await)
        }
        Command::Set { scope, configs } => {
            let configs = parse_configs(&names_or_stdin(&configs)?)?;
            common.run(async |cluster| set(cluster, scope.resource(), &configs).await)
        }
        Command::Delete { scope, names } => {
            let names = names_or_stdin(&names)?;
            common.run(async |cluster| delete(cluster, scope.resource(), &names).await)
        }
    }
}

/// Unlike the errors of the argument parser, these repeat no input, which may be part of a secret.
fn parse_configs(configs: &[String]) -> Result<Vec<(String, String)>, CliError> {
    if configs.is_empty() {
        return Err(usage_error("stdin is empty; write one KEY=VALUE on each line"));
    }
    let is_name = |name: &str| !name.is_empty() && !name.contains(char::is_whitespace);
    let parse = |(number, config): (usize, &String)| {
        key_value(config).ok().filter(|(name, _)| is_name(name)).ok_or_else(|| {
            usage_error(format_args!(
                "config number {number} is not KEY=VALUE; put no space before the =, and quote an argument that has spaces"
            ))
        })
    };
    (1..).zip(configs).map(parse).collect()
}

async fn list(cluster: &mut Cluster, scope: &Scope, all: bool) -> Result<Report, CliError> {
    let mut resources = vec![scope.resource()];
    if scope.broker.is_none() && !scope.cluster {
        resources.extend(cluster.brokers().into_iter().map(ConfigResource::Broker));
    }
    let mut table = Table::new(&["config", "value", "source", "broker", "sensitive"]);
    let mut errors = Vec::new();
    for resource in resources {
        // A broker that does not respond must not hide the others.
        let configs =
            match timeout(cluster.timeout.max(DESCRIBE_TIMEOUT_MIN), resource.describe(cluster))
                .await
            {
                Ok(Ok(configs)) => configs,
                Ok(Err(error)) => {
                    errors.push(error.message);
                    continue;
                }
                Err(_) => {
                    cluster.disconnect();
                    errors.push(format!("{resource} did not respond within the timeout"));
                    continue;
                }
            };
        for config in configs {
            let source = Source::of(&config);
            let is_inherited = scope.broker.is_some() && source == Source::Cluster;
            if all || is_inherited || source == Source::of_resource(resource) {
                row!(
                    table,
                    config.name.as_str(),
                    config.value.as_ref().map(ToString::to_string),
                    source.name(),
                    resource.broker(),
                    config.is_sensitive
                );
            }
        }
    }
    Ok(Report::of_changes(table.sorted(), errors))
}

async fn set(
    cluster: &mut Cluster,
    resource: ConfigResource<'_>,
    configs: &[(String, String)],
) -> Result<Report, CliError> {
    let changes: Vec<_> = configs.iter().map(|(name, value)| (&**name, Some(&**value))).collect();
    resource.alter(cluster, &changes).await?;
    // The values are omitted, because they can be secrets.
    let mut table = Table::new(CHANGE_COLUMNS);
    configs.iter().for_each(|(name, _)| row!(table, name, resource.broker(), "set"));
    Ok(table.into())
}

async fn delete(
    cluster: &mut Cluster,
    resource: ConfigResource<'_>,
    names: &[String],
) -> Result<Report, CliError> {
    // A broker reports success for a config that is not set, which would hide a wrong name or scope.
    let mut former = resource.describe(cluster).await?;
    former.retain(|config| Source::of(config) == Source::of_resource(resource));
    // Every name is sent, because a broker may not describe a stored config that it could not apply.
    let changes: Vec<_> = names.iter().map(|name| (&**name, None)).collect();
    resource.alter(cluster, &changes).await?;
    let mut table = Table::new(CHANGE_COLUMNS);
    let mut errors = Vec::new();
    for name in names {
        if former.iter().any(|config| config.name.as_str() == name) {
            row!(table, name, resource.broker(), "deleted");
        } else {
            errors.push(format!(
                "{resource} reports no dynamic config {name}; `verdict config list` shows where each is set"
            ));
        }
    }
    Ok(Report::of_changes(table, errors))
}
