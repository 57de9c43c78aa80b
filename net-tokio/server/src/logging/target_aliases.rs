//! The logger `verdict_net_tokio`, which DescribeConfigs reports, and which covers several crates.

use tracing_subscriber::filter::Targets;

/// The logger for everything outside the core.
const LOGGER: &str = "verdict_net_tokio";

/// The other crates that [`LOGGER`] covers.
const CRATES: [&str; 7] = [
    "verdict_bench",
    "verdict_client",
    "verdict_migrate",
    "verdict_server",
    "verdict_testkit",
    "verdict_torture",
    "verdict_transport",
];

/// Gives the level of [`LOGGER`] to the crates that it covers, unless `filter` has a level for them.
pub(super) fn expand(filter: &Targets) -> Targets {
    let level = filter.iter().find(|(target, _)| *target == LOGGER).map(|(_, level)| level);
    let covered = level.into_iter().flat_map(|level| CRATES.map(|name| (name, level)));
    filter.clone().with_targets(covered).with_targets(filter.iter())
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    fn logs_debug(filter: &str, target: &str) -> bool {
        expand(&filter.parse().unwrap()).would_enable(target, &Level::DEBUG)
    }

    #[test]
    fn logger_covers_the_server_but_not_the_core() {
        assert!(logs_debug("info,verdict_net_tokio=debug", module_path!()));
        assert!(!logs_debug("info,verdict_net_tokio=debug", "verdict_core::store"));
    }

    #[test]
    fn level_of_a_crate_takes_precedence() {
        assert!(!logs_debug("verdict_net_tokio=debug,verdict_server=warn", module_path!()));
    }
}
