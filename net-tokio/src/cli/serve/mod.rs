//! The `verdict serve` subcommand: loads the configuration, opens the data directory and handles
//! signals.

pub(crate) mod clustered;
pub(crate) mod control;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use verdict_migrate::bucket::move_in;
use verdict_server::config::{Given, Settings};
use verdict_server::server::{Env, Phase, serve};
use verdict_server::storage::{DataDir, DiskFiles};
use verdict_testkit::fault_injection::SETTINGS;
use verdict_transport::listeners::{host_and_port, reachable};

use super::{EXIT_CONFIG, EXIT_DATA_DIR, EXIT_FAILURE, EXIT_SECOND_SIGNAL, Failure, entropy};
use crate::cli::systemd;

/// The default data directory.
const DATA_DIR: &str = "./verdict-data";

/// The number of file descriptors reserved for data files, listeners, the runtime and logging. This
/// is four times the number of files that [`DiskFiles`] keeps open.
const FILES_FOR_DATA: u64 = 256;

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Options {
    /// Properties file, as for kafka-server-start.sh. Equivalent to --config
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) flags: Flags,
}

// The flags that are also accepted without a subcommand. This is not a doc comment, because clap
// would use it as the command's help.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Flags {
    /// Address to listen on. Port 0 selects a free port [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) listen: Option<String>,
    /// Address to advertise to clients [default: the listen address]
    #[arg(long, value_name = "HOST:PORT", value_parser = reachable)]
    advertise: Option<(String, u16)>,
    /// Data directory, created if it does not exist [default: log.dirs, or ./verdict-data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Join the cluster that stores its data in this bucket: s3://NAME, gs://NAME, az://NAME or a
    /// local directory. The data directory becomes a cache. If it contains a standalone broker's
    /// data, that data is first uploaded to the bucket, which must be unused
    #[arg(long, value_name = "BUCKET", conflicts_with = "ephemeral")]
    bucket: Option<String>,
    /// Broker id, which must be unique within the cluster [default: the node.id property]
    #[arg(long, value_name = "ID")]
    node_id: Option<u32>,
    /// Use a temporary data directory that is removed on exit. Implies --durability os. With
    /// --control, data is kept in memory
    #[arg(long, conflicts_with = "data")]
    pub(super) ephemeral: bool,
    /// Serve the HTTP control API, with which tests inject faults, crash the broker and advance its
    /// clock. Port 0 selects a free port
    #[arg(long, value_name = "HOST:PORT", requires = "ephemeral", conflicts_with = "durability")]
    control: Option<String>,
    /// Stop when stdin is closed, so that the broker exits with the test that started it
    #[arg(long, requires = "control")]
    until_stdin_closes: bool,
    /// When to acknowledge writes: after they are synced to disk (fsync), or once they are in the
    /// page cache (os) [default: fsync]
    #[arg(long, value_name = "MODE", value_parser = ["fsync", "os"])]
    durability: Option<String>,
    /// Properties file in the format of Kafka's server.properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a broker property, overriding the properties file. Can be repeated
    #[arg(short = 'o', long = "override", value_name = "KEY=VALUE")]
    pub(super) set: Vec<String>,
}

impl From<Flags> for Options {
    fn from(flags: Flags) -> Self {
        Self { file: None, flags }
    }
}

