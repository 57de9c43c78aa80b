//! Remembers which clients have recently used transactional ids and groups, for an operator. This state is
//! bounded, is not stored, and never affects the response to an application.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, BytesMut};
use kacrab_protocol::RawTaggedField;
use verdict_collections::{ChunkMap, IndirectSort};

use crate::access::AclResource;
use crate::audit::ClientIdentity;
use crate::cluster::peer_protocol::PeerField;
use crate::codec::{RecordReader, put_compact_string};
use crate::types::{ProducerEpoch, ProducerId};

/// The number of objects of each kind that are remembered at least.
const RECENT_OBJECTS: usize = 2_000;
const NAME_BYTES_MAX: usize = 300;
/// A series of fencings or rebalances ends after this long without one.
const SERIES_GAP_MS: i64 = 10 * 60_000;
/// The length from which a series is reported. A rolling update causes one fencing.
const SERIES_MIN: i64 = 3;
/// The request that completes this many bytes is charged with all of them, so the others cost almost nothing.
const SAMPLE_BYTES: u64 = 256 << 10;
const WRITERS_MAX: usize = 5;
const REPORTED_MS: i64 = 24 * 3_600_000;

pub(super) fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// The subject of a [`ClientReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientReportKind {
    /// A transactional id has an open transaction, or has had its last one aborted.
    OpenTransaction,
    /// The producers of a transactional id have fenced each other repeatedly.
    Fencing,
    /// A group has rebalanced repeatedly.
    Rebalancing,
    /// A consumer has asked for deleted offsets of a topic.
    SkippedRecords,
    /// A client is among those that have written the most bytes to a topic.
    Writes,
}

/// What clients have done with one object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientReport {
    /// The subject.
    pub kind: ClientReportKind,
    /// The transactional id, group or topic.
    pub object: String,
    /// The number of fencings, rebalances, offsets or bytes.
    pub count: i64,
    /// The wall-clock time of the last of them.
    pub last_ms: i64,
    /// A description of the clients.
    pub clients: String,
}

impl ClientReport {
    /// Returns the resource on which a reader of this report needs the Describe permission.
    #[doc(hidden)]
    #[must_use]
    pub fn resource(&self) -> AclResource<'_> {
        match self.kind {
            ClientReportKind::OpenTransaction | ClientReportKind::Fencing => {
                AclResource::transactional_id(&self.object)
            }
            ClientReportKind::Rebalancing => AclResource::group(&self.object),
            ClientReportKind::SkippedRecords | ClientReportKind::Writes => {
                AclResource::topic(&self.object)
            }
        }
    }

    /// Returns whether the clients are the readers or writers of a topic. The permission to describe the topic
    /// does not cover them, because the default id of a Java client contains its group id or transactional id.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_about_a_topic(&self) -> bool {
        matches!(self.kind, ClientReportKind::SkippedRecords | ClientReportKind::Writes)
    }

    /// Returns the tagged field with these reports. A request has one without reports.
    #[must_use]
    pub fn field(reports: &[Self]) -> RawTaggedField {
        let mut data = BytesMut::new();
        for report in reports {
            data.put_i8(report.kind as i8);
            put_compact_string(&mut data, &report.object);
            data.put_i64(report.count);
            data.put_i64(report.last_ms);
            put_compact_string(&mut data, &report.clients);
        }
        PeerField::Reports.with(data.freeze())
    }

    /// Returns the reports up to the first unreadable one, or `None` if the field is absent.
    #[must_use]
    pub fn decode(fields: &[RawTaggedField]) -> Option<Vec<Self>> {
        use ClientReportKind::{Fencing, OpenTransaction, Rebalancing, SkippedRecords, Writes};
        let mut reader = RecordReader::new(PeerField::Reports.find(fields)?);
        let next = || {
            let kind = reader.i8().ok()?;
            Some(Self {
                kind: [OpenTransaction, Fencing, Rebalancing, SkippedRecords, Writes]
                    .into_iter()
                    .find(|it| *it as i8 == kind)?,
                object: reader.compact_string().ok()?.into(),
                count: reader.i64().ok()?,
                last_ms: reader.i64().ok()?,
                clients: reader.compact_string().ok()?.into(),
            })
        };
        Some(core::iter::from_fn(next).take(8 * RECENT_OBJECTS).collect())
    }
}

/// A map that forgets the entries that have not been used for a while.
#[derive(Clone, Debug, Default)]
struct Recent<T> {
    newer: ChunkMap<Arc<str>, T>,
    older: ChunkMap<Arc<str>, T>,
}

impl<T: Default> Recent<T> {
    fn get_mut(&mut self, name: &str) -> Option<&mut T> {
        let name = shortened(name);
        self.newer.get_mut(name).or_else(|| self.older.get_mut(name))
    }

