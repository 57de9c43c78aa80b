//! `verdict serve`: settings from the command line and a file, the data directory, signals.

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

/// The data directory when none is given.
const DATA_DIR: &str = "./verdict-data";

/// Open files that connections leave for data, listener, runtime and log; four times what
/// [`DiskFiles`] keeps open.
const FILES_FOR_DATA: u64 = 256;

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Options {
    /// Settings file, as for Kafka's kafka-server-start.sh; the same as --config
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) flags: Flags,
}

// What can be said without the verb, too. A doc comment would become the command's help.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Flags {
    /// Address to listen on; port 0 asks for a free one [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) listen: Option<String>,
    /// Address that clients are told to connect to [default: where it listens]
    #[arg(long, value_name = "HOST:PORT", value_parser = reachable)]
    advertise: Option<(String, u16)>,
    /// Data directory, created when absent [default: log.dirs of the settings, or ./verdict-data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Be one of several brokers that keep everything in this bucket: s3://NAME, gs://NAME, az://NAME
    /// or a folder. The data directory is a cache then; that of a broker that was alone moves into a
    /// new bucket first
    #[arg(long, value_name = "BUCKET", conflicts_with = "ephemeral")]
    bucket: Option<String>,
    /// Which of them this one is: a number that no other has [default: node.id of the settings]
    #[arg(long, value_name = "ID")]
    node_id: Option<u32>,
    /// Keep nothing: a temporary data directory, removed at the end, which implies --durability os; with
    /// --control the data are in memory
    #[arg(long, conflicts_with = "data")]
    pub(super) ephemeral: bool,
    /// Let tests command the broker over HTTP here: faults, crashes, time; port 0 asks for a free one
    #[arg(long, value_name = "HOST:PORT", requires = "ephemeral", conflicts_with = "durability")]
    control: Option<String>,
    /// Stop when stdin is closed: then the broker of a test ends with it, however the test ends
    #[arg(long, requires = "control")]
    until_stdin_closes: bool,
    /// What an acknowledgement means: on disk, or in the system's page cache [default: fsync]
    #[arg(long, value_name = "MODE", value_parser = ["fsync", "os"])]
    durability: Option<String>,
    /// Settings file, in the form of Kafka's server.properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// One setting by its Kafka name; repeatable, goes over the settings file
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
    // Kept to the end: dropping it removes the directory.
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
        Some(bucket) => format!("{bucket} as member {}", settings.broker.node_id),
        None => {
            let kept = if args.ephemeral { "until it stops" } else { "for good" };
            let durability = settings.broker.get("verdict.durability").unwrap_or_default();
            format!("{} {kept}, durability {durability}", root.display())
        }
    };
    let env = Env {
        files,
        entropy: entropy().map_err(|error| Failure::new(EXIT_FAILURE, error))?,
        phase: phases,
        on_ready: Box::new(move |address| {
            let mut stdout = std::io::stdout().lock();
            let open = open.map_or(String::new(), |open| format!("; {open}"));
            let line = format!("verdict listens on {address} and stores in {stores}{open}");
            writeln!(stdout, "{line}").and_then(|()| stdout.flush()).unwrap_or(());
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

/// The first SIGINT or SIGTERM asks for a clean stop, the second ends the process.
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
            tracing::info!("stopping; a second signal stops at once");
            systemd::stopping();
            phase.send_replace(Phase::Stop);
        }
    })
}

/// Raises the limit of open files as far as this process may, and keeps clients from using up
/// those that the data needs: a log that cannot be opened would be a fault of the broker.
fn keep_files_for_data(settings: &mut Settings) {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
    let Some(files) = getrlimit(Resource::Nofile).current else { return };
    let spare = files.saturating_sub(FILES_FOR_DATA);
    settings.connections_max = usize::try_from(spare).unwrap_or(usize::MAX);
    if u64::try_from(settings.broker.max_connections).is_ok_and(|wanted| wanted > spare) {
        tracing::info!(
            "{spare} clients at a time: this process may have {files} files open, and \
             {FILES_FOR_DATA} are for its data"
        );
    }
}

/// Settings file, then `-o`, then the options that have a name of their own.
fn settings(file: Option<&Path>, args: &Flags) -> Result<Settings, Failure> {
    let mut given = Given::default();
    if args.control.is_some() {
        SETTINGS.iter().for_each(|(name, value)| given.add_option(&format!("{name}={value}")));
    }
    if let Some(path) = file {
        given.add_file(path).map_err(|error| {
            Failure::new(EXIT_CONFIG, format_args!("{}: {error}", path.display()))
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
            "no listeners are set, so only this machine is served; Apache Kafka would serve others \
             too, as listeners=PLAINTEXT://:9092 does"
        );
    }
    if let Some(listen) = &args.listen {
        host_and_port(listen).map_err(|error| {
            Failure::new(EXIT_CONFIG, format_args!("--listen {listen}: {error}"))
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
        // Before all that may hide it.
        warnings.insert(0, open_to_everybody(&places));
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(settings)
}

/// What nobody should overlook who has not asked clients for a login.
fn open_to_everybody(places: &str) -> String {
    format!("OPEN TO EVERYBODY: whoever reaches {places} may read, change and delete all there is")
}

/// `--data`, then what the settings say.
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

/// What somebody should know whose settings name a data directory, `usual` being the one without.
fn about_data(named: &Path, usual: &Path) -> Vec<String> {
    let is_empty = |path: &Path| path.read_dir().map_or(true, |mut names| names.next().is_none());
    let (place, usual_place) = (named.display(), usual.display());
    let mut warnings = Vec::new();
    if is_empty(named) && !is_empty(usual) {
        warnings.push(format!(
            "{place} is empty, and {usual_place} is not: --data {usual_place} serves what is there"
        ));
    }
    if named.is_relative() {
        let here = std::env::current_dir().unwrap_or_default();
        warnings.push(format!("log.dirs names the folder {place} in {}", here.display()));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_go_where_the_flag_or_else_the_settings_say() {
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
            let found = data_dir(&flags, &settings).expect("one folder");
            assert_eq!(found, Path::new(expected));
        }
    }

    #[test]
    fn data_that_may_be_missed_are_pointed_out() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (named, usual) = (dir.path().join("named"), dir.path().join("usual"));
        let told = || about_data(&named, &usual).join("\n");
        assert_eq!(told(), "", "both are new");
        std::fs::create_dir_all(usual.join("orders-0")).expect("created");
        assert!(told().contains("usual serves what is there"));
        std::fs::create_dir_all(named.join("orders-0")).expect("created");
        assert_eq!(told(), "", "the settings name data that are there");
        assert!(about_data(Path::new("logs"), &named)[1].contains("the folder logs in /"));
    }

    #[test]
    fn several_folders_are_no_matter_when_another_is_named() {
        let set = vec!["log.dirs=/a,/b".to_owned()];
        let failure = settings(None, &Flags { set: set.clone(), ..Flags::default() });
        assert_eq!(failure.expect_err("refused").code, EXIT_CONFIG);
        assert!(settings(None, &Flags { set, ephemeral: true, ..Flags::default() }).is_ok());
    }

    #[test]
    fn a_bad_setting_is_reported_with_file_line_and_key() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("server.properties");
        std::fs::write(&path, "# fine\nmax.connections=5\nmax.connections=none\n").expect("a file");
        let failure = settings(Some(&path), &Flags::default()).expect_err("refused");
        assert_eq!(failure.code, EXIT_CONFIG);
        assert!(failure.message.contains("server.properties, line 3: max.connections"));
    }
}
