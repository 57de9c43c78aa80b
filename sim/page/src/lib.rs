//! Renders the timeline of a run as a single HTML file.
//!
//! * [`Timeline`]: clients, brokers, coordinators and partitions, and the messages between them.
//! * [`render()`]: produces the file. It needs no network, fonts or other files.
//!
//! # Rules
//! * This crate does not depend on a broker, an oracle or the simulated world, so any test harness
//!   can use it.
//! * All text is data. It is embedded as escaped JSON and inserted into elements only as text.
//!
//! # Example
//! ```
//! use verdict_page::{LaneKind, StepKind, Timeline, render};
//!
//! let mut timeline = Timeline::new("a response is lost");
//! let client = timeline.lane(LaneKind::Client, "t1", "a transactional producer");
//! let broker = timeline.lane(LaneKind::Broker, "b0", "");
//! let request = timeline.send(100, client, broker, StepKind::Request, "commit transaction 1");
//! timeline.arrive(request, 150);
//! let response = timeline.send(200, broker, client, StepKind::Answer, "committed");
//! timeline.steps[response].answer_to = Some(request);
//! // Without a call to `arrive`, the response is shown as lost.
//! timeline.add_violation("O8", "transaction 1 was committed without an acknowledgement");
//! assert_eq!(timeline.findings[0].began, Some(request), "first mention of transaction 1");
//! assert!(render(&timeline).contains("a response is lost"));
//! ```
//!
//! This crate is internal to Verdict, and can change in any release.

mod locate;
mod render;
mod timeline;

pub use self::render::render;
pub use self::timeline::{
    DeliveryStatus, Lane, LaneId, LaneKind, MessageDelivery, PartitionOffsets, StepId, StepKind,
    Timeline, TimelineStep, TimelineViolation,
};
