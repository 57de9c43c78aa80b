//! Builds the record of the traffic from the fault injector's callbacks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use kacrab_protocol::generated::ShareFetchResponseData;
use tokio::sync::{mpsc, oneshot};
use verdict_core::batch::ValidatedRecords;
use verdict_core::error::ErrorCode;
use verdict_core::types::{Offset, TopicId, TopicPartition};
use verdict_core::wire::{Request, Response, code_of};
use verdict_server::hooks::{Disposition, HookFuture};

use super::{ClientConnection, ConnectionUsage, SentBatch, Traffic, Write, WriteContents, key_of};
use crate::fault_injection::{RequestInfo, RequestTreatment, TrafficObserver};
use crate::rehearse::group_offsets;
use crate::rehearse::process::ProcessNumber;

/// The acknowledgement types that finish a record.
const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
const LATEST_TIMESTAMP: i64 = -1;
/// The requests that a client may send to a bootstrap address.
const DISCOVERY_APIS: [&str; 4] =
    ["ApiVersions", "Metadata", "FindCoordinator", "GetTelemetrySubscriptions"];

/// A fault of service mode whose trigger has occurred.
pub(in crate::rehearse) struct FiredFault {
    pub(in crate::rehearse) number: u64,
    /// The sender of the request, unless it has disconnected.
    pub(in crate::rehearse) process: Option<ProcessNumber>,
    /// The request, if it is one to the broker.
    pub(in crate::rehearse) request: Option<RequestInfo>,
    /// Releases the message. Dropping it delivers the message.
    pub(in crate::rehearse) release: oneshot::Sender<Disposition>,
}

/// The observer of one run.
pub(in crate::rehearse) struct TrafficTap {
    traffic: Mutex<Traffic>,
    broker: OnceLock<SocketAddr>,
    /// Holds at most one message for each fault of the schedule.
    fired: mpsc::UnboundedSender<FiredFault>,
}

impl TrafficTap {
    pub(in crate::rehearse) fn new(fired: mpsc::UnboundedSender<FiredFault>) -> Self {
        Self { traffic: Mutex::default(), broker: OnceLock::new(), fired }
    }

    pub(in crate::rehearse) fn set_broker(&self, address: SocketAddr) {
        self.broker.get_or_init(|| address);
    }

    fn preset_offsets<'a>(&'a self, group: &'a str) -> Option<HookFuture<'a, ()>> {
        let topics = self.traffic().preset_topics.clone();
        if topics.is_empty() || self.traffic().preset_groups.contains(group) {
            return None;
        }
        let broker = *self.broker.get()?;
        Some(Box::pin(async move {
            // After an error, the group's next request tries again.
            let committed = group_offsets::commit_start(broker, group, &topics).await;
            if committed.is_ok() {
                self.traffic().preset_groups.insert(group.to_owned());
            }
        }))
    }

