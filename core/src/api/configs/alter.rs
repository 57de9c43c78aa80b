//! AlterConfigs and IncrementalAlterConfigs. A change is planned against the persisted metadata,
//! and the response is sent once its records are persisted. Only one change is in flight at a time;
//! later requests wait for it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::alter_configs_request as full;
use kacrab_protocol::generated::incremental_alter_configs_request as step;
use kacrab_protocol::generated::{
    AlterConfigsRequestData, AlterConfigsResponseData, IncrementalAlterConfigsRequestData,
    IncrementalAlterConfigsResponseData, alter_configs_response,
    incremental_alter_configs_response,
};

use super::{
    BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, Refused, TOPIC, check_broker, client_metrics,
    each, loggers, unsupported,
};
use crate::api::after_change::AfterChange;
use crate::api::changes;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::error::ErrorCode;
use crate::meta::{AlterOp, AlterOpKind, check_topic_name};
use crate::wire::{Request, Response};

/// The records for one resource's change, or the error that rejects it.
type Planned = Result<Vec<Bytes>, Refused>;

/// Returns a resource's error code and message, given the outcome of the metadata write.
fn told(planned: &Planned, end: ErrorCode) -> (i16, Option<KafkaString>) {
    match planned {
        Ok(_) if end == ErrorCode::PolicyViolation => {
            let message = "Unable to perform excessively large batch operation.";
            (end.code(), Some(KafkaString::from_static(message)))
        }
        Ok(_) => (end.code(), None),
        Err(refused) => (refused.code.code(), Some(KafkaString::from(refused.message.clone()))),
    }
}

pub(crate) fn incremental_alter(
    broker: &mut Broker,
    context: Context,
    request: IncrementalAlterConfigsRequestData,
) {
    if broker.is_changing() {
        let request = Request::IncrementalAlterConfigs(request);
        let later = AfterChange::change(context, request);
        return broker.clients.purgatory.after_change.push(later);
    }
    let planned = each(
        &request.resources,
        |one| (one.resource_type, &one.resource_name),
        |one| plan_steps(broker, one),
    );
    if !request.validate_only {
        set_loggers(broker, &request, &planned);
    }
    let answer = |end: ErrorCode| {
        let responses = request.resources.iter().zip(&planned).map(|(one, planned)| {
            let (error_code, error_message) = told(planned, end);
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
    append(broker, context, request.validate_only, &planned, answer);
}

pub(crate) fn alter(broker: &mut Broker, context: Context, request: AlterConfigsRequestData) {
    if broker.is_changing() {
        let later = AfterChange::change(context, Request::AlterConfigs(request));
        return broker.clients.purgatory.after_change.push(later);
    }
    let planned = each(
        &request.resources,
        |one| (one.resource_type, &one.resource_name),
        |one| plan_full(broker, one),
    );
    let answer = |end: ErrorCode| {
        let responses = request.resources.iter().zip(&planned).map(|(one, planned)| {
            let (error_code, error_message) = told(planned, end);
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
    append(broker, context, request.validate_only, &planned, answer);
}

fn append(
    broker: &mut Broker,
    context: Context,
    validate_only: bool,
    planned: &[Planned],
    answer: impl Fn(ErrorCode) -> Response,
) {
    let records = planned.iter().flatten().flatten().cloned();
    let records: Vec<Bytes> = if validate_only { Vec::new() } else { records.collect() };
    changes::append_all(broker, context, records, answer);
}

/// Applies the requested logger levels. They are kept in memory and no record is written.
fn set_loggers(
    broker: &mut Broker,
    request: &IncrementalAlterConfigsRequestData,
    planned: &[Planned],
) {
    let taken = request.resources.iter().zip(planned).filter(|(_, planned)| planned.is_ok());
    for (one, _) in taken.filter(|(one, _)| one.resource_type == BROKER_LOGGER) {
        if let Ok(levels) = loggers::plan(broker, one) {
            broker.clients.log_levels = levels;
        }
    }
}

/// Rejects null values and duplicate keys in a resource's configs.
fn check_names<'a>(entries: impl Iterator<Item = (&'a KafkaString, bool)>) -> Result<(), Refused> {
    let (mut seen, mut nulls, mut doubled) = (BTreeSet::new(), Vec::new(), false);
    for (name, has_value) in entries {
        doubled |= !seen.insert(name.as_str());
        if !has_value {
            nulls.push(name.as_str());
        }
    }
    if !nulls.is_empty() {
        return Err(Refused::request(alloc::format!(
            "Null value not supported for : {}",
            nulls.join(",")
        )));
    }
    if doubled {
        return Err(Refused::request("Error due to duplicate config keys"));
    }
    Ok(())
}

/// Validates a topic name before the topic is looked up.
fn check_topic(name: &str) -> Result<(), Refused> {
    if name.is_empty() {
        return Err(Refused::request("Default topic resources are not allowed."));
    }
    Ok(check_topic_name(name)?)
}

/// Validates a dynamic broker config change. `set` holds the changed values and `after` the
/// resulting configs. An empty `name` means the cluster-wide default.
fn check_taken(
    broker: &Broker,
    name: &str,
    set: &BTreeMap<Arc<str>, Arc<str>>,
    after: &BTreeMap<Arc<str>, Arc<str>>,
) -> Result<(), Refused> {
    broker.check_dynamic(name.is_empty(), set, after).map_err(Refused::request)?;
    if !name.is_empty() && set.contains_key("min.insync.replicas") {
        let message = "Broker-level min.insync.replicas cannot be altered while ELR is enabled.";
        return Err(Refused { code: ErrorCode::InvalidConfig, message: message.into() });
    }
    Ok(())
}

fn check_group(name: &str) -> Result<(), Refused> {
    if name.is_empty() {
        return Err(Refused::request("Default group resources are not allowed."));
    }
    Ok(())
}

fn plan_steps(
    broker: &Broker,
    resource: &step::AlterConfigsResource,
) -> Result<Vec<Bytes>, Refused> {
    check_names(resource.configs.iter().map(|one| {
        // Only DELETE may have a null value.
        (&one.name, one.value.is_some() || one.config_operation == 1)
    }))?;
    let ops: Vec<AlterOp> = resource.configs.iter().map(op).collect::<Result<_, _>>()?;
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
            check_taken(broker, name, &set, &after)?;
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

fn op(config: &step::AlterableConfig) -> Result<AlterOp, Refused> {
    let kind = match config.config_operation {
        0 => AlterOpKind::Set,
        1 => AlterOpKind::Delete,
        2 => AlterOpKind::Append,
        3 => AlterOpKind::Subtract,
        other => {
            let message = alloc::format!("Unknown operation type id {other}");
            return Err(Refused::request(message));
        }
    };
    let value = config.value.as_ref().map(|value| String::from(value.as_str()));
    let name = String::from(config.name.as_str());
    Ok(AlterOp { name, kind, value: value.unwrap_or_default() })
}

fn plan_full(
    broker: &Broker,
    resource: &full::AlterConfigsResource,
) -> Result<Vec<Bytes>, Refused> {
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
            check_taken(broker, name, &after, &after)?;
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
