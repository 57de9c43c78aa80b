//! Counts hits of the core's coverage marks.
//!
//! There is one global `tracing` subscriber, and the counts are thread-local. A thread runs one
//! world at a time and takes the counts between worlds, so no synchronization is needed.

use std::cell::Cell;
use std::sync::Once;

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use verdict_core::marks::{Mark, TARGET};

/// The number of counters, which must exceed the number of marks in the core.
const SLOTS: usize = 512;

thread_local! {
    static COUNTS: [Cell<u64>; SLOTS] = const { [const { Cell::new(0) }; SLOTS] };
    static TOTAL: Cell<u64> = const { Cell::new(0) };
    static DISTINCT: Cell<u64> = const { Cell::new(0) };
    /// The number of the current event, and (next) of the event that first hit each mark.
    static EVENT: Cell<u64> = const { Cell::new(0) };
    static FIRST_HITS: [Cell<u64>; SLOTS] = const { [const { Cell::new(0) }; SLOTS] };
}

/// Installs the subscriber. Only the first call in a process has an effect.
pub(crate) fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        // If a subscriber is already installed, for example by a test, it stays and marks are not
        // counted.
        let _ = tracing::subscriber::set_global_default(MarkCounter);
    });
}

/// Returns how often a mark was hit on this thread since the last [`take`].
#[must_use]
pub(crate) fn count(mark: Mark) -> u64 {
    COUNTS.with(|counts| counts[mark as usize % SLOTS].get())
}

/// Returns the total number of mark hits on this thread since the last [`take`].
#[must_use]
pub(crate) fn total() -> u64 {
    TOTAL.get()
}

/// Returns a number that increases whenever a run hits a mark for the first time.
pub(crate) fn distinct() -> u64 {
    DISTINCT.get()
}

/// Sets the number of the event that is being processed, or 0 outside of the work phase.
pub(crate) fn enter_event(event: u64) {
    EVENT.set(event);
}

/// Returns the number of the event at which this thread's last run first hit a mark. The run must
/// have hit it. Returns `None` if that was outside of the work phase.
pub(crate) fn first_hit(mark: Mark) -> Option<u64> {
    Some(FIRST_HITS.with(|hits| hits[mark as usize % SLOTS].get())).filter(|event| *event > 0)
}

/// Returns this thread's counts, in the order of [`Mark::ALL`], and resets them.
#[must_use]
pub(crate) fn take() -> Vec<u64> {
    TOTAL.set(0);
    EVENT.set(0);
    COUNTS.with(|counts| {
        let taken = Mark::ALL.iter().map(|&mark| counts[mark as usize % SLOTS].get()).collect();
        for count in counts {
            count.set(0);
        }
        taken
    })
}

/// The counts of a world that is not running.
#[derive(Clone)]
pub(crate) struct SavedCounts {
    counts: Box<[u64; SLOTS]>,
    total: u64,
}

impl Default for SavedCounts {
    fn default() -> Self {
        Self { counts: Box::new([0; SLOTS]), total: 0 }
    }
}

impl SavedCounts {
    pub(crate) fn save(&mut self) {
        COUNTS.with(|now| {
            self.counts.iter_mut().zip(now).for_each(|(saved, now)| *saved = now.get());
        });
        self.total = TOTAL.get();
    }

    pub(crate) fn restore(&self) {
        COUNTS.with(|now| {
            now.iter().zip(self.counts.iter()).for_each(|(now, saved)| now.set(*saved));
        });
        TOTAL.set(self.total);
    }
}

/// Runs `work` without counting its marks, so that coverage reports show only what the brokers in a
/// world reached.
pub(crate) fn without_counting<T>(work: impl FnOnce() -> T) -> T {
    let mut saved = SavedCounts::default();
    saved.save();
    let result = work();
    saved.restore();
    result
}

/// Returns the names of the marks that were hit. `counts` is in the order of [`Mark::ALL`].
#[must_use]
pub(crate) fn names_hit(counts: &[u64]) -> Vec<String> {
    let hit = Mark::ALL.iter().zip(counts).filter(|&(_, &count)| count > 0);
    hit.map(|(mark, _)| mark.name().to_owned()).collect()
}

struct MarkCounter;

struct MarkField(Option<u64>);

impl Visit for MarkField {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "mark" {
            self.0 = Some(value);
        }
    }

    fn record_debug(&mut self, _field: &Field, _value: &dyn core::fmt::Debug) {}
}

impl Subscriber for MarkCounter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.target() == TARGET { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == TARGET
    }

    fn new_span(&self, _span: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _span: &Id, _values: &Record<'_>) {}

    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut field = MarkField(None);
        event.record(&mut field);
        if let Some(mark) = field.0 {
            TOTAL.set(TOTAL.get() + 1);
            COUNTS.with(|counts| {
                let count = &counts[mark as usize % SLOTS];
                if count.replace(count.get() + 1) == 0 {
                    DISTINCT.set(DISTINCT.get() + 1);
                    FIRST_HITS.with(|hits| hits[mark as usize % SLOTS].set(EVENT.get()));
                }
            });
        }
    }

    fn enter(&self, _span: &Id) {}

    fn exit(&self, _span: &Id) {}
}