    pub(in crate::rehearse) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TrafficObserver for TrafficTap {
    fn on_connected(&self, connection: u64, listener: usize) {
        let mut traffic = self.traffic();
        if let Some(&process) = traffic.listeners.get(&listener) {
            traffic.connections.insert(
                connection,
                ClientConnection {
                    process,
                    has_fetched: false,
                    silent_since_us: None,
                    usage: ConnectionUsage::Handshake,
                },
            );
        }
    }

    fn on_disconnected(&self, connection: u64) {
        let mut traffic = self.traffic();
        let Some(closed) = traffic.connections.remove(&connection) else { return };
        if let ConnectionUsage::Discovery { since_us } = closed.usage {
            traffic.processes.entry(closed.process).or_default().closed_discovery_us =
                Some(since_us);
        }
    }

    fn prepare<'a>(&'a self, info: &'a RequestInfo) -> Option<HookFuture<'a, ()>> {
        if matches!(
            info.api,
            "JoinGroup" | "ConsumerGroupHeartbeat" | "StreamsGroupHeartbeat" | "OffsetFetch"
        ) {
            return self.preset_offsets(info.group.as_ref()?);
        }
        let group = info.group.as_ref()?;
        if info.api != "ShareGroupHeartbeat" || self.traffic().share_groups.contains(group) {
            return None;
        }
        let broker = *self.broker.get()?;
        Some(Box::pin(async move {
            match group_offsets::start_at_earliest(broker, group).await {
                Ok(()) => _ = self.traffic().share_groups.insert(group.clone()),
                // The next heartbeat tries again.
                Err(error) => {
                    tracing::warn!(%group, %error, "failed to set share.auto.offset.reset, so the group may skip the input");
                }
            }
        }))
    }

    fn on_request(
        &self,
        at_us: u64,
        info: &RequestInfo,
        partitions: &[TopicPartition],
        request: &Request,
    ) -> RequestTreatment {
        let mut traffic = self.traffic();
        if traffic.is_cluster && !partitions.is_empty() {
            traffic.partitions.insert(key_of(info), partitions.to_vec());
        }
        let treatment = match traffic.connections.get(&info.connection).copied() {
            Some(connection) => traffic.add_request(at_us, connection.process, info, request),
            // Only the program's connections are subject to faults.
            None => RequestTreatment::Exempt,
        };
        if treatment == RequestTreatment::Exempt {
            traffic.exempt.insert(key_of(info));
        }
        treatment
    }

    fn on_response(&self, at_us: u64, info: &RequestInfo, response: &Response) {
        self.traffic().add_response(at_us, info, response);
    }

    fn on_silence(&self, at_us: u64, info: &RequestInfo) {
        let mut traffic = self.traffic();
        if let Some(connection) = traffic.connections.get_mut(&info.connection) {
            connection.silent_since_us = Some(at_us);
        }
        if let Some(index) = traffic.write_index(info)
            && matches!(traffic.writes[index].contents, WriteContents::EndTxn { .. })
            && traffic.writes[index].response.is_some()
            && !traffic.repeats_withheld_end(index)
        {
            traffic.withheld_end = Some(index);
        }
    }

    fn withholds_response(&self, info: &RequestInfo) -> bool {
        let traffic = self.traffic();
        traffic.write_index(info).is_some_and(|index| traffic.repeats_withheld_end(index))
    }

    fn on_response_lost(&self, info: &RequestInfo) {
        let mut traffic = self.traffic();
        let Some(index) = traffic.write_index(info) else { return };
        traffic.writes[index].is_response_lost = true;
    }

    fn on_fault(&self, number: u64, info: &RequestInfo) -> HookFuture<'static, Disposition> {
        let (release, released) = oneshot::channel();
        let process = self.traffic().connections.get(&info.connection).map(|it| it.process);
        // This fails only if the service has been stopped.
        let _ =
            self.fired.send(FiredFault { number, process, request: Some(info.clone()), release });
        Box::pin(async move { released.await.unwrap_or(Disposition::Deliver) })
    }
}

/// Returns the offset after the last accepted or rejected record of an acknowledgement batch, which has
/// one type for all its offsets or one for each.
fn finished_end(last: Offset, types: &[i8]) -> Option<Offset> {
    let unfinished = types.iter().rev().position(|it| [ACCEPT, REJECT].contains(it))?;
    Some(last.saturating_add(1).saturating_sub_unsigned(unfinished as u64))
}

impl Traffic {
    /// Records the offsets that a process has acquired.
    fn add_acquired(&mut self, process: ProcessNumber, data: &ShareFetchResponseData) {
        for topic in &data.responses {
            let name = self.topic_name("", topic.topic_id);
            let fetched = &mut self.processes.entry(process).or_default().fetched;
            for partition in &topic.partitions {
                for it in &partition.acquired_records {
                    let entry =
                        fetched.entry(TopicPartition::new(&*name, partition.partition_index));
                    let (first, end) = entry.or_insert((it.first_offset, 0));
                    *first = it.first_offset.min(*first);
                    *end = (it.last_offset + 1).max(*end);
                }
            }
        }
    }

