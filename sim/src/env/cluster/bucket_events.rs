//! The changes of a bucket, for the report of a broken invariant about one of its objects.

use core::fmt::Write;

/// The number of checkpoints, and of moves, that a report shows.
const CONTEXT_EVENTS: usize = 4;

#[derive(Clone, Debug)]
pub(super) enum BucketEvent {
    Put { broker: usize, key: String },
    Delete { broker: usize, key: String },
    Move(String),
}

/// The events in their order, each with its time.
#[derive(Clone, Debug, Default)]
pub(crate) struct BucketEvents(Vec<(u64, BucketEvent)>);

impl BucketEvents {
    pub(super) fn push(&mut self, at_us: u64, event: BucketEvent) {
        self.0.push((at_us, event));
    }

    /// Lists the requests for the objects that a message names, with the last checkpoints and moves.
    /// Returns `None` if it names no object.
    pub(crate) fn about(&self, message: &str) -> Option<String> {
        let mut names_object = false;
        let mut checkpoints = 0..CONTEXT_EVENTS;
        let mut moves = 0..CONTEXT_EVENTS;
        let is_related = |(_, event): &&(u64, BucketEvent)| match event {
            BucketEvent::Put { key, .. } | BucketEvent::Delete { key, .. }
                if message.contains(key.as_str()) =>
            {
                names_object = true;
                true
            }
            BucketEvent::Put { key, .. } => {
                key.contains("/checkpoint/") && checkpoints.next().is_some()
            }
            BucketEvent::Delete { .. } => false,
            BucketEvent::Move(_) => moves.next().is_some(),
        };
        let related: Vec<_> = self.0.iter().rev().filter(is_related).collect();
        let mut text = "\n  events:".to_owned();
        for (at_us, event) in related.into_iter().rev() {
            let _ = write!(text, "\n  {:>5}.{:06} ", at_us / 1_000_000, at_us % 1_000_000);
            let _ = match event {
                BucketEvent::Put { broker, key } => write!(text, "b{broker}  PUT {key}"),
                BucketEvent::Delete { broker, key } => write!(text, "b{broker}  DELETE {key}"),
                BucketEvent::Move(what) => write!(text, "-   {what}"),
            };
        }
        names_object.then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events() -> BucketEvents {
        let mut events = BucketEvents::default();
        for key in ["segments/a", "segments/b", "b0/checkpoint/7"] {
            events.push(1, BucketEvent::Put { broker: 0, key: key.to_owned() });
        }
        events.push(2_000_000, BucketEvent::Delete { broker: 1, key: "segments/a".to_owned() });
        events
    }

    #[test]
    fn report_shows_the_requests_for_its_object_and_the_checkpoints() {
        let text = events().about("segments/a was deleted").unwrap();
        let expected = [
            "0.000001 b0  PUT segments/a",
            "0.000001 b0  PUT b0/checkpoint/7",
            "2.000000 b1  DELETE segments/a",
        ];
        assert_eq!(Vec::from_iter(text.lines().skip(2).map(str::trim)), expected);
    }

    #[test]
    fn report_about_something_else_shows_no_bucket_events() {
        assert_eq!(events().about("the epoch decreased"), None);
    }
}
