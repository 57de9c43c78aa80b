//! The `verdict serve` subcommand: loads the configuration, opens the data directory and handles
//! signals.

mod allocator;
pub(crate) mod clustered;
pub(crate) mod control;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use verdict_migrate::import::{is_pause_uploaded, retention_pause_ms};
use verdict_transport::clock::wall_ms;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use verdict_migrate::bucket::upload;
use verdict_server::config::{ContainerEnvironment, RawProperties, ServerConfig};
use verdict_server::server::{Env, ExitCause, LifecycleState, ServeError, serve_with_exit_cause};
use verdict_server::storage::{DataDir, DiskFiles, is_verdict_dir};
use verdict_testkit::fault_injection::{BROKERS_MAX, SETTINGS};
use verdict_transport::listeners::{host_and_port, reachable};

use super::{CliError, EXIT_CONFIG, EXIT_DATA_DIR, EXIT_FAILURE, EXIT_SECOND_SIGNAL, entropy};
use crate::cli::systemd;

/// The flags that a broker with the control API would ignore. clap waives a required flag if one that
/// conflicts with it is present, so `requires` alone does not reject them.
const STORAGE_FLAGS: [&str; 3] = ["data", "bucket", "durability"];

/// The default data directory.
const DEFAULT_DATA_DIR: &str = "./verdict-data";

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Options {
    /// Properties file, as for kafka-server-start.sh. Equivalent to --config
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) flags: ServeFlags,
}

// The flags that are also accepted without a subcommand. This is not a doc comment, because clap
// would use it as the command's help.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct ServeFlags {
    /// Address to listen on. Port 0 selects a free port [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) listen: Option<String>,
    /// Address to advertise to clients [default: the listen address]
    #[arg(long, value_name = "HOST:PORT", value_parser = reachable)]
    advertise: Option<(String, u16)>,
    /// Data directory, created if it does not exist [default: log.dirs, or ./verdict-data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Join the cluster that stores its data in this bucket: s3://NAME, gs://NAME, az://NAME,
    /// postgres://USER@HOST/DATABASE?durability=VALUE or a local directory. The data directory becomes a cache, and
    /// PostgreSQL requires --data or log.dirs. If the directory contains a standalone broker's data, that data is
    /// first uploaded to the bucket, which must be unused
    #[arg(long, value_name = "BUCKET", conflicts_with = "ephemeral")]
    bucket: Option<String>,
    /// Broker id, which must be unique within the cluster [default: the node.id property]
    #[arg(long, value_name = "ID")]
    node_id: Option<u32>,
    /// Use a temporary data directory that is removed on exit. --durability defaults to os. With
    /// --control, data is kept in memory
    #[arg(long, conflicts_with = "data")]
    pub(super) ephemeral: bool,
    /// Serve the HTTP control API, with which tests inject faults, crash the broker and advance its
    /// clock. Port 0 selects a free port
    #[arg(long, value_name = "HOST:PORT", requires = "ephemeral", conflicts_with_all = STORAGE_FLAGS)]
    control: Option<String>,
    /// Run a test cluster of this many brokers in this process, behind the listen address. Requires
    /// --control [default: 1]
    #[arg(long, value_name = "N", requires = "control", conflicts_with_all = STORAGE_FLAGS, value_parser = clap::builder::RangedU64ValueParser::<usize>::from(1..=BROKERS_MAX as u64))]
    brokers: Option<usize>,
    /// Serve the web console with its record browser, and the metrics [default address: 127.0.0.1:9404]
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1, default_missing_value = "127.0.0.1:9404", value_parser = console_address)]
    console: Option<String>,
    /// Stop when stdin is closed, so that the broker exits with the test that started it.
    /// Requires --control
    #[arg(long, requires = "control", conflicts_with_all = STORAGE_FLAGS)]
    until_stdin_closes: bool,
    /// When to acknowledge writes: after they are synced to disk (fsync), or once they are in the
    /// page cache (os) [default: fsync]
    #[arg(long, value_name = "MODE", value_parser = ["fsync", "os"])]
    durability: Option<String>,
    /// Properties file in the format of Kafka's server.properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Also read properties from KAFKA_* and KAFKA_CFG_* environment variables, as Kafka's container
    /// images do. They override the properties file
    #[arg(long)]
    config_from_env: bool,
    /// Set a broker property, overriding the properties file and the environment. Can be repeated
    #[arg(short = 'o', long = "override", value_name = "KEY=VALUE")]
    pub(super) set: Vec<String>,
}