    /// Returns the name of a topic that a request identifies by name or by id.
    fn topic_name(&self, name: &str, id: impl Into<TopicId>) -> String {
        match self.topic_names.get(&id.into().0) {
            Some(known) if name.is_empty() => known.clone(),
            _ => name.to_owned(),
        }
    }

    fn add_request(
        &mut self,
        at_us: u64,
        process: ProcessNumber,
        info: &RequestInfo,
        request: &Request,
    ) -> RequestTreatment {
        self.processes.entry(process).or_default().first_request_us.get_or_insert(at_us);
        self.senders.insert(key_of(info), process);
        self.add_usage(at_us, process, info);
        self.add_read(process, info, request);
        let Some(contents) = self.contents_of(request) else { return RequestTreatment::Counted };
        let write = Write {
            at_us,
            process,
            request: info.clone(),
            contents,
            response: None,
            is_response_lost: false,
        };
        let group = info.group.clone().unwrap_or_default();
        // Clients that commit on a timer repeat their offsets, as often as the run's duration allows.
        // The same holds for share fetches that finish no record.
        let is_repeated = |(partition, offset): (&TopicPartition, &Offset)| {
            *offset == self.committed.get(&(group.clone(), partition.clone())).copied().unwrap_or(0)
        };
        if info.id.is_none()
            && write.offsets().is_some_and(|offsets| offsets.iter().all(is_repeated))
        {
            return RequestTreatment::Exempt;
        }
        let mut treatment = RequestTreatment::Counted;
        if let Some(outage) = &mut self.outage
            && !write.batches().is_empty()
        {
            // The outage lasts until the producer stops retrying the first rejected batch.
            let first = self.writes[outage.first].batches().first();
            if write.batches().iter().any(|batch| first.is_some_and(|first| first.is_same(batch))) {
                outage.last_attempt_us = at_us;
            }
            treatment = RequestTreatment::Rejected(ErrorCode::NotEnoughReplicas);
        }
        self.produced_bytes += write.batches().iter().map(|it| it.batch.size()).sum::<usize>();
        self.by_request.insert(key_of(info), self.writes.len());
        self.writes.push(write);
        treatment
    }

    /// Recognizes a bootstrap: the client discovers the brokers on a connection, and then closes it.
    fn add_usage(&mut self, at_us: u64, process: ProcessNumber, info: &RequestInfo) {
        let process = self.processes.entry(process).or_default();
        // This request shows that the connection did not close because the process had ended.
        process.bootstrap_us = process.closed_discovery_us;
        let Some(connection) = self.connections.get_mut(&info.connection) else { return };
        connection.usage = match (connection.usage, info.api) {
            (ConnectionUsage::Handshake, "Metadata") => {
                ConnectionUsage::Discovery { since_us: at_us }
            }
            (usage, api) if DISCOVERY_APIS.contains(&api) => usage,
            _ => ConnectionUsage::Work,
        };
    }

