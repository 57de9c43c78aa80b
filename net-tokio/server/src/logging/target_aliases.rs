//! Maps log targets that start with `verdict_net_tokio` to the crates and modules that hold that code.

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

/// The released name of each module below [`LOGGER`] that logs, and its current path.
const MODULES: [(&str, &str); 23] = [
    ("admission", "verdict_server::network::connection_quotas"),
    ("cluster", "verdict_server::cluster"),
    ("conn", "verdict_server::network::connection"),
    ("crowd", "verdict_torture::local_cluster"),
    ("doors", "verdict_server::network::acceptor"),
    ("files", "verdict_server::storage"),
    ("http", "verdict_server::http"),
    ("lanes", "verdict_server::dispatch::io_workers"),
    ("live_settings", "verdict_server::network::reconfiguration"),
    ("log", "verdict_server::logging"),
    ("mirror", "verdict_migrate::mirror"),
    ("moving", "verdict_migrate::bucket"),
    ("node_loop", "verdict_server::node_driver"),
    ("notify", "verdict_net_tokio::cli::systemd"),
    ("outgoing", "verdict_server::network::response_send"),
    ("rt", "verdict_transport::runtime"),
    ("sasl", "verdict_transport::sasl"),
    ("serve", "verdict_server::server"),
    ("serving", "verdict_server::shutdown"),
    ("settings", "verdict_server::config"),
    ("tls", "verdict_transport::tls"),
    ("torture", "verdict_torture"),
    ("workload", "verdict_client::workload"),
];

/// Adds the current path of each released target, at the same level. A level that `filter` sets for
/// the current path takes precedence.
pub(super) fn expand(filter: &Targets) -> Targets {
    let mut expanded = filter.clone();
    for (target, level) in filter {
        let paths = match target.strip_prefix(LOGGER) {
            Some("") => CRATES.to_vec(),
            Some(rest) => {
                let module = rest.split("::").nth(1);
                MODULES.iter().filter(|(name, _)| module == Some(name)).map(|it| it.1).collect()
            }
            None => continue,
        };
        expanded = expanded.with_targets(paths.into_iter().map(|path| (path, level)));
    }
    expanded.with_targets(filter.iter())
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    fn logs_debug(filter: &str, target: &str) -> bool {
        expand(&filter.parse().unwrap()).would_enable(target, &Level::DEBUG)
    }

    #[test]
    fn released_logger_covers_the_server_but_not_the_core() {
        assert!(logs_debug("info,verdict_net_tokio=debug", module_path!()));
        assert!(!logs_debug("info,verdict_net_tokio=debug", "verdict_core::store"));
    }

    #[test]
    fn released_module_target_covers_only_its_current_path() {
        assert!(logs_debug("info,verdict_net_tokio::log=debug", module_path!()));
        assert!(!logs_debug("info,verdict_net_tokio::conn=debug", module_path!()));
    }

    #[test]
    fn current_path_takes_precedence() {
        assert!(!logs_debug("verdict_net_tokio=debug,verdict_server=warn", module_path!()));
    }
}
