//! Configs of client metrics subscriptions, following Kafka's `ClientMetricsConfigs`.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};

use super::ConfigResourceError;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::pattern::compile_full_match;

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
/// Each config's name, default, `ConfigDef.Type` and documentation.
const CONFIGS: [(&str, &str, i8, &str); 3] = [
    (INTERVAL, "300000", 3, "The interval at which clients push metrics, in ms."),
    (
        MATCH,
        "",
        7,
        "The clients that the subscription applies to, as KEY=PATTERN entries that must all \
         match.",
    ),
    ("metrics", "", 7, "The name prefixes of the metrics to collect."),
];
/// The client attributes that `match` can select on.
const MATCH_KEYS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];
/// Kafka's `ConfigSource` codes for explicitly set values and for defaults.
const SOURCE_DYNAMIC: i8 = 7;
const SOURCE_DEFAULT: i8 = 5;

pub(super) fn describe(
    broker: &ApiBroker,
    name: &str,
    documentation: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, ConfigResourceError> {
    if name.is_empty() {
        return Err(ConfigResourceError::invalid_request(
            "Client metrics subscription name must not be empty",
        ));
    }
    let describe_config = |(config_name, default, config_type, doc): (
        &'static str,
        &'static str,
        i8,
        &'static str,
    )| {
        let configured = broker.meta.subscription(name, config_name);
        let value = |value: &str| Some(KafkaString::from(alloc::string::String::from(value)));
        let synonym = |configured| DescribeConfigsSynonym {
            name: KafkaString::from_static(config_name),
            value: value(configured),
            source: SOURCE_DYNAMIC,
            ..Default::default()
        };
        DescribeConfigsResourceResult {
            name: KafkaString::from_static(config_name),
            value: value(configured.unwrap_or(default)),
            config_source: if configured.is_some() { SOURCE_DYNAMIC } else { SOURCE_DEFAULT },
            synonyms: configured.map(synonym).into_iter().collect(),
            config_type,
            documentation: documentation.then(|| KafkaString::from_static(doc)),
            ..Default::default()
        }
    };
    Ok(CONFIGS.into_iter().map(describe_config).collect())
}

pub(super) fn check_name(name: &str) -> Result<(), ConfigResourceError> {
    if name.is_empty() {
        Err(ConfigResourceError::invalid_request("Subscription name can't be empty"))
    } else {
        Ok(())
    }
}

/// Validates a subscription with Kafka's rules and error messages.
pub(super) fn check(values: &BTreeMap<Arc<str>, Arc<str>>) -> Result<(), ConfigResourceError> {
    let invalid = |message| ConfigResourceError { code: ErrorCode::InvalidConfig, message };
    for (name, value) in values {
        match &**name {
            INTERVAL => {
                let ms: i32 = value.trim().parse().map_err(|_| {
                    invalid(format!(
                        "Invalid value {value} for configuration {INTERVAL}: Not a number of type INT"
                    ))
                })?;
                if !(100..=3_600_000).contains(&ms) {
                    return Err(ConfigResourceError::invalid_request(format!(
                        "Invalid value {ms} for {INTERVAL}, interval must be between 100 and 3600000 \
                         (1 hour)"
                    )));
                }
            }
            MATCH => {
                let patterns = value.split(',').map(str::trim).filter(|one| !one.is_empty());
                for one in patterns {
                    let is_valid = one.split_once('=').is_some_and(|(key, pattern)| {
                        MATCH_KEYS.contains(&key.trim())
                            && compile_full_match(pattern.trim()).is_ok()
                    });
                    if !is_valid {
                        let message = format!("Illegal client matching pattern: {one}");
                        return Err(invalid(message));
                    }
                }
            }
            known if CONFIGS.iter().any(|(name, ..)| *name == known) => {}
            unknown => {
                let message = format!("Unknown client metrics configuration: {unknown}");
                return Err(ConfigResourceError::invalid_request(message));
            }
        }
    }
    Ok(())
}