    /// Records what a request shows about the client, its groups and its positions.
    fn add_read(&mut self, process: ProcessNumber, info: &RequestInfo, request: &Request) {
        if info.api.contains("Offset") {
            self.groups.extend(info.group.clone());
        }
        match request {
            Request::ApiVersions(data) if !data.client_software_name.is_empty() => {
                self.software.insert((
                    data.client_software_name.to_string(),
                    data.client_software_version.to_string(),
                ));
            }
            Request::JoinGroup(_) | Request::ConsumerGroupHeartbeat(_) => {
                let process = self.processes.entry(process).or_default();
                process.members.entry(info.group.clone().unwrap_or_default()).or_default();
                process.is_rebalancing |= matches!(request, Request::JoinGroup(_));
            }
            Request::ShareGroupHeartbeat(data) => {
                let members = &mut self.processes.entry(process).or_default().members;
                let ids = members.entry(data.group_id.to_string()).or_default();
                ids.insert(data.member_id.to_string());
            }
            Request::StreamsGroupHeartbeat(data) => {
                let members = &mut self.processes.entry(process).or_default().members;
                let ids = members.entry(data.group_id.to_string()).or_default();
                ids.insert(data.member_id.to_string());
            }
            Request::ShareFetch(data) => {
                self.connections.entry(info.connection).and_modify(|it| it.has_fetched = true);
                let names: Vec<_> =
                    data.topics.iter().map(|it| self.topic_name("", it.topic_id)).collect();
                self.looked_up_topics.extend(names);
            }
            Request::LeaveGroup(_) => {
                self.processes.entry(process).or_default().is_rebalancing = false;
            }
            Request::ListOffsets(data) => {
                let mut partitions = data.topics.iter().flat_map(|topic| &topic.partitions);
                self.has_listed_end |= partitions.any(|it| it.timestamp == LATEST_TIMESTAMP);
                let process = self.processes.entry(process).or_default();
                process.has_reset_while_blocked |= process.blocked_us.is_some();
            }
            Request::OffsetFetch(data) => {
                let older = data.topics.iter().flatten().map(|topic| topic.name.to_string());
                let newer = data.groups.iter().flat_map(|group| group.topics.iter().flatten());
                let names: Vec<String> = older
                    .chain(newer.map(|it| self.topic_name(it.name.as_str(), it.topic_id)))
                    .collect();
                self.looked_up_topics.extend(names);
            }
            Request::Fetch(data) => {
                self.connections
                    .entry(info.connection)
                    .and_modify(|connection| connection.has_fetched = true);
                for topic in &data.topics {
                    let name = self.topic_name(topic.topic.as_str(), topic.topic_id);
                    let process = self.processes.entry(process).or_default();
                    for partition in &topic.partitions {
                        let offset = partition.fetch_offset;
                        let fetched =
                            process.fetched.entry(TopicPartition::new(&*name, partition.partition));
                        let (_, last) = fetched.or_insert((offset, offset));
                        *last = offset;
                    }
                    if data.isolation_level == 0 {
                        process.uncommitted_reads.insert(name);
                    }
                }
            }
            _ => {}
        }
    }

    fn contents_of(&self, request: &Request) -> Option<WriteContents> {
        let mut offsets = BTreeMap::new();
        // The two APIs define acknowledgements alike, but with their own types.
        macro_rules! finished {
            ($data:expr) => {{
                for topic in &$data.topics {
                    let name = self.topic_name("", topic.topic_id);
                    offsets.extend(topic.partitions.iter().filter_map(|it| {
                        let batches = it.acknowledgement_batches.iter();
                        let ends = batches
                            .filter_map(|it| finished_end(it.last_offset, &it.acknowledge_types));
                        Some((TopicPartition::new(&*name, it.partition_index), ends.max()?))
                    }));
                }
                WriteContents::Offsets(offsets)
            }};
        }
        Some(match request {
            Request::ShareFetch(data) => finished!(data),
            Request::ShareAcknowledge(data) => finished!(data),
            Request::Produce(data) => {
                let mut batches = Vec::new();
                for topic in &data.topics {
                    let name = self.topic_name(topic.name.as_str(), topic.topic_id);
                    for (index, records) in &topic.partitions {
                        if let ValidatedRecords::Batch(batch) = records {
                            let partition = TopicPartition::new(&*name, *index);
                            batches.push(SentBatch {
                                partition,
                                batch: batch.clone(),
                                base_offset: None,
                            });
                        }
                    }
                }
                WriteContents::Produce(batches)
            }
            Request::OffsetCommit(data) => {
                for topic in &data.topics {
                    let name = self.topic_name(topic.name.as_str(), topic.topic_id);
                    offsets.extend(topic.partitions.iter().map(|it| {
                        (TopicPartition::new(&*name, it.partition_index), it.committed_offset)
                    }));
                }
                WriteContents::Offsets(offsets)
            }
            Request::TxnOffsetCommit(data) => {
                for topic in &data.topics {
                    let name = self.topic_name(topic.name.as_str(), topic.topic_id);
                    offsets.extend(topic.partitions.iter().map(|it| {
                        (TopicPartition::new(&*name, it.partition), it.committed_offset)
                    }));
                }
                WriteContents::Offsets(offsets)
            }
            Request::EndTxn(data) => WriteContents::EndTxn { is_commit: data.committed },
            Request::InitProducerId(data) if data.transactional_id.is_some() => {
                WriteContents::Init { is_two_phase: data.enable2_pc }
            }
            _ => return None,
        })
    }

