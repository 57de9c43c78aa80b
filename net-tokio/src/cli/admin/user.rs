//! The `verdict user` subcommand.

use std::io::{IsTerminal, Write};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use kacrab_protocol::generated::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kacrab_protocol::generated::describe_user_scram_credentials_request::UserName;
use kacrab_protocol::generated::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use kacrab_protocol::generated::{
    AlterUserScramCredentialsRequestData, DescribeUserScramCredentialsRequestData,
};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use verdict_core::access::ScramMechanism;
use verdict_transport::placeholders::has_placeholder;

use super::cluster::{Cluster, Target, call, check};
use super::output::{Report, Table, row};
use super::{CommonOptions, failure, text, usage_error};
use crate::cli::{CliError, entropy};

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a user, or change its password. The password is the first line of stdin
    Create {
        user: String,
        /// Set the password only for this mechanism [default: for both]
        #[arg(long, ignore_case = true, value_parser = mechanism_parser())]
        mechanism: Option<ScramMechanism>,
        /// The iteration count of the password hash
        #[arg(long, value_name = "N", default_value_t = 4_096, value_parser = clap::value_parser!(i32).range(4_096..=16_384))]
        iterations: i32,
    },
    /// List the SCRAM users in the cluster metadata and their mechanisms. Users that a broker's
    /// configuration defines (verdict.scram.users, PLAIN) are not listed
    List,
    /// Delete the credentials of a user. Its ACLs and its open connections remain
    Delete { user: String },
}

fn mechanism_parser() -> impl TypedValueParser<Value = ScramMechanism> {
    PossibleValuesParser::new(ScramMechanism::ALL.map(ScramMechanism::name)).try_map(|name| {
        ScramMechanism::ALL
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(&name))
            .ok_or("unknown mechanism")
    })
}

pub(in crate::cli) fn run(Options { command, common }: Options) -> Result<(), CliError> {
    common.run(async |cluster| match command {
        Command::Create { user, mechanism, iterations } => {
            let (password, mut table) =
                (read_password()?, Table::new(&["user", "mechanism", "result"]));
            for mechanism in ScramMechanism::ALL
                .into_iter()
                .filter(|it| mechanism.is_none_or(|only| only == *it))
            {
                let salt = entropy().map_err(failure)?.to_be_bytes();
                let credential = ScramCredentialUpsertion::default()
                    .with_name(text(&user))
                    .with_mechanism(mechanism.code())
                    .with_iterations(iterations)
                    .with_salt(salt.to_vec().into())
                    .with_salted_password(
                        mechanism.salted_password(&password, &salt, iterations).into(),
                    );
                alter(
                    cluster,
                    AlterUserScramCredentialsRequestData::default()
                        .with_upsertions(vec![credential]),
                )
                .await?;
                row!(table, user, mechanism.name(), "password set");
            }
            Ok(table.into())
        }
        Command::List => {
            let mut table = Table::new(&["user", "mechanisms"]);
            for found in describe(cluster, None).await? {
                let mut names: Vec<_> =
                    found.credential_infos.iter().map(|it| mechanism_name(it.mechanism)).collect();
                names.sort_unstable();
                row!(table, found.user.as_str(), names);
            }
            Ok(table.sorted().into())
        }
        Command::Delete { user } => delete(cluster, &user).await,
    })
}

fn mechanism_name(code: i8) -> Option<&'static str> {
    ScramMechanism::from_code(code).map(ScramMechanism::name)
}

/// Reads the first line of stdin. On a terminal, prompts for it and hides it.
fn read_password() -> Result<String, CliError> {
    let stdin = std::io::stdin();
    let terminal = stdin.is_terminal().then(|| tcgetattr(&stdin)).transpose().map_err(failure)?;
    if let Some(mut hidden) = terminal.clone() {
        hidden.local_modes =
            hidden.local_modes.difference(LocalModes::ECHO).union(LocalModes::ECHONL);
        tcsetattr(&stdin, OptionalActions::Now, &hidden).map_err(failure)?;
        write!(std::io::stderr(), "Password: ").map_err(failure)?;
    }
    let (line, is_typed) = (stdin.lines().next().transpose(), terminal.is_some());
    if let Some(terminal) = terminal {
        tcsetattr(std::io::stdin(), OptionalActions::Now, &terminal).map_err(failure)?;
    }
    let line = line.map_err(|error| failure(format_args!("cannot read the password: {error}")))?;
    let line = line.unwrap_or_default();
    let password = line.strip_prefix(super::input::BYTE_ORDER_MARK).unwrap_or(&line);
    if password.is_empty() {
        return Err(usage_error("the password is empty; write it to stdin"));
    }
    if !is_typed && has_placeholder(password) {
        return Err(usage_error(
            "the password is an unresolved placeholder, such as ${…}; if this text is the real \
             password, type it at a terminal",
        ));
    }
    Ok(password.to_owned())
}

/// Changes one credential. A request cannot change a user twice.
async fn alter(
    cluster: &mut Cluster,
    request: AlterUserScramCredentialsRequestData,
) -> Result<(), CliError> {
    let results = call!(cluster, Target::Controller, AlterUserScramCredentials 0, request).results;
    results.iter().try_for_each(|it| {
        check(format_args!("user {}", it.user), it.error_code, it.error_message.as_ref())
    })
}

async fn describe(
    cluster: &mut Cluster,
    user: Option<&str>,
) -> Result<Vec<DescribeUserScramCredentialsResult>, CliError> {
    let users = user.map(|user| vec![UserName::default().with_name(text(user))]);
    let response = call!(cluster, Target::Controller, DescribeUserScramCredentials 0, DescribeUserScramCredentialsRequestData::default().with_users(users));
    check("cannot list the users", response.error_code, None)?;
    for result in &response.results {
        check(
            format_args!("user {}", result.user),
            result.error_code,
            result.error_message.as_ref(),
        )?;
    }
    Ok(response.results)
}

async fn delete(cluster: &mut Cluster, user: &str) -> Result<Report, CliError> {
    let mut table = Table::new(&["user", "mechanism", "result"]);
    for credential in
        describe(cluster, Some(user)).await?.iter().flat_map(|it| &it.credential_infos)
    {
        let deletion = ScramCredentialDeletion::default()
            .with_name(text(user))
            .with_mechanism(credential.mechanism);
        alter(
            cluster,
            AlterUserScramCredentialsRequestData::default().with_deletions(vec![deletion]),
        )
        .await?;
        row!(table, user, mechanism_name(credential.mechanism), "deleted");
    }
    Ok(table.sorted().into())
}
