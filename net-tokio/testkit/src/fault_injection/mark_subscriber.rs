//! A `tracing` subscriber that collects the coverage marks that the core reaches, per thread.
//!
//! All other spans and events are forwarded to the previous subscriber.

use std::cell::RefCell;

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Dispatch, Event, Metadata, Subscriber};
use verdict_core::marks::{Mark, TARGET};

thread_local! {
    static PASSED: RefCell<Vec<Mark>> = const { RefCell::new(Vec::new()) };
}

/// Returns the marks reached on this thread since the last call.
pub(super) fn take() -> Vec<Mark> {
    PASSED.take()
}

/// Creates a dispatcher that collects marks and wraps the current default subscriber.
pub(super) fn dispatch() -> Dispatch {
    Dispatch::new(MarkSubscriber(tracing::dispatcher::get_default(Clone::clone)))
}

struct MarkSubscriber(Dispatch);

struct MarkField(Option<u64>);

impl Visit for MarkField {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "mark" {
            self.0 = Some(value);
        }
    }

    fn record_debug(&mut self, _field: &Field, _value: &dyn std::fmt::Debug) {}
}

impl Subscriber for MarkSubscriber {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.target() == TARGET { Interest::always() } else { Interest::sometimes() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == TARGET || self.0.enabled(metadata)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.new_span(span)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.0.record(span, values);
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        self.0.record_follows_from(span, follows);
    }

    fn event(&self, event: &Event<'_>) {
        if event.metadata().target() != TARGET {
            return self.0.event(event);
        }
        let mut field = MarkField(None);
        event.record(&mut field);
        let mark = field.0.and_then(|mark| Mark::ALL.get(usize::try_from(mark).ok()?));
        PASSED.with_borrow_mut(|reached| reached.extend(mark));
    }

    fn enter(&self, span: &Id) {
        self.0.enter(span);
    }

    fn exit(&self, span: &Id) {
        self.0.exit(span);
    }
}