impl From<ServeFlags> for Options {
    fn from(flags: ServeFlags) -> Self {
        Self { file: None, flags }
    }
}

pub(super) fn run(Options { file, flags: args }: Options) -> Result<(), CliError> {
    let mut config = load_config(file.as_deref().or(args.config.as_deref()), &args)?;
    apply_resource_limits(&mut config, &args);
    if let Some(control) = &args.control {
        return control::run(config, args.brokers.unwrap_or(1), control, args.until_stdin_closes);
    }
    let runtime = new_runtime().map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let preparation = runtime.block_on(async { exit_on_signal().map(tokio::spawn) });
    let preparation = preparation.map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let open =
        config.unauthenticated_addresses().map(|addresses| no_authentication_warning(&addresses));
    // Keep this alive until the end, because dropping it removes the directory.
    let temporary = if args.ephemeral {
        let created = tempfile::Builder::new().prefix("verdict-").tempdir();
        Some(created.map_err(|error| CliError::new(EXIT_DATA_DIR, error))?)
    } else {
        None
    };
    let source = match config.bucket() {
        Some(bucket) => {
            let dir = clustered::cache_dir(args.data.as_deref(), &config, bucket)?;
            upload(&dir, bucket, config.journal_bucket())?
        }
        None => data_dir(&args, &config)?,
    };
    let root = temporary.as_ref().map_or(&*source, |dir| dir.path());
    let files = if config.bucket().is_some() {
        DataDir::open_cache(root)?
    } else {
        DataDir::examine(root)?;
        DataDir::open(root)?
    };
    // A directory that has been uploaded to a bucket has its cache in a subdirectory.
    let named = args.data.as_deref().filter(|_| !args.ephemeral).unwrap_or(root);
    if config.bucket().is_none() || !is_pause_uploaded(named) {
        pause_retention(&mut config, named)?;
    }
    let files = Arc::new(DiskFiles::new(files));
    config.broker.log_dir = root.canonicalize().as_deref().unwrap_or(root).display().to_string();
    let (phase, phases) = watch::channel(LifecycleState::Run);
    let storage = describe_storage(&config, root, args.ephemeral);
    let env = Env {
        files,
        entropy: entropy().map_err(|error| CliError::new(EXIT_FAILURE, error))?,
        phase: phases,
        on_ready: Box::new(move |address| {
            let mut stdout = std::io::stdout().lock();
            let open = open.map_or(String::new(), |open| format!("; {open}"));
            let console = args
                .console
                .map_or(String::new(), |it| format!("\nthe console is at http://{it}/"));
            let line =
                format!("verdict listens on {address} and stores data in {storage}{open}{console}");
            // The broker keeps running if stdout is closed.
            let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
            systemd::notify_ready(address);
        }),
    };
    let is_standalone = config.bucket().is_none();
    runtime
        .block_on(async {
            tokio::spawn(handle_signals(phase)?);
            preparation.abort();
            Ok::<_, std::io::Error>(serve_with_exit_cause(config, env).await)
        })
        .map_err(|error| CliError::new(EXIT_FAILURE, error))?
        .map_err(|cause| exit_error(cause, is_standalone))?;
    tracing::info!("stopped");
    Ok(())
}

fn exit_error(cause: ExitCause, is_standalone: bool) -> CliError {
    match cause {
        ExitCause::Config(reason) => CliError::new(EXIT_CONFIG, reason),
        ExitCause::Failure(ServeError::Unusable(reason)) if is_standalone => {
            CliError::new(EXIT_DATA_DIR, reason)
        }
        ExitCause::Failure(other) => other.into(),
    }
}

fn new_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder
        .max_blocking_threads(verdict_transport::runtime::BLOCKING_THREADS_MAX)
        .enable_all()
        .build()
}

