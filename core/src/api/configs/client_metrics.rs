//! Configs of client metrics subscriptions, following Kafka's `ClientMetricsConfigs`.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};

use super::Refused;
use crate::api::clients::Broker;
use crate::error::ErrorCode;
use crate::pattern::whole_match;

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
/// Each config's name, default, `ConfigDef.Type` and documentation.
const SETTINGS: [(&str, &str, i8, &str); 3] = [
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
const KEYS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];
/// Kafka's `ConfigSource` codes for explicitly set values and for defaults.
const GIVEN: i8 = 7;
const DEFAULT: i8 = 5;

pub(super) fn describe(
    broker: &Broker,
    name: &str,
    documentation: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, Refused> {
    if name.is_empty() {
        return Err(Refused::request("Client metrics subscription name must not be empty"));
    }
    let told =
        |(setting, default, config_type, doc): (&'static str, &'static str, i8, &'static str)| {
            let given = broker.meta.subscription(name, setting);
            let value = |value: &str| Some(KafkaString::from(alloc::string::String::from(value)));
            let synonym = |given| DescribeConfigsSynonym {
                name: KafkaString::from_static(setting),
                value: value(given),
                source: GIVEN,
                ..Default::default()
            };
            DescribeConfigsResourceResult {
                name: KafkaString::from_static(setting),
                value: value(given.unwrap_or(default)),
                config_source: if given.is_some() { GIVEN } else { DEFAULT },
                synonyms: given.map(synonym).into_iter().collect(),
                config_type,
                documentation: documentation.then(|| KafkaString::from_static(doc)),
                ..Default::default()
            }
        };
    Ok(SETTINGS.into_iter().map(told).collect())
}

pub(super) fn check_name(name: &str) -> Result<(), Refused> {
    if name.is_empty() { Err(Refused::request("Subscription name can't be empty")) } else { Ok(()) }
}

/// Validates a subscription with Kafka's rules and error messages.
pub(super) fn check(values: &BTreeMap<Arc<str>, Arc<str>>) -> Result<(), Refused> {
    let invalid = |message| Refused { code: ErrorCode::InvalidConfig, message };
    for (name, value) in values {
        match &**name {
            INTERVAL => {
                let ms: i32 = value.trim().parse().map_err(|_| {
                    invalid(format!(
                        "Invalid value {value} for configuration {INTERVAL}: Not a number of type INT"
                    ))
                })?;
                if !(100..=3_600_000).contains(&ms) {
                    return Err(Refused::request(format!(
                        "Invalid value {ms} for {INTERVAL}, interval must be between 100 and 3600000 \
                         (1 hour)"
                    )));
                }
            }
            MATCH => {
                let patterns = value.split(',').map(str::trim).filter(|one| !one.is_empty());
                for one in patterns {
                    let is_one = one.split_once('=').is_some_and(|(key, pattern)| {
                        KEYS.contains(&key.trim()) && whole_match(pattern.trim()).is_ok()
                    });
                    if !is_one {
                        let message = format!("Illegal client matching pattern: {one}");
                        return Err(invalid(message));
                    }
                }
            }
            known if SETTINGS.iter().any(|(name, ..)| *name == known) => {}
            unknown => {
                let message = format!("Unknown client metrics configuration: {unknown}");
                return Err(Refused::request(message));
            }
        }
    }
    Ok(())
}
