//! The options of a rehearsal, from the command line, `rehearse.toml` or a saved violation.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use toml::{Table, Value};
use verdict_testkit::rehearse::{Schedule, describe_toml_error};

use super::variables;
use crate::cli::{CliError, EXIT_CONFIG, exit_codes};

const DEFAULT_FILE: &str = "rehearse.toml";

/// The options that take a list, each with the separator that joins the entries of a table.
const LISTS: [(&str, char); 11] = [
    ("companion", ' '),
    ("dependency", '='),
    ("env", '='),
    ("topic", ':'),
    ("input", '='),
    ("broker", '='),
    ("from", ' '),
    ("to", ' '),
    ("ignore", ' '),
    ("skip", ' '),
    ("link", ' '),
];
/// The options that concern the search and not a run. They are not saved with a violation.
const SEARCH_OPTIONS: [&str; 9] =
    ["time", "runs", "jobs", "violations", "seed", "save", "junit", "json", "command"];

const PROGRAM: &str = "Program";
const EXPECTATION: &str = "Expectation";
const SEARCH: &str = "Search";
const RESULTS: &str = "Results";

#[derive(Debug, Default, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[command(after_help = exit_codes::help(&exit_codes::OF_REHEARSE))]
pub(in crate::cli) struct Options {
    /// Read the options from this file [default: rehearse.toml, if no command is given]
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    config: Option<PathBuf>,
    /// Replay a saved violation, or a counterexample from verdict-sim
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    replay: Option<PathBuf>,
    /// The program never exits. Run it in a new directory, restart it, and stop it when it has finished
    #[arg(long, help_heading = PROGRAM)]
    pub(super) service: bool,
    /// Set an environment variable. {bootstrap} stands for the broker's address. Without a value, it
    /// must be in the environment. Values are not saved with a violation. Can be repeated
    #[arg(long, value_name = "NAME[=VALUE]", help_heading = PROGRAM)]
    pub(super) env: Vec<String>,
    /// Create a topic. Can be repeated
    #[arg(long, value_name = "NAME[:PARTITIONS]", help_heading = PROGRAM)]
    pub(super) topic: Vec<String>,
    /// Load a JSON Lines file into a topic. Implies --from. Can be repeated
    #[arg(long, value_name = "TOPIC=FILE", help_heading = PROGRAM)]
    pub(super) input: Vec<String>,
    /// Shell command to run before the program, without faults
    #[arg(long, value_name = "CMD", help_heading = PROGRAM)]
    pub(super) setup: Option<String>,
    /// Shell command that runs beside the program in each run, and is never killed by a fault. Can be repeated
    #[arg(long, value_name = "CMD", help_heading = PROGRAM)]
    pub(super) companion: Vec<String>,
    /// TCP server of the service, whose exchanges are fault points. {NAME}, {NAME.host} and {NAME.port}
    /// stand for its address. Without an address, a companion listens on {NAME.port}. Can be repeated
    #[arg(long, value_name = "NAME[=HOST:PORT]", help_heading = PROGRAM)]
    pub(super) dependency: Vec<String>,
    /// Number of instances of the service [default: 1]
    #[arg(long, value_name = "N", help_heading = PROGRAM)]
    pub(super) instances: Option<usize>,
    /// File or directory that the service needs although no command names it. Can be repeated
    #[arg(long, value_name = "PATH", help_heading = PROGRAM)]
    pub(super) link: Vec<String>,
    /// Time without output after which the service may have finished [default: 1s, or 2s with --check]
    #[arg(long, value_name = "TIME", help_heading = PROGRAM)]
    pub(super) settle: Option<String>,
    /// Time after which a run is considered hung [default: 60s plus five times the duration of a
    /// run without faults]
    #[arg(long, value_name = "TIME", help_heading = PROGRAM)]
    pub(super) hang: Option<String>,
    /// Restart the command up to N times if it fails. A service is always restarted [default: 0]
    #[arg(long, value_name = "N", help_heading = PROGRAM)]
    pub(super) restarts: Option<u32>,
    /// Number of brokers in every run [default: 1, and 3 for the moves that a pass of a service adds]
    #[arg(long, value_name = "N", help_heading = PROGRAM)]
    pub(super) brokers: Option<usize>,
    /// Set a broker property. Can be repeated
    #[arg(short = 'o', value_name = "KEY=VALUE", help_heading = PROGRAM)]
    pub(super) broker: Vec<String>,
    /// Input topic of the program. Can be repeated
    #[arg(long, value_name = "TOPIC", help_heading = EXPECTATION)]
    pub(super) from: Vec<String>,
    /// Output topic of the program. Can be repeated
    #[arg(long, value_name = "TOPIC", help_heading = EXPECTATION)]
    pub(super) to: Vec<String>,
    /// exactly-once, at-least-once, same-as-baseline or last-per-key [default: exactly-once]
    #[arg(long, value_name = "WHAT", help_heading = EXPECTATION)]
    pub(super) expect: Option<String>,
    /// How to match input and output records: key, header:NAME, json:FIELD, or count [default: key]
    #[arg(long = "match", value_name = "BY", help_heading = EXPECTATION)]
    #[serde(rename = "match")]
    pub(super) by: Option<String>,
    /// Part of a record that may differ from the baseline: json:FIELD, header:NAME, headers, key or
    /// value. Can be repeated
    #[arg(long, value_name = "FIELD", help_heading = EXPECTATION)]
    pub(super) ignore: Vec<String>,
    /// Shell command to run after the program, without faults. It must succeed
    #[arg(long, value_name = "CMD", help_heading = EXPECTATION)]
    pub(super) check: Option<String>,
    /// Run for this time, such as 90s, 10m or 2h [default: one pass over the fault points]
    #[arg(long, value_name = "TIME", help_heading = SEARCH)]
    pub(super) time: Option<String>,
    /// Do this many runs, excluding those that reproduce a violation
    #[arg(long, value_name = "N", help_heading = SEARCH)]
    pub(super) runs: Option<u64>,
    /// Number of runs to execute in parallel [default: 1]
    #[arg(long, value_name = "N", help_heading = SEARCH)]
    pub(super) jobs: Option<usize>,
    /// Stop after this many violations [default: 10]
    #[arg(long, value_name = "N", help_heading = SEARCH)]
    pub(super) violations: Option<usize>,
    /// Leave out a kind of fault, such as zombie or outage. Can be repeated
    #[arg(long, value_name = "KIND", help_heading = SEARCH)]
    pub(super) skip: Vec<String>,
    /// Also try the fault points that are equivalent to another
    #[arg(long, help_heading = SEARCH)]
    pub(super) all_points: bool,
    /// Longest time that a fault waits for one of the program's own timeouts [default: 130s]
    #[arg(long, value_name = "TIME", help_heading = SEARCH)]
    pub(super) client_timeout: Option<String>,
    /// Random seed for the schedules that combine several faults [default: 0]
    #[arg(long, value_name = "N", help_heading = SEARCH)]
    #[serde(skip_serializing)]
    pub(super) seed: Option<u64>,
    /// Directory in which to save violations [default: .]
    #[arg(long, value_name = "DIR", help_heading = RESULTS)]
    pub(super) save: Option<PathBuf>,
    /// Write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE", help_heading = RESULTS)]
    pub(super) junit: Option<PathBuf>,
    /// Write the results to this file as JSON
    #[arg(long, value_name = "FILE", help_heading = RESULTS)]
    pub(super) json: Option<PathBuf>,
    /// Command to run. KAFKA_BOOTSTRAP_SERVERS is set to the address of an empty broker
    #[arg(last = true, value_name = "COMMAND")]
    pub(super) command: Vec<String>,
}

