//! The `verdict health` subcommand, for health checks in containers that have no other program.

use std::time::Duration;

use clap::Args;

use super::{CliError, EXIT_FAILURE};

/// The variables with which `serve --config-from-env` sets the address of the HTTP endpoint.
const ADDRESS_VARIABLES: [&str; 2] = ["KAFKA_CFG_VERDICT_HTTP_LISTEN", "KAFKA_VERDICT_HTTP_LISTEN"];

#[derive(Debug, Args)]
pub(super) struct Options {
    /// The address of the broker's HTTP endpoint (verdict.http.listen) [default: the variable
    /// KAFKA_VERDICT_HTTP_LISTEN, or 127.0.0.1:9404]
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// Only check that the broker needs no restart (/live), not that it serves clients (/ready)
    #[arg(long)]
    live: bool,
    /// The time to wait for the response
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = humantime::parse_duration)]
    timeout: Duration,
}

pub(super) fn run(Options { url, live, timeout }: Options) -> Result<(), CliError> {
    let from_environment =
        || ADDRESS_VARIABLES.iter().find_map(|name| std::env::var_os(name)?.into_string().ok());
    let address = url.or_else(from_environment).unwrap_or_else(|| "127.0.0.1:9404".to_owned());
    let address = address.trim_start_matches("http://").trim_end_matches('/');
    let address = match address.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => address.to_owned(),
    };
    let url = format!("http://{address}/{}", if live { "live" } else { "ready" });
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false)
        .timeout_global(Some(timeout));
    let failed = |error| {
        CliError::new(
            EXIT_FAILURE,
            format_args!("no response from {url}: {error}; is verdict.http.listen set?"),
        )
    };
    let mut response = ureq::Agent::from(config.build()).get(&url).call().map_err(failed)?;
    let body = response.body_mut().with_config().limit(4_096).read_to_string().map_err(failed)?;
    if response.status() != 200 {
        let message = format!("{url} returned {}: {}", response.status(), body.trim());
        return Err(CliError::of_lines(EXIT_FAILURE, message.lines()));
    }
    super::print(&body)
}
