//! One row for each fault.
//!
//! A seed draws its rates in the order of the rows, so a new row with a rate goes at the end.

use crate::Length::{Brief, Longest, Outage};
use crate::Tool::{Kit, Play, Random, Rehearse, Scenario, Torture};
use crate::{Argument, Attempt, Kind, Label, Length, Message, Rate, Row, Site, Topology};

const fn attempt(rank: u8, kind: Kind, sites: &'static [Site], length: Length) -> Attempt {
    Attempt { rank, kind, sites, length }
}

macro_rules! faults {
    ($($fault:ident = $name:literal { effect: $effect:literal, $($column:ident: $value:expr,)* })*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fault { $(#[doc = $effect] $fault,)* }

        impl Fault {
            /// All faults, in the order of their discriminants.
            pub const ALL: &'static [Self] = &[$(Self::$fault,)*];

            /// Returns the row of this fault.
            #[inline]
            #[must_use]
            pub const fn row(self) -> &'static Row {
                const ROWS: &[Row] =
                    &[$(Row { name: $name, effect: $effect, $($column: $value,)* ..Row::DEFAULT },)*];
                &ROWS[self as usize]
            }
        }
    };
}

faults! {
    LoseRequest = "lose-request" {
        effect: "The request is lost, and its connection closes.",
        recorded_as: Some("request lost"),
        tools: &[(Scenario, "drop"), (Random, "request-lost"), (Play, "drop"), (Kit, "drop")],
        message: Some(Message::Request),
        sites: &[Site::Request, Site::Bucket],
        rate: Rate::per_operation(Label::RequestLost, 400),
        attempts: &[
            attempt(10, Kind::Lost, &[Site::Request], Brief),
            attempt(42, Kind::Lost, &[Site::Bucket], Brief),
        ],
        story: "the message is lost",
    }
    LoseResponse = "lose-response" {
        effect: "The request takes effect, but its response is lost and its connection closes. \
                 With `MS`, a bucket applies the operation that much later.",
        recorded_as: Some("response lost"),
        tools: &[(Scenario, "drop, unheard"), (Random, "response-lost"), (Play, "drop"), (Kit, "drop")],
        message: Some(Message::Response),
        arguments: &[Argument::BucketDelay],
        sites: &[Site::Response, Site::Bucket],
        rate: Rate::per_operation(Label::ResponseLost, 500),
        attempts: &[
            attempt(10, Kind::Lost, &[Site::Response], Brief),
            attempt(43, Kind::Lost, &[Site::Bucket], Brief),
            attempt(44, Kind::Late, &[Site::Bucket], Outage),
        ],
        story: "the response is lost",
    }
    DelayRequest = "delay-request" {
        effect: "The request is delayed. A delayed `list` misses every key that is created or \
                 deleted meanwhile.",
        recorded_as: Some("request delayed"),
        tools: &[(Scenario, "delay"), (Random, "request-delayed"), (Play, "delay"), (Kit, "delay")],
        message: Some(Message::Request),
        arguments: &[Argument::Duration],
        sites: &[Site::Request, Site::Bucket, Site::Commit],
        rate: Rate::per_operation(Label::RequestDelayed, 300).outage(),
        attempts: &[attempt(91, Kind::Timeout, &[Site::ClientRequest], Outage)],
        story: "the request is delayed",
    }
    DuplicateRequest = "duplicate-request" {
        effect: "The request arrives twice. In a scenario, the copy follows at once or after `MS`. \
                 A bucket applies a duplicated PUT, but reports that the object exists.",
        recorded_as: Some("request repeated"),
        tools: &[(Scenario, "repeated"), (Random, "request-duplicated"), (Play, "duplicate")],
        message: Some(Message::Request),
        arguments: &[Argument::CopyDelay],
        sites: &[Site::Request, Site::Put],
        rate: Rate::per_operation(Label::RequestRepeated, 200),
    }
    DelayResponse = "delay-response" {
        effect: "The response is delayed.",
        recorded_as: Some("response delayed"),
        tools: &[(Scenario, "delay"), (Random, "response-delayed"), (Play, "delay"), (Kit, "delay")],
        message: Some(Message::Response),
        arguments: &[Argument::Duration],
        sites: &[Site::Response],
        rate: Rate::per_operation(Label::ResponseDelayed, 200).outage(),
    }
    CrashBroker = "crash-broker" {
        effect: "The broker crashes, which can discard unsynced data. It restarts after 50 ms, or \
                 after `MS`.",
        recorded_as: Some("crash"),
        tools: &[(Scenario, "crash"), (Random, "crash"), (Play, "crash"), (Kit, "crash")],
        arguments: &[Argument::OptionalBroker, Argument::Downtime],
        // A node that crashes constantly makes no progress.
        rate: Rate { most_scaled: Some(200), ..Rate::per_operation(Label::Crash, 120).outage() },
        attempts: &[
            attempt(20, Kind::Crash, &[Site::Disk], Brief),
            attempt(31, Kind::Timeout, &[Site::JournalWrite], Outage),
            attempt(90, Kind::Timeout, &[Site::ClientRequest], Outage),
        ],
        story: "the operation completes and the broker loses power",
    }
    CrashInRecovery = "crash-in-recovery" {
        effect: "The broker crashes again soon after a restart.",
        recorded_as: Some("crash in recovery"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::CrashAgain, 5_000).outage(),
    }
    Shutdown = "shutdown" {
        effect: "The broker shuts down cleanly, and starts again.",
        recorded_as: Some("node stopped"),
        tools: &[(Scenario, ""), (Random, ""), (Kit, ""), (Torture, "")],
        arguments: &[Argument::OptionalBroker],
        rate: Rate::per_operation(Label::Stop, 8).outage(),
    }
    Upgrade = "upgrade" {
        effect: "The broker restarts with a static `transaction.version` of 2, which only a new \
                 cluster may adopt.",
        recorded_as: Some("upgraded"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::Upgrade, 8_000),
    }
    PauseBroker = "pause-broker" {
        effect: "The broker's process is paused.",
        recorded_as: Some("node paused"),
        tools: &[(Scenario, "pause"), (Random, "broker-paused"), (Torture, "")],
        arguments: &[Argument::Broker, Argument::Duration],
        rate: Rate::per_operation(Label::NodePaused, 20).outage(),
    }
    CrashClient = "crash-client" {
        effect: "The producer, group member or instance of a service crashes and restarts.",
        recorded_as: Some("client dies"),
        tools: &[(Scenario, ""), (Random, "client-crash"), (Play, ""), (Rehearse, "kill")],
        arguments: &[Argument::Client],
        rate: Rate::per_operation(Label::ClientDies, 300).outage(),
        attempts: &[
            attempt(12, Kind::Instance, &[Site::ClientRequest], Brief),
            attempt(71, Kind::Instance, &[Site::InstanceResponse, Site::LocalStep], Brief),
        ],
        story: "client {client} crashes",
    }
    PauseClient = "pause-client" {
        effect: "The client is paused, including its heartbeats, and resumes with its old state.",
        recorded_as: Some("client paused"),
        tools: &[(Scenario, "pause"), (Random, "client-paused"), (Play, "pause"), (Kit, "pause")],
        arguments: &[Argument::Client, Argument::Duration],
        rate: Rate::per_operation(Label::ClientPaused, 300).outage(),
        attempts: &[attempt(13, Kind::Timeout, &[Site::ClientResponse, Site::LocalStep], Outage)],
        story: "client {client} pauses",
    }
    JumpClock = "jump-clock" {
        effect: "The broker's wall clock jumps forwards or backwards.",
        recorded_as: Some("clock jump"),
        tools: &[(Scenario, "jump"), (Random, "clock-jump"), (Kit, "jump")],
        arguments: &[Argument::OptionalBroker, Argument::Shift],
        rate: Rate::per_operation(Label::ClockJumps, 30),
    }
    WriteFails = "write-fails" {
        effect: "A write fails, possibly after a part of it was applied.",
        recorded_as: Some("write fails"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::WriteFails, 60).outage(),
    }
    SyncFails = "sync-fails" {
        effect: "A sync fails. The data is lost, but its pages are marked clean.",
        recorded_as: Some("sync fails"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::SyncFails, 25).outage(),
    }
    ReadFails = "read-fails" {
        effect: "A read fails.",
        recorded_as: Some("read fails"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::ReadFails, 40),
    }
    DiskFull = "disk-full" {
        effect: "The file operation fails for lack of space.",
        recorded_as: Some("disk full"),
        tools: &[(Scenario, "no-space"), (Random, ""), (Kit, "no-space")],
        sites: &[Site::Disk],
        rate: Rate::per_operation(Label::DiskFull, 40).outage(),
        attempts: &[attempt(33, Kind::Storage, &[Site::JournalWrite], Brief)],
        story: "the disk is full",
    }
    Stall = "stall" {
        effect: "The storage operation is delayed, and on a disk so is its I/O queue.",
        recorded_as: Some("disk stalls"),
        tools: &[(Scenario, ""), (Random, "disk-stalls"), (Play, "delay")],
        arguments: &[Argument::Duration],
        sites: &[Site::Disk, Site::Bucket, Site::Commit],
        rate: Rate::per_operation(Label::DiskStalls, 100).outage(),
        attempts: &[attempt(30, Kind::Timeout, &[Site::JournalWrite, Site::Bucket, Site::Commit], Outage)],
        story: "the write stalls",
    }
    DerivedFileDamaged = "derived-file-damaged" {
        effect: "Snapshots, an index or a leader epoch checkpoint are damaged while the broker is down.",
        recorded_as: Some("derived file damaged"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::DerivedDamaged, 5_000),
    }
    NewerRecord = "newer-record" {
        effect: "While the broker is down, a superseded record of the transaction log becomes one \
                 of a future version.",
        recorded_as: Some("newer record"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::NewerRecord, 1_000),
    }
    Corrupt = "corrupt" {
        effect: "When the broker is next down, a bit flips in its records. A scenario corrupts \
                 the oldest segment of the partition.",
        recorded_as: Some("bit rot"),
        tools: &[(Scenario, "rot"), (Random, "corruption")],
        arguments: &[Argument::Partition],
        topology: Topology::Standalone,
        // Faults that destroy the only copy of data are rare, because they end most of the run.
        rate: Rate::per_occasion(Label::Rot, 10_000).one_seed_in(40),
    }
    LoseCheckpoints = "lose-checkpoints" {
        effect: "When the broker is next down, its checkpoint files are deleted. At random, one \
                 may remain.",
        recorded_as: Some("checkpoint lost"),
        tools: &[(Scenario, "lose checkpoints"), (Random, "checkpoint-lost")],
        topology: Topology::Standalone,
        rate: Rate::per_occasion(Label::CheckpointLost, 4_000).one_seed_in(8),
    }
    ShadowRecovery = "shadow-recovery" {
        effect: "A second node recovers from a copy of the durable data. The broker is not \
                 affected.",
        recorded_as: Some("shadow recovery"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::Shadow, 30).one_seed_in(4),
    }
    MoveLeader = "move-leader" {
        effect: "A partition moves to this broker, or to the next one. `TOPIC` is `records` by \
                 default, `transactions` or `offsets`. The others learn of the move `MS` later, or \
                 cannot reach the bucket for that time.",
        recorded_as: Some("leader moves"),
        tools: &[(Scenario, "move"), (Random, "leader-change"), (Kit, "")],
        arguments: &[Argument::OptionalTopic, Argument::Partition, Argument::Leader, Argument::Late],
        topology: Topology::Several,
        rate: Rate::per_operation(Label::LeaderMoves, 60).clustered().outage(),
    }
    LeaderUpdateLate = "leader-update-late" {
        effect: "A broker learns of a new leader late.",
        recorded_as: Some("news late"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::NewsLate, 8_000).clustered(),
    }
    PeerMessageLost = "peer-message-lost" {
        effect: "A request or a response between brokers is lost.",
        recorded_as: Some("peer message lost"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::PeerLost, 1_000).clustered(),
    }
    PeerRequestDelayed = "peer-request-delayed" {
        effect: "A request between brokers is delayed beyond its timeout.",
        recorded_as: Some("peer message delayed"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::PeerDelayed, 1_000).clustered().outage(),
    }
    CutBrokers = "cut-brokers" {
        effect: "Two brokers lose their messages to each other, at most until the workload ends. \
                 Both still reach the bucket.",
        recorded_as: Some("peers cut"),
        tools: &[(Scenario, "cut"), (Random, "network-partition"), (Torture, "")],
        arguments: &[Argument::Broker, Argument::Peer, Argument::Duration],
        rate: Rate::per_operation(Label::PeersCut, 400).clustered().outage(),
        attempts: &[attempt(80, Kind::Partition, &[Site::PeerRequest], Outage)],
        story: "{broker} and {peer} cannot reach each other",
    }
    BucketRequestDelayed = "bucket-request-delayed" {
        effect: "A request is delayed on its way to the bucket.",
        recorded_as: Some("confirm delayed"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::ConfirmDelayed, 200).clustered(),
    }
    PeerResponseSlow = "peer-response-slow" {
        effect: "A response from another broker is slow, but arrives before its timeout.",
        recorded_as: Some("peer answer slow"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::PeerSlow, 6_000).clustered(),
    }
    BucketFails = "bucket-fails" {
        effect: "The bucket reports no result for an operation, or a wrong one.",
        recorded_as: Some("bucket fails"),
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::BucketFails, 600).clustered().outage(),
    }
    CutBucket = "cut-bucket" {
        effect: "The broker cannot reach the bucket.",
        recorded_as: Some("bucket cut"),
        tools: &[(Scenario, "cut"), (Random, "bucket-unreachable"), (Torture, "")],
        arguments: &[Argument::Duration],
        sites: &[Site::Bucket],
        rate: Rate::per_operation(Label::BucketCut, 30).clustered().outage(),
        attempts: &[attempt(45, Kind::Storage, &[Site::Bucket], Outage)],
        story: "the bucket is unreachable",
    }
    LongOutage = "long-outage" {
        effect: "One crash, pause, full disk or network partition lasts from seconds to hours.",
        recorded_as: Some("long outage"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::LongOutage, 5_000).one_seed_in(8),
    }
    ClockDrift = "clock-drift" {
        effect: "A broker's monotonic clock is slow by this rate, and stops during some pauses, \
                 as on a suspended machine.",
        recorded_as: Some("clock drift"),
        tools: &[(Random, "")],
        // A lease allows for up to 9%.
        rate: Rate::whole_run(800).clustered(),
    }
    BucketSlow = "bucket-slow" {
        effect: "The bucket has a high latency and a low bandwidth for the whole run. The rate is \
                 the severity.",
        recorded_as: Some("bucket slow"),
        tools: &[(Random, "")],
        rate: Rate::whole_run(10_000).clustered(),
    }
    PermanentFault = "permanent-fault" {
        effect: "One broker stays down or unreachable after the other faults have stopped.",
        recorded_as: Some("permanent fault"),
        tools: &[(Random, "")],
        rate: Rate::per_occasion(Label::Permanent, 10_000).clustered(),
    }
    DaysPass = "days-pass" {
        effect: "After the final read, days pass while some clients stay active. A scenario has \
                 this as a feature.",
        recorded_as: Some("days pass"),
        rate: Rate::whole_run(1).one_seed_in(8),
    }
    LeakCheck = "leak-check" {
        effect: "At the end, the idle brokers are checked for leaks. A scenario has this as a \
                 feature.",
        recorded_as: Some("leak check"),
        rate: Rate::whole_run(1),
    }
    CrashInTransaction = "crash-in-transaction" {
        effect: "The broker crashes between two steps of a transaction.",
        tools: &[(Random, "")],
        rate: Rate::planned(Label::CrashAtMark, 5_000),
    }
    CrashOnNewPath = "crash-on-new-path" {
        effect: "The broker crashes after it hits a coverage mark for the first time.",
        tools: &[(Random, "")],
        rate: Rate::planned(Label::CrashAtMark, 1_500),
    }
    MemberStalls = "member-stalls" {
        effect: "A group member outlasts its session before it commits offsets.",
        tools: &[(Random, "")],
        rate: Rate::planned(Label::MemberStalls, 9_000),
    }
    CheckpointLostWithGap = "checkpoint-lost-with-gap" {
        effect: "The checkpoint is lost when a crash has left a gap in a log.",
        tools: &[(Random, "")],
        rate: Rate::planned(Label::CheckpointLost, 8_000),
    }
    HoldRequest = "hold-request" {
        effect: "The connection closes, but the network keeps the request until \
                 `release-request`. At random, it keeps it until a later step of the protocol.",
        tools: &[(Scenario, "hold"), (Random, ""), (Kit, "")],
        message: Some(Message::Request),
        sites: &[Site::Request],
        rate: Rate { most_scaled: Some(1_500), ..Rate::per_operation(Label::RequestHeld, 1_000) },
        attempts: &[attempt(11, Kind::Late, &[Site::WriteRequest], Brief)],
        story: "the connection closes and the network holds the request",
    }
    ReleaseRequest = "release-request" {
        effect: "The first or the Nth held request arrives. The end of its connection follows \
                 later, as it can behind a proxy.",
        tools: &[(Scenario, "release"), (Kit, "")],
        arguments: &[Argument::Held],
        story: "held request {number} arrives",
    }
    HangRequest = "hang-request" {
        effect: "The request has no effect and gets no response, and its connection stays open. \
                 In a scenario, brokers hedge and time out bucket requests from then on.",
        tools: &[(Scenario, "hang"), (Kit, "silence")],
        message: Some(Message::Request),
        sites: &[Site::Bucket],
    }
    HangResponse = "hang-response" {
        effect: "Like `hang-request`, but the request takes effect. A bucket delivers half of a \
                 read.",
        tools: &[(Scenario, ""), (Kit, "silence")],
        message: Some(Message::Response),
        sites: &[Site::Bucket],
    }
    Reject = "reject" {
        effect: "The broker responds with an error code.",
        tools: &[(Kit, "refuse")],
    }
    Block = "block" {
        effect: "The message or the file operation waits until the test lets it continue.",
        tools: &[(Kit, "hold")],
    }
    Conflict = "conflict" {
        effect: "The bucket does not apply the PUT, and reports that the object exists.",
        tools: &[(Scenario, "")],
        sites: &[Site::Put],
    }
    PowerOff = "power-off" {
        effect: "The broker loses power right after the output that triggers it, so a response \
                 still arrives.",
        tools: &[(Scenario, "")],
        arguments: &[Argument::Downtime],
        sites: &[Site::BrokerOutput],
        attempts: &[
            attempt(41, Kind::Timeout, &[Site::Bucket, Site::Commit], Outage),
            attempt(50, Kind::Crash, &[Site::BrokerOutput], Brief),
        ],
        story: "the broker loses power",
    }
    KillBroker = "kill-broker" {
        effect: "Like `power-off`, but only the process ends, so unsynced data survives.",
        tools: &[(Scenario, "kill"), (Torture, "")],
        arguments: &[Argument::Downtime],
        sites: &[Site::BrokerOutput],
        attempts: &[attempt(51, Kind::Crash, &[Site::StandaloneOutput], Brief)],
        story: "the broker's process is killed",
    }
    StartBroker = "start-broker" {
        effect: "A broker that has crashed starts again.",
        tools: &[(Play, "restart")],
    }
    ReplaceBroker = "replace-broker" {
        effect: "The broker starts on another host. Its old process keeps running, and keeps its \
                 connections.",
        tools: &[(Scenario, ""), (Torture, "")],
        arguments: &[Argument::Broker],
        topology: Topology::InBucket,
    }
    AdvanceClock = "advance-clock" {
        effect: "The broker's clocks advance, and its timers fire.",
        tools: &[(Play, "advance"), (Kit, "advance")],
    }
    Tear = "tear" {
        effect: "The broker crashes with only the first turns of the write durable.",
        tools: &[(Scenario, "")],
        arguments: &[Argument::Turns],
        sites: &[Site::JournalWrite],
        attempts: &[attempt(21, Kind::Crash, &[Site::JournalWrite], Brief)],
        story: "the broker loses power after turn {number} of the write",
    }
    DiskError = "disk-error" {
        effect: "The file operation fails with an I/O error.",
        tools: &[(Scenario, "io"), (Kit, "io")],
        sites: &[Site::Disk],
        attempts: &[attempt(32, Kind::Storage, &[Site::JournalWrite], Brief)],
        story: "the write fails with an I/O error",
    }
    LoseSegment = "lose-segment" {
        effect: "When the broker is next down, a segment is deleted. The oldest is 0, and \
                 `compacted` is the result of a compaction that awaits its rename.",
        tools: &[(Scenario, "lose segment")],
        arguments: &[Argument::Partition, Argument::Segment],
        topology: Topology::Standalone,
    }
    ResumeClient = "resume-client" {
        effect: "The pause of the client ends.",
        tools: &[(Scenario, "resume"), (Play, "resume")],
        arguments: &[Argument::Client],
        story: "client {client} resumes early",
    }
    NewInstance = "new-instance" {
        effect: "A second producer starts with the same transactional ID, and in a scenario \
                 commits a record to each partition. An instance of a service is replaced while \
                 it still runs.",
        tools: &[(Scenario, ""), (Play, "")],
        arguments: &[Argument::Client],
        attempts: &[
            attempt(60, Kind::Instance, &[Site::Observable], Brief),
            attempt(73, Kind::Replacement, &[Site::InstanceResponse], Brief),
        ],
        story: "a second instance of client {client} starts",
    }
    FailBatch = "fail-batch" {
        effect: "The instance of a service throws an exception while it processes its batch.",
        tools: &[(Scenario, "fail"), (Play, "fail")],
        arguments: &[Argument::Instance],
        attempts: &[attempt(72, Kind::Exception, &[Site::InstanceResponse], Brief)],
        story: "client {client} fails to process its batch",
    }
    SlowBatch = "slow-batch" {
        effect: "The batch of an instance takes this much longer, while its heartbeats continue.",
        tools: &[(Scenario, "slow")],
        arguments: &[Argument::Instance, Argument::Duration],
        attempts: &[attempt(70, Kind::Timeout, &[Site::InstanceResponse, Site::LocalStep], Outage)],
        story: "the batch of client {client} is delayed",
    }
    RestartService = "restart-service" {
        effect: "The service is killed when it has finished, and starts again.",
        tools: &[(Rehearse, "restart")],
    }
    Zombie = "zombie" {
        effect: "The process is paused while another one replaces it, and then resumes.",
        tools: &[(Scenario, ""), (Rehearse, "")],
        arguments: &[Argument::Instance, Argument::Duration],
        attempts: &[attempt(74, Kind::Timeout, &[Site::InstanceResponse, Site::LocalStep], Longest)],
        story: "a replacement starts, and client {client} pauses",
    }
    SecondInstance = "second-instance" {
        effect: "Another process joins the group while a request is in flight.",
        tools: &[(Rehearse, "")],
    }
    Outage = "outage" {
        effect: "Every Produce request fails until the producer gives up.",
        tools: &[(Rehearse, "")],
    }
    AbortedInput = "aborted-input" {
        effect: "The input has an aborted transaction.",
        tools: &[(Rehearse, "")],
    }
    OpenInput = "open-input" {
        effect: "The input has a transaction that stays open until the service is idle.",
        tools: &[(Rehearse, "")],
    }
    BucketResponseCorrupt = "bucket-response-corrupt" {
        effect: "The data of a response from the bucket is corrupt, up to three times for each object, and in another way each time. \
                 The stored object is intact.",
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::ResponseCorrupt, 1_000).clustered(),
    }
    HoldResponse = "hold-response" {
        effect: "The network keeps the response to a write until a later step of the protocol.",
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::ResponseHeld, 200).one_seed_in(4).outage(),
    }
    HoldFileOperation = "hold-file-operation" {
        effect: "An I/O queue of the disk waits for a later step of the protocol.",
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::DiskHeld, 100).one_seed_in(4).outage(),
    }
    HoldBucketRequest = "hold-bucket-request" {
        effect: "The bucket reports no result for a PUT or a DELETE, and applies it at a later \
                 step of the protocol.",
        tools: &[(Random, "")],
        rate: Rate::per_operation(Label::BucketHeld, 200).clustered().outage(),
    }
    ShiftAssignment = "shift-assignment" {
        effect: "The rebalance gives the partitions to other members than it would by default.",
        tools: &[(Scenario, "")],
        arguments: &[Argument::Places],
        sites: &[Site::Assignment],
        story: "the owners of the partitions shift by {number}",
    }
    ReleaseAndClose = "release-and-close" {
        effect: "Like `release-request`, but the end of the connection arrives with the request.",
        tools: &[(Scenario, "")],
        arguments: &[Argument::Held],
        story: "held request {number} arrives with the end of its connection",
    }
    MoveCoordinator = "move-coordinator" {
        effect: "Like `move-leader`, for the coordinator of a transactional ID or of a group.",
        tools: &[(Scenario, ""), (Kit, "")],
        arguments: &[Argument::Coordinated, Argument::Leader, Argument::Late],
        topology: Topology::Several,
    }
}
