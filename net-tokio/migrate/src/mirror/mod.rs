//! `verdict mirror`: copies a running cluster into a data directory, preserving offsets, timestamps
//! and producer ids. It runs until it is asked to stop and has caught up.
//!
//! The mirror copies the same data as a follower replica: every batch as stored in the log,
//! including transaction markers and the internal topics. Groups and transactions are therefore
//! preserved.

mod copy;
mod cutover;
mod error;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use kacrab_protocol::generated::ErrorCode;
use verdict_client::consumer::{ClusterMetadata, ClusterReader};
use verdict_client::{ClientError, ClientSecurity};
use verdict_core::types::{
    CONSUMER_OFFSETS_TOPIC, Offset, PartitionId, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC,
    TopicId, TopicPartition,
};

pub(crate) use self::copy::PartitionCopy;
use self::cutover::{CutoverState, check_permissions};
pub use self::error::MirrorFailure;
use crate::import::{ImportFailure, MigrationReport, TargetDir};

/// The client id sent to the source cluster.
const CLIENT_ID: &str = "verdict-mirror";

/// The maximum number of partitions per Fetch request.
const PARTITIONS_PER_FETCH: usize = 256;
/// The maximum wait time of a Fetch request when no partition has new records.
const FETCH_WAIT_MS: i32 = 500;
/// The number of fetch passes between metadata refreshes. An idle pass takes half a second.
const PASSES_PER_METADATA_REFRESH: u32 = 10;
/// The backoff after a failed request, or when there are no partitions to fetch.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum number of consecutive retries once the mirror has been asked to stop.
const MAX_CUTOVER_RETRIES: u32 = 30;

/// The parameters for mirroring a running cluster.
#[derive(Clone, Debug)]
pub struct ClusterMirror {
    /// The `host:port` of a broker in the source cluster.
    pub from: String,
    /// The data directory to create.
    pub target: PathBuf,
    /// The TLS and SASL configuration for connecting to the source.
    pub entry: ClientSecurity,
}

/// A data directory on which only its creator may start a broker.
#[doc(hidden)]
#[derive(Debug)]
pub struct UnverifiedCopy {
    root: PathBuf,
    cluster_id: String,
    report: MigrationReport,
}

impl UnverifiedCopy {
    /// Allows brokers to start on the directory.
    pub fn commit(self) -> Result<MigrationReport, ImportFailure> {
        TargetDir::mirror(&self.root, &self.cluster_id)?.commit()?;
        Ok(self.report)
    }

    /// Removes partitions, so that the next run copies them from their start.
    pub fn discard(self, partitions: &[TopicPartition]) -> Result<(), ImportFailure> {
        let target = TargetDir::mirror(&self.root, &self.cluster_id)?;
        partitions.iter().try_for_each(|partition| target.remove_partition(partition))
    }
}

type PartitionCopies = BTreeMap<(TopicPartition, PartitionId), PartitionCopy>;

/// Returns the copy of a partition. There is at most one per topic name and partition index.
fn find_copy<'a>(
    copies: &'a mut PartitionCopies,
    topic: &TopicPartition,
) -> Option<&'a mut PartitionCopy> {
    let first = PartitionId { topic_id: TopicId(0), partition: 0 };
    let (key, copy) = copies.range_mut((topic.clone(), first)..).next()?;
    (key.0 == *topic).then_some(copy)
}

/// Returns a number that changes with each copied batch.
fn copied_offsets(copies: &PartitionCopies) -> i128 {
    copies.values().map(|copy| i128::from(copy.next_offset())).sum()
}

/// Fails if a partition has records left, after a pass that has copied none.
fn check_no_lag(copies: &PartitionCopies) -> Result<(), ClientError> {
    let Some(((topic, _), _)) = copies.iter().find(|it| it.1.lag() > 0) else { return Ok(()) };
    let reason = format!("a Fetch of {topic} returned no records before the end of the log");
    Err(ClientError::Protocol(reason))
}

impl ClusterMirror {
    /// Copies until `should_stop` returns true and the mirror has caught up. `on_progress` receives
    /// the number of partitions and the total lag.
    ///
    /// # Errors
    /// Fails if the target cannot be written, or if the source is unavailable at the start or at
    /// cutover. Running it again resumes the copy.
    ///
    /// Unlike the command, this copies only logs and configs, and does not compare the result with the source. It fails if the
    /// internal topics are forbidden.
    pub async fn run(
        &self,
        should_stop: impl Fn() -> bool,
        on_progress: impl FnMut(usize, Offset),
    ) -> Result<MigrationReport, MirrorFailure> {
        if let Some((topic, _)) = self
            .probe_internal_topics()
            .await?
            .into_iter()
            .find(|it| it.1 == ErrorCode::TopicAuthorizationFailed)
        {
            return Err(MirrorFailure::Forbidden {
                from: self.from.clone(),
                topic: topic.to_owned(),
            });
        }
        Ok(self.copy(&[], should_stop, on_progress).await?.commit()?)
    }

