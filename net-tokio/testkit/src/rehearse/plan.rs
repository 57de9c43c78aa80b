//! The configuration of a rehearsal.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use verdict_server::config::ServerConfig;

use super::redaction::Redactor;
use crate::exactly_once_check::{ExactlyOnceCheck, IgnoredField};
use crate::topics::TestRecord;

/// Exceeds the default `delivery.timeout.ms` of the Java producer.
#[doc(hidden)]
pub const CLIENT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(130);

const BROKERS: &str = "brokers";
const BROKERS_FOR_MOVES: i64 = 3;

/// The program to rehearse and the configuration of each run.
#[derive(Clone, Debug)]
pub struct RehearsalPlan {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The directory to which the paths in the commands are relative.
    pub directory: PathBuf,
    /// Additional environment variables of the commands. Their values are neither printed nor saved.
    pub env: Vec<(String, String)>,
    /// The configuration of service mode. If `None`, the program exits when it has finished.
    pub service: Option<ServicePlan>,
    /// The topics to create, each with its number of partitions.
    pub topics: BTreeMap<String, i32>,
    /// The records to load, by topic.
    pub inputs: BTreeMap<String, Vec<TestRecord>>,
    /// A shell command to run before the program.
    pub setup_command: Option<String>,
    /// A shell command to run after the program, which must succeed.
    pub check_command: Option<String>,
    /// The input and output topics to compare.
    pub check: ExactlyOnceCheck,
    /// The requirement for the output.
    pub expectation: Expectation,
    /// The parts of records that may differ between runs.
    pub ignored: Vec<IgnoredField>,
    /// The kinds of faults to leave out, from [`super::FAULT_KINDS`].
    pub skipped_kinds: Vec<String>,
    /// Whether to try equivalent fault points too.
    pub tries_all_points: bool,
    /// The broker configuration.
    pub settings: ServerConfig,
    /// The time after which the program counts as hung. If `None`, it is derived from the duration
    /// of the run without faults.
    pub hang_timeout: Option<Duration>,
    /// The number of times that a failed command is restarted. A service is always restarted.
    pub restarts: u32,
    /// The options that this plan was made from, which are saved with a violation. The
    /// companions and dependencies are read from its lists `companion` and `dependency`, the number of
    /// brokers from `brokers`, and without service mode the longest wait for a timeout from `client-timeout`.
    pub options: toml::Table,
}

/// A TCP server that the service uses.
pub(super) struct Dependency {
    pub(super) name: String,
    /// Its `HOST:PORT`. If `None`, each run selects a port, on which a companion listens.
    pub(super) address: Option<String>,
}

impl RehearsalPlan {
    fn list(&self, option: &str) -> Vec<&str> {
        let values = self.options.get(option).and_then(toml::Value::as_array);
        values.into_iter().flatten().filter_map(toml::Value::as_str).collect()
    }

    /// Returns the shell commands that run beside the program.
    pub(super) fn companions(&self) -> Vec<&str> {
        self.list("companion")
    }

    pub(super) fn dependencies(&self) -> Vec<Dependency> {
        let parse = |text: &str| match text.split_once('=') {
            Some((name, address)) => {
                Dependency { name: name.to_owned(), address: Some(address.to_owned()) }
            }
            None => Dependency { name: text.to_owned(), address: None },
        };
        self.list("dependency").into_iter().map(parse).collect()
    }

    /// Returns whether a value is empty or exactly one placeholder, and so cannot be a secret.
    pub(super) fn is_bare_placeholder(&self, value: &str) -> bool {
        let Some(name) = value.strip_prefix('{').and_then(|it| it.strip_suffix('}')) else {
            return value.is_empty();
        };
        let dependency = name.strip_suffix(".host").or(name.strip_suffix(".port")).unwrap_or(name);
        ["bootstrap", "control", "instance", "free-port"].contains(&name)
            || self.dependencies().iter().any(|it| it.name == dependency)
    }

