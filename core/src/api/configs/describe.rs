//! DescribeConfigs: config values with their sources, types, synonyms and documentation.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::DescribeConfigsRequestData;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponseData, DescribeConfigsResult,
    DescribeConfigsSynonym,
};

use super::{
    BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, KINDS, Refused, TOPIC, check_broker,
    client_metrics, loggers, unsupported,
};
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::api::refuse::refuse;
use crate::config::OtherKind;
use crate::error::ErrorCode;
use crate::meta::{Described, check_topic_name};
use crate::wire::{Request, Response};

/// The optional fields that a request includes in addition to the values.
#[derive(Clone, Copy)]
struct Detail {
    synonyms: bool,
    documentation: bool,
}

/// The maximum number of duplicate resources in a request. Each duplicate is described again, so a
/// few request bytes produce kilobytes of response.
const REPEATS_MAX: usize = 100;

pub(crate) fn describe(
    broker: &mut Broker,
    context: &Context,
    request: DescribeConfigsRequestData,
) {
    let has_kind = |one: &DescribeConfigsResource| KINDS.contains(&one.resource_type);
    if !request.resources.iter().all(has_kind) || repeats(&request.resources) > REPEATS_MAX {
        let request = Request::DescribeConfigs(request);
        return refuse(broker, context, &request, ErrorCode::InvalidRequest);
    }
    let detail =
        Detail { synonyms: request.include_synonyms, documentation: request.include_documentation };
    let results = request.resources.iter().map(|one| {
        let name = one.resource_name.as_str();
        match one.resource_type {
            BROKER_LOGGER => return in_words(one, loggers::describe(broker, name), detail),
            CLIENT_METRICS => {
                let found = client_metrics::describe(broker, name, detail.documentation);
                return in_words(one, found, detail);
            }
            _ => {}
        }
        let found = match one.resource_type {
            TOPIC => of_topic(broker, name),
            BROKER => of_broker(broker, name),
            GROUP => of_group(broker, name),
            other => Err(unsupported(other)),
        };
        let mut told = resource(one, found, detail);
        if one.resource_type == BROKER && told.error_code == 0 {
            told.configs.extend(unlisted(broker, one, detail));
        }
        told
    });
    let results = results.collect();
    let data = DescribeConfigsResponseData { results, ..Default::default() };
    broker.respond(context.id, Response::DescribeConfigs(data));
}

/// Counts the duplicate resources. Broker ids are compared as numbers.
fn repeats(resources: &[DescribeConfigsResource]) -> usize {
    let key = |one: &DescribeConfigsResource| {
        let name = String::from(one.resource_name.as_str());
        let number = name.parse::<i32>().ok().filter(|_| one.resource_type == BROKER);
        (one.resource_type, number.map_or(name, |number| number.to_string()))
    };
    let different: BTreeSet<_> = resources.iter().map(key).collect();
    resources.len() - different.len()
}

fn resource(
    asked: &DescribeConfigsResource,
    found: Result<Vec<Described>, Refused>,
    detail: Detail,
) -> DescribeConfigsResult {
    let (configs, code, message) = match found {
        Ok(configs) => (configs, ErrorCode::None, Some(KafkaString::default())),
        Err(refused) => (Vec::new(), refused.code, Some(KafkaString::from(refused.message))),
    };
    DescribeConfigsResult {
        error_code: code.code(),
        error_message: message,
        resource_type: asked.resource_type,
        resource_name: asked.resource_name.clone(),
        configs: configs
            .into_iter()
            .filter(|one| is_asked_for(asked, one.name))
            .map(|one| entry(one, detail))
            .collect(),
        ..Default::default()
    }
}

/// Returns whether the request selects the config `name`. A null or empty key list selects all
/// configs.
fn is_asked_for(asked: &DescribeConfigsResource, name: &str) -> bool {
    let names = asked.configuration_keys.as_ref().filter(|names| !names.is_empty());
    names.is_none_or(|names| names.iter().any(|one| one.as_str() == name))
}

/// Builds the result for a resource whose configs are not in the config tables: broker loggers and
/// client metrics.
fn in_words(
    asked: &DescribeConfigsResource,
    found: Result<Vec<DescribeConfigsResourceResult>, Refused>,
    detail: Detail,
) -> DescribeConfigsResult {
    let (mut configs, refused) = match found {
        Ok(configs) => (configs, Ok(Vec::new())),
        Err(refused) => (Vec::new(), Err(refused)),
    };
    configs.retain(|one| is_asked_for(asked, one.name.as_str()));
    if !detail.synonyms {
        configs.iter_mut().for_each(|one| one.synonyms.clear());
    }
    DescribeConfigsResult { configs, ..resource(asked, refused, detail) }
}

/// Returns the broker's per-listener configs.
fn unlisted(
    broker: &Broker,
    asked: &DescribeConfigsResource,
    detail: Detail,
) -> impl Iterator<Item = DescribeConfigsResourceResult> {
    let all = broker.meta.describe_unlisted(asked.resource_name.is_empty());
    all.filter(|one| is_asked_for(asked, one.name)).map(move |one| {
        let is_sensitive = one.type_id == OtherKind::Password as i8;
        let value = (!is_sensitive).then(|| KafkaString::from(String::from(one.value)));
        let own = DescribeConfigsSynonym {
            name: KafkaString::from(String::from(one.name)),
            value: value.clone(),
            source: one.source as i8,
            ..Default::default()
        };
        DescribeConfigsResourceResult {
            name: own.name.clone(),
            value,
            read_only: true,
            config_source: one.source as i8,
            is_sensitive,
            synonyms: if detail.synonyms { alloc::vec![own] } else { Vec::new() },
            config_type: one.type_id,
            ..Default::default()
        }
    })
}

fn of_topic(broker: &Broker, name: &str) -> Result<Vec<Described>, Refused> {
    check_topic_name(name)?;
    let topic = broker.meta.topic(name).ok_or_else(|| Refused {
        code: ErrorCode::UnknownTopicOrPartition,
        message: String::new(),
    })?;
    Ok(broker.meta.describe_topic(topic).collect())
}

fn of_broker(broker: &Broker, name: &str) -> Result<Vec<Described>, Refused> {
    check_broker(broker, name)?;
    Ok(if name.is_empty() {
        broker.meta.describe_cluster_defaults().collect()
    } else {
        broker.meta.describe_broker(&broker.config.true_others()).collect()
    })
}

fn of_group(broker: &Broker, name: &str) -> Result<Vec<Described>, Refused> {
    if name.is_empty() {
        return Err(Refused::request("Group name must not be empty"));
    }
    Ok(broker.meta.describe_group(name).collect())
}

fn entry(config: Described, detail: Detail) -> DescribeConfigsResourceResult {
    let synonyms = if detail.synonyms { config.synonyms } else { Vec::new() };
    let is_sensitive = config.type_id == OtherKind::Password as i8;
    let told = |value: String| (!is_sensitive).then(|| KafkaString::from(value));
    DescribeConfigsResourceResult {
        name: KafkaString::from_static(config.name),
        value: config.value.and_then(told),
        read_only: config.read_only,
        config_source: config.source as i8,
        is_sensitive,
        synonyms: synonyms
            .into_iter()
            .map(|synonym| DescribeConfigsSynonym {
                name: KafkaString::from_static(synonym.name),
                value: told(synonym.value),
                source: synonym.source as i8,
                ..Default::default()
            })
            .collect(),
        config_type: config.type_id,
        documentation: detail.documentation.then(|| KafkaString::from_static(config.doc.trim())),
        ..Default::default()
    }
}
