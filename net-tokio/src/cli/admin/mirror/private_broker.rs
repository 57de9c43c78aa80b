//! Serves an unfinished copy to this process alone.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use verdict_client::ClientSecurity;
use verdict_server::config::ServerConfig;
use verdict_server::server::{Env, LifecycleState, serve};
use verdict_server::storage::{DataDir, DiskFiles};
use verdict_transport::properties::Properties;

use crate::cli::admin::cluster::Cluster;
use crate::cli::admin::failure;
use crate::cli::admin::settings::ConnectionSettings;
use crate::cli::{CliError, entropy};

const NEVER: &str = "2147483647";
/// Only one user can connect, and no timer changes the data. None of these is a property that a
/// later move would inherit.
const SETTINGS: [(&str, &str); 10] = [
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:verdict-mirror"),
    ("offset.metadata.max.bytes", "32767"),
    ("log.cleaner.backoff.ms", NEVER),
    ("log.initial.task.delay.ms", NEVER),
    ("offsets.retention.check.interval.ms", NEVER),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", NEVER),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", NEVER),
];
/// The time that the coordinators may take to load.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Runs a broker on a data directory for as long as `work` takes, and stops it cleanly.
pub(super) async fn serve_during<T>(
    root: &Path,
    work: impl AsyncFnOnce(&mut Cluster) -> Result<T, CliError>,
) -> Result<T, CliError> {
    let password = format!("{:x}", entropy().map_err(failure)?);
    let users = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_verdict-mirror=\"{password}\";"
    );
    let mut config = ServerConfig::default();
    // The operator may keep producers for longer than the default.
    let others = [
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", &*users),
        ("producer.id.expiration.ms", NEVER),
    ];
    for (name, value) in SETTINGS.into_iter().chain(others) {
        config.set(name, value).map_err(failure)?;
    }
    config.finish().map_err(failure)?;
    let mut login = Properties::default();
    for (name, value) in [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "verdict-mirror"),
        ("sasl.password", &password),
    ] {
        login.set(name, value);
    }
    let security = ClientSecurity::of(&login).map_err(failure)?;
    let (stop, phase) = watch::channel(LifecycleState::Run);
    let (ready, address) = oneshot::channel();
    let files = Arc::new(DiskFiles::new(DataDir::open(root)?));
    let on_ready =
        Box::new(move |address: std::net::SocketAddr| _ = ready.send(address.to_string()));
    let broker = tokio::spawn(serve(
        config,
        Env { files, entropy: entropy().map_err(failure)?, phase, on_ready },
    ));
    let result = async {
        let settings =
            ConnectionSettings { bootstrap: vec![address.await.map_err(failure)?], security };
        work(&mut Cluster::connect(settings, Some(TIMEOUT)).await?).await
    }
    .await;
    stop.send_replace(LifecycleState::Stop);
    broker.await.map_err(failure)??;
    result
}
