//! DescribeConfigs: config values with their sources, types, synonyms and documentation.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::DescribeConfigsRequestData;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponseData, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use verdict_collections::ChunkSet;

use super::{
    BROKER, BROKER_LOGGER, CLIENT_METRICS, ConfigResourceError, GROUP, RESOURCE_TYPES, TOPIC,
    check_broker, client_metrics, loggers, unsupported,
};
use crate::api::state::ApiBroker;
use crate::config::ConfigDefType;
use crate::error::ErrorCode;
use crate::metadata::{DescribedConfig, check_topic_name};
use crate::wire::Response;

/// The optional fields that a request includes in addition to the values.
#[derive(Clone, Copy)]
struct DescribeConfigsOptions {
    synonyms: bool,
    documentation: bool,
}

/// The maximum number of duplicate resources in a request. Each duplicate is described again, so a
/// few request bytes produce kilobytes of response.
const MAX_DUPLICATES: usize = 100;
/// A response has at most one config for so many bytes of `verdict.inflight.bytes`. Each takes about three
/// times that, so the response can use 3/16 of the memory.
const BYTES_PER_ENTRY: u64 = 96;
/// The same for the configs of topics, and (next constant) for those with documentation. Tools describe all
/// topics at once, and only a topic that exists has configs, so these can use half of the memory.
const BYTES_PER_TOPIC_ENTRY: u64 = 32;
const BYTES_PER_DOCUMENTED_TOPIC_ENTRY: u64 = 44;

