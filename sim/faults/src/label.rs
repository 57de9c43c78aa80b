//! The labels of the decisions that a world makes. Every random fault has its own label.
//!
//! The position of a label seeds its generators, so a new one goes at the end.

/// The category of a label.
enum LabelCategory {
    /// The configuration of the seed's world.
    Config,
    /// The actions of clients.
    Workload,
    /// The timing of events in the absence of faults.
    Schedule,
    /// Whether a fault fires.
    Fault,
    /// The parameters of a fault that fired.
    Detail,
}

macro_rules! labels {
    ($($(#[$doc:meta])* $name:ident: $kind:ident = $text:literal,)*) => {
        /// A kind of decision.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Label { $($(#[$doc])* $name,)* }

        impl Label {
            /// All labels, in the order of their discriminants.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the name used in choice logs.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Returns whether this label decides a parameter of a fault that has fired.
            pub const fn is_fault_parameter(self) -> bool {
                let category = match self { $(Self::$name => LabelCategory::$kind,)* };
                matches!(self, Self::RestartDelay)
                    || (matches!(category, LabelCategory::Detail) && !self.is_trigger())
            }

            /// Returns whether this label decides if a fault fires.
            #[must_use]
            pub const fn is_fault(self) -> bool {
                matches!(match self { $(Self::$name => LabelCategory::$kind,)* }, LabelCategory::Fault)
            }
        }
    };
}

labels! {
    /// Whether a kind of fault is enabled in this seed.
    FaultOn: Config = "config.fault.on",
    /// The rate of an enabled fault.
    FaultRate: Config = "config.fault.rate",
    /// The number of partitions, clients and operations.
    Size: Config = "config.size",
    /// A broker configuration property.
    Property: Config = "config.property",
    /// The entropy that the driver passes to a node.
    Entropy: Schedule = "config.entropy",
    /// The kind of client.
    ClientKind: Workload = "client.kind",
    /// A client's next operation.
    Operation: Workload = "client.operation",
    /// The target partition, group or topic.
    Target: Workload = "client.target",
    /// The number of records.
    Count: Workload = "client.count",
    /// Commit or abort.
    Decision: Workload = "client.decision",
    /// A client's think time.
    Think: Workload = "client.think",
    /// A client crashes.
    ClientDies: Fault = "client.dies",
    /// How long a crashed client stays down.
    Away: Detail = "client.away",
    /// A client is paused.
    ClientPaused: Fault = "client.paused",
    /// How long a client is paused.
    ClientPause: Detail = "client.pause",
    /// The network latency of a message.
    Latency: Schedule = "net.latency",
    /// How long a file operation takes.
    DiskLatency: Schedule = "disk.latency",
    /// How long a node is down.
    RestartDelay: Schedule = "node.restart.delay",
    /// A request is lost.
    RequestLost: Fault = "net.request.lost",
    /// A request is delayed.
    RequestDelayed: Fault = "net.request.delayed",
    /// A request arrives twice.
    RequestRepeated: Fault = "net.request.repeated",
    /// A response is lost.
    ResponseLost: Fault = "net.response.lost",
    /// A response is delayed.
    ResponseDelayed: Fault = "net.response.delayed",
    /// The latency of a delayed message.
    LongDelay: Detail = "net.delay",
    /// A write fails.
    WriteFails: Fault = "disk.write.fails",
    /// A sync fails.
    SyncFails: Fault = "disk.sync.fails",
    /// A read fails.
    ReadFails: Fault = "disk.read.fails",
    /// A file operation stalls.
    DiskStalls: Fault = "disk.stalls",
    /// How long a disk stall lasts.
    DiskStall: Detail = "disk.stall",
    /// The disk is full.
    DiskFull: Fault = "disk.full",
    /// Whether overwrites also fail on a full disk, as on a copy-on-write file system.
    FullCopies: Detail = "disk.full.copies",
    /// How long a full disk stays full.
    FullFor: Detail = "disk.full.for",
    /// How much of a failed or interrupted write was applied.
    PartialWrite: Detail = "disk.write.partial",
    /// The length that a file with an unsynced length has after a crash.
    CrashLength: Detail = "disk.crash.length",
    /// How much of an unsynced sector survives a crash.
    CrashSector: Detail = "disk.crash.sector",
    /// Whether an unsynced directory entry survives a crash.
    CrashName: Detail = "disk.crash.name",
    /// A derived file is damaged while the node is down.
    DerivedDamaged: Fault = "disk.derived.damaged",
    /// A record is rewritten to look like one from a future version.
    NewerRecord: Fault = "disk.newer.record",
    /// A bit in the records is flipped.
    Rot: Fault = "disk.rot",
    /// A checkpoint file is deleted while the node is down.
    CheckpointLost: Fault = "disk.checkpoint.lost",
    /// Which file is damaged, and how.
    Damage: Detail = "disk.damage",
    /// The wall clock jumps.
    ClockJumps: Fault = "clock.jumps",
    /// How far the wall clock jumps.
    ClockJump: Detail = "clock.jump",
    /// A node is paused.
    NodePaused: Fault = "node.paused",
    /// How long a node is paused.
    NodePause: Detail = "node.pause",
    /// A node crashes while it handles this input.
    Crash: Fault = "crash",
    /// The output of that input after which the node crashes.
    CrashOutput: Detail = "crash.output",
    /// The node crashes again soon after it restarts.
    CrashAgain: Fault = "crash.again",
    /// The number of inputs before that crash.
    CrashInputs: Detail = "crash.inputs",
    /// The node is shut down cleanly.
    Stop: Fault = "node.stop",
    /// The node restarts with a higher feature level.
    Upgrade: Fault = "node.upgrade",
    /// Whether a shadow node recovers next to the running node.
    Shadow: Detail = "shadow",
    /// The number of brokers, and which of them run an older version.
    Brokers: Config = "cluster.brokers",
    /// Whether an inter-broker fault is enabled in this seed, and its rate.
    ClusterFault: Config = "cluster.fault",
    /// A partition's leader changes.
    LeaderMoves: Fault = "cluster.leader.moves",
    /// The partition that moves, and its new leader.
    Move: Detail = "cluster.move",
    /// When a broker receives a leader update.
    News: Schedule = "cluster.news",
    /// A leader update reaches a broker late.
    NewsLate: Fault = "cluster.news.late",
    /// An inter-broker message is lost.
    PeerLost: Fault = "cluster.peer.lost",
    /// An inter-broker message is delayed.
    PeerDelayed: Fault = "cluster.peer.delayed",
    /// The network between two brokers is partitioned.
    PeersCut: Fault = "cluster.peers.cut",
    /// The delay of an inter-broker message, or the duration and direction of a network partition.
    PeerFate: Detail = "cluster.peer.fate",
    /// A commit is delayed on its way to the store.
    ConfirmDelayed: Fault = "cluster.confirm.delayed",
    /// A response from another broker is slow.
    PeerSlow: Fault = "cluster.peer.slow",
    /// The length of that delay.
    ConfirmFate: Detail = "cluster.confirm.fate",
    /// Which files were synced before a sync of several files failed.
    PartialSync: Detail = "disk.sync.partial",
    /// The size of the world, and the factor by which fault rates increase in a smaller one.
    WorldSize: Config = "config.world.size",
    /// The broker that a client uses for leader discovery.
    Asked: Workload = "cluster.asked",
    /// The size from which batches are written directly to their segment and only referenced in the
    /// journal.
    Placing: Config = "config.placing",
    /// Whether acknowledged data is synced or only in the page cache.
    Durability: Config = "config.durability",
    /// Whether a broker crash is a process kill or a power loss.
    Death: Detail = "crash.death",
    /// Whether the data directory contains a directory that does not belong to the broker.
    Bystander: Config = "config.bystander",
    /// The configuration overrides that apply to every second run of a broker.
    RestartConfig: Config = "config.later",
    /// Whether the brokers keep their logs in a bucket, how many brokers there are, and their
    /// timeouts.
    Bucket: Config = "config.bucket",
    /// A bucket operation fails, or appears to.
    BucketFails: Fault = "bucket.fails",
    /// A broker cannot reach the bucket.
    BucketCut: Fault = "bucket.cut",
    /// The outcome of such an operation, or the duration of the outage.
    BucketFate: Detail = "bucket.fate",
    /// Whether power is lost soon after a checkpoint.
    PowerSoon: Detail = "crash.power.soon",
    /// Whether a node crashes soon after a point at which an earlier crash left work incomplete.
    DeathSoon: Detail = "crash.soon",
    /// Whether conformance checks run at the end, which ones, and their parameters.
    Exam: Workload = "exam",
    /// Whether backups are taken, when, and how far the world advances between their operations.
    Backup: Workload = "backup",
    /// An outage lasts far longer than usual.
    LongOutage: Fault = "outage.long",
    /// The duration and the extent of that outage.
    OutageLength: Detail = "outage.length",
    /// Whether a broker's monotonic clock is slow, and whether it stops during a pause.
    ClockDrift: Detail = "clock.drift",
    /// A fault of one broker remains after the others have stopped.
    Permanent: Fault = "cluster.permanent",
    /// The broker with that fault, and its kind.
    PermanentKind: Detail = "cluster.permanent.kind",
    /// How many days pass, which clients stay active, and which broker crashes meanwhile.
    Days: Workload = "days",
    /// How many logs are compacted at the same time.
    CleanerThreads: Workload = "cleaner.threads",
    /// How long the recompression of the batches of a Produce request takes.
    Recompression: Detail = "recompression",
    /// Whether the brokers of a cluster and its consumers have racks.
    Racks: Config = "cluster.racks",
    /// Whether a broker writes its journal with direct I/O until its next restart.
    DirectIo: Config = "disk.direct_io",
    /// Whether a LIST sees the journal objects at an earlier time, as with a journal bucket.
    JournalBucket: Schedule = "bucket.journal_listed_first",
    /// Whether faults follow the progress of the clients, and how.
    Pacing: Config = "config.pacing",
    /// Whether messages pass through the wire format.
    Encoding: Config = "config.encoding",
    /// A node crashes at a step of a transaction, or on a code path that is new in this run.
    CrashAtMark: Fault = "crash.at_mark",
    /// A group member outlasts its session before it commits offsets.
    MemberStalls: Fault = "client.member_stalls",
    /// The number of events after which the faults stop, if a transaction has committed.
    EventBudget: Config = "config.event_budget",
    /// A consumer seeks, or looks up an offset.
    Read: Workload = "client.read",
    /// Whether the steps of a transaction share journal syncs.
    SharedSyncs: Config = "config.shared_syncs",
    /// An idempotent or version 2 producer bumps its epoch.
    EpochBump: Workload = "client.epoch_bump",
    /// The size of a broker's steps and indexes until its next restart.
    Limits: Config = "config.limits",
    /// Whether a second broker has a permanent fault, and its kind.
    SecondPermanent: Detail = "cluster.permanent.second",
    /// Whether an outage spares the journal bucket.
    OutageScope: Detail = "bucket.outage.scope",
    /// The data of a response from the bucket is corrupt.
    ResponseCorrupt: Fault = "bucket.response.corrupt",
    /// The bits of that response that are flipped.
    CorruptBits: Detail = "bucket.response.bits",
    /// The network holds a request.
    RequestHeld: Fault = "net.request.held",
    /// The network holds a response.
    ResponseHeld: Fault = "net.response.held",
    /// The network holds a request to the bucket.
    BucketHeld: Fault = "bucket.held",
    /// The disk holds an I/O queue.
    DiskHeld: Fault = "disk.held",
    /// The step of the protocol that ends a hold.
    HoldEnd: Detail = "hold.end",
    /// How long the end of a connection follows its late request.
    ConnectionEnd: Detail = "net.connection.end",
    /// How much memory a request is charged for, and how slowly its response is read.
    RequestWidth: Detail = "memory.request_width",
    /// The short leases of the brokers.
    ShortLease: Config = "config.short_lease",
    /// When the address of a broker refuses the connections of the others.
    Refusal: Detail = "cluster.peer.refusal",
    /// The number of file regions that the driver can open in one step.
    FileRegions: Config = "config.file_regions",
}

impl Label {
    /// Returns whether this label decides if a fault or a shadow recovery happens now.
    pub const fn is_trigger(self) -> bool {
        self.is_fault() || matches!(self, Self::Shadow)
    }

    /// Returns the label with this name in choice logs.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|label| label.name() == name)
    }
}
