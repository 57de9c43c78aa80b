//! Lets more than a week pass while a group member and some of the producers stay active.
//!
//! All wall clocks advance twice, each time by less than the expiration time. Before each step, the
//! active producers may write or reinitialize, and a broker may crash. After the first step nothing
//! may have expired. After the second, the state that was used in between must remain, and that of
//! the idle clients must be gone.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::node::NodeView;
use verdict_core::txn::TxnError;
use verdict_core::types::{ProducerId, TopicPartition};
use verdict_core::wire::Request;

use super::CheckResult;
use crate::env::event_queue::ScheduledEvent;
use crate::env::settings::first_epoch;
use crate::faults::choices::{Choices, Label};
use crate::history::{Event, OpOutcome, PartitionNumber};
use crate::requests::TOPIC;
use crate::trace::TraceEventKind;
use crate::workloads::{Auditor, Client, Member, Producer};
use crate::world::World;
use crate::world::plan::EXPIRATION_CHECK_MS;

const HOUR_MS: u64 = 3_600_000;
/// The time within which a member that misses its heartbeats is removed, and learns of it.
const REMOVAL_NOTICE_US: u64 = 15_000_000;

/// A group and a partition of the topic.
type OffsetKey = (u16, PartitionNumber);

/// The state that must survive a step.
#[derive(Debug, Default)]
pub(super) struct LiveState {
    transactional_ids: BTreeSet<String>,
    pub(super) producers: BTreeSet<(PartitionNumber, ProducerId)>,
}

impl World {
    pub(super) fn let_days_pass(&mut self) -> CheckResult {
        let all_ids: BTreeSet<String> =
            self.clients.iter().filter_map(|client| Some(client.transactional_id()?.0)).collect();
        let active = self.choose_active_clients();
        self.stop_clients(|index| index == 0 || active.contains(&index));
        // A transaction that timed out later would count as activity.
        self.eventually(|world| world.check_transactions_ended(&all_ids))?;
        let active_ids =
            active.iter().filter_map(|&at| Some(self.clients[at].transactional_id()?.0));
        let idle_ids = &all_ids - &active_ids.collect();
        let offsets = self.read_offsets()?;
        let group = self.resume_member();
        let began_ms = self.env.wall_ms();

        let mut live = self.run_producers(&active)?;
        live.transactional_ids.extend(all_ids.into_iter().filter(|id| self.knows_id(id)));
        self.advance_wall_clocks(|_| {});
        self.eventually(|world| world.check_kept(&live))?;
        let remaining = self.read_offsets()?;
        check_offsets(&offsets, &remaining, "less than the retention time has passed")?;

        let live = self.run_producers(&active)?;
        let was_emptied = self.maybe_empty_group(group)?;
        let mut is_member = self.is_stable_member();
        self.advance_wall_clocks(|world| is_member &= world.is_stable_member());
        self.eventually(|world| world.check_expired(&idle_ids, group, began_ms))?;
        self.eventually(|world| world.check_kept(&live))?;
        let of_member = offsets.into_iter().filter(|(of, _)| Some(*of) == group).collect();
        let remaining = self.read_offsets()?;
        if was_emptied {
            return check_offsets(
                &of_member,
                &remaining,
                "it has been empty for less than the retention time",
            );
        }
        let result = check_offsets(&of_member, &remaining, "it always had a member");
        if result.is_err() {
            self.run_for(REMOVAL_NOTICE_US, |world| is_member &= world.is_stable_member());
        }
        if is_member { result } else { Ok(()) }
    }

    fn check_transactions_ended(&self, ids: &BTreeSet<String>) -> CheckResult {
        // A delayed request of a stopped client or a crashed broker can still open a transaction.
        for (_, _, event) in self.env.queue.pending() {
            if let ScheduledEvent::RequestArrives { request, .. } = event
                && matches!(
                    **request,
                    Request::AddPartitionsToTxn(_)
                        | Request::Produce(_)
                        | Request::TxnOffsetCommit(_)
                        | Request::InitProducerId(_)
                        | Request::EndTxn(_)
                )
            {
                return Err("a producer's request is still in flight".to_owned());
            }
        }
        // Its transaction is listed only once that is durable.
        if self.working_nodes().any(|(index, _)| self.brokers[index].is_handling_a_write()) {
            return Err("a broker has not responded to a producer's request".to_owned());
        }
        // A coordinator reports a completion before it is in the bucket. After a crash, its successor
        // would complete the transaction again, with the later time.
        if self.working_nodes().any(|(_, node)| node.lag().bytes > 0) {
            return Err("a broker has changes that are not in the bucket".to_owned());
        }
        // While a coordinator moves, no broker reports its transactions.
        let has_coordinators =
            self.env.history.entries.iter().any(|entry| matches!(entry.event, Event::Begun { .. }));
        for id in ids {
            let is_loaded = self.working_nodes().any(|(_, node)| {
                matches!(node.txn().describe(id), Ok(_) | Err(TxnError::TransactionalIdNotFound))
            });
            if has_coordinators && !is_loaded {
                return Err(format!("transactional id {id} has no coordinator"));
            }
        }
        let mut open = self.working_nodes().flat_map(|(_, node)| node.metrics().transactions);
        open.next().map_or(Ok(()), |open| Err(format!("a transaction did not end: {open:?}")))
    }