    /// Returns the redactor for the values of the variables. Booleans, URL schemes and the plan's topics stay readable.
    pub(super) fn redactor(&self) -> Redactor {
        Redactor::new(&self.env, |text| {
            let mut topics = self.topics.keys().chain(&self.check.from).chain(&self.check.to);
            let is_scheme =
                text.strip_suffix("://").is_some_and(|it| it.chars().all(char::is_alphabetic));
            self.is_bare_placeholder(text)
                || is_scheme
                || text.to_ascii_lowercase().parse::<bool>().is_ok()
                || topics.any(|topic| topic == text)
        })
    }

    /// Returns the longest time that a fault waits for a timeout.
    pub(super) fn client_timeout(&self) -> Duration {
        if let Some(service) = &self.service {
            return service.client_timeout;
        }
        let text = self.options.get("client-timeout").and_then(toml::Value::as_str);
        text.and_then(|text| humantime::parse_duration(text).ok()).unwrap_or(CLIENT_TIMEOUT_DEFAULT)
    }

    /// Returns whether the program's command or environment has `{NAME}` or `{NAME.port}`.
    pub(super) fn uses_placeholder(&self, name: &str) -> bool {
        let forms = [format!("{{{name}}}"), format!("{{{name}.port}}")];
        let mut words = self.command.iter().chain(self.env.iter().map(|(_, value)| value));
        words.any(|word| forms.iter().any(|form| word.contains(form)))
    }

    /// Returns the advice for a program that has not connected to the address with this placeholder.
    pub(super) fn advice_for_address(&self, name: &str) -> String {
        if self.uses_placeholder(name) {
            format!("check that it uses the address that it gets in place of {{{name}}}")
        } else {
            format!("pass the address with --env 'NAME={{{name}}}'")
        }
    }

    /// Returns the input topics that have their records before the program starts.
    pub(super) fn preloaded_topics(&self) -> Vec<String> {
        match self.service {
            Some(_) => self.check.from.clone(),
            None => self.inputs.keys().cloned().collect(),
        }
    }

    /// Returns the number of brokers in each run.
    pub(super) fn brokers(&self) -> usize {
        let count = self.options.get(BROKERS).and_then(toml::Value::as_integer);
        count.and_then(|count| usize::try_from(count).ok()).unwrap_or(1)
    }

    /// Returns the plan for the moves that a default pass of a service adds to its runs on one broker.
    pub(super) fn for_moves(&self) -> Option<Self> {
        // A service with a fixed address, such as one in a container, may reach no other port.
        if self.service.is_none() || self.options.contains_key(BROKERS) || self.has_fixed_port() {
            return None;
        }
        let mut plan = self.clone();
        plan.options.insert(BROKERS.to_owned(), BROKERS_FOR_MOVES.into());
        Some(plan)
    }

    /// Returns whether the broker of every run listens on the same port.
    #[must_use]
    pub fn has_fixed_port(&self) -> bool {
        !self.settings.listen.ends_with(":0")
    }
}

/// The configuration of service mode.
#[derive(Clone, Debug)]
pub struct ServicePlan {
    /// The number of processes that run at the same time.
    pub instances: usize,
    /// The time without output after which the service may have finished. If `None`, it is derived
    /// from the run without faults.
    pub settle: Option<Duration>,
    /// The longest time to wait for one of the service's own timeouts to expire.
    pub client_timeout: Duration,
    /// Further paths to link into the working directory.
    pub links: Vec<String>,
}

/// The requirement for the committed output of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expectation {
    /// Each input record has exactly one output record.
    #[default]
    ExactlyOnce,
    /// Each input record has an output record.
    AtLeastOnce,
    /// The records are those of the run without faults.
    SameAsBaseline,
    /// The last record of each key is that of the run without faults.
    LastPerKey,
}

impl Expectation {
    /// All expectations.
    pub const ALL: [Self; 4] =
        [Self::ExactlyOnce, Self::AtLeastOnce, Self::SameAsBaseline, Self::LastPerKey];

    /// Returns the name that `--expect` takes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ExactlyOnce => "exactly-once",
            Self::AtLeastOnce => "at-least-once",
            Self::SameAsBaseline => "same-as-baseline",
            Self::LastPerKey => "last-per-key",
        }
    }

    /// Returns whether records are compared by their contents instead of their match keys.
    #[must_use]
    pub const fn compares_contents(self) -> bool {
        matches!(self, Self::SameAsBaseline | Self::LastPerKey)
    }
}
