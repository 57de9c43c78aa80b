//! The list of all cases in which an oracle accepts what it would otherwise report.

use serde::{Deserialize, Serialize};

macro_rules! exemptions {
    ($($name:ident = $text:literal { scope: $scope:literal, reason: $reason:literal })*) => {
        /// A case in which an oracle accepts what it would otherwise report.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[non_exhaustive]
        pub enum Exemption {
            $(#[doc = $scope] #[serde(rename = $text)] $name,)*
        }

        impl Exemption {
            /// All exemptions, in the order of their discriminants.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the name used in reports and histories.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Returns what is not reported.
            #[must_use]
            pub const fn scope(self) -> &'static str {
                match self { $(Self::$name => $scope,)* }
            }

            /// Returns the rule of the fault model or the protocol that allows it.
            #[must_use]
            pub const fn reason(self) -> &'static str {
                match self { $(Self::$name => $reason,)* }
            }
        }
    };
}

exemptions! {
    Deleted = "deleted" {
        scope: "Records are missing below the offset of an earlier DeleteRecords request.",
        reason: "A client asked for it."
    }
    Retention = "retention" {
        scope: "The oldest records are missing, and exceeded a retention setting while it \
                applied.",
        reason: "The topic's configuration asks for it."
    }
    Compacted = "compacted" {
        scope: "A compacted log lacks a record that a possibly committed one supersedes, an \
                expired tombstone together with the earlier values of its key, or a record of a \
                transaction that is not known to have committed. Sequences and epochs have gaps. A \
                Fetch is empty if its records may have been removed during the read.",
        reason: "Compaction keeps only the latest committed record of a key."
    }
    PowerLoss = "power-loss" {
        scope: "Observations between the last surviving turn and a power loss are void.",
        reason: "`durability=os` guarantees only a prefix of the turns."
    }
    CorruptLog = "corrupt-log" {
        scope: "While a batch is corrupt that the journal no longer has, its log has no final read, \
                and its recovery and the clients that use it may fail. Any client may use the log of \
                another topic.",
        reason: "The only copy is unreadable, and transactions wait for their markers in it."
    }
    DataDestroyed = "data-destroyed" {
        scope: "After both checkpoints are lost while a batch is corrupt or recovery needs them, only \
                received records and the final logs of intact partitions are checked. In the corrupt partition, an earlier transaction may \
                hang, or commit with its producer's next one. If the corrupt log is an internal one, a transaction may hang in any partition.",
        reason: "Without a checkpoint, recovery cannot tell corruption from a torn write, and may \
                 fail on direct writes or an interrupted compaction."
    }
    ProducerExpired = "producer-expired" {
        scope: "A producer that was idle in a partition for `producer.id.expiration.ms` has a \
                sequence gap there, or is rejected.",
        reason: "The partition no longer has the producer's state (KAFKA-7190)."
    }
    TransactionalIdExpired = "transactional-id-expired" {
        scope: "An id without a transaction may be unknown if it has not changed for \
                `transactional.id.expiration.ms`, or for an hour less after a clock jump.",
        reason: "A client cannot observe when the id expires."
    }
    EpochExhausted = "epoch-exhausted" {
        scope: "A producer near its last epoch gets INVALID_PRODUCER_ID_MAPPING. The model of the \
                coordinator still checks that response.",
        reason: "An abort then assigns a new producer id."
    }
    SharedTransactionalId = "shared-transactional-id" {
        scope: "The same error reaches a producer if another client has received a different \
                producer id for its transactional id.",
        reason: "The transactional id then maps to that one."
    }
    LateClassicRetry = "late-classic-retry" {
        scope: "The first batch of a transaction in a partition gets \
                OUT_OF_ORDER_SEQUENCE_NUMBER, and a batch with the same epoch was in flight \
                there when an earlier transaction ended.",
        reason: "A late retry of the earlier batch takes its place in the verification, as in \
                 Apache Kafka."
    }
    TooManyStates = "too-many-states" {
        scope: "A transactional id with over 300 possible states is not checked until its next \
                InitProducerId that overlaps no other request.",
        reason: "This limit of the checker bounds the time of a run."
    }
    EditedEpoch = "edited-epoch" {
        scope: "The same applies after the harness has edited an epoch that fits no known state.",
        reason: "The edit is not a request, so it has no order relative to requests."
    }
    ClockJump = "clock-jump" {
        scope: "A transaction that was open during a clock jump and a restart times out early.",
        reason: "After a restart, its age is derived from the wall clock."
    }
    OperatorMarker = "operator-marker" {
        scope: "The classic batches in flight get INVALID_TXN_STATE, once for each marker that \
                an operator sent for their producer and partition.",
        reason: "A marker ends the verification of a batch."
    }
    StaleLeader = "stale-leader" {
        scope: "In a cluster without a bucket, a replaced leader responds from its old state.",
        reason: "That mode has no leases."
    }
    BoundsFirst = "bounds-first" {
        scope: "In a history with `bounds_first`, records may pass the offsets of their response, and the LSO may lag by the last marker.",
        reason: "Apache Kafka reads the offsets one by one, before the records."
    }
    MixedProtocols = "mixed-protocols" {
        scope: "Generations are not compared once a group has used the consumer protocol. \
                Ownership is still checked.",
        reason: "Generations restart when an empty group changes its protocol."
    }
    StaticRejoin = "static-rejoin" {
        scope: "A static member does not count as an owner while another client joins in its place.",
        reason: "The new instance replaces it without notice (KIP-345)."
    }
    AclChangeInFlight = "acl-change-in-flight" {
        scope: "A request that overlaps a change of its permission may be served or denied.",
        reason: "Either order is correct."
    }
    LostShareFetch = "lost-share-fetch" {
        scope: "A ShareFetch without a response counts as a delivery of the records that were \
                available in its partitions, until their next known delivery.",
        reason: "It may have acquired them."
    }
    UnsupportedVersion = "unsupported-version" {
        scope: "A producer that needs a higher `transaction.version` than the final one makes no \
                progress.",
        reason: "The broker must reject it."
    }
    UncheckedLease = "unchecked-lease" {
        scope: "A broker serves a Heartbeat, or with a valid lease the topic that the workload \
                recreates, although another broker is the leader.",
        reason: "A starting or loading coordinator accepts heartbeats, and a name may refer to a deleted topic."
    }
    BackupOfDamagedSource = "backup-of-damaged-source" {
        scope: "A backup reports damage in a directory whose broker crashed or failed meanwhile.",
        reason: "Torn writes remain until recovery has run."
    }
    BackupOfBusySource = "backup-of-busy-source" {
        scope: "A backup gives up after 100 checkpoints, or with a slow bucket, a paused or restarted \
                broker or a lease below 1 s.",
        reason: "A backup pauses the journals for at most a third of the lease."
    }
    SecondFault = "second-fault" {
        scope: "The rules for damage are not checked on a disk that already has a fault or an edit.",
        reason: "They apply to a single fault."
    }
    UndetectableDamage = "undetectable-damage" {
        scope: "Damage to a field without a checksum or to the last journal write loses data, as \
                does a zeroed end of the journal that no segment disproves. A misdirected sector with a \
                later batch of its segment loses the batches before that one. If both checkpoints are \
                lost, so does damage to the end of a log that the journal does not continue, or to \
                directly written batches.",
        reason: "The format cannot reveal it."
    }
    UnrepairableDamage = "unrepairable-damage" {
        scope: "`repair` loses a record in a bucket, or gives up on a lost decision or on the loss of all \
                metadata. The simulator's own search finds no intact copy of the batch or of its marker. \
                It also hides a committed batch if both a batch before its marker and a \
                record of the coordinator have no copy, and it does not use the sources of a compaction that \
                a checkpoint has committed, or a truncated result that it cannot tell from them. \
                A lost batch before the marker suffices if the coordinator has logged an abort of that \
                producer, whose marker may have no batches in that log or may precede its start. \
                If a layer has the content of another incarnation, it need not use the batches with the newest leader epoch.",
        reason: "No copy remains, or none that rules out an abort."
    }
    CrashLeftovers = "crash-leftovers" {
        scope: "Extra producer snapshots remain after a crash, a directory after a power loss with \
                `os`, that of a deleted topic after the loss of both checkpoints, or an object after a late PUT or \
                the last broker's shutdown.",
        reason: "The broker has no record of them."
    }
    FollowerLag = "follower-lag" {
        scope: "A follower in the rack of a Fetch returns offsets behind those of the leader.",
        reason: "A follower may serve it (KIP-392)."
    }
    DeletedLog = "deleted-log" {
        scope: "`check` reports no damage in the log of a deleted topic.",
        reason: "The next start removes that log."
    }
    PendingEnd = "pending-end" {
        scope: "On a standalone broker, a late batch gets INVALID_PRODUCER_EPOCH after its \
                producer has sent a version 2 EndTxn for that epoch, although the EndTxn then fails.",
        reason: "With shared syncs, the marker is appended before the decision is durable."
    }
    InterruptedRebuild = "interrupted-rebuild" {
        scope: "An export needs one more start and stop of the broker after an index or a \
                snapshot was damaged.",
        reason: "A crash and then a power loss can undo the rebuilding of the file."
    }
    SlowListings = "slow-listings" {
        scope: "While every LIST takes 4.5 s, a cluster has 120 s more to make progress, and \
                no shorter limit for a takeover.",
        reason: "A starting broker first has to lengthen its timeouts."
    }
    AddedInAdvance = "added-in-advance" {
        scope: "In a cluster, a partition that the two previous transactions used may get one \
                marker without records.",
        reason: "The coordinator adds it in advance, unless it has restarted since."
    }
    ReusedSequence = "reused-sequence" {
        scope: "A producer sends new records with the sequences of aborted ones, and both are \
                stored. This applies only to a recorded history, and fails a simulated run.",
        reason: "Release 0.3.0 stores such a batch, which librdkafka and KafkaJS send after an abort."
    }
    PostponedExpiry = "postponed-expiry" {
        scope: "With the protections, the timestamp of a producer is later than that of its last \
                record by over half of `producer.id.expiration.ms`, and it expires that much later.",
        reason: "The time of the append or of the recovery replaces an old timestamp."
    }
    PlainRetry = "plain-retry" {
        scope: "A record of a producer without idempotence is stored twice, in a scenario whose \
                invariants say how often a record may arrive.",
        reason: "The broker cannot recognize its retries, so those invariants decide."
    }
    UnknownPeer = "unknown-peer" {
        scope: "A broker that never reaches the bucket need not report an unreachable broker that is not among its members. \
                No broker need report one that is still waiting to join.",
        reason: "It learns of other brokers only from the bucket, and reports that outage instead."
    }
    UnlistedClient = "unlisted-client" {
        scope: "With the protections, the network drops a late request if a later one for the same \
                purpose has already arrived, and it is from kafka-go, or from another unlisted client and without the end \
                of its connection.",
        reason: "The broker cannot tell it from a request on a live connection of a pool."
    }
    LateAfterMove = "late-after-move" {
        scope: "The same applies to any client if the later request has arrived at another broker, and \
                none has succeeded at this one. An EndTxn of a listed client other than franz-go is still delivered.",
        reason: "The broker cannot tell the request from that of a live client, which may not retry."
    }
    ForwardedDescribe = "forwarded-describe" {
        scope: "A broker responds to DescribeProducers for a partition that it does not lead, \
                after it has sent that request to another broker.",
        reason: "A listed replica passes on the response of the leader."
    }
    HeldFetch = "held-fetch" {
        scope: "In a history that release 0.4.0 saved, a healthy broker closes the connection of a Fetch.",
        reason: "That release dropped a response that referred to a file and had to wait for the lease."
    }
    LeftCluster = "left-cluster" {
        scope: "A stopping broker that has left its cluster need not report that it cannot reach the \
                bucket or another broker.",
        reason: "It serves nothing, is not ready, and exits at the shutdown timeout."
    }
    AbandonedFirstBatch = "abandoned-first-batch" {
        scope: "The first batch of a producer in a partition skips the sequences of records that the \
                producer has given up, unless the broker has rejected the first of them for its sequence.",
        reason: "The broker cannot know of them, and accepts any first sequence as Apache Kafka does."
    }
    StateLimit = "state-limit" {
        scope: "A request gets POLICY_VIOLATION from a broker that is at one of its limits on state, also after faults stop.",
        reason: "The scenario asks for the limit, and the state outlasts the run."
    }
}