    /// Returns the indexes of the surviving member and of about two in three producers.
    fn choose_active_clients(&mut self) -> Vec<usize> {
        let choices = &mut self.env.choices;
        let active = self.clients.iter().enumerate().filter(|(_, client)| {
            if client.is::<Producer>() {
                choices.below(Label::Days, 3) < 2
            } else {
                client.get().is_some_and(Member::survives)
            }
        });
        active.map(|(index, _)| index).collect()
    }

    /// Makes the member join its group again, if there is one, and returns the group.
    fn resume_member(&mut self) -> Option<u16> {
        self.clients
            .iter_mut()
            .find_map(Client::get_mut::<Member>)
            .map(|member| member.resume(&mut self.env))
    }

    fn is_stable_member(&self) -> bool {
        self.clients.iter().any(|client| client.get::<Member>().is_some_and(Member::is_stable))
    }

    /// In half of the runs, stops the member of the group and waits until the group is empty. The
    /// retention time of its offsets starts then.
    fn maybe_empty_group(&mut self, group: Option<u16>) -> Result<bool, String> {
        let Some(id) = group.map(|number| format!("g{number}")) else { return Ok(false) };
        let has_members = |world: &Self| {
            let mut groups =
                world.working_nodes().flat_map(|(_, node)| node.metrics().group_figures);
            groups.any(|figures| *figures.group.id == *id && figures.group.members > 0)
        };
        if !self.is_stable_member()
            || !has_members(self)
            || self.env.choices.below(Label::Days, 2) == 0
        {
            return Ok(false);
        }
        self.stop_clients(|index| index == 0);
        self.run_for(REMOVAL_NOTICE_US, |_| {});
        if has_members(self) {
            return Err("a group has kept a member that stopped sending heartbeats".to_owned());
        }
        Ok(true)
    }

    pub(super) fn await_client(&mut self, index: usize) -> CheckResult {
        self.eventually(|world| match &world.clients[index] {
            client if client.is_done() => Ok(()),
            client => Err(format!("c{index} {}", client.waits_for())),
        })
    }

    /// Lets each active producer write, reinitialize or do nothing. Returns the state that they have
    /// refreshed.
    fn run_producers(&mut self, active: &[usize]) -> Result<LiveState, String> {
        let mut live = LiveState::default();
        for &index in active {
            let Some(producer) = self.clients[index].get_mut::<Producer>() else { continue };
            let began_at = self.env.history.entries.len();
            match self.env.choices.below(Label::Days, 4) {
                0 | 1 => producer.start_liveness_check(&mut self.env),
                2 => producer.reinitialize(&mut self.env),
                _ => continue,
            }
            let id = self.clients[index].transactional_id().map(|(id, _)| id);
            self.await_client(index)?;
            let entries = self.env.history.entries[began_at..].iter();
            let mut sent = BTreeMap::new();
            for entry in entries.filter(|entry| usize::from(entry.client) == index) {
                match entry.event {
                    Event::Sent { app, part, pid, .. } => drop(sent.insert(app, (part, pid))),
                    Event::SendEnded { app, outcome: OpOutcome::Ok, .. } => {
                        live.producers.extend(sent.get(&app));
                        live.transactional_ids.extend(id.clone());
                    }
                    Event::Initialized { .. } => live.transactional_ids.extend(id.clone()),
                    _ => {}
                }
            }
        }
        Ok(live)
    }

