//! Consume-transform-produce: a group derives a record in the last partition from each committed
//! record in the other partitions.

use kacrab_protocol::generated::ErrorCode;
use tokio::sync::watch;
use verdict_judge::history::{ClientId, Event, OpOutcome, PartitionNumber, deliver};

use super::{OBSERVER, RECONNECT_BACKOFF, RunError, WorkloadTarget, begin, end, retry_step, write};
use crate::group_member::GroupMember;
use crate::history_recorder::HistoryRecorder;
use crate::{ClientError, FetchPosition, Producer};

/// The number of group members that covers both transaction protocols.
pub const MEMBERS: ClientId = 2;
/// The number of the group in the history.
const GROUP: u16 = 0;
/// The most records in one transaction.
const RECORDS_MAX: usize = 500;

struct Transformer {
    target: WorkloadTarget,
    recorder: HistoryRecorder,
    client: ClientId,
    member: GroupMember,
    /// `None` after a failed transaction, which the next producer aborts.
    producer: Option<Producer>,
}

/// Runs a group member until `stop` is set. Its number must follow those of the producers.
pub async fn transform(
    target: WorkloadTarget,
    recorder: HistoryRecorder,
    client: ClientId,
    mut stop: watch::Receiver<bool>,
) {
    let member = GroupMember::new(&target.address, &target.topic);
    let mut transformer = Transformer { target, recorder, client, member, producer: None };
    while !*stop.borrow() {
        if let Err(error) = transformer.poll(&mut stop).await {
            tracing::debug!(client, %error, "group member failed; retrying");
        }
        tokio::time::sleep(RECONNECT_BACKOFF).await;
    }
}

impl Transformer {
    async fn poll(&mut self, stop: &mut watch::Receiver<bool>) -> Result<(), ClientError> {
        if self.producer.is_none() {
            self.producer = Some(begin(&self.target, &self.recorder, self.client).await?);
        }
        let Some(parts) = self.member.assignment.clone() else {
            // A join waits for the other members, which may have stopped.
            return tokio::select! {
                biased;
                joined = self.join() => joined,
                _ = stop.changed() => Ok(()),
            };
        };
        self.member.heartbeat().await?;
        for part in parts {
            self.process(part).await?;
        }
        Ok(())
    }

    async fn join(&mut self) -> Result<(), ClientError> {
        let asked_us = self.recorder.now_us();
        self.member.join(self.target.partitions - 1).await?;
        let parts = self.member.assignment.clone().unwrap_or_default();
        let generation = self.member.generation;
        self.note(Event::Assigned {
            group: GROUP,
            generation,
            owner: self.client.into(),
            parts,
            asked_us,
        });
        Ok(())
    }

    fn note(&self, event: Event) {
        self.recorder.note(self.client, event);
    }

    /// Processes the next records of a partition in one transaction.
    async fn process(&mut self, part: PartitionNumber) -> Result<(), ClientError> {
        let asked_us = self.recorder.now_us();
        let offset = self.member.stable_offset(part).await?;
        self.note(Event::OffsetSeen { group: GROUP, part, offset, asked_us, is_final: false });
        let mut from = offset.max(0);
        let mut inputs = Vec::new();
        // A response may have only markers and aborted records.
        while inputs.is_empty() {
            let position = FetchPosition { part, from, committed: true };
            let fetch = self.member.cluster.fetch(&self.target.topic, position, asked_us).await?;
            let Some(last) = fetch.batches.last() else { break };
            from = last.last + 1;
            inputs = deliver(&fetch);
        }
        inputs.truncate(RECORDS_MAX);
        let Some(offset) = inputs.last().map(|last| last.offset + 1) else { return Ok(()) };

        let mut producer = self.producer.take().expect("the poll has initialized a producer");
        let txn = self.recorder.next_txn();
        self.note(Event::Begun { txn, id: self.client.into() });
        let outputs = self.recorder.next_apps(inputs.len() as u32);
        for (input, &app) in inputs.iter().zip(&outputs) {
            self.note(Event::Derived { app, group: GROUP, from: input.app });
        }
        let output_part = self.target.partitions - 1;
        write(
            &self.target,
            &self.recorder,
            &mut producer,
            self.client,
            txn,
            output_part,
            &[outputs],
        )
        .await?;
        self.note(Event::OffsetAsked { group: GROUP, part, offset, txn: Some(txn), owner: None });
        let sent = producer.send_offset(self.member.metadata(), part.into(), offset).await;
        let outcome = if sent.is_ok() { OpOutcome::Ok } else { OpOutcome::Maybe };
        self.note(Event::OffsetEnded { group: GROUP, part, offset, outcome });
        if let Err(ClientError::Refused(
            ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId,
        )) = sent
        {
            self.note(Event::Fenced { member: true });
        }
        sent?;
        end(&self.recorder, self.client, &mut producer, txn).await?;
        self.producer = Some(producer);
        Ok(())
    }
}

/// Records the group's offsets after all transactions have ended, if it has processed any record.
pub(super) async fn read_final_offsets(
    target: &WorkloadTarget,
    recorder: &HistoryRecorder,
) -> Result<(), RunError> {
    let mut has_group = false;
    recorder.each_from(0, |entry| {
        has_group |= matches!(entry.event, Event::Derived { .. } | Event::OffsetAsked { .. });
    });
    if !has_group {
        return Ok(());
    }
    for part in 0..target.partitions - 1 {
        let asked_us = recorder.now_us();
        let read =
            || async { GroupMember::new(&target.address, &target.topic).stable_offset(part).await };
        let offset = retry_step("reading the group's offsets", read).await?;
        recorder.note(
            OBSERVER,
            Event::OffsetSeen { group: GROUP, part, offset, asked_us, is_final: true },
        );
    }
    Ok(())
}
