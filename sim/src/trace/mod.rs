//! The trace of a run: readable lines, and a hash that two processes can compare.
//!
//! Every event is mixed into a rolling 64-bit hash. Text is formatted only if tracing is enabled.

pub(crate) mod names;
pub(crate) mod timeline;

use verdict_page::Timeline;

use self::timeline::TimelineBuilder;
use self::timeline::story::Story;

/// The trace of one run.
#[derive(Clone, Debug)]
pub struct Trace {
    hash: u64,
    events: u64,
    lines: Option<Vec<String>>,
    print: bool,
    detail: TraceDetail,
    last: LastLine,
    timeline: Option<Box<TimelineBuilder>>,
}

/// The level of detail of the trace lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TraceDetail {
    /// Client events, requests, responses, broker restarts and faults.
    #[default]
    Events,
    /// All events and every file operation.
    Disk,
}

/// The previous line and the number of times it was repeated.
#[derive(Clone, Debug, Default)]
struct LastLine {
    actor: String,
    text: String,
    repeats: u64,
}

/// The category of an event. It is mixed into the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub enum TraceEventKind {
    /// A node received an input.
    Input = 1,
    /// A node produced an output.
    Output,
    /// A file operation completed.
    File,
    /// A node crashed, restarted, was paused or resumed.
    Life,
    /// A client event.
    Client,
    /// A network event.
    Net,
    /// A clock jumped.
    Clock,
    /// The world entered a new phase.
    Phase,
}

impl Trace {
    /// Creates a trace that only computes the hash.
    #[must_use]
    pub fn quiet() -> Self {
        Self {
            hash: 0x9e37_79b9_7f4a_7c15,
            events: 0,
            lines: None,
            print: false,
            detail: TraceDetail::Disk,
            last: LastLine::default(),
            timeline: None,
        }
    }

    /// Creates a trace that stores its lines.
    #[must_use]
    pub fn kept() -> Self {
        Self { lines: Some(Vec::new()), ..Self::quiet() }
    }

    /// Creates a trace that prints its lines.
    #[must_use]
    pub fn printed(detail: TraceDetail) -> Self {
        Self { print: true, detail, ..Self::quiet() }
    }

    /// Also builds the story, and a timeline for the HTML page.
    #[must_use]
    pub fn with_timeline(mut self) -> Self {
        self.timeline = Some(Box::default());
        self
    }

    /// Calls the closure with the timeline builder, if there is one.
    pub(crate) fn update_timeline(&mut self, what: impl FnOnce(&mut TimelineBuilder)) {
        if let Some(builder) = &mut self.timeline {
            what(builder);
        }
    }

    /// Calls the closure with the story, if there is one.
    pub(crate) fn update_story(&mut self, what: impl FnOnce(&mut Story)) {
        self.update_timeline(|builder| what(&mut builder.story));
    }

    /// Adds a fault to the story.
    pub(crate) fn fault(&mut self, now_us: u64, text: impl FnOnce() -> String) {
        self.update_story(|story| story.fault(now_us, text()));
    }

    /// Returns the timeline builder, if there is one.
    pub(crate) fn timeline(&self) -> Option<&TimelineBuilder> {
        self.timeline.as_deref()
    }

    /// Takes the timeline, if one was built.
    pub(crate) fn take_timeline(&mut self) -> Option<Timeline> {
        self.timeline.take().map(|builder| builder.end())
    }

    /// Mixes an event into the hash.
    pub fn event(&mut self, now_us: u64, what: TraceEventKind, numbers: [u64; 4]) {
        self.events += 1;
        self.mix(now_us);
        self.mix(what as u64);
        for number in numbers {
            self.mix(number);
        }
    }

    /// Mixes one number into the hash.
    pub const fn mix(&mut self, number: u64) {
        self.hash = mix(self.hash, number);
    }

    /// Returns whether lines are printed or stored. Check this before formatting text.
    #[must_use]
    pub(crate) const fn wants_lines(&self) -> bool {
        self.print || self.lines.is_some()
    }

    /// Returns whether file operations are traced.
    #[must_use]
    pub(crate) fn wants_files(&self) -> bool {
        self.wants_lines() && self.detail == TraceDetail::Disk
    }

    /// Adds a line. Consumers poll repeatedly, so at [`TraceDetail::Events`] a repeat of the previous
    /// line is only counted.
    pub fn line(&mut self, now_us: u64, actor: &str, text: &str) {
        if !self.wants_lines() {
            return;
        }
        if self.detail == TraceDetail::Events {
            if self.last.actor == actor && self.last.text == text {
                self.last.repeats += 1;
                return;
            }
            let repeats = core::mem::take(&mut self.last.repeats);
            if repeats > 0 {
                self.emit(
                    now_us,
                    "",
                    &format!("... {} repeats this {repeats} more times", self.last.actor),
                );
            }
            actor.clone_into(&mut self.last.actor);
            text.clone_into(&mut self.last.text);
        }
        self.emit(now_us, actor, text);
    }

    /// Adds a line that starts a new section, such as a crash, a restart or the end of fault
    /// injection.
    pub fn heading(&mut self, now_us: u64, actor: &str, text: &str) {
        self.line(now_us, actor, &format!("==== {text}"));
    }

    fn emit(&mut self, now_us: u64, actor: &str, text: &str) {
        let line = format!("{:>6}.{:06} {actor:<6} {text}", now_us / 1_000_000, now_us % 1_000_000);
        if self.print {
            crate::say!("{line}");
        }
        if let Some(lines) = &mut self.lines {
            lines.push(line);
        }
    }

    /// Returns the hash of all events so far.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of events.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// Takes the stored lines.
    pub(crate) fn take_lines(&mut self) -> Vec<String> {
        self.lines.take().unwrap_or_default()
    }

    /// Returns the stored lines.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        self.lines.as_deref().unwrap_or(&[])
    }
}

/// Mixes a number into a hash (the multiply-xorshift step of splitmix64).
#[must_use]
pub const fn mix(hash: u64, number: u64) -> u64 {
    let x = (hash ^ number).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (x ^ (x >> 29)).rotate_left(17).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// Hashes bytes, eight at a time.
#[must_use]
pub(crate) fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut hash = bytes.len() as u64;
    let (words, remainder) = bytes.as_chunks();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    let mut rest = [0; 8];
    rest[..remainder.len()].copy_from_slice(remainder);
    mix(hash, u64::from_le_bytes(rest))
}
