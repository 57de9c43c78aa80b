//! Validates the options of a rehearsal and turns them into a plan.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use verdict_server::config::{RawProperties, ServerConfig};
use verdict_testkit::exactly_once_check::ExactlyOnceCheck;
use verdict_testkit::fault_injection::{BROKERS_MAX, SETTINGS};
use verdict_testkit::rehearse::{
    CLIENT_TIMEOUT_DEFAULT, Expectation, FAULT_KINDS, RehearsalPlan, ServicePlan, fault_names,
};
use verdict_testkit::topics::TestRecord;

use super::options::{Options, config_error, parse_time};
use super::variables;
use crate::cli::{CliError, EXIT_CONFIG};

const INSTANCES_MAX: usize = 16;

fn invalid(option: &str, value: &str, problem: impl Display) -> CliError {
    config_error(format_args!("invalid value '{value}' for --{option}: {problem}"))
}

fn require(holds: bool, message: &str) -> Result<(), CliError> {
    if holds { Ok(()) } else { Err(config_error(message)) }
}

fn parse<T: FromStr<Err: Display>>(option: &str, value: &str) -> Result<T, CliError> {
    value.parse().map_err(|problem| invalid(option, value, problem))
}

fn split<'a>(option: &str, value: &'a str, form: &str) -> Result<(&'a str, &'a str), CliError> {
    let pair = value.split_once('=').filter(|(name, _)| !name.is_empty());
    pair.ok_or_else(|| invalid(option, value, format_args!("expected {form}")))
}

pub(super) fn build(options: &Options, directory: PathBuf) -> Result<RehearsalPlan, CliError> {
    require(
        !options.command.is_empty(),
        "no command to run: put it after --, or set `command` in rehearse.toml",
    )?;
    let inputs = inputs(options, &directory)?;
    let mut from = options.from.clone();
    from.extend(inputs.keys().filter(|topic| !options.from.contains(topic)).cloned());
    let expectation = expectation(options)?;
    let has_check = options.check.is_some();
    require(
        has_check || !options.to.is_empty(),
        "nothing to check: name the output topic with --to, or give a --check command",
    )?;

    require(
        has_check || !from.is_empty() || options.setup.is_some() || expectation.compares_contents(),
        "name the input topic with --from or --input",
    )?;
    let is_known = |kind: &str| FAULT_KINDS.contains(&kind) || fault_names().contains(&kind);
    if let Some(kind) = options.skip.iter().find(|kind| !is_known(kind)) {
        return Err(invalid(
            "skip",
            kind,
            format_args!("expected one of {}", fault_names().join(", ")),
        ));
    }
    require(
        options.ignore.is_empty() || expectation.compares_contents(),
        "--ignore requires --expect same-as-baseline or last-per-key",
    )?;
    let by = options.by.as_deref().map(|by| parse("match", by)).transpose()?.unwrap_or_default();
    validate_dependencies(options)?;
    require(
        options.brokers.is_none_or(|brokers| (1..=BROKERS_MAX).contains(&brokers)),
        &format!("--brokers must be between 1 and {BROKERS_MAX}"),
    )?;
    let plan = RehearsalPlan {
        command: options.command.clone(),
        env: variables::resolve(options.env.iter().map(String::as_str))?,
        service: service(options, &directory)?,
        topics: topics(options, &inputs)?,
        inputs,
        directory,
        setup_command: options.setup.clone(),
        check_command: options.check.clone(),
        check: ExactlyOnceCheck { from, to: options.to.clone(), by },
        expectation,
        ignored: options
            .ignore
            .iter()
            .map(|field| parse("ignore", field))
            .collect::<Result<_, _>>()?,
        skipped_kinds: options.skip.clone(),
        tries_all_points: options.all_points,
        settings: load_config(&options.broker, options.service)?,
        hang_timeout: parse_time("hang", options.hang.as_deref())?,
        restarts: options.restarts.unwrap_or(0),
        options: options.to_saved()?,
    };
    require(
        !plan.has_fixed_port() || options.jobs.max(options.instances) <= Some(1),
        "a fixed port in `listeners` allows only one job and one instance",
    )?;
    Ok(plan)
}

fn validate_dependencies(options: &Options) -> Result<(), CliError> {
    require(options.service || options.dependency.is_empty(), "--dependency requires --service")?;
    let mut names = vec!["bootstrap", "control", "instance", "free-port"];
    for text in &options.dependency {
        let (name, address) = text.split_once('=').map_or((&**text, None), |it| (it.0, Some(it.1)));
        let has_port = |address: &str| {
            address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        };
        let is_word =
            !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || "-_".contains(it));
        if !is_word || !address.is_none_or(has_port) {
            return Err(invalid("dependency", text, "expected NAME or NAME=HOST:PORT"));
        }
        if names.contains(&name) {
            return Err(invalid("dependency", text, "the name is in use"));
        }
        if address.is_none() && options.companion.is_empty() {
            return Err(invalid(
                "dependency",
                text,
                "add its address, or start it with --companion",
            ));
        }
        names.push(name);
    }
    Ok(())
}