pub(super) fn run(Options { file, flags: args }: Options) -> Result<(), Failure> {
    let mut settings = settings(file.as_deref().or(args.config.as_deref()), &args)?;
    if let Some(control) = &args.control {
        keep_files_for_data(&mut settings);
        return control::run(settings, control, args.until_stdin_closes);
    }
    let open = settings.open_to_everybody().map(|places| open_to_everybody(&places));
    keep_files_for_data(&mut settings);
    // Keep this alive until the end, because dropping it removes the directory.
    let temporary = if args.ephemeral {
        let made = tempfile::Builder::new().prefix("verdict-").tempdir();
        Some(made.map_err(|error| Failure::new(EXIT_DATA_DIR, error))?)
    } else {
        None
    };
    let given = match settings.bucket() {
        Some(bucket) => {
            move_in(&clustered::cache_dir(args.data.as_deref(), &settings, bucket)?, bucket)?
        }
        None => data_dir(&args, &settings)?,
    };
    let root = temporary.as_ref().map_or(&*given, |dir| dir.path());
    let files = if settings.bucket().is_some() {
        DataDir::open_cache(root)?
    } else {
        DataDir::examine(root)?;
        DataDir::open(root)?
    };
    let files = Arc::new(DiskFiles::new(files));
    settings.broker.log_dir = root.canonicalize().as_deref().unwrap_or(root).display().to_string();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    let (phase, phases) = watch::channel(Phase::Run);
    let stores = match settings.bucket() {
        Some(bucket) => format!("{bucket} (broker {})", settings.broker.node_id),
        None => {
            let kept = if args.ephemeral { "temporary" } else { "persistent" };
            let durability = settings.broker.get("verdict.durability").unwrap_or_default();
            format!("{} ({kept}, durability {durability})", root.display())
        }
    };
    let env = Env {
        files,
        entropy: entropy().map_err(|error| Failure::new(EXIT_FAILURE, error))?,
        phase: phases,
        on_ready: Box::new(move |address| {
            let mut stdout = std::io::stdout().lock();
            let open = open.map_or(String::new(), |open| format!("; {open}"));
            let line = format!("verdict listens on {address} and stores data in {stores}{open}");
            // The broker keeps running if stdout is closed.
            let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
            systemd::serving(address);
        }),
    };
    runtime
        .block_on(async {
            tokio::spawn(obey_signals(phase)?);
            Ok::<_, std::io::Error>(serve(settings, env).await)
        })
        .map_err(|error| Failure::new(EXIT_FAILURE, error))??;
    tracing::info!("stopped");
    Ok(())
}

/// Returns a future that handles SIGINT and SIGTERM. The first signal starts a clean shutdown, and
/// the second exits immediately.
pub(super) fn obey_signals(
    phase: watch::Sender<Phase>,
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
            if *phase.borrow() != Phase::Run {
                std::process::exit(EXIT_SECOND_SIGNAL.into());
            }
            tracing::info!("shutting down; send a second signal to exit immediately");
            systemd::stopping();
            phase.send_replace(Phase::Stop);
        }
    })
}

/// Raises the open file limit to the hard limit and caps the number of connections, so that clients
/// cannot use up the file descriptors that the logs need.
fn keep_files_for_data(settings: &mut Settings) {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    let Some(files) = getrlimit(Resource::Nofile).current else { return };
    let spare = files.saturating_sub(FILES_FOR_DATA);
    settings.connections_max = usize::try_from(spare).unwrap_or(usize::MAX);
    if u64::try_from(settings.broker.max_connections).is_ok_and(|wanted| wanted > spare) {
        tracing::info!(
            max_connections = spare,
            open_file_limit = files,
            reserved = FILES_FOR_DATA,
            "the open file limit caps the number of client connections"
        );
    }
}