pub(crate) fn describe(
    broker: &ApiBroker,
    request: &DescribeConfigsRequestData,
) -> Result<Response, ErrorCode> {
    let has_kind = |one: &DescribeConfigsResource| RESOURCE_TYPES.contains(&one.resource_type);
    if !request.resources.iter().all(has_kind)
        || count_duplicates(&request.resources) > MAX_DUPLICATES
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let options = DescribeConfigsOptions {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let results = request.resources.iter().map(|one| {
        let name = one.resource_name.as_str();
        match one.resource_type {
            BROKER_LOGGER => {
                return result_from_entries(one, loggers::describe(broker, name), options);
            }
            CLIENT_METRICS => {
                let found = client_metrics::describe(broker, name, options.documentation);
                return result_from_entries(one, found, options);
            }
            _ => {}
        }
        let found = match one.resource_type {
            TOPIC => topic_configs(broker, name),
            BROKER => broker_configs(broker, name),
            GROUP => group_configs(broker, name),
            other => Err(unsupported(other)),
        };
        let mut result = resource_result(one, found, options);
        if one.resource_type == BROKER && result.error_code == 0 {
            result.configs.extend(listener_configs(broker, one, options));
        }
        result
    });
    // Any name describes a group's defaults, so even distinct resources have no other limit.
    let mut bytes_left = broker.config.verdict_inflight_bytes.max(1 << 20);
    let within_limit = |result: DescribeConfigsResult| {
        let synonyms: usize = result.configs.iter().map(|it| it.synonyms.len()).sum();
        let entries = (result.configs.len() + synonyms / 2) as u64;
        let bytes = entries
            * match (result.resource_type, options.documentation) {
                (TOPIC, false) => BYTES_PER_TOPIC_ENTRY,
                (TOPIC, true) => BYTES_PER_DOCUMENTED_TOPIC_ENTRY,
                _ => BYTES_PER_ENTRY,
            };
        bytes_left = bytes_left.checked_sub(bytes).ok_or(ErrorCode::PolicyViolation)?;
        Ok(result)
    };
    let results = results.map(within_limit).collect::<Result<_, ErrorCode>>()?;
    let data = DescribeConfigsResponseData { results, ..Default::default() };
    Ok(Response::DescribeConfigs(data))
}

/// Counts the duplicate resources. Broker ids are compared as numbers.
fn count_duplicates(resources: &[DescribeConfigsResource]) -> usize {
    let key = |one: &DescribeConfigsResource| {
        let name = String::from(one.resource_name.as_str());
        match name.parse::<i32>() {
            Ok(id) if one.resource_type == BROKER => (BROKER, id.to_string()),
            _ => (one.resource_type, name),
        }
    };
    let distinct: ChunkSet<_> = resources.iter().map(key).collect();
    resources.len() - distinct.len()
}

fn resource_result(
    requested: &DescribeConfigsResource,
    found: Result<Vec<DescribedConfig>, ConfigResourceError>,
    options: DescribeConfigsOptions,
) -> DescribeConfigsResult {
    let (configs, code, message) = match found {
        Ok(configs) => (configs, ErrorCode::None, Some(KafkaString::default())),
        Err(error) => (Vec::new(), error.code, Some(KafkaString::from(error.message))),
    };
    let selected = configs.into_iter().filter(|one| is_requested(requested, one.name));
    let mut configs: Vec<_> = selected.map(|one| entry(one, options)).collect();
    configs.shrink_to_fit();
    DescribeConfigsResult {
        error_code: code.code(),
        error_message: message,
        resource_type: requested.resource_type,
        resource_name: requested.resource_name.clone(),
        configs,
        ..Default::default()
    }
}

/// Returns whether the request selects the config `name`. A null or empty key list selects all
/// configs.
fn is_requested(requested: &DescribeConfigsResource, name: &str) -> bool {
    let names = requested.configuration_keys.as_ref().filter(|names| !names.is_empty());
    names.is_none_or(|names| names.iter().any(|one| one.as_str() == name))
}

/// Builds the result for a resource whose configs are not in the config tables: broker loggers and
/// client metrics.
fn result_from_entries(
    requested: &DescribeConfigsResource,
    found: Result<Vec<DescribeConfigsResourceResult>, ConfigResourceError>,
    options: DescribeConfigsOptions,
) -> DescribeConfigsResult {
    let (mut configs, error) = match found {
        Ok(configs) => (configs, Ok(Vec::new())),
        Err(error) => (Vec::new(), Err(error)),
    };
    configs.retain(|one| is_requested(requested, one.name.as_str()));
    if !options.synonyms {
        configs.iter_mut().for_each(|one| one.synonyms.clear());
    }
    DescribeConfigsResult { configs, ..resource_result(requested, error, options) }
}

/// Returns the broker's per-listener configs.
fn listener_configs(
    broker: &ApiBroker,
    requested: &DescribeConfigsResource,
    options: DescribeConfigsOptions,
) -> impl Iterator<Item = DescribeConfigsResourceResult> {
    let is_cluster_default = requested.resource_name.is_empty();
    let all = broker.meta.describe_unlisted(is_cluster_default);
    all.filter(|one| is_requested(requested, one.name)).map(move |one| {
        let is_sensitive = one.type_id == ConfigDefType::Password as i8;
        let value = |value: &str| (!is_sensitive).then(|| KafkaString::from(String::from(value)));
        let synonyms = match (options.synonyms, is_cluster_default) {
            (false, _) => Vec::new(),
            (true, true) => alloc::vec![(one.name, one.value, one.source)],
            (true, false) => broker.meta.unlisted_synonyms(one.name),
        };
        let synonyms = synonyms.into_iter().map(|(name, text, source)| DescribeConfigsSynonym {
            name: KafkaString::from(String::from(name)),
            value: value(text),
            source: source as i8,
            ..Default::default()
        });
        DescribeConfigsResourceResult {
            name: KafkaString::from(String::from(one.name)),
            value: value(one.value),
            read_only: true,
            config_source: one.source as i8,
            is_sensitive,
            synonyms: synonyms.collect(),
            config_type: one.type_id,
            ..Default::default()
        }
    })
}

fn topic_configs(
    broker: &ApiBroker,
    name: &str,
) -> Result<Vec<DescribedConfig>, ConfigResourceError> {
    check_topic_name(name)?;
    let topic = broker.meta.topic(name).ok_or_else(|| ConfigResourceError {
        code: ErrorCode::UnknownTopicOrPartition,
        message: String::new(),
    })?;
    Ok(broker.meta.describe_topic(topic).collect())
}

fn broker_configs(
    broker: &ApiBroker,
    name: &str,
) -> Result<Vec<DescribedConfig>, ConfigResourceError> {
    check_broker(broker, name)?;
    Ok(if name.is_empty() {
        broker.meta.describe_cluster_defaults().collect()
    } else {
        broker.meta.describe_broker(&broker.config.actual_describe_only_values()).collect()
    })
}

fn group_configs(
    broker: &ApiBroker,
    name: &str,
) -> Result<Vec<DescribedConfig>, ConfigResourceError> {
    if name.is_empty() {
        return Err(ConfigResourceError::invalid_request("Group name must not be empty"));
    }
    Ok(broker.meta.describe_group(name).collect())
}

fn entry(
    config: DescribedConfig,
    options: DescribeConfigsOptions,
) -> DescribeConfigsResourceResult {
    let synonyms = if options.synonyms { config.synonyms } else { Vec::new() };
    let is_sensitive = config.type_id == ConfigDefType::Password as i8;
    let result = |value: String| (!is_sensitive).then(|| KafkaString::from(value));
    let synonyms = synonyms.into_iter().map(|synonym| DescribeConfigsSynonym {
        name: KafkaString::from_static(synonym.name),
        value: result(synonym.value),
        source: synonym.source as i8,
        ..Default::default()
    });
    let mut synonyms: Vec<_> = synonyms.collect();
    synonyms.shrink_to_fit();
    DescribeConfigsResourceResult {
        name: KafkaString::from_static(config.name),
        value: config.value.and_then(result),
        read_only: config.read_only,
        config_source: config.source as i8,
        is_sensitive,
        synonyms,
        config_type: config.type_id,
        documentation: options.documentation.then(|| KafkaString::from_static(config.doc.trim())),
        ..Default::default()
    }
}
