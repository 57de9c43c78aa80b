//! Measures client stalls from the history while it is being recorded.
//!
//! A producer makes progress when it successfully commits or aborts a transaction. The consumer
//! makes progress in a partition when it sees a higher last stable offset, so a hanging transaction
//! also counts as a stall.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io, mem};

use verdict_client::history_recorder::Recorder;
use verdict_judge::history::{ClientId, Entry, Event, Outcome, Part};

/// The interval at which progress is polled.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Who {
    Producer(ClientId),
    Reader(Part),
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Producer(client) => write!(f, "producer {client}"),
            Self::Reader(part) => write!(f, "the consumer of partition {part}"),
        }
    }
}

/// The longest times for which a client made no progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stuck {
    pub(super) in_all: Duration,
    /// The longest stall, counting only the time after the fault was healed.
    pub(super) healed: Duration,
}

impl Stuck {
    pub(super) fn raise(&mut self, other: Self) {
        self.in_all = self.in_all.max(other.in_all);
        self.healed = self.healed.max(other.healed);
    }
}

pub(super) struct Waits {
    recorder: Recorder,
    /// The time after which a stalled client fails the run.
    patience: Duration,
    /// The number of history entries processed so far.
    read: usize,
    got_on_us: BTreeMap<Who, u64>,
    stable: BTreeMap<Part, i64>,
    healed_us: Option<u64>,
    longest: Stuck,
}

impl Waits {
    pub(super) fn new(
        recorder: &Recorder,
        producers: ClientId,
        partitions: Part,
        patience: Duration,
    ) -> Self {
        let all = (1..=producers).map(Who::Producer).chain((0..partitions).map(Who::Reader));
        Self {
            recorder: recorder.clone(),
            patience,
            read: 0,
            got_on_us: all.map(|who| (who, 0)).collect(),
            stable: BTreeMap::new(),
            healed_us: None,
            longest: Stuck::default(),
        }
    }

    /// Records that the fault has just been healed.
    pub(super) fn healed(&mut self) {
        self.healed_us = Some(self.recorder.now_us());
    }

    /// Returns the longest stalls among those that have ended since the last call.
    pub(super) fn take(&mut self) -> Stuck {
        self.healed_us = None;
        mem::take(&mut self.longest)
    }

    /// Waits until every client has made progress after the time of the call.
    pub(super) async fn until_all_get_on(&mut self) -> io::Result<()> {
        let recorder = self.recorder.clone();
        let since_us = recorder.now_us();
        loop {
            self.read = recorder.each_from(self.read, |entry| self.learn(entry));
            let stuck = self.got_on_us.iter().find(|(_, at_us)| **at_us <= since_us);
            let Some((who, _)) = stuck else { return Ok(()) };
            if Duration::from_micros(recorder.now_us() - since_us) > self.patience {
                let seconds = self.patience.as_secs();
                return Err(io::Error::other(format!("{who} made no progress for {seconds} s")));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn learn(&mut self, entry: &Entry) {
        let who = match &entry.event {
            Event::Ended { outcome: Outcome::Ok, .. } => Who::Producer(entry.client),
            Event::Fetched(fetch) => {
                let stable = self.stable.entry(fetch.part).or_default();
                if fetch.last_stable <= *stable {
                    return;
                }
                *stable = fetch.last_stable;
                Who::Reader(fetch.part)
            }
            _ => return,
        };
        let before_us = self.got_on_us.insert(who, entry.at_us).unwrap_or(0);
        let since = |us: u64| Duration::from_micros(entry.at_us.saturating_sub(us));
        let healed = self.healed_us.map_or(Duration::ZERO, |us| since(us.max(before_us)));
        self.longest.raise(Stuck { in_all: since(before_us), healed });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_ends_only_when_the_same_client_succeeds() {
        let mut waits = Waits::new(&Recorder::default(), 2, 0, Duration::ZERO);
        waits.healed_us = Some(70);
        for (at_us, client, outcome) in [
            (10, 1, Outcome::Ok),
            (40, 2, Outcome::Ok),
            (50, 1, Outcome::Maybe),
            (90, 1, Outcome::Ok),
        ] {
            let event = Event::Ended { txn: 1, commit: true, outcome };
            waits.learn(&Entry { at_us, client, event });
        }
        let [in_all, healed] = [80, 20].map(Duration::from_micros);
        assert_eq!(waits.take(), Stuck { in_all, healed });
        assert_eq!(waits.take(), Stuck::default());
    }

    #[tokio::test]
    async fn client_without_progress_is_named_in_the_error() {
        let mut waits = Waits::new(&Recorder::default(), 1, 0, Duration::ZERO);
        let error = waits.until_all_get_on().await.expect_err("no producer is running");
        assert!(error.to_string().starts_with("producer 1 "), "{error}");
    }
}
