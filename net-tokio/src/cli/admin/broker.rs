//! The `verdict broker` subcommand.

use clap::{Args, Subcommand};
use kacrab_protocol::generated::MetadataRequestData;

use super::CommonOptions;
use super::cluster::{Target, call};
use super::output::{Table, row};
use crate::cli::CliError;

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the brokers and the addresses that they advertise
    List,
}

pub(in crate::cli) fn run(
    Options { command: Command::List, common }: Options,
) -> Result<(), CliError> {
    common.run(async |cluster| {
        let request = MetadataRequestData::default().with_topics(Some(Vec::new()));
        let mut response = call!(cluster, Target::Bootstrap, Metadata 12, request);
        response.brokers.sort_by_key(|broker| broker.node_id);
        let cluster_id = response.cluster_id.as_ref().map(ToString::to_string);
        let mut table = Table::new(&["broker", "host", "port", "rack", "controller", "cluster"]);
        for it in &response.brokers {
            let rack = it.rack.as_ref().map(ToString::to_string);
            row!(
                table,
                it.node_id,
                it.host.as_str(),
                it.port,
                rack,
                it.node_id == response.controller_id,
                cluster_id
            );
        }
        Ok(table.into())
    })
}
