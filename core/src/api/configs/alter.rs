//! AlterConfigs and IncrementalAlterConfigs. A change is planned against the persisted metadata,
//! and the response is sent once its records are persisted. Only one change is in flight at a time;
//! later requests wait for it.

use crate::api::client_diagnosis::log_rejection;
use crate::api::context::RequestContext;
use crate::audit::audit;
use crate::metadata::protection::{PROTECTED, PlannedConfigs};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    AlterConfigsRequestData, AlterConfigsResponseData, IncrementalAlterConfigsRequestData,
    IncrementalAlterConfigsResponseData, alter_configs_request as full, alter_configs_response,
    incremental_alter_configs_request as step, incremental_alter_configs_response,
};
use verdict_collections::ChunkSet;

use super::{
    BROKER, BROKER_LOGGER, CLIENT_METRICS, ConfigResourceError, GROUP, TOPIC, check_broker,
    client_metrics, loggers, map_resources, type_name, unsupported,
};
use crate::api::planned_change::PlannedChange;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::metadata::{AlterConfigOp, AlterConfigOpType, check_topic_name};
use crate::wire::Response;

/// The records for one resource's change, or the error that rejects it.
type PlannedConfigChange = Result<Vec<Bytes>, ConfigResourceError>;

/// Returns a resource's error code and message, given the outcome of the metadata write.
fn error_fields(planned: &PlannedConfigChange, outcome: ErrorCode) -> (i16, Option<KafkaString>) {
    match planned {
        Ok(_) if outcome == ErrorCode::PolicyViolation => {
            let message = "Unable to perform excessively large batch operation.";
            (outcome.code(), Some(KafkaString::from_static(message)))
        }
        Ok(_) => (outcome.code(), None),
        Err(error) => (error.code.code(), Some(KafkaString::from(error.message.clone()))),
    }
}

pub(crate) fn incremental_alter(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &IncrementalAlterConfigsRequestData,
) -> PlannedChange {
    let planned = map_resources(
        &request.resources,
        |one| (one.resource_type, &one.resource_name),
        |one| plan_incremental(broker, one),
    );
    let planned = protect_topics(broker, planned);
    if !request.validate_only {
        set_loggers(broker, context, request, &planned);
        let resources = request.resources.iter().map(|one| (one.resource_type, &one.resource_name));
        log_first_rejection(broker, context, resources, &planned);
    }
    let make_response = |outcome: ErrorCode| {
        let responses = request.resources.iter().zip(&planned).map(|(one, planned)| {
            let (error_code, error_message) = error_fields(planned, outcome);
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: one.resource_type,
                resource_name: one.resource_name.clone(),
                ..Default::default()
            }
        });
        let responses = responses.collect();
        let data = IncrementalAlterConfigsResponseData { responses, ..Default::default() };
        Response::IncrementalAlterConfigs(data)
    };
    plan_change(broker, request.validate_only, &planned, make_response)
}

pub(crate) fn alter(
    broker: &ApiBroker,
    context: &RequestContext,
    request: &AlterConfigsRequestData,
) -> PlannedChange {
    let planned = map_resources(
        &request.resources,
        |one| (one.resource_type, &one.resource_name),
        |one| plan_replace(broker, one),
    );
    let planned = protect_topics(broker, planned);
    if !request.validate_only {
        let resources = request.resources.iter().map(|one| (one.resource_type, &one.resource_name));
        log_first_rejection(broker, context, resources, &planned);
    }
    let make_response = |outcome: ErrorCode| {
        let responses = request.resources.iter().zip(&planned).map(|(one, planned)| {
            let (error_code, error_message) = error_fields(planned, outcome);
            alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: one.resource_type,
                resource_name: one.resource_name.clone(),
                ..Default::default()
            }
        });
        let responses = responses.collect();
        Response::AlterConfigs(AlterConfigsResponseData { responses, ..Default::default() })
    };
    plan_change(broker, request.validate_only, &planned, make_response)
}

