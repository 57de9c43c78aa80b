//! The config APIs: DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.
//! The Kafka counterparts are `ConfigHelper`, `ConfigAdminManager` and
//! `ConfigurationControlManager`.

mod alter;
mod client_metrics;
mod describe;
mod list;
mod loggers;

use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;

pub(crate) use self::alter::{alter, incremental_alter};
pub(crate) use self::describe::describe;
pub(crate) use self::list::list;
use super::duplicates::duplicates;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::metadata::MetadataError;

/// Kafka's `ConfigResource.Type` for topics.
const TOPIC: i8 = 2;
/// Kafka's `ConfigResource.Type` for brokers.
const BROKER: i8 = 4;
/// Kafka's `ConfigResource.Type` for broker loggers.
const BROKER_LOGGER: i8 = 8;
/// Kafka's `ConfigResource.Type` for client metrics subscriptions.
const CLIENT_METRICS: i8 = 16;
/// Kafka's `ConfigResource.Type` for groups.
const GROUP: i8 = 32;

/// The supported resource types.
const RESOURCE_TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// The error for one resource of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ConfigResourceError {
    code: ErrorCode,
    message: String,
}

impl ConfigResourceError {
    fn invalid_request(message: impl Into<String>) -> Self {
        Self { code: ErrorCode::InvalidRequest, message: message.into() }
    }
}

impl From<MetadataError> for ConfigResourceError {
    fn from(error: MetadataError) -> Self {
        Self { code: (&error).into(), message: alloc::format!("{error}") }
    }
}

/// Returns Kafka's name for a resource type.
const fn type_name(resource_type: i8) -> &'static str {
    match resource_type {
        TOPIC => "TOPIC",
        BROKER => "BROKER",
        BROKER_LOGGER => "BROKER_LOGGER",
        CLIENT_METRICS => "CLIENT_METRICS",
        GROUP => "GROUP",
        _ => "UNKNOWN",
    }
}

/// Checks that `name` is this broker's id, or empty for the cluster-wide default.
fn check_broker(broker: &ApiBroker, name: &str) -> Result<(), ConfigResourceError> {
    if name.is_empty() {
        return Ok(());
    }
    let Ok(id) = name.parse::<i32>() else {
        let message = alloc::format!("Broker id must be an integer, but it is: {name}");
        return Err(ConfigResourceError::invalid_request(message));
    };
    let own = broker.config.node_id;
    if id != own {
        let message = alloc::format!(
            "Unexpected broker id, expected {own} or empty string, but received {id}"
        );
        return Err(ConfigResourceError::invalid_request(message));
    }
    Ok(())
}

/// Returns the error for an unsupported resource type.
fn unsupported(resource_type: i8) -> ConfigResourceError {
    let name = type_name(resource_type);
    ConfigResourceError::invalid_request(alloc::format!("Unsupported resource type: {name}"))
}

/// Applies `act` to each resource. A resource that occurs more than once is rejected.
fn map_resources<'a, R, T>(
    resources: &'a [R],
    key: impl Fn(&'a R) -> (i8, &'a KafkaString),
    act: impl Fn(&'a R) -> Result<T, ConfigResourceError>,
) -> Vec<Result<T, ConfigResourceError>> {
    let repeated = duplicates(resources.iter().map(|one| {
        let (resource_type, name) = key(one);
        (resource_type, name.as_str())
    }));
    let outcome = |one| {
        let (resource_type, name) = key(one);
        if repeated.contains(&(resource_type, name.as_str())) {
            return Err(ConfigResourceError::invalid_request(
                "Each resource must appear at most once.",
            ));
        }
        act(one)
    };
    resources.iter().map(outcome).collect()
}