    fn update<R>(&mut self, name: &str, change: impl FnOnce(&mut T) -> R) -> R {
        let name = shortened(name);
        if let Some(value) = self.newer.get_mut(name) {
            return change(value);
        }
        let value = self.older.remove(name).unwrap_or_default();
        if self.newer.len() >= RECENT_OBJECTS {
            self.older = core::mem::take(&mut self.newer);
        }
        change(self.newer.entry(name.into()).or_insert(value))
    }

    fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &T)> {
        self.newer.iter().chain(&self.older)
    }
}

/// Events that follow each other closely, and the last client that took part.
#[derive(Clone, Debug, Default)]
struct Series {
    count: i64,
    last_ms: i64,
    /// The epoch, generation or offset of the last event, so that a retry does not count.
    last_event: Option<i64>,
    client: Option<Arc<ClientIdentity>>,
}

impl Series {
    fn add(&mut self, now_ms: i64, event: i64, count: i64) {
        if self.last_event.replace(event) != Some(event) {
            let earlier = if now_ms - self.last_ms > SERIES_GAP_MS { 0 } else { self.count };
            self.count = earlier.saturating_add(count);
            self.last_ms = now_ms;
        }
    }

    const fn is_long(&self, now_ms: i64) -> bool {
        self.count >= SERIES_MIN && now_ms - self.last_ms <= SERIES_GAP_MS
    }

    fn report(&self, kind: ClientReportKind, object: &str) -> ClientReport {
        let clients = describe(self.client.as_deref());
        ClientReport {
            kind,
            object: object.into(),
            count: self.count,
            last_ms: self.last_ms,
            clients,
        }
    }
}

fn describe(client: Option<&ClientIdentity>) -> String {
    client.map_or_else(|| "an unknown client".into(), ToString::to_string)
}

/// A producer id and its epoch. Those of one transactional id only grow on one coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Producer {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
}

#[derive(Clone, Debug, Default)]
struct IdUse {
    owner: Option<Arc<ClientIdentity>>,
    /// The epoch with which the owner took the id, if this broker saw that.
    first: Option<Producer>,
    /// The last epoch that the owner has learned.
    last: Option<Producer>,
    fencings: Series,
}

/// The reason why a producer's epoch is out of date.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum StaleEpoch {
    FencedBy(String),
    TimedOut,
    /// The producer itself has moved on.
    LateRequest,
    Unknown,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ClientActivity {
    ids: Recent<IdUse>,
    rebalances: Recent<Series>,
    skips: Recent<Series>,
    /// The bytes written, by the topic, a space and the client.
    writes: Recent<Series>,
    unsampled_bytes: u64,
}

impl ClientActivity {
    /// Notes that the owner of an id has this epoch. Returns whether that owner is known.
    pub(super) fn on_epoch(&mut self, id: &str, producer: Producer) -> bool {
        self.ids.update(id, |it| {
            it.last = Some(producer);
            it.owner.is_some()
        })
    }

    pub(super) fn on_owner(
        &mut self,
        id: &str,
        owner: Arc<ClientIdentity>,
        first: Option<Producer>,
    ) {
        self.ids.update(id, |it| {
            it.owner = Some(owner);
            it.first = first;
        });
    }

    pub(super) fn on_stale_epoch(
        &mut self,
        now_ms: i64,
        id: &str,
        producer: Producer,
        client: Arc<ClientIdentity>,
    ) -> StaleEpoch {
        let Some(known) = self.ids.get_mut(id) else { return StaleEpoch::Unknown };
        if Some(producer) < known.first {
            known.fencings.add(now_ms, producer.epoch.into(), 1);
            known.fencings.client = Some(client);
            StaleEpoch::FencedBy(describe(known.owner.as_deref()))
        } else if Some(producer) == known.last {
            StaleEpoch::TimedOut
        } else if known.first.is_some() && Some(producer) < known.last {
            StaleEpoch::LateRequest
        } else {
            StaleEpoch::Unknown
        }
    }

    /// Counts written bytes. Returns how many the caller must pass to [`Self::on_written`], which is usually 0.
    pub(super) const fn sample_write(&mut self, bytes: u64) -> u64 {
        let total = self.unsampled_bytes + bytes;
        self.unsampled_bytes = total % SAMPLE_BYTES;
        total - self.unsampled_bytes
    }

    #[cold]
    pub(super) fn on_written(
        &mut self,
        now_ms: i64,
        topic: &str,
        bytes: u64,
        client: Arc<ClientIdentity>,
    ) {
        self.writes.update(&format!("{topic} {client}"), |it| {
            it.count = it.count.saturating_add_unsigned(bytes);
            it.last_ms = now_ms;
            it.client = Some(client);
        });
    }