/// The error's message is omitted, because it can quote a password.
fn log_first_rejection<'a>(
    broker: &ApiBroker,
    context: &RequestContext,
    resources: impl Iterator<Item = (i8, &'a KafkaString)>,
    planned: &[PlannedConfigChange],
) {
    for ((kind, name), planned) in resources.zip(planned) {
        if let Err(error) = planned {
            let object = format_args!("config change of {} {:?}", type_name(kind), name.as_str());
            return log_rejection(broker, context, error.code, object);
        }
    }
}

/// Rejects each change that, with those before it, would shorten the retention of a protected topic.
fn protect_topics(
    broker: &ApiBroker,
    mut planned: Vec<PlannedConfigChange>,
) -> Vec<PlannedConfigChange> {
    let mut accepted = PlannedConfigs::default();
    for change in &mut planned {
        if let Ok(records) = change
            && let Err(topic) = accepted.add(&broker.meta, records)
        {
            let message = alloc::format!("The change could delete records of {topic}. {PROTECTED}");
            *change = Err(ConfigResourceError { code: ErrorCode::PolicyViolation, message });
        }
    }
    planned
}

fn plan_change(
    broker: &ApiBroker,
    validate_only: bool,
    planned: &[PlannedConfigChange],
    make_response: impl Fn(ErrorCode) -> Response,
) -> PlannedChange {
    let records = planned.iter().flatten().flatten().cloned();
    let records: Vec<Bytes> = if validate_only { Vec::new() } else { records.collect() };
    PlannedChange::new(broker, records, make_response)
}

/// Applies the requested logger levels. They are kept in memory and no record is written.
fn set_loggers(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &IncrementalAlterConfigsRequestData,
    planned: &[PlannedConfigChange],
) {
    let results = request.resources.iter().zip(planned).filter(|(_, planned)| planned.is_ok());
    for (one, _) in results.filter(|(one, _)| one.resource_type == BROKER_LOGGER) {
        if let Ok(levels) = loggers::plan(broker, one) {
            for name in one.configs.iter().map(|config| config.name.as_str()) {
                audit!(&broker.api.origin(context), "config_changed", kind = "broker-logger", resource = %one.resource_name, name, former = broker.api.log_levels.of(name).name(), value = levels.of(name).name(), "changed configuration");
            }
            broker.api.log_levels = levels;
        }
    }
}

/// Rejects null values and duplicate keys in a resource's configs.
fn check_names<'a>(
    entries: impl Iterator<Item = (&'a KafkaString, bool)>,
) -> Result<(), ConfigResourceError> {
    let mut seen = ChunkSet::new();
    let mut nulls = Vec::new();
    let mut has_duplicates = false;
    for (name, has_value) in entries {
        has_duplicates |= !seen.insert(name.as_str());
        if !has_value {
            nulls.push(name.as_str());
        }
    }
    if !nulls.is_empty() {
        return Err(ConfigResourceError::invalid_request(alloc::format!(
            "Null value not supported for : {}",
            nulls.join(",")
        )));
    }
    if has_duplicates {
        return Err(ConfigResourceError::invalid_request("Error due to duplicate config keys"));
    }
    Ok(())
}

/// Validates a topic name before the topic is looked up.
fn check_topic(name: &str) -> Result<(), ConfigResourceError> {
    if name.is_empty() {
        return Err(ConfigResourceError::invalid_request(
            "Default topic resources are not allowed.",
        ));
    }
    Ok(check_topic_name(name)?)
}

/// Validates a dynamic broker config change. `set` holds the changed values and `after` the
/// resulting configs. An empty `name` means the cluster-wide default.
fn check_broker_change(
    broker: &ApiBroker,
    name: &str,
    set: &BTreeMap<Arc<str>, Arc<str>>,
    after: &BTreeMap<Arc<str>, Arc<str>>,
) -> Result<(), ConfigResourceError> {
    broker
        .check_dynamic(name.is_empty(), set, after)
        .map_err(ConfigResourceError::invalid_request)?;
    if !name.is_empty() && set.contains_key("min.insync.replicas") {
        let message = "Broker-level min.insync.replicas cannot be altered while ELR is enabled.";
        return Err(ConfigResourceError {
            code: ErrorCode::InvalidConfig,
            message: message.into(),
        });
    }
    Ok(())
}