fn expectation(options: &Options) -> Result<Expectation, CliError> {
    let Some(name) = &options.expect else { return Ok(Expectation::default()) };
    let names = || Expectation::ALL.map(Expectation::name).join(", ");
    let known = Expectation::ALL.into_iter().find(|it| it.name() == name);
    known.ok_or_else(|| invalid("expect", name, format_args!("expected one of {}", names())))
}

fn inputs(
    options: &Options,
    directory: &Path,
) -> Result<BTreeMap<String, Vec<TestRecord>>, CliError> {
    let mut inputs = BTreeMap::<String, Vec<TestRecord>>::new();
    for input in &options.input {
        let (topic, file) = split("input", input, "TOPIC=FILE")?;
        let records = TestRecord::read_file(&directory.join(file)).map_err(config_error)?;
        inputs.entry(topic.to_owned()).or_default().extend(records);
    }
    Ok(inputs)
}

/// Returns the topics to create. An input topic that is not listed gets as many partitions as its
/// records need.
fn topics(
    options: &Options,
    inputs: &BTreeMap<String, Vec<TestRecord>>,
) -> Result<BTreeMap<String, i32>, CliError> {
    let mut topics = BTreeMap::new();
    for topic in &options.topic {
        let (name, partitions) = topic.split_once(':').unwrap_or((topic, "1"));
        let partitions = partitions.parse().ok().filter(|count| *count > 0);
        let partitions = partitions.ok_or_else(|| {
            invalid("topic", topic, "expected NAME or NAME:PARTITIONS, with at least 1 partition")
        })?;
        topics.insert(name.to_owned(), partitions);
    }
    for (topic, records) in inputs {
        let highest = records.iter().filter_map(|record| record.partition).max().unwrap_or(0);
        let partitions = *topics.entry(topic.clone()).or_insert(highest.saturating_add(1));
        require(
            highest < partitions,
            &format!("the input has a record for partition {highest}, which topic {topic} lacks"),
        )?;
    }
    Ok(topics)
}

fn service(options: &Options, directory: &Path) -> Result<Option<ServicePlan>, CliError> {
    let Options { instances, settle, client_timeout, link, .. } = options;
    let client_timeout =
        parse_time("client-timeout", client_timeout.as_deref())?.unwrap_or(CLIENT_TIMEOUT_DEFAULT);
    if !options.service {
        let is_unused = instances.is_none() && settle.is_none() && link.is_empty();
        return require(is_unused, "--instances, --settle and --link require --service")
            .map(|()| None);
    }
    let instances = instances.unwrap_or(1);
    require(
        (1..=INSTANCES_MAX).contains(&instances),
        &format!("--instances must be between 1 and {INSTANCES_MAX}"),
    )?;
    if let Some(path) =
        link.iter().find(|path| Path::new(path).is_absolute() || !directory.join(path).exists())
    {
        return Err(invalid("link", path, "expected a relative path that exists"));
    }
    Ok(Some(ServicePlan {
        instances,
        settle: parse_time("settle", settle.as_deref())?,
        client_timeout,
        links: link.clone(),
    }))
}

fn load_config(set: &[String], is_service: bool) -> Result<ServerConfig, CliError> {
    let is_set =
        |name: &str| set.iter().any(|it| it.split('=').next().map(str::trim) == Some(name));
    let mut raw = RawProperties::default();
    SETTINGS.iter().for_each(|(name, value)| raw.add_option(&format!("{name}={value}")));
    // With the default of 5 s, a run could end before a member has learned of a rebalance.
    if is_service && !set.iter().any(|setting| setting.contains("heartbeat.interval.ms")) {
        raw.add_option("group.consumer.min.heartbeat.interval.ms=500");
        raw.add_option("group.consumer.heartbeat.interval.ms=500");
        raw.add_option("group.share.min.heartbeat.interval.ms=500");
        raw.add_option("group.share.heartbeat.interval.ms=500");
        raw.add_option("group.streams.min.heartbeat.interval.ms=500");
        raw.add_option("group.streams.heartbeat.interval.ms=500");
    }
    // Captured input may be older than the default retention time.
    if !["log.retention.ms", "log.retention.minutes", "log.retention.hours"].into_iter().any(is_set)
    {
        raw.add_option("log.retention.ms=-1");
    }
    set.iter().for_each(|setting| raw.add_option(setting));
    let mut settings = ServerConfig::default();
    let config_error = |config_error: Vec<String>| {
        CliError::of_lines(EXIT_CONFIG, config_error.join("\n").lines())
    };
    for warning in raw.apply(&mut settings, true).map_err(config_error)? {
        tracing::warn!("{warning}");
    }
    if !is_set("listeners") {
        "127.0.0.1:0".clone_into(&mut settings.listen);
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retention_time_of_the_user_makes_the_input_expire() {
        let retention = |setting: &str| {
            let config = load_config(&[setting.to_owned()], false).expect("valid");
            config.broker.get("log.retention.ms")
        };
        assert_eq!(retention("log.retention.bytes=1000000").as_deref(), Some("-1"));
        assert_ne!(retention("log.retention.hours=1").as_deref(), Some("-1"));
    }

    #[test]
    fn minimum_heartbeat_interval_of_the_user_does_not_conflict_with_the_default() {
        let set = ["group.consumer.min.heartbeat.interval.ms=1000".to_owned()];
        assert!(load_config(&set, false).is_ok() && load_config(&set, true).is_ok());
    }
}
