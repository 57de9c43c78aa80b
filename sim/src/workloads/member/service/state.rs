//! The local state of a service: a count for each key, and its changelog.
//!
//! A count is the list of the records that it includes, so that a report can name the wrong one.

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::wire::Response;

use super::config::{Destination, StateStore, Uncommitted};
use super::{FETCH_BYTES, Owned, Service, ServiceCall};
use crate::env::Env;
use crate::history::{PartitionNumber, deliver};
use crate::workloads::client::fetching::{fetch, malformed_batches, read_fetch};

#[derive(Clone, Debug, Default)]
struct Counts {
    by_key: ChunkMap<(PartitionNumber, Option<usize>), Vec<u64>>,
    /// The changelog records that need not be applied again.
    applied: ChunkSet<u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct LocalState {
    counts: Counts,
    before_batch: Option<Counts>,
    /// The count after each record of the current batch.
    results: ChunkMap<u64, Vec<u64>>,
    /// The offset up to which a restoration in progress has read.
    restoring: Option<(Owned, i64)>,
}

impl LocalState {
    pub(super) fn commit(&mut self) {
        self.before_batch = None;
        self.results.clear();
    }

    fn discard(&mut self) {
        if let Some(counts) = self.before_batch.take() {
            self.counts = counts;
        }
    }

    pub(super) fn on_output(&mut self, env: &mut Env, output: u64, input: u64) {
        if let Some(count) = self.results.get(&input) {
            env.application.counts.insert(output, count.clone());
            self.counts.applied.insert(output);
        }
    }
}

impl Service {
    pub(super) fn count(&mut self, env: &mut Env) {
        self.state.before_batch = Some(self.state.counts.clone());
        let part = self.batch().input.part;
        let deduplicates = self.config.state.as_ref().is_some_and(|state| state.deduplicates);
        for record in self.batch().records.clone() {
            let key = env.observations.names.key(env.application.origin(record));
            let count = self.state.counts.by_key.entry((part, key)).or_default();
            let origin = env.application.origin(record);
            if deduplicates && count.iter().any(|it| env.application.origin(*it) == origin) {
                self.batch().records.retain(|it| *it != record);
                self.note_used(env, "state.deduplicate");
                self.tell(env, &[record], "skipped it as a duplicate");
                continue;
            }
            count.push(record);
            let text = format!("counted {}", count.len());
            self.state.results.insert(record, count.clone());
            self.tell(env, &[record], text);
        }
    }

    pub(super) fn abort_state(&mut self, env: &mut Env) {
        if self.state.before_batch.is_some() {
            self.note_used(env, "state.after_abort");
        }
        match &self.config.state {
            Some(state) if state.after_abort == Uncommitted::Discard => self.state.discard(),
            _ if self.state.before_batch.is_some() => self.tell_about_batch(env, "kept its count"),
            _ => {}
        }
    }

    /// Notes the settings that decide what the end of the process does to the store.
    pub(super) fn note_crash_of_state(&self, env: &mut Env) {
        if !self.state.counts.by_key.is_empty() {
            self.note_used(env, "state.store");
        }
        if self.state.before_batch.is_some() {
            self.note_used(env, "state.after_crash");
        }
    }

    pub(super) fn crash_state(&mut self) {
        let Some(config) = &self.config.state else { return };
        if config.after_crash == Uncommitted::Discard {
            self.state.discard();
        }
        let counts = core::mem::take(&mut self.state).counts;
        if config.store == StateStore::Disk {
            self.state.counts = counts;
        }
    }

    /// The changelog is read after the committed offset, so that it has everything before that.
    pub(super) fn next_to_restore(&self, owned: &[Owned]) -> Option<Owned> {
        self.config.changelog()?;
        owned.iter().copied().find(|it| !self.process.restored.contains(it))
    }

    fn changelog_partition(&self, owned: Owned) -> PartitionNumber {
        self.config.topic(Destination::Changelog).partition(self.config.input_index(owned.part))
    }

    fn restored_to(&self, owned: Owned) -> i64 {
        self.state.restoring.filter(|it| it.0 == owned).map_or(0, |it| it.1)
    }

    pub(super) fn fetch_changelog(&mut self, env: &mut Env, owned: Owned) {
        let wait_ms = if self.state.restoring.is_some() { super::FETCH_WAIT_MS } else { 0 };
        let request = fetch(
            self.changelog_partition(owned),
            self.restored_to(owned),
            true,
            wait_ms,
            FETCH_BYTES,
        );
        self.session.call(env, ServiceCall::Restore(owned), 12, request);
    }

    pub(super) fn on_changelog_fetched(
        &mut self,
        env: &mut Env,
        owned: Owned,
        asked_us: u64,
        response: &Response,
    ) {
        let from = self.restored_to(owned);
        let Ok(Some(fetched)) = read_fetch(response, from, true, asked_us) else {
            return env.note(self.client, malformed_batches(self.changelog_partition(owned)));
        };
        for record in deliver(&fetched) {
            if let Some(count) = env.application.counts.get(&record.app)
                && self.state.counts.applied.insert(record.app)
            {
                let key = env.observations.names.key(env.application.origin(record.app));
                self.state.counts.by_key.insert((owned.part, key), count.clone());
                self.note_used(env, "state.changelog");
            }
        }
        let end = fetched.batches.last().map_or(from, |batch| batch.last + 1);
        self.state.restoring = (end < fetched.high_watermark).then_some((owned, end));
        if self.state.restoring.is_none() {
            self.process.restored.insert(owned);
        }
    }
}