fn check_group(name: &str) -> Result<(), ConfigResourceError> {
    if name.is_empty() {
        return Err(ConfigResourceError::invalid_request(
            "Default group resources are not allowed.",
        ));
    }
    Ok(())
}

fn plan_incremental(
    broker: &ApiBroker,
    resource: &step::AlterConfigsResource,
) -> Result<Vec<Bytes>, ConfigResourceError> {
    check_names(resource.configs.iter().map(|one| {
        // Only DELETE may have a null value.
        (&one.name, one.value.is_some() || one.config_operation == 1)
    }))?;
    let ops: Vec<AlterConfigOp> =
        resource.configs.iter().map(parse_op).collect::<Result<_, _>>()?;
    let name = resource.resource_name.as_str();
    match resource.resource_type {
        TOPIC => {
            check_topic(name)?;
            Ok(broker.meta.plan_alter_topic(name, &ops)?)
        }
        BROKER => {
            check_broker(broker, name)?;
            let (records, after) = broker.meta.plan_alter_broker(name, &ops)?;
            let is_set = |name: &str| ops.iter().any(|op| op.name == name);
            let set = after.iter().filter(|(name, _)| is_set(name));
            let set = set.map(|(name, value)| (name.clone(), value.clone())).collect();
            check_broker_change(broker, name, &set, &after)?;
            Ok(records)
        }
        BROKER_LOGGER => loggers::plan(broker, resource).map(|_| Vec::new()),
        CLIENT_METRICS => {
            client_metrics::check_name(name)?;
            let (records, after) = broker.meta.plan_alter_subscription(name, &ops)?;
            client_metrics::check(&after)?;
            Ok(records)
        }
        GROUP => {
            check_group(name)?;
            Ok(broker.meta.plan_alter_group(&broker.config, name, &ops)?)
        }
        other => Err(unsupported(other)),
    }
}

fn parse_op(config: &step::AlterableConfig) -> Result<AlterConfigOp, ConfigResourceError> {
    let kind = match config.config_operation {
        0 => AlterConfigOpType::Set,
        1 => AlterConfigOpType::Delete,
        2 => AlterConfigOpType::Append,
        3 => AlterConfigOpType::Subtract,
        other => {
            let message = alloc::format!("Unknown operation type id {other}");
            return Err(ConfigResourceError::invalid_request(message));
        }
    };
    let value = config.value.as_ref().map(|value| String::from(value.as_str()));
    let name = String::from(config.name.as_str());
    Ok(AlterConfigOp { name, kind, value: value.unwrap_or_default() })
}

fn plan_replace(
    broker: &ApiBroker,
    resource: &full::AlterConfigsResource,
) -> Result<Vec<Bytes>, ConfigResourceError> {
    check_names(resource.configs.iter().map(|one| (&one.name, one.value.is_some())))?;
    let text = |text: &KafkaString| String::from(text.as_str());
    let values: Vec<(String, String)> = resource
        .configs
        .iter()
        .map(|one| (text(&one.name), one.value.as_ref().map(text).unwrap_or_default()))
        .collect();
    let name = resource.resource_name.as_str();
    match resource.resource_type {
        TOPIC => {
            check_topic(name)?;
            Ok(broker.meta.plan_replace_topic(name, &values)?)
        }
        BROKER => {
            check_broker(broker, name)?;
            let (records, after) = broker.meta.plan_replace_broker(name, &values);
            check_broker_change(broker, name, &after, &after)?;
            Ok(records)
        }
        CLIENT_METRICS => {
            client_metrics::check_name(name)?;
            let (records, after) = broker.meta.plan_replace_subscription(name, &values);
            client_metrics::check(&after)?;
            Ok(records)
        }
        GROUP => {
            check_group(name)?;
            Ok(broker.meta.plan_replace_group(&broker.config, name, &values)?)
        }
        other => Err(unsupported(other)),
    }
}