/// Ends the process as the default action would. The first process of a container has none, and could
/// otherwise not be stopped during an upload.
fn exit_on_signal() -> std::io::Result<impl Future<Output = ()> + Send + 'static> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        let kind = tokio::select! {
            biased;
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
        };
        std::process::exit(128 + kind.as_raw_value());
    })
}

fn pause_retention(config: &mut ServerConfig, root: &Path) -> Result<(), CliError> {
    const PAUSE: &str = "verdict.retention.pause.ms";
    if let Some(ms) = retention_pause_ms(root, wall_ms())?
        && !config.broker.given_others.contains_key(PAUSE)
    {
        tracing::warn!(
            "the data was migrated or restored, so retention is paused for {} more minutes; {PAUSE}=0 ends that",
            ms / 60_000
        );
        config.set(PAUSE, &ms.to_string()).map_err(|error| CliError::new(EXIT_CONFIG, error))?;
    }
    Ok(())
}

fn describe_storage(config: &ServerConfig, root: &Path, is_ephemeral: bool) -> String {
    if let Some(bucket) = config.bucket() {
        return format!(
            "{} (broker {})",
            verdict_server::cluster::BucketAddress::name_of(bucket),
            config.broker.node_id
        );
    }
    let lifetime = if is_ephemeral { "temporary" } else { "persistent" };
    let durability = config.broker.get("verdict.durability").unwrap_or_default();
    format!("{} ({lifetime}, durability {durability})", root.display())
}

/// Returns a future that handles SIGINT and SIGTERM. The first signal starts a clean shutdown, and
/// the second exits immediately.
pub(super) fn handle_signals(
    phase: watch::Sender<LifecycleState>,
) -> std::io::Result<impl Future<Output = ()> + Send + 'static> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        loop {
            tokio::select! {
                biased;
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            if *phase.borrow() != LifecycleState::Run {
                std::process::exit(EXIT_SECOND_SIGNAL.into());
            }
            tracing::info!("shutting down; send a second signal to exit immediately");
            systemd::notify_stopping();
            phase.send_replace(LifecycleState::Stop);
        }
    })
}

/// Completes a port to a loopback address, and replaces port 0 so that the URL can be printed.
fn console_address(text: &str) -> Result<String, String> {
    let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
    let port: u16 = port.parse().map_err(|_| "expected HOST:PORT or a port")?;
    let address = format!("{}:{port}", if host.is_empty() { "127.0.0.1" } else { host });
    if port != 0 {
        return Ok(address);
    }
    let bound = std::net::TcpListener::bind(address).and_then(|listener| listener.local_addr());
    bound.map(|address| address.to_string()).map_err(|error| error.to_string())
}

/// Fits the configuration to the limits of the process and of its volume.
fn apply_resource_limits(config: &mut ServerConfig, args: &ServeFlags) {
    if config.bucket().is_none() {
        let configured = args.data.clone().or_else(|| config.data_dir().ok().flatten());
        let dir = args.ephemeral.then(std::env::temp_dir).or(configured);
        config.fit_journal_to_volume(&dir.unwrap_or_else(|| DEFAULT_DATA_DIR.into()));
    }
    if let Some(limit) = config.memory_limit() {
        allocator::fit_to(limit);
    }
    for warning in config.apply_resource_limits() {
        tracing::warn!("{warning}");
    }
}

/// Collects the properties of the file, the environment, `-o` and the dedicated flags, in order of
/// increasing precedence.
fn collect_properties(
    file: Option<&Path>,
    environment: &ContainerEnvironment,
    args: &ServeFlags,
) -> Result<RawProperties, CliError> {
    let mut source = RawProperties::default();
    if args.control.is_some() {
        SETTINGS.iter().for_each(|(name, value)| source.add_option(&format!("{name}={value}")));
    }
    if let Some(path) = file {
        source.add_file(path).map_err(|error| {
            CliError::new(
                EXIT_CONFIG,
                format_args!("failed to read properties file {}: {error}", path.display()),
            )
        })?;
    }
    if args.config_from_env {
        source.add_environment(environment);
    }
    if args.console.is_some() {
        source.add_option("verdict.console.records=true");
    }
    args.set.iter().for_each(|setting| source.add_option(setting));
    if let Some(address) = &args.console {
        source.add_option(&format!("verdict.http.listen={address}"));
    }
    if let Some(durability) = args.durability.as_deref().or(args.ephemeral.then_some("os")) {
        source.add_option(&format!("verdict.durability={durability}"));
    }
    Ok(source)
}

