//! Reads everything that a migration must preserve, except the records, through the admin APIs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::ValueEnum;
use kacrab_protocol::generated::create_acls_request::AclCreation;
use kacrab_protocol::generated::describe_client_quotas_response::EntryData;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResult;
use kacrab_protocol::generated::{self as kafka, ApiKey, ErrorCode};
use verdict_client::consumer::IsolationLevel::{Committed, Uncommitted};
use verdict_core::metadata::{UNIMPLEMENTED_TOPIC_CONFIGS, topic_config};
use verdict_core::types::{Offset, TopicPartition};

use super::scope::{Difference, Exclusions, Owner};
use super::visibility::find_hidden;
use crate::cli::CliError;
use crate::cli::admin::cluster::{Cluster, Target, call, check};
use crate::cli::admin::group::share;
use crate::cli::admin::offsets::{Commits, EARLIEST, LATEST, Offsets};
use crate::cli::admin::{acl, text, txn};

/// The resource types of DescribeConfigs, and the source of a group's own configs.
const TOPIC_CONFIGS: i8 = 2;
const GROUP_CONFIGS: i8 = 32;
const SET_ON_GROUP: i8 = 8;
/// The code in an ACL filter that matches everything.
const ANY: i8 = 1;

/// A kind of state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(in crate::cli::admin) enum Kind {
    Topics,
    Configs,
    Records,
    LogStart,
    LogEnd,
    Offsets,
    ShareLag,
    Transactions,
    TransactionalIds,
    GroupConfigs,
    Acls,
    Quotas,
    Users,
    Hidden,
    Writes,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}

pub(super) struct LogOffsets {
    pub(super) start: Offset,
    pub(super) stable: Offset,
    pub(super) end: Offset,
}

/// A piece of state.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Object {
    pub(super) kind: Kind,
    /// Its name in a report.
    pub(super) name: String,
    pub(super) owner: Owner,
}

#[derive(Default)]
pub(in crate::cli::admin) struct ClusterState {
    excluded: Exclusions,
    /// The value of each object, in the words of a report.
    values: BTreeMap<Object, String>,
    pub(super) compacted: BTreeSet<String>,
    pub(super) logs: BTreeMap<TopicPartition, LogOffsets>,
    pub(in crate::cli::admin) groups: BTreeMap<String, Commits>,
    pub(in crate::cli::admin) share_groups: BTreeMap<String, Offsets>,
    pub(in crate::cli::admin) acls: Vec<AclCreation>,
    pub(in crate::cli::admin) quotas: Vec<EntryData>,
    /// What could not be read, with the reason.
    pub(in crate::cli::admin) unreadable: Vec<Difference>,
}

impl ClusterState {
    pub(in crate::cli::admin) fn new(excluded: &Exclusions) -> Self {
        Self { excluded: excluded.clone(), ..Self::default() }
    }

    pub(in crate::cli::admin) async fn read(
        cluster: &mut Cluster,
        excluded: &Exclusions,
    ) -> Result<Self, CliError> {
        let mut state = Self::new(excluded);
        state.read_topics(cluster).await?;
        state.read_logs(cluster).await?;
        state.read_rest(cluster).await;
        Ok(state)
    }

    /// Like [`Self::read`], but without the topics, so that no partition needs a leader.
    pub(in crate::cli::admin) async fn read_rest(&mut self, cluster: &mut Cluster) {
        for (kind, result) in [
            (Kind::Offsets, self.read_groups(cluster).await),
            (Kind::Transactions, self.read_transactions(cluster).await),
            (Kind::GroupConfigs, self.read_group_configs(cluster).await),
            (Kind::Acls, self.read_acls(cluster).await),
            (Kind::Quotas, self.read_quotas(cluster).await),
            (Kind::Users, self.read_users(cluster).await),
        ] {
            self.unreadable.extend(result.err().map(|error| Difference::new(kind, error.message)));
        }
        if let Err(error) = self.find_hidden(cluster).await {
            self.unreadable.push(Difference::new(Kind::Hidden, error.message));
        }
    }

    pub(in crate::cli::admin) fn objects(&self, kind: Kind) -> impl Iterator<Item = &str> {
        self.values.keys().filter(move |it| it.kind == kind).map(|it| it.name.as_str())
    }

    /// Calls `each` with every object that differs, and its two values.
    pub(super) fn for_each_difference(
        &self,
        other: &Self,
        mut each: impl FnMut(&Object, &str, &str),
    ) {
        let keys: BTreeSet<_> = self.values.keys().chain(other.values.keys()).collect();
        for key in keys {
            let [one, another] =
                [self, other].map(|state| state.values.get(key).map(String::as_str));
            // A missing topic is reported once, and an older broker lacks some configs and the lag.
            let is_implied =
                matches!(key.kind, Kind::Configs | Kind::LogStart | Kind::LogEnd | Kind::ShareLag)
                    && one.and(another).is_none();
            if one != another && !is_implied {
                each(key, one.unwrap_or("absent"), another.unwrap_or("absent"));
            }
        }
    }