    pub(super) fn on_new_member(&mut self, group: &str, client: Arc<ClientIdentity>) {
        self.rebalances.update(group, |it| it.client = Some(client));
    }

    pub(super) fn on_rebalance(&mut self, now_ms: i64, group: &str, generation: i64) {
        self.rebalances.update(group, |it| it.add(now_ms, generation, 1));
    }

    pub(super) fn on_skipped(
        &mut self,
        now_ms: i64,
        topic: &str,
        offsets: core::ops::Range<i64>,
        client: Arc<ClientIdentity>,
    ) {
        self.skips.update(topic, |it| {
            it.add(now_ms, offsets.start, offsets.end - offsets.start);
            it.client = Some(client);
        });
    }

    pub(super) fn reports(
        &self,
        now_ms: i64,
        needs_owner: impl Fn(&str) -> bool,
    ) -> Vec<ClientReport> {
        let mut reports = Vec::new();
        for (id, known) in self.ids.iter() {
            let owner = || describe(known.owner.as_deref());
            if needs_owner(id) {
                reports.push(ClientReport {
                    clients: owner(),
                    ..known.fencings.report(ClientReportKind::OpenTransaction, id)
                });
            }
            if known.fencings.is_long(now_ms) {
                let report = known.fencings.report(ClientReportKind::Fencing, id);
                reports.push(ClientReport {
                    clients: format!("{} and {}", report.clients, owner()),
                    ..report
                });
            }
        }
        let groups = self.rebalances.iter().filter(|(_, series)| series.is_long(now_ms));
        reports.extend(
            groups.map(|(group, series)| series.report(ClientReportKind::Rebalancing, group)),
        );
        let topics = self.skips.iter().filter(|(_, series)| now_ms - series.last_ms <= REPORTED_MS);
        reports.extend(
            topics.map(|(topic, series)| series.report(ClientReportKind::SkippedRecords, topic)),
        );
        let mut writers: Vec<_> = self
            .writes
            .iter()
            .filter(|(_, series)| now_ms - series.last_ms <= REPORTED_MS)
            .collect();
        writers.order_by_key(|(_, series)| -series.count);
        for (key, series) in writers.into_iter().take(WRITERS_MAX) {
            reports.push(
                series.report(ClientReportKind::Writes, key.split(' ').next().unwrap_or(key)),
            );
        }
        reports
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client() -> Arc<ClientIdentity> {
        Arc::new(ClientIdentity { user: "u".into(), client_id: "c".into(), address: "a".into() })
    }

    #[test]
    fn stale_epoch_is_explained_by_the_epochs_of_the_owner() {
        let producer = |epoch| Producer { id: 1, epoch };
        let mut activity = ClientActivity::default();
        activity.on_owner("t", client(), Some(producer(3)));
        activity.on_epoch("t", producer(5));
        assert_eq!(
            [2, 4, 5].map(|epoch| activity.on_stale_epoch(0, "t", producer(epoch), client())),
            [
                StaleEpoch::FencedBy(client().to_string()),
                StaleEpoch::LateRequest,
                StaleEpoch::TimedOut
            ]
        );
    }

    #[test]
    fn rebalances_are_reported_until_they_stop() {
        let mut activity = ClientActivity::default();
        for generation in [1, 1, 2, 2, 3] {
            assert_eq!(activity.reports(0, |_| false), []);
            activity.on_rebalance(0, "g", generation);
        }
        let reports = activity.reports(0, |_| false);
        assert_eq!(ClientReport::decode(&[ClientReport::field(&reports)]).unwrap()[0].count, 3);
        assert_eq!(activity.reports(SERIES_GAP_MS + 1, |_| false), []);
    }

    #[test]
    fn largest_writer_is_reported_first() {
        let mut activity = ClientActivity::default();
        for (topic, bytes) in [("small", 100), ("large", 1_000)].repeat(10_000) {
            let sampled = activity.sample_write(bytes);
            activity.on_written(0, topic, sampled, client());
        }
        let first = &activity.reports(0, |_| false)[0];
        assert!(
            first.object == "large" && (9_000_000..11_000_000).contains(&first.count),
            "{first:?}"
        );
    }

    #[test]
    fn memory_is_bounded_and_keeps_the_ids_in_use() {
        let mut activity = ClientActivity::default();
        activity.on_owner("busy", client(), None);
        for number in 0..5 * RECENT_OBJECTS {
            activity.on_owner(&number.to_string(), client(), None);
            assert!(activity.on_epoch("busy", Producer { id: 1, epoch: 0 }));
        }
        assert!(activity.ids.iter().count() <= 2 * RECENT_OBJECTS);
    }
}