/// Builds the configuration from the properties file, `-o` and the dedicated flags, in order of
/// increasing precedence.
fn settings(file: Option<&Path>, args: &Flags) -> Result<Settings, Failure> {
    let mut given = Given::default();
    if args.control.is_some() {
        SETTINGS.iter().for_each(|(name, value)| given.add_option(&format!("{name}={value}")));
    }
    if let Some(path) = file {
        given.add_file(path).map_err(|error| {
            Failure::new(
                EXIT_CONFIG,
                format_args!("failed to read properties file {}: {error}", path.display()),
            )
        })?;
    }
    args.set.iter().for_each(|setting| given.add_option(setting));
    let mut settings = Settings::default();
    let data_is_named = args.data.is_some() || args.ephemeral;
    let mut warnings = given
        .apply(&mut settings, data_is_named)
        .map_err(|refused| Failure::new(EXIT_CONFIG, refused.join("\n")))?;
    if file.is_some() && args.listen.is_none() && !settings.listeners.are_set() {
        tracing::info!(
            "listeners is not set, so the broker accepts only local connections, unlike \
                 Apache Kafka; set listeners=PLAINTEXT://:9092 to accept remote connections"
        );
    }
    if let Some(listen) = &args.listen {
        host_and_port(listen).map_err(|error| {
            Failure::new(EXIT_CONFIG, format_args!("invalid --listen address {listen}: {error}"))
        })?;
        settings.listen.clone_from(listen);
        settings.further.clear();
        settings.guards.truncate(1);
    }
    if let Some(advertise) = &args.advertise {
        settings.advertise = Some(advertise.clone());
    }
    let durability = if args.ephemeral { Some("os") } else { args.durability.as_deref() };
    let id = args.node_id.map(|id| id.to_string());
    for (name, value) in [
        ("verdict.durability", durability),
        ("verdict.bucket", args.bucket.as_deref()),
        ("node.id", id.as_deref()),
    ] {
        if let Some(value) = value {
            settings.set(name, value).map_err(|error| Failure::new(EXIT_CONFIG, error))?;
        }
    }
    if settings.bucket().is_some() {
        clustered::check(&settings, args.ephemeral)?;
    }
    warnings.extend(settings.misleading());
    if let Some(places) = settings.open_to_everybody() {
        // Log this first so that other warnings do not hide it.
        warnings.insert(0, open_to_everybody(&places));
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(settings)
}

/// Returns the warning for listeners that give unauthenticated clients full access.
fn open_to_everybody(places: &str) -> String {
    format!(
        "NO AUTHENTICATION: any client that can reach {places} can read, modify and delete all \
         data"
    )
}

/// Returns the data directory: `--data`, else the configured one, else the default.
fn data_dir(args: &Flags, settings: &Settings) -> Result<PathBuf, Failure> {
    if let Some(data) = &args.data {
        return Ok(data.clone());
    }
    let named = settings.data_dir().map_err(|refusal| Failure::new(EXIT_CONFIG, refusal))?;
    let Some(named) = named else { return Ok(PathBuf::from(DATA_DIR)) };
    for warning in about_data(&named, Path::new(DATA_DIR)) {
        tracing::warn!("{warning}");
    }
    Ok(named)
}

/// Returns the warnings about a configured data directory that may not be the intended one.
fn about_data(named: &Path, usual: &Path) -> Vec<String> {
    let is_empty = |path: &Path| path.read_dir().map_or(true, |mut names| names.next().is_none());
    let (place, usual_place) = (named.display(), usual.display());
    let mut warnings = Vec::new();
    if is_empty(named) && !is_empty(usual) {
        warnings.push(format!(
            "the configured data directory {place} is empty, but {usual_place} is not; pass \
                 --data {usual_place} to use the existing data"
        ));
    }
    if named.is_relative() {
        let here = std::env::current_dir().unwrap_or_default();
        warnings.push(format!(
            "log.dirs is the relative path {place}, resolved against {}",
            here.display()
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_flag_overrides_log_dirs() {
        let named = Flags { set: vec!["log.dirs=/srv/kafka".to_owned()], ..Flags::default() };
        let flag = Flags {
            data: Some(PathBuf::from("/other")),
            set: named.set.clone(),
            ..Flags::default()
        };
        for (flags, expected) in
            [(Flags::default(), DATA_DIR), (named, "/srv/kafka"), (flag, "/other")]
        {
            let settings = settings(None, &flags).expect("taken");
            let found = data_dir(&flags, &settings).expect("a single data directory");
            assert_eq!(found, Path::new(expected));
        }
    }

    #[test]
    fn empty_or_relative_data_dir_produces_a_warning() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (named, usual) = (dir.path().join("named"), dir.path().join("usual"));
        let told = || about_data(&named, &usual).join("\n");
        assert_eq!(told(), "", "both directories are empty");
        std::fs::create_dir_all(usual.join("orders-0")).expect("created");
        assert!(told().contains("usual to use the existing data"));
        std::fs::create_dir_all(named.join("orders-0")).expect("created");
        assert_eq!(told(), "", "the configured directory has data");
        assert!(
            about_data(Path::new("logs"), &named)[1]
                .contains("relative path logs, resolved against /")
        );
    }

    #[test]
    fn multiple_log_dirs_are_accepted_when_a_flag_overrides_them() {
        let set = vec!["log.dirs=/a,/b".to_owned()];
        let failure = settings(None, &Flags { set: set.clone(), ..Flags::default() });
        assert_eq!(failure.expect_err("refused").code, EXIT_CONFIG);
        assert!(settings(None, &Flags { set, ephemeral: true, ..Flags::default() }).is_ok());
    }

    #[test]
    fn invalid_property_is_reported_with_file_line_and_name() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        std::fs::write(&path, "# fine\nmax.connections=5\nmax.connections=none\n").expect("a file");
        let failure = settings(Some(&path), &Flags::default()).expect_err("refused");
        assert_eq!(failure.code, EXIT_CONFIG);
        assert!(failure.message.contains("server.properties, line 3: max.connections"));
    }
}
