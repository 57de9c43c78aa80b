//! The `verdict broker` subcommand.

use std::time::Duration;

use clap::{Args, Subcommand};
use kacrab_protocol::generated::{DescribeLogDirsRequestData, MetadataRequestData};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, Target, call, check};
use super::config_resource::ConfigResource;
use super::output::{Report, Table, row};
use super::{CommonOptions, failure};
use crate::cli::CliError;

const DRAIN_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the brokers, the addresses that they advertise, and whether they are drained
    List,
    /// Move all partitions of a running broker to the others, and keep it from getting new ones
    Drain {
        /// The node id
        broker: i32,
    },
    /// Let a drained broker lead partitions again
    Resume {
        /// The node id
        broker: i32,
    },
}

pub(in crate::cli) fn run(Options { command, common }: Options) -> Result<(), CliError> {
    common.run(async |cluster| match command {
        Command::List => list(cluster).await,
        Command::Drain { broker } => drain(cluster, broker).await,
        Command::Resume { broker } => Ok(cordon(cluster, broker, false).await?.into()),
    })
}

async fn cordon(cluster: &mut Cluster, broker: i32, is_cordoned: bool) -> Result<Table, CliError> {
    // Unlike a deletion, the empty value also overrides the properties file.
    let change = ("cordoned.log.dirs", Some(if is_cordoned { "*" } else { "" }));
    ConfigResource::Broker(broker).alter(cluster, &[change]).await?;
    let mut table = Table::new(&["broker", "drained"]);
    row!(table, broker, is_cordoned);
    Ok(table)
}

async fn drain(cluster: &mut Cluster, broker: i32) -> Result<Report, CliError> {
    if cluster.brokers() == [broker] {
        return Err(failure(format_args!(
            "broker {broker} cannot be drained, because no other broker is running"
        )));
    }
    let table = cordon(cluster, broker, true).await?;
    let deadline = Instant::now() + cluster.timeout;
    loop {
        // Metadata would omit the topics that the user may not describe.
        let request = DescribeLogDirsRequestData::default().with_topics(None);
        let response = call!(cluster, Target::Broker(broker), DescribeLogDirs 5, request);
        check(
            format_args!("broker {broker} is cordoned, but its partitions cannot be listed"),
            response.error_code,
            None,
        )?;
        if !response.results.iter().all(|dir| dir.is_cordoned) {
            // The config would otherwise take effect when the broker is upgraded.
            cordon(cluster, broker, false).await?;
            return Err(failure(format_args!(
                "broker {broker} ignores cordoned.log.dirs; it needs release 0.3.0 or later"
            )));
        }
        let open = response
            .results
            .iter()
            .flat_map(|dir| &dir.topics)
            .flat_map(|topic| &topic.partitions)
            .count();
        let topics = cluster.topics(None).await?;
        let left = topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .filter(|it| it.leader_id == broker)
            .count()
            .max(open);
        if left == 0 {
            return Ok(table.into());
        }
        if Instant::now() >= deadline {
            return Err(failure(format_args!(
                "broker {broker} is cordoned, but still has {left} partitions; it needs \
                 another broker that is neither drained nor isolated"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn list(cluster: &mut Cluster) -> Result<Report, CliError> {
    let request = MetadataRequestData::default().with_topics(Some(Vec::new()));
    let mut response = call!(cluster, Target::Bootstrap, Metadata 12, request);
    response.brokers.sort_by_key(|broker| broker.node_id);
    let cluster_id = response.cluster_id.as_ref().map(ToString::to_string);
    let mut table =
        Table::new(&["broker", "host", "port", "rack", "controller", "cluster", "drained"]);
    for it in &response.brokers {
        // The list must also work, and soon, while a broker is down.
        let asked = timeout(DRAIN_QUERY_TIMEOUT, is_drained(cluster, it.node_id)).await;
        if asked.is_err() {
            cluster.disconnect();
        }
        let drained = asked.ok().and_then(Result::ok).flatten();
        let rack = it.rack.as_ref().map(ToString::to_string);
        row!(
            table,
            it.node_id,
            it.host.as_str(),
            it.port,
            rack,
            it.node_id == response.controller_id,
            cluster_id,
            drained
        );
    }
    Ok(table.into())
}

/// Returns `None` if the broker does not tell this user.
async fn is_drained(cluster: &mut Cluster, broker: i32) -> Result<Option<bool>, CliError> {
    let request = DescribeLogDirsRequestData::default().with_topics(Some(Vec::new()));
    let response = call!(cluster, Target::Broker(broker), DescribeLogDirs 5, request);
    let dirs = &response.results;
    Ok((!dirs.is_empty()).then(|| dirs.iter().all(|dir| dir.is_cordoned)))
}