    /// Returns the internal topics that the source lacks, hides or forbids.
    #[doc(hidden)]
    pub async fn unreadable_internal_topics(&self) -> Result<Vec<&'static str>, MirrorFailure> {
        Ok(self.probe_internal_topics().await?.into_keys().collect())
    }

    async fn probe_internal_topics(
        &self,
    ) -> Result<BTreeMap<&'static str, ErrorCode>, MirrorFailure> {
        let probe = async {
            let mut source = ClusterReader::connect(&self.from, &self.entry, CLIENT_ID).await?;
            let overview = source.metadata().await?;
            let mut errors = BTreeMap::new();
            for name in [CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC] {
                let first = TopicPartition::new(name, 0);
                if !overview.partitions.contains_key(&first) {
                    errors.insert(name, ErrorCode::UnknownTopicOrPartition);
                }
                // Any broker checks the permission before it looks for the partition or the offset.
                let fetched = source.fetch(-1, &[(first, Offset::MAX)], 0).await?;
                if fetched
                    .iter()
                    .any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code())
                {
                    errors.insert(name, ErrorCode::TopicAuthorizationFailed);
                }
            }
            Ok(errors)
        };
        probe.await.map_err(|error| MirrorFailure::Source { from: self.from.clone(), error })
    }

    /// Like [`Self::run`], but omits the `excluded` and the forbidden internal topics, and leaves the directory marked as unfinished.
    #[doc(hidden)]
    pub async fn copy(
        &self,
        excluded: &[String],
        should_stop: impl Fn() -> bool,
        mut on_progress: impl FnMut(usize, Offset),
    ) -> Result<UnverifiedCopy, MirrorFailure> {
        let errors = self.probe_internal_topics().await?;
        let readable = |mut all: ClusterMetadata| {
            all.partitions.retain(|it, _| {
                errors.get(it.topic.as_str()) != Some(&ErrorCode::TopicAuthorizationFailed)
                    && !excluded.iter().any(|name| name == it.topic.as_str())
            });
            all
        };
        let from = |error| MirrorFailure::Source { from: self.from.clone(), error };
        let mut source =
            ClusterReader::connect(&self.from, &self.entry, CLIENT_ID).await.map_err(from)?;
        let mut overview = readable(source.metadata().await.map_err(from)?);
        check_permissions(&mut source, &overview).await.map_err(from)?;
        let target = TargetDir::mirror(&self.target, &overview.cluster_id)?;
        target.reopen(overview.partitions.keys())?;
        let mut copies = PartitionCopies::new();
        let mut pass = 0_u32;
        let mut failures = 0_u32;
        loop {
            let is_stopping = should_stop();
            let done = async {
                if is_stopping || pass.is_multiple_of(PASSES_PER_METADATA_REFRESH) {
                    let current = source.metadata().await.map_err(from)?;
                    self.check_same_cluster(&current, &overview)?;
                    overview = readable(current);
                    let leaderless = overview.without_leader().filter(|_| is_stopping);
                    if let Some(topic) = leaderless.cloned() {
                        return Err(MirrorFailure::Leaderless { from: self.from.clone(), topic });
                    }
                    self.update_copies(&target, &mut source, &overview, &mut copies).await?;
                }
                let before = copied_offsets(&copies);
                self.fetch_pass(&mut source, &overview, &mut copies, pass as usize).await?;
                if is_stopping && copied_offsets(&copies) == before {
                    check_no_lag(&copies).map_err(from)?;
                }
                let is_caught_up = copies.values().all(PartitionCopy::is_caught_up);
                Ok(match is_stopping && is_caught_up {
                    true => Some(
                        CutoverState::fetch(&mut source, &overview, &copies).await.map_err(from)?,
                    ),
                    false => None,
                })
            };
            let cutover = match done.await {
                Ok(cutover) => cutover,
                Err(failure)
                    if failure.is_retriable()
                        && (!is_stopping || failures < MAX_CUTOVER_RETRIES) =>
                {
                    failures += 1;
                    pass = 0;
                    tracing::warn!(error = %failure, "failed to read from the source cluster; retrying");
                    tokio::time::sleep(RETRY_BACKOFF).await;
                    continue;
                }
                Err(failure) => return Err(failure),
            };
            (failures, pass) = (0, pass.wrapping_add(1));
            on_progress(copies.len(), copies.values().map(PartitionCopy::lag).sum());
            if let Some(cutover) = cutover {
                let cluster_id = overview.cluster_id;
                let report = cutover.write(&target, &source.features, &cluster_id, copies)?;
                return Ok(UnverifiedCopy { root: self.target.clone(), cluster_id, report });
            }
        }
    }

    fn check_same_cluster(
        &self,
        current: &ClusterMetadata,
        known: &ClusterMetadata,
    ) -> Result<(), MirrorFailure> {
        if current.cluster_id == known.cluster_id {
            return Ok(());
        }
        let current = current.cluster_id.clone();
        let known = known.cluster_id.clone();
        Err(MirrorFailure::OtherCluster { from: self.from.clone(), told: current, known })
    }

    /// Opens a copy for each new partition and drops the copies of deleted topics.
    async fn update_copies(
        &self,
        target: &TargetDir,
        source: &mut ClusterReader,
        overview: &ClusterMetadata,
        copies: &mut PartitionCopies,
    ) -> Result<(), MirrorFailure> {
        let id =
            |topic: &TopicPartition, topic_id| PartitionId { topic_id, partition: topic.partition };
        copies.retain(|(topic, known), _| {
            overview.partitions.get(topic).is_some_and(|led| id(topic, led.topic_id) == *known)
        });
        for (topic, led) in &overview.partitions {
            let key = (topic.clone(), id(topic, led.topic_id));
            if led.leader < 0 || copies.contains_key(&key) {
                continue;
            }
            let begin = source.log_start(led.leader, topic).await;
            let begin =
                begin.map_err(|error| MirrorFailure::Source { from: self.from.clone(), error })?;
            let copy = PartitionCopy::open(target.root(), key.1, topic, begin)?;
            copies.insert(key, copy);
        }
        Ok(())
    }

    /// Fetches new batches once from every leader.
    async fn fetch_pass(
        &self,
        source: &mut ClusterReader,
        overview: &ClusterMetadata,
        copies: &mut PartitionCopies,
        pass_index: usize,
    ) -> Result<(), MirrorFailure> {
        let from = |error| MirrorFailure::Source { from: self.from.clone(), error };
        let mut wanted: BTreeMap<i32, Vec<(TopicPartition, Offset)>> = BTreeMap::new();
        for ((topic, _), copy) in &*copies {
            let leader = overview.partitions.get(topic).map_or(-1, |led| led.leader);
            wanted.entry(leader).or_default().push((topic.clone(), copy.next_offset()));
        }
        wanted.remove(&-1);
        let mut fetches: usize =
            wanted.values().map(|wanted| wanted.len().div_ceil(PARTITIONS_PER_FETCH)).sum();
        if fetches == 0 {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        let mut is_idle = true;
        for (leader, mut wanted) in wanted {
            // A response has a size limit, so rotate the partitions to let each of them be first.
            let count = wanted.len();
            wanted.rotate_left(pass_index % count);
            for chunk in wanted.chunks(PARTITIONS_PER_FETCH) {
                fetches -= 1;
                let wait_ms = if is_idle && fetches == 0 { FETCH_WAIT_MS } else { 0 };
                for found in source.fetch(leader, chunk, wait_ms).await.map_err(from)? {
                    is_idle &= found.batches.is_empty();
                    let Some(copy) = find_copy(copies, &found.topic) else { continue };
                    let id = PartitionId {
                        topic_id: overview.partitions[&found.topic].topic_id,
                        partition: found.topic.partition,
                    };
                    match ErrorCode::from(found.error_code) {
                        ErrorCode::None if copy.is_overtaken(&found.batches) => {
                            tracing::warn!(partition = %found.topic, "the source has compacted records before they were copied; copying the partition again");
                            copy.restart(
                                id,
                                &found.topic,
                                source.log_start(leader, &found.topic).await.map_err(from)?,
                            )?;
                        }
                        ErrorCode::None => {
                            copy.high_watermark = Some(found.high_watermark);
                            copy.append(found.batches)?;
                        }
                        // Retention or DeleteRecords may have removed records before they were
                        // copied.
                        ErrorCode::OffsetOutOfRange => {
                            let start = source.log_start(leader, &found.topic).await;
                            let start = start.map_err(from)?;
                            if start <= copy.next_offset() {
                                let folder = copy.dir().to_owned();
                                return Err(self
                                    .truncation_error(source, overview, found.topic, folder)
                                    .await);
                            }
                            // The marker of a transaction that is open in the copy may be among them.
                            copy.restart(id, &found.topic, start)?;
                        }
                        ErrorCode::TopicAuthorizationFailed => {
                            let topic = found.topic.topic.as_str().to_owned();
                            return Err(MirrorFailure::Forbidden {
                                from: self.from.clone(),
                                topic,
                            });
                        }
                        code => return Err(from(ClientError::Refused(code))),
                    }
                }
            }
        }
        Ok(())
    }

    /// Determines why a source partition ends before its copy. Either the topic was recreated since
    /// the last metadata refresh, which is retriable, or the source lost records.
    async fn truncation_error(
        &self,
        source: &mut ClusterReader,
        known: &ClusterMetadata,
        topic: TopicPartition,
        folder: PathBuf,
    ) -> MirrorFailure {
        let from = self.from.clone();
        let id =
            |overview: &ClusterMetadata| overview.partitions.get(&topic).map(|led| led.topic_id);
        match source.metadata().await {
            Ok(current) if id(&current) == id(known) => {
                MirrorFailure::Shorter { from, topic, folder }
            }
            Ok(_) => {
                let error = ClientError::Refused(ErrorCode::UnknownTopicOrPartition);
                MirrorFailure::Source { from, error }
            }
            Err(error) => MirrorFailure::Source { from, error },
        }
    }
}