    fn add_response(&mut self, at_us: u64, info: &RequestInfo, response: &Response) {
        if let Response::Metadata(data) = response {
            // Later requests may identify a topic only by its id.
            for topic in &data.topics {
                if let Some(name) = &topic.name {
                    self.topic_names.insert(TopicId::from(topic.topic_id).0, name.to_string());
                }
            }
        }
        self.add_read_response(at_us, info, response);
        self.add_write_response(at_us, info, response);
    }

    /// Records what a response shows about a process's groups and positions.
    fn add_read_response(&mut self, at_us: u64, info: &RequestInfo, response: &Response) {
        let Some(&connection) = self.connections.get(&info.connection) else { return };
        if let Response::ShareFetch(data) = response {
            self.add_acquired(connection.process, data);
        }
        let process = self.processes.entry(connection.process).or_default();
        let member = match response {
            Response::JoinGroup(data) => Some(&data.member_id),
            Response::ConsumerGroupHeartbeat(data) => data.member_id.as_ref(),
            _ => None,
        };
        if let Some(group) = &info.group
            && let Some(member) = member
        {
            process.members.entry(group.clone()).or_default().insert(member.to_string());
        }
        let is_assignment = match response {
            Response::SyncGroup(data) => data.error_code == 0,
            Response::ConsumerGroupHeartbeat(data) => data.assignment.is_some(),
            Response::ShareGroupHeartbeat(data) => data.assignment.is_some(),
            Response::StreamsGroupHeartbeat(data) => data.active_tasks.is_some(),
            _ => false,
        };
        if is_assignment {
            process.is_rebalancing = false;
            process.assignments_us.push(at_us);
        }
        if matches!(response, Response::OffsetFetch(_)) {
            let is_blocked = code_of(response) == ErrorCode::UnstableOffsetCommit.code();
            process.blocked_us = is_blocked.then_some(at_us);
        }
    }

    fn add_write_response(&mut self, at_us: u64, info: &RequestInfo, response: &Response) {
        let Some(index) = self.write_index(info) else { return };
        self.write_responses += 1;
        let mut results = BTreeMap::new();
        if let Response::Produce(data) = response {
            for topic in &data.responses {
                let name = self.topic_name(topic.name.as_str(), topic.topic_id);
                let succeeded = topic.partition_responses.iter().filter(|it| it.error_code == 0);
                results.extend(
                    succeeded.map(|it| (TopicPartition::new(&*name, it.index), it.base_offset)),
                );
            }
        }
        let write = &mut self.writes[index];
        write.response = Some((at_us, code_of(response)));
        if let WriteContents::Produce(batches) = &mut write.contents {
            for batch in batches {
                batch.base_offset = results.get(&batch.partition).copied();
            }
        }
        // The offsets of a transaction do not count, because it may still abort.
        if write.is_plain_commit()
            && let Some(offsets) = write.offsets()
            && let Some(group) = &info.group
        {
            for (partition, offset) in offsets {
                self.committed.insert((group.clone(), partition.clone()), *offset);
            }
        }
    }
}