/// The options from all sources.
pub(super) struct ResolvedOptions {
    pub(super) options: Options,
    /// The directory to which the paths in the commands and inputs are relative.
    pub(super) directory: PathBuf,
    pub(super) replayed: Option<Schedule>,
}

pub(super) fn config_error(message: impl std::fmt::Display) -> CliError {
    CliError::new(EXIT_CONFIG, message)
}

impl Options {
    /// Adds the options of the configuration file or the replayed file. The command line wins.
    pub(super) fn resolve(mut self) -> Result<ResolvedOptions, CliError> {
        let current = std::env::current_dir().map_err(config_error)?;
        let mut directory = current.clone();
        let mut replayed = None;
        let mut table = Table::new();
        let default_file = Some(PathBuf::from(DEFAULT_FILE))
            .filter(|file| self.command.is_empty() && file.exists());
        if let Some(file) = &self.replay {
            let mut schedule = Schedule::read(file).map_err(|error| {
                config_error(format_args!("failed to read replay file {}: {error}", file.display()))
            })?;
            if let Some(saved) = schedule.options.get("env").and_then(Value::as_array) {
                // The command line supplies values, so it adds to the saved list instead of replacing it.
                let saved = saved.iter().filter_map(Value::as_str);
                let env = variables::resolve(saved.chain(self.env.iter().map(String::as_str)))?;
                schedule.resolve_variables(&env);
                self.env = env.iter().map(|(name, value)| format!("{name}={value}")).collect();
            }
            table.clone_from(&schedule.options);
            table.insert("command".to_owned(), schedule.command.clone().into());
            // The file may come from another machine, such as a CI runner.
            directory = schedule
                .directory
                .clone()
                .filter(|it| it.is_dir() && self.command.is_empty())
                .unwrap_or(directory);
            replayed = Some(schedule);
        }
        let has_program =
            replayed.as_ref().is_some_and(|it| !it.command.is_empty() || !it.options.is_empty());
        if has_program && self.config.is_some() {
            return Err(config_error(
                "--config cannot be used with a saved violation, which has its own options",
            ));
        }
        if !has_program && let Some(file) = self.config.clone().or(default_file) {
            table = read_file(&file)
                .map_err(|problem| config_error(format_args!("{}: {problem}", file.display())))?;
            directory.push(file.parent().unwrap_or(Path::new("")));
        }
        if directory != current {
            for input in &mut self.input {
                if let Some((topic, file)) = input.split_once('=') {
                    *input = format!("{topic}={}", current.join(file).display());
                }
            }
        }
        self.brokers =
            self.brokers.or(replayed.as_ref().and_then(|it| it.brokers).filter(|it| *it > 1));
        // TOML has only signed integers.
        self.runs = self.runs.map(|runs| runs.min(i64::MAX.cast_unsigned()));
        table.extend(self.to_table()?);
        let options: Self =
            table.try_into().map_err(|error| config_error(describe_toml_error("", &error)))?;
        Ok(ResolvedOptions {
            options: Self { seed: self.seed.or(options.seed), ..options },
            directory,
            replayed,
        })
    }