    fn set(&mut self, kind: Kind, name: String, value: impl fmt::Display) {
        self.set_of(Owner::default(), kind, name, value);
    }

    fn set_of(&mut self, owner: Owner, kind: Kind, name: String, value: impl fmt::Display) {
        if !self.excluded.contains(&owner) {
            self.values.insert(Object { kind, name, owner }, value.to_string());
        }
    }

    async fn user_partitions(
        &self,
        cluster: &mut Cluster,
    ) -> Result<Vec<TopicPartition>, CliError> {
        let mut partitions = cluster.partitions(None).await?;
        partitions.retain(|it| {
            !it.topic.is_internal() && !self.excluded.contains(&Owner::topic(&it.topic))
        });
        Ok(partitions)
    }

    async fn read_topics(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        let mut names = Vec::new();
        for topic in
            self.user_partitions(cluster).await?.chunk_by(|one, other| one.topic == other.topic)
        {
            self.set_of(
                Owner::topic(&topic[0].topic),
                Kind::Topics,
                format!("topic {}", topic[0].topic),
                format_args!("{} partitions", topic.len()),
            );
            names.push(topic[0].topic.to_string());
        }
        for DescribeConfigsResult { resource_name: topic, configs, .. } in
            describe_configs(cluster, TOPIC_CONFIGS, &names).await?
        {
            // A broker reports this one only if the topic sets it.
            self.set_of(
                Owner::topic(&topic),
                Kind::Configs,
                format!("verdict.deletion.protection of {topic}"),
                "unset",
            );
            for config in configs {
                let name = config.name.as_str();
                let Some(value) = config.value else { continue };
                if name == "cleanup.policy" && value.as_str().contains("compact") {
                    self.compacted.insert(topic.to_string());
                }
                if topic_config(name).is_some() && !UNIMPLEMENTED_TOPIC_CONFIGS.contains(&name) {
                    self.set_of(
                        Owner::topic(&topic),
                        Kind::Configs,
                        format!("{name} of {topic}"),
                        value,
                    );
                }
            }
        }
        Ok(())
    }

    async fn read_logs(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        let partitions = self.user_partitions(cluster).await?;
        let starts = cluster.list_offsets(&partitions, EARLIEST, Uncommitted).await?;
        let stable = cluster.list_offsets(&partitions, LATEST, Committed).await?;
        for (partition, end) in cluster.list_offsets(&partitions, LATEST, Uncommitted).await? {
            let log = LogOffsets { start: starts[&partition], stable: stable[&partition], end };
            self.set_of(
                Owner::topic(&partition.topic),
                Kind::LogStart,
                format!("start of {partition}"),
                log.start,
            );
            self.set_of(
                Owner::topic(&partition.topic),
                Kind::LogEnd,
                format!("end of {partition}"),
                end,
            );
            self.set_of(
                Owner::topic(&partition.topic),
                Kind::LogEnd,
                format!("last stable offset of {partition}"),
                log.stable,
            );
            self.logs.insert(partition, log);
        }
        Ok(())
    }

    async fn read_groups(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        for broker in cluster.brokers() {
            let response = call!(cluster, Target::Broker(broker), ListGroups 5, kafka::ListGroupsRequestData::default());
            check("cannot list the groups", response.error_code, None)?;
            for group in response.groups {
                let is_share = group.group_type.as_str().eq_ignore_ascii_case("share");
                let owner = Owner::group(&group.group_id);
                if !self.excluded.contains(&owner)
                    && let Err(error) =
                        self.read_group(cluster, group.group_id.as_str(), is_share).await
                {
                    let text = error.message;
                    self.unreadable.push(Difference { kind: Kind::Offsets, owner, text });
                }
            }
        }
        Ok(())
    }

    async fn read_group(
        &mut self,
        cluster: &mut Cluster,
        id: &str,
        is_share: bool,
    ) -> Result<(), CliError> {
        let owner = |partition: &TopicPartition| Owner {
            topic: Some(partition.topic.to_string()),
            ..Owner::group(id)
        };
        if is_share {
            let (mut starts, lags) = share::offsets(cluster, id).await?;
            starts.retain(|partition, _| !self.excluded.contains(&owner(partition)));
            for (partition, start) in &starts {
                self.set_of(
                    owner(partition),
                    Kind::Offsets,
                    format!("share group {id} in {partition}"),
                    start,
                );
            }
            // The lag also shows the acknowledgements after the start offset.
            for (partition, lag) in lags {
                self.set_of(
                    owner(&partition),
                    Kind::ShareLag,
                    format!("lag of share group {id} in {partition}"),
                    lag,
                );
            }
            self.share_groups.insert(id.to_owned(), starts);
            return Ok(());
        }
        let mut commits = cluster.commits(id).await?;
        commits.retain(|partition, _| self.logs.contains_key(partition));
        for (partition, commit) in &commits {
            let value = format!("{} {}", commit.offset, commit.metadata);
            self.set_of(
                owner(partition),
                Kind::Offsets,
                format!("group {id} in {partition}"),
                value.trim_end(),
            );
        }
        self.groups.insert(id.to_owned(), commits);
        Ok(())
    }

