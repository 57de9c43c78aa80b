//! Reads and changes the configs of a topic, a broker or the cluster.

use std::fmt;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResourceResult;
use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kacrab_protocol::generated::{DescribeConfigsRequestData, IncrementalAlterConfigsRequestData};

use super::cluster::{Cluster, Target, call, check};
use super::{failure, text};
use crate::cli::CliError;

/// An object that has configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfigResource<'a> {
    Topic(&'a str),
    Broker(i32),
    /// The dynamic defaults of all brokers.
    Cluster,
    /// The log levels of a broker.
    Loggers(i32),
}

impl fmt::Display for ConfigResource<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(out, "topic {name}"),
            Self::Broker(id) => write!(out, "broker {id}"),
            Self::Cluster => write!(out, "the cluster"),
            Self::Loggers(id) => write!(out, "the loggers of broker {id}"),
        }
    }
}

impl ConfigResource<'_> {
    pub(super) const fn broker(self) -> Option<i32> {
        match self {
            Self::Broker(id) | Self::Loggers(id) => Some(id),
            Self::Topic(_) | Self::Cluster => None,
        }
    }

    /// Returns Kafka's `ConfigResource.Type` and the resource name.
    fn type_and_name(self) -> (i8, KafkaString) {
        match self {
            Self::Topic(name) => (2, text(name)),
            Self::Broker(id) => (4, text(&id.to_string())),
            Self::Cluster => (4, text("")),
            Self::Loggers(id) => (8, text(&id.to_string())),
        }
    }

    /// A broker rejects a request for the configs of another broker.
    fn target(self, cluster: &Cluster) -> Result<Target, CliError> {
        match self.broker() {
            None => Ok(Target::Controller),
            Some(id) if cluster.brokers().contains(&id) => Ok(Target::Broker(id)),
            Some(id) => Err(failure(format_args!("broker {id} is not running"))),
        }
    }

    /// Returns all configs, with their synonyms.
    pub(super) async fn describe(
        self,
        cluster: &mut Cluster,
    ) -> Result<Vec<DescribeConfigsResourceResult>, CliError> {
        let (resource_type, name) = self.type_and_name();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name)
            .with_configuration_keys(None);
        let request = DescribeConfigsRequestData::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true);
        let target = self.target(cluster)?;
        let mut configs = Vec::new();
        for result in call!(cluster, target, DescribeConfigs 4, request).results {
            check(format_args!("configs of {self}"), result.error_code, None)?;
            configs.extend(result.configs);
        }
        Ok(configs)
    }

    /// Sets each config that has a value and deletes the others. All changes succeed, or none does.
    pub(super) async fn alter(
        self,
        cluster: &mut Cluster,
        changes: &[(&str, Option<&str>)],
    ) -> Result<(), CliError> {
        // The operation is 0 for SET and 1 for DELETE.
        let config = |&(name, value): &(&str, Option<&str>)| {
            AlterableConfig::default()
                .with_name(text(name))
                .with_config_operation(value.is_none().into())
                .with_value(value.map(text))
        };
        let (resource_type, name) = self.type_and_name();
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name)
            .with_configs(changes.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
        let target = self.target(cluster)?;
        let results = call!(cluster, target, IncrementalAlterConfigs 1, request).responses;
        results.iter().try_for_each(|it| check(self, it.error_code, it.error_message.as_ref()))
    }
}
