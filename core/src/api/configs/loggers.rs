//! Broker logger levels (Kafka's `LoggingController`). They are described and altered like configs,
//! but kept only in memory.

use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResourceResult;
use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::ConfigResourceError;
use crate::api::state::ApiBroker;
use crate::config::{LOGGERS, LogLevel, LogLevels, ROOT_LOGGER};
use crate::error::ErrorCode;

/// Kafka's `ConfigSource` for logger levels.
const DYNAMIC_BROKER_LOGGER: i8 = 6;

/// Checks that `name` is this broker's id.
fn check_broker_id(broker: &ApiBroker, name: &str) -> Result<(), ConfigResourceError> {
    if name.is_empty() {
        return Err(ConfigResourceError::invalid_request("Broker id must not be empty"));
    }
    super::check_broker(broker, name)
}

pub(super) fn describe(
    broker: &ApiBroker,
    name: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, ConfigResourceError> {
    check_broker_id(broker, name)?;
    let levels = &broker.api.log_levels;
    let entries = LOGGERS.iter().map(|logger| DescribeConfigsResourceResult {
        name: KafkaString::from_static(logger),
        value: Some(KafkaString::from_static(levels.of(logger).name())),
        config_source: DYNAMIC_BROKER_LOGGER,
        ..Default::default()
    });
    Ok(entries.collect())
}

/// Returns the log levels that result from applying `change`.
pub(super) fn plan(
    broker: &ApiBroker,
    change: &AlterConfigsResource,
) -> Result<LogLevels, ConfigResourceError> {
    check_broker_id(broker, change.resource_name.as_str())?;
    let mut levels = broker.api.log_levels.clone();
    change.configs.iter().try_for_each(|step| apply_op(&mut levels, step))?;
    Ok(levels)
}

fn apply_op(levels: &mut LogLevels, step: &AlterableConfig) -> Result<(), ConfigResourceError> {
    let invalid = |message| ConfigResourceError { code: ErrorCode::InvalidConfig, message };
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
            return Err(ConfigResourceError::invalid_request(message));
        }
        1 => None,
        operation => {
            let name = if operation == 2 { "APPEND" } else { "SUBTRACT" };
            return Err(ConfigResourceError::invalid_request(alloc::format!(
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
