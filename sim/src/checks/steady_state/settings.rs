//! Checks that the settings of a run have protected its data, and that a last change removes it.

use verdict_core::partition::Partition;

use super::CheckResult;
use super::days::LiveState;
use crate::env::configs::Resource;
use crate::env::final_read::{FinalRead, StoredRecord};
use crate::faults::choices::{Choices, Label, one_of};
use crate::history::key_of;
use crate::requests::TOPIC;
use crate::workloads::{Auditor, ModelTopics, Operator, Producer};
use crate::world::World;

impl World {
    pub(super) fn check_settings(&mut self, operator: usize) -> CheckResult {
        let model = self.env.configs.as_ref().expect("a client changes the settings");
        let may_compact = model.may_compact;
        model.check_compaction(&self.env.history, self.env.now_us)?;
        let read = FinalRead::of(&self.env.history);
        let mut live = LiveState::default();
        let sent = read.records.iter().filter_map(|record| read.sent.get(&record.app));
        live.producers
            .extend(sent.filter(|record| record.pid >= 0).map(|record| (record.part, record.pid)));
        self.eventually(|world| world.check_kept(&live))?;
        self.eventually(Self::check_values)?;
        if let Some(index) = self.env.settings.model_client.map(usize::from)
            && let Some(client) = self.clients[index].get_mut::<ModelTopics>()
        {
            client.send_last_requests(&mut self.env, 16);
            self.await_client(index)?;
        }
        // Client 1 is a producer.
        self.stop_clients(|index| index <= 1 || index == operator);
        one_of! { |sum| self.env.choices.below(Label::Days, sum);
            weight 1 => Ok(()),
            weight 1 => self.check_retention(operator),
            weight 1 => self.check_producer_expiration(operator),
            weight 2 if may_compact => self.check_compaction(operator, &read),
            weight 1 => Ok(()),
            else => Ok(()),
        }
    }

    fn check_values(&self) -> CheckResult {
        let model = self.env.configs.as_ref().expect("a client changes the settings");
        self.working_nodes()
            .try_for_each(|(at, node)| model.check_values(at, node, self.brokers[at].config()))
    }

    fn change(
        &mut self,
        operator: usize,
        resource: Resource,
        values: &[(&'static str, &'static str)],
    ) -> CheckResult {
        self.clients[operator]
            .get_mut::<Operator>()
            .map(|operator| &mut operator.model)
            .expect("it changes settings")
            .require(resource, values);
        self.clients[operator].wake(&mut self.env);
        self.await_client(operator)
    }

    /// Waits until no partition of the main topic has what `remains` finds.
    fn await_removal(&mut self, what: &str, remains: fn(&Partition) -> bool) -> CheckResult {
        self.eventually(|world| {
            let mut logs =
                world.working_nodes().flat_map(|(_, node)| node.partitions().collect::<Vec<_>>());
            let found = logs.find(|log| log.topic().topic.as_str() == TOPIC && remains(log));
            found.map_or(Ok(()), |log| {
                Err(format!("{} still has {what} was lowered to 1", log.topic()))
            })
        })
    }

    fn check_retention(&mut self, operator: usize) -> CheckResult {
        self.change(
            operator,
            Resource::Topic(TOPIC),
            &[("cleanup.policy", "delete"), ("retention.ms", "1")],
        )?;
        self.await_removal("records after retention.ms", |log| {
            log.log_start() < log.high_watermark()
        })
    }

    fn check_producer_expiration(&mut self, operator: usize) -> CheckResult {
        self.change(operator, Resource::Cluster, &[("producer.id.expiration.ms", "1")])?;
        self.await_removal("producers after producer.id.expiration.ms", |log| {
            log.producers().next().is_some()
        })
    }

    fn check_compaction(&mut self, operator: usize, read: &FinalRead) -> CheckResult {
        let visible = || {
            read.records
                .iter()
                .filter(|record| record.part == 0 && read.visible.contains(&record.app))
        };
        let is_superseded = |old: &&StoredRecord| {
            visible().any(|new| new.offset > old.offset && key_of(new.app) == key_of(old.app))
        };
        let Some(superseded) = visible().find(is_superseded) else { return Ok(()) };
        let values = [
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "0"),
            ("max.compaction.lag.ms", "1"),
            ("min.cleanable.dirty.ratio", "1"),
        ];
        self.change(operator, Resource::Topic(TOPIC), &values)?;
        for doublings in 0..10 {
            // Only an append closes the active segment.
            match self.clients[1].get_mut::<Producer>() {
                Some(producer) if !producer.unsupported_version => {
                    producer.start_liveness_check(&mut self.env);
                }
                _ => return Ok(()),
            }
            self.await_client(1)?;
            self.run_for(400_000 << doublings, |_| {});
            if let Some(auditor) = self.clients[0].get_mut::<Auditor>() {
                auditor.audit(&mut self.env);
            }
            self.await_client(0)?;
            if !FinalRead::of(&self.env.history).records.contains(superseded) {
                return Ok(());
            }
        }
        Err(format!(
            "the superseded {superseded:?} remains after max.compaction.lag.ms was lowered to 1"
        ))
    }
}