    /// Returns the partitions for which the groups have a committed offset.
    fn read_offsets(&mut self) -> Result<BTreeSet<OffsetKey>, String> {
        let began_at = self.env.history.entries.len();
        if let Some(auditor) = self.clients[0].get_mut::<Auditor>() {
            auditor.read_offsets(&mut self.env);
        }
        self.await_client(0)?;
        let entries = self.env.history.entries[began_at..].iter();
        let seen = entries.filter_map(|entry| match entry.event {
            Event::OffsetSeen { group, part, offset: 0.., is_final: true, .. } => {
                Some((group, part))
            }
            _ => None,
        });
        Ok(seen.collect())
    }

    /// Advances all wall clocks by four to six days, and runs until every broker has checked for
    /// expired state. In half of the runs a broker crashes first, and must restore its timestamps.
    fn advance_wall_clocks(&mut self, mut observe: impl FnMut(&Self)) {
        let env = &mut self.env;
        let hours = env.choices.between(Label::Days, 4 * 24, 6 * 24);
        let count = self.brokers.len() as u32;
        if let Some(crashed) = env.choices.below(Label::Days, 2 * count).checked_sub(count) {
            let broker = &mut self.brokers[crashed as usize];
            // That crash would be a power loss, which may discard the writes that are checked next.
            if !(env.settings.loses_power && broker.disk.has_failed_sync()) {
                broker.crash(env, 10_000);
            }
        }
        env.skipped_ms += (hours * HOUR_MS).cast_signed();
        env.trace.event(env.now_us, TraceEventKind::Clock, [hours, 1, 0, 0]);
        env.trace_line(0, || format!("all wall clocks advance by {hours} hours"));
        self.run_for(3 * EXPIRATION_CHECK_MS * 1_000, &mut observe);
    }

    fn knows_id(&self, id: &str) -> bool {
        // An id has this epoch until its first record is written, and a restart then forgets it.
        let unwritten = first_epoch(&self.env.history) - 1;
        self.working_nodes().any(|(_, node)| {
            node.txn().describe(id).is_ok_and(|txn| txn.producer_epoch != unwritten)
        })
    }

    pub(super) fn check_kept(&self, live: &LiveState) -> CheckResult {
        const REASON: &str = "although it was used less than the expiration time ago";
        if let Some(id) = live.transactional_ids.iter().find(|id| !self.knows_id(id)) {
            return Err(format!("transactional id {id} is gone, {REASON}"));
        }
        for &(part, producer_id) in &live.producers {
            let wanted = TopicPartition::new(TOPIC, i32::from(part));
            let has_producer = |node: NodeView<'_>| {
                let log = node.partitions().find(|log| *log.topic() == wanted);
                log.is_some_and(|log| {
                    log.producers().any(|producer| producer.producer_id == producer_id)
                })
            };
            if !self.working_nodes().any(|(_, node)| has_producer(node)) {
                return Err(format!(
                    "the state of producer {producer_id} in {wanted} is gone, {REASON}"
                ));
            }
        }
        Ok(())
    }

    fn check_expired(
        &self,
        idle_ids: &BTreeSet<String>,
        group: Option<u16>,
        began_ms: i64,
    ) -> CheckResult {
        const REASON: &str = "although it has not been used for more than a week";
        if let Some(id) = idle_ids.iter().find(|id| self.knows_id(id)) {
            return Err(format!("transactional id {id} remains, {REASON}"));
        }
        let live_group = group.map(|number| format!("g{number}"));
        let idle_before_ms = began_ms + HOUR_MS.cast_signed();
        for (_, node) in self.working_nodes() {
            for log in node.partitions() {
                if let Some(idle) =
                    log.producers().find(|producer| producer.last_timestamp_ms < idle_before_ms)
                {
                    let id = idle.producer_id;
                    let log = log.topic();
                    return Err(format!("the state of producer {id} in {log} remains, {REASON}"));
                }
            }
            // As in Kafka, a share group exists until it is deleted.
            let groups = node.metrics().group_figures.into_iter().map(|figures| figures.group.id);
            let mut groups = groups.filter(|id| &**id != crate::workloads::share::GROUP);
            if let Some(id) = groups.find(|id| Some(&**id) != live_group.as_deref()) {
                return Err(format!("group {id:.40} remains, {REASON}"));
            }
        }
        Ok(())
    }
}

fn check_offsets(
    before: &BTreeSet<OffsetKey>,
    after: &BTreeSet<OffsetKey>,
    reason: &str,
) -> CheckResult {
    before.difference(after).next().map_or(Ok(()), |(group, part)| {
        Err(format!("group g{group} has lost its offset for partition {part}, although {reason}"))
    })
}
