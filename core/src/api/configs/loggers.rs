//! Broker logger levels (Kafka's `LoggingController`). They are described and altered like configs,
//! but kept only in memory.

use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResourceResult;
use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::Refused;
use crate::api::clients::Broker;
use crate::config::{LOGGERS, LogLevel, LogLevels, ROOT_LOGGER};
use crate::error::ErrorCode;

/// Kafka's `ConfigSource` for logger levels.
const DYNAMIC_BROKER_LOGGER: i8 = 6;

/// Checks that `name` is this broker's id.
fn check_own(broker: &Broker, name: &str) -> Result<(), Refused> {
    if name.is_empty() {
        return Err(Refused::request("Broker id must not be empty"));
    }
    super::check_broker(broker, name)
}

pub(super) fn describe(
    broker: &Broker,
    name: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, Refused> {
    check_own(broker, name)?;
    let levels = &broker.clients.log_levels;
    let told = LOGGERS.iter().map(|logger| DescribeConfigsResourceResult {
        name: KafkaString::from_static(logger),
        value: Some(KafkaString::from_static(levels.of(logger).name())),
        config_source: DYNAMIC_BROKER_LOGGER,
        ..Default::default()
    });
    Ok(told.collect())
}

/// Returns the log levels that result from applying `change`.
pub(super) fn plan(broker: &Broker, change: &AlterConfigsResource) -> Result<LogLevels, Refused> {
    check_own(broker, change.resource_name.as_str())?;
    let mut levels = broker.clients.log_levels.clone();
    change.configs.iter().try_for_each(|step| take(&mut levels, step))?;
    Ok(levels)
}

fn take(levels: &mut LogLevels, step: &AlterableConfig) -> Result<(), Refused> {
    let invalid = |message| Refused { code: ErrorCode::InvalidConfig, message };
    let logger = step.name.as_str();
    let level = match step.config_operation {
        0 => {
            let name = step.value.as_ref().map_or("", |value| value.as_str());
            let Some(level) = LogLevel::named(name) else {
                let valid = LogLevel::ALL.map(LogLevel::name).join(", ");
                return Err(invalid(alloc::format!(
                    "Cannot set the log level of {logger} to {name} as it is not a supported log \
                     level. Valid log levels are {valid}"
                )));
            };
            Some(level)
        }
        1 if logger == ROOT_LOGGER => {
            let message = "Removing the log level of the root logger is not allowed";
            return Err(Refused::request(message));
        }
        1 => None,
        operation => {
            let name = if operation == 2 { "APPEND" } else { "SUBTRACT" };
            return Err(Refused::request(alloc::format!(
                "{name} operation is not allowed for the BROKER_LOGGER resource"
            )));
        }
    };
    if levels.set(logger, level) {
        Ok(())
    } else {
        Err(invalid(String::from("Logger ") + logger + " does not exist!"))
    }
}