    async fn read_transactions(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        for listed in txn::list(cluster, Vec::new()).await? {
            let id = &listed.transactional_id;
            self.set(Kind::TransactionalIds, format!("transactional id {id}"), "present");
            if txn::is_open(&listed.state) {
                let state = cluster.transaction(id).await?;
                let partitions: BTreeSet<_> =
                    txn::partitions_in(&state).map(|it| it.to_string()).collect();
                let value = format!(
                    "{} for producer {}, epoch {}, in {}",
                    state.transaction_state,
                    state.producer_id,
                    state.producer_epoch,
                    Vec::from_iter(partitions).join(" ")
                );
                self.set(Kind::Transactions, format!("transaction of {id}"), value);
            }
        }
        Ok(())
    }

    async fn read_group_configs(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        let mut groups: Vec<_> = self.groups.keys().cloned().collect();
        // Apache Kafka has group configs since 4.0, and lists them since 4.1.
        if cluster.max_version(ApiKey::ConsumerGroupHeartbeat) < Some(1) {
            return Ok(());
        }
        if cluster.max_version(ApiKey::ListConfigResources) >= Some(1) {
            let request = kafka::ListConfigResourcesRequestData::default()
                .with_resource_types(vec![GROUP_CONFIGS]);
            let response = call!(cluster, Target::Controller, ListConfigResources 1, request);
            check("cannot list the group configs", response.error_code, None)?;
            groups =
                response.config_resources.iter().map(|it| it.resource_name.to_string()).collect();
        }
        groups.retain(|id| !self.excluded.contains(&Owner::group(id)));
        for group in describe_configs(cluster, GROUP_CONFIGS, &groups).await? {
            for config in group.configs.into_iter().filter(|it| it.config_source == SET_ON_GROUP) {
                self.set_of(
                    Owner::group(&group.resource_name),
                    Kind::GroupConfigs,
                    format!("{} of group {}", config.name, group.resource_name),
                    config.value.unwrap_or_default(),
                );
            }
        }
        Ok(())
    }

    async fn read_acls(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        let request = kafka::DescribeAclsRequestData {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let response = call!(cluster, Target::Controller, DescribeAcls 3, request);
        if response.error_code != ErrorCode::SecurityDisabled.code() {
            check("cannot list the ACLs", response.error_code, None)?;
        }
        for entry in acl::entries(response) {
            self.set(Kind::Acls, format!("ACL {}", acl::describe(&entry)), "present");
            self.acls.push(entry);
        }
        Ok(())
    }

    async fn read_quotas(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        let response = call!(cluster, Target::Controller, DescribeClientQuotas 1, kafka::DescribeClientQuotasRequestData::default());
        check("cannot list the quotas", response.error_code, None)?;
        for entry in response.entries.unwrap_or_default() {
            let parts = entry.entity.iter().map(|it| {
                format!(
                    "{}={}",
                    it.entity_type,
                    it.entity_name.as_ref().map_or("<default>", |name| name.as_str())
                )
            });
            let entity = Vec::from_iter(parts.collect::<BTreeSet<_>>()).join(",");
            for quota in &entry.values {
                self.set(Kind::Quotas, format!("{} of {entity}", quota.key), quota.value);
            }
            self.quotas.push(entry);
        }
        Ok(())
    }

    async fn read_users(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        if !cluster.supports(ApiKey::DescribeUserScramCredentials) {
            return Ok(());
        }
        let request = kafka::DescribeUserScramCredentialsRequestData::default().with_users(None);
        let response = call!(cluster, Target::Controller, DescribeUserScramCredentials 0, request);
        check("cannot list the SCRAM users", response.error_code, None)?;
        for result in response.results {
            self.set(Kind::Users, format!("SCRAM user {}", result.user), "present");
        }
        Ok(())
    }

    async fn find_hidden(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        if self.unreadable.iter().any(|it| it.kind == Kind::Acls) {
            let text = "without the ACLs, nothing shows that the user sees every topic and group; it needs DESCRIBE on the cluster";
            self.unreadable.push(Difference::new(Kind::Hidden, text.to_owned()));
        }
        self.unreadable.extend(find_hidden(cluster, &self.acls, &self.excluded).await?);
        Ok(())
    }
}

async fn describe_configs(
    cluster: &mut Cluster,
    resource_type: i8,
    names: &[String],
) -> Result<Vec<DescribeConfigsResult>, CliError> {
    let mut results = Vec::new();
    for names in names.chunks(100) {
        let resource = |name: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(text(name))
                .with_configuration_keys(None)
        };
        let request = kafka::DescribeConfigsRequestData::default()
            .with_resources(names.iter().map(resource).collect());
        for result in call!(cluster, Target::Bootstrap, DescribeConfigs 4, request).results {
            check(format_args!("configs of {}", result.resource_name), result.error_code, None)?;
            results.push(result);
        }
    }
    Ok(results)
}
