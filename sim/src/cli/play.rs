//! The `play` subcommand: serves a page on which the user drives a world by hand.

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use verdict_sim::say;
use verdict_sim::scenario::play::PlayServer;
use verdict_sim::world::BrokerProfile;

pub(super) fn play(
    scenario: Option<&Path>,
    address: SocketAddr,
    broker: Option<BrokerProfile>,
) -> ExitCode {
    let server = scenario
        .map(std::fs::read_to_string)
        .transpose()
        .map_err(|error| error.to_string())
        .and_then(|text| {
            PlayServer::bind_with(address, text, broker).map_err(|error| error.to_string())
        });
    match (server, scenario) {
        (Ok(server), _) => {
            say!("open {} in a browser; press Ctrl-C to stop", server.url());
            say!("broker: {}", server.broker());
            eprintln!("failed to accept a connection: {}", server.serve());
        }
        (Err(error), Some(path)) => eprintln!("cannot play {}: {error}", path.display()),
        (Err(error), None) => eprintln!("{error}"),
    }
    ExitCode::FAILURE
}