    /// Returns the options that are set.
    fn to_table(&self) -> Result<Table, CliError> {
        let mut table = Table::try_from(self).map_err(config_error)?;
        table.retain(|_, value| {
            value.as_bool() != Some(false) && value.as_array().is_none_or(|list| !list.is_empty())
        });
        Ok(table)
    }

    /// Returns the options that a replay needs, apart from the variables.
    pub(super) fn to_saved(&self) -> Result<Table, CliError> {
        let mut table = self.to_table()?;
        table.retain(|name, _| name != "env" && !SEARCH_OPTIONS.contains(&name));
        Ok(table)
    }
}

/// Reads a configuration file, and converts its values to the form of the command line.
fn read_file(file: &Path) -> Result<Table, Box<dyn std::error::Error>> {
    let document = std::fs::read_to_string(file)?;
    let describe = |error| describe_toml_error(&document, &error);
    let mut table: Table = document.parse().map_err(describe)?;
    for (name, separator) in LISTS {
        let entry = |(key, value): (&String, &Value)| match value.as_str() {
            Some(text) => format!("{key}{separator}{text}"),
            None => format!("{key}{separator}{value}"),
        };
        let mut entries = table.get(name).and_then(Value::as_table).into_iter().flatten();
        if let Some((key, _)) = entries.find(|(_, value)| value.is_table()) {
            return Err(format!(
                "`{name}.{key}` is a table; put a name with dots in quotes, as in \"{key}.name\""
            )
            .into());
        }
        let list = match table.get(name) {
            Some(Value::String(one)) => vec![one.clone()],
            Some(Value::Table(all)) if separator != ' ' => all.iter().map(entry).collect(),
            _ => continue,
        };
        table.insert(name.to_owned(), list.into());
    }
    if let Some(Value::String(line)) = table.get("command") {
        let words = shlex::split(line).ok_or("`command` has an unbalanced quote")?;
        table.insert("command".to_owned(), words.into());
    }
    for name in ["save", "junit", "json"] {
        if let Some(Value::String(path)) = table.get_mut(name) {
            *path = file.with_file_name(&path).to_string_lossy().into_owned();
        }
    }
    if let Some(count) = table.remove("findings") {
        table.insert("violations".to_owned(), count);
    }
    // Report an unknown or invalid option with the name of the file.
    table.clone().try_into::<Options>().map_err(describe)?;
    Ok(table)
}

/// Parses the value of an option that is a duration.
pub(super) fn parse_time(option: &str, text: Option<&str>) -> Result<Option<Duration>, CliError> {
    let parse = |text| {
        time(text).map_err(|problem| {
            config_error(format_args!("invalid value '{text}' for --{option}: {problem}"))
        })
    };
    text.map(parse).transpose()
}

/// Parses a duration with a unit, such as `90s`.
fn time(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| {
        let message = match (error, text) {
            (humantime::DurationError::NumberOverflow, _) => "the duration is too large",
            (_, "s" | "m" | "h") => "expected a whole number before the unit",
            _ => "expected a duration with the unit s, m or h, such as 90s, 10m or 2h",
        };
        message.to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_a_unit() {
        assert_eq!(time("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(time("10m"), Ok(Duration::from_secs(600)));
        assert_eq!(time("1h 30m"), Ok(Duration::from_secs(5_400)));
        for bad in ["", "10", "m", "1x", "99999999999999999999h", "18446744073709551615h"] {
            assert!(time(bad).is_err(), "{bad}");
        }
    }
}