/// Builds the configuration from the properties and the remaining flags.
fn load_config(file: Option<&Path>, args: &ServeFlags) -> Result<ServerConfig, CliError> {
    let environment = ContainerEnvironment::of_process().with_overrides(&args.set);
    let source = collect_properties(file, &environment, args)?;
    let mut config = ServerConfig::default();
    let has_data_dir_flag = args.data.is_some() || args.ephemeral;
    let mut warnings = source
        .apply(&mut config, has_data_dir_flag)
        .map_err(|errors| CliError::of_lines(EXIT_CONFIG, errors.join("\n").lines()))?;
    if file.is_some() && args.listen.is_none() && !config.listeners.are_set() {
        tracing::info!(
            "listeners is not set, so the broker accepts only local connections, unlike \
                 Apache Kafka; set listeners=PLAINTEXT://:9092 to accept remote connections"
        );
    }
    if let Some(listen) = &args.listen {
        host_and_port(listen).map_err(|error| {
            CliError::new(EXIT_CONFIG, format_args!("invalid --listen address {listen}: {error}"))
        })?;
        config.listen.clone_from(listen);
        config.further.clear();
        config.guards.truncate(1);
    }
    if let Some(advertise) = &args.advertise {
        config.advertise = Some(advertise.clone());
    }
    apply_storage_flags(&mut config, args)?;
    if config.bucket().is_some() {
        clustered::check(&config, args.ephemeral)?;
    } else if config.journal_bucket().is_some() {
        return Err(CliError::new(EXIT_CONFIG, "verdict.bucket.journal requires verdict.bucket"));
    }
    warnings.extend(config.advertised_address_warnings());
    if let Some(addresses) = config.unauthenticated_addresses() {
        // Log this first so that other warnings do not hide it.
        warnings.insert(0, no_authentication_warning(&addresses));
    }
    if let Some(warning) = environment.unused_security_warning()
        && !args.config_from_env
    {
        warnings.insert(0, warning);
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

fn apply_storage_flags(config: &mut ServerConfig, args: &ServeFlags) -> Result<(), CliError> {
    let id = args.node_id.map(|id| id.to_string());
    for (name, value) in [("verdict.bucket", args.bucket.as_deref()), ("node.id", id.as_deref())] {
        if let Some(value) = value {
            config.set(name, value).map_err(|error| CliError::new(EXIT_CONFIG, error))?;
        }
    }
    Ok(())
}

/// Returns the warning for listeners that give unauthenticated clients full access.
fn no_authentication_warning(addresses: &str) -> String {
    format!(
        "NO AUTHENTICATION: any client that can reach {addresses} can read, modify and delete all \
         data"
    )
}

/// Returns the data directory: `--data`, else the configured one, else the default.
fn data_dir(args: &ServeFlags, config: &ServerConfig) -> Result<PathBuf, CliError> {
    if let Some(data) = &args.data {
        return Ok(data.clone());
    }
    let configured = config.data_dir().map_err(|error| CliError::new(EXIT_CONFIG, error))?;
    let Some(configured) = configured else {
        // This happens in the image if a mounted properties file omits `log.dirs`.
        if !args.ephemeral && is_verdict_dir(Path::new(".")) {
            tracing::warn!(
                "log.dirs is not set, so the broker uses {DEFAULT_DATA_DIR}, although the current \
                 directory is a data directory; set log.dirs to use the existing data"
            );
        }
        return Ok(PathBuf::from(DEFAULT_DATA_DIR));
    };
    for warning in data_dir_warnings(&configured, Path::new(DEFAULT_DATA_DIR)) {
        tracing::warn!("{warning}");
    }
    Ok(configured)
}

/// Returns the warnings about a configured data directory that may not be the intended one.
fn data_dir_warnings(configured: &Path, default_dir: &Path) -> Vec<String> {
    let is_empty = |path: &Path| path.read_dir().map_or(true, |mut names| names.next().is_none());
    let configured_path = configured.display();
    let default_path = default_dir.display();
    let mut warnings = Vec::new();
    if is_empty(configured) && !is_empty(default_dir) {
        warnings.push(format!(
            "the configured data directory {configured_path} is empty, but {default_path} is not; pass \
                 --data {default_path} to use the existing data"
        ));
    }
    if configured.is_relative() {
        let cwd = std::env::current_dir().unwrap_or_default();
        warnings.push(format!(
            "log.dirs is the relative path {configured_path}, resolved against {}",
            cwd.display()
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_flag_overrides_log_dirs() {
        let configured =
            ServeFlags { set: vec!["log.dirs=/srv/kafka".to_owned()], ..ServeFlags::default() };
        let flag = ServeFlags {
            data: Some(PathBuf::from("/other")),
            set: configured.set.clone(),
            ..ServeFlags::default()
        };
        for (flags, expected) in [
            (ServeFlags::default(), DEFAULT_DATA_DIR),
            (configured, "/srv/kafka"),
            (flag, "/other"),
        ] {
            let config = load_config(None, &flags).expect("taken");
            let found = data_dir(&flags, &config).expect("a single data directory");
            assert_eq!(found, Path::new(expected));
        }
    }

    #[test]
    fn warnings_take_the_durability_flag_into_account() {
        for (durability, count) in [("fsync", 1), ("os", 0)] {
            let flags = ServeFlags {
                durability: Some(durability.to_owned()),
                set: vec!["verdict.direct.write.bytes=100000".to_owned()],
                ..ServeFlags::default()
            };
            let source = collect_properties(None, &ContainerEnvironment::of_process(), &flags);
            let warnings = source.expect("no file").apply(&mut ServerConfig::default(), false);
            assert_eq!(warnings.expect("valid").len(), count, "{durability}");
        }
    }

    #[test]
    fn empty_or_relative_data_dir_produces_a_warning() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (configured, default_dir) = (dir.path().join("named"), dir.path().join("usual"));
        let warnings = || data_dir_warnings(&configured, &default_dir).join("\n");
        assert_eq!(warnings(), "", "both directories are empty");
        std::fs::create_dir_all(default_dir.join("orders-0")).expect("created");
        assert!(warnings().contains("usual to use the existing data"));
        std::fs::create_dir_all(configured.join("orders-0")).expect("created");
        assert_eq!(warnings(), "", "the configured directory has data");
        assert!(
            data_dir_warnings(Path::new("logs"), &configured)[1]
                .contains("relative path logs, resolved against /")
        );
    }

    #[test]
    fn multiple_log_dirs_are_accepted_when_a_flag_overrides_them() {
        let set = vec!["log.dirs=/a,/b".to_owned()];
        let failure = load_config(None, &ServeFlags { set: set.clone(), ..ServeFlags::default() });
        assert_eq!(failure.expect_err("refused").code, EXIT_CONFIG);
        assert!(
            load_config(None, &ServeFlags { set, ephemeral: true, ..ServeFlags::default() })
                .is_ok()
        );
    }

    #[test]
    fn explicit_durability_applies_to_an_ephemeral_broker() {
        for (flag, expected) in [(None, "os"), (Some("fsync".to_owned()), "fsync")] {
            let flags = ServeFlags { ephemeral: true, durability: flag, ..ServeFlags::default() };
            let config = load_config(None, &flags).expect("valid");
            assert_eq!(config.broker.get("verdict.durability").as_deref(), Some(expected));
        }
    }

    #[test]
    fn invalid_property_is_reported_with_file_line_and_name() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        std::fs::write(&path, "# fine\nmax.connections=5\nmax.connections=none\n").expect("a file");
        let failure = load_config(Some(&path), &ServeFlags::default()).expect_err("refused");
        assert_eq!(failure.code, EXIT_CONFIG);
        assert!(failure.message.contains("server.properties, line 3: max.connections"));
    }
}
