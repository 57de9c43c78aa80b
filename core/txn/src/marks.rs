//! Coverage marks: names for rarely executed code paths in the core.
//!
//! A mark records that a line ran. It is a `tracing` event with target [`TARGET`], so the core
//! keeps no global state. The simulator counts marks with a subscriber, and a scenario names the
//! mark it must hit. Without a subscriber, a mark costs one disabled call site. A mark that no run
//! hits indicates a gap in coverage.

/// The `tracing` target of every mark.
pub const TARGET: &str = "verdict::mark";

/// Records that the given [`Mark`] was hit.
#[macro_export]
macro_rules! mark {
    ($name:ident) => {
        $crate::marks::hit($crate::marks::Mark::$name)
    };
}

/// Reports a mark. All marks share this callsite, because each `tracing` macro generates much code.
#[doc(hidden)]
#[inline(never)]
pub fn hit(mark: Mark) {
    tracing::event!(target: TARGET, tracing::Level::TRACE, mark = mark as u64);
}

macro_rules! marks {
    ($($(#[doc = $doc:literal])+ $name:ident = $text:literal $(| $former:literal)?,)*) => {
        /// Every mark of the core. The discriminant is the index into [`Mark::ALL`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Mark { $($(#[doc = $doc])+ $name,)* }

        impl Mark {
            /// All marks, in discriminant order.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the name used in scenarios and reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Returns a sentence that says when the mark is hit.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$name => concat!($($doc),+).trim_ascii(),)* }
            }

            /// Returns the other name that saved files can have for this mark.
            #[must_use]
            pub const fn former_name(self) -> Option<&'static str> {
                match self {
                    $($(Self::$name => Some($former),)?)*
                    _ => None,
                }
            }
        }
    };
}

marks! {
    // access
    /// An entire request was rejected as unauthorized.
    RequestWithoutRight = "access.request.denied" | "access.request.refused",
    /// Part of a request was rejected as unauthorized.
    RequestPartWithoutRight = "access.request.partly_denied" | "access.request.part_refused",
    /// A Fetch was not authorized for a topic, or lost the permission while it waited.
    FetchWithoutRight = "access.fetch.denied" | "access.fetch.refused",
    /// A client exceeded a quota and its connection was muted.
    ClientMuted = "access.client.muted",
    // partition
    /// A duplicate batch was found among the producer's retained batches.
    DedupHit = "partition.dedup.hit",
    /// A batch was rejected for an out-of-order sequence.
    SequenceOutOfOrder = "partition.sequence.out_of_order",
    /// A producer's first batch on a log that never held a record did not start at sequence 0
    /// (KAFKA-15591).
    SequenceOvertookOnNewLog = "partition.sequence.overtook_on_new_log",
    /// On a log that never held a record, a producer continued its sequence from a deleted log or
    /// from a rejected batch.
    SequenceGoesOnInNewLog =
        "partition.sequence.continued_in_new_log" | "partition.sequence.goes_on_in_new_log",
    /// A log that never held a record rejected a batch with a non-retriable error.
    FirstBatchRefused =
        "partition.append.first_batch_rejected" | "partition.append.first_batch_refused",
    /// A TV2 producer with no retained batches did not start at sequence 0.
    SequenceUnknownTv2 = "partition.sequence.unknown_tv2",
    /// A batch overtook one with a lower sequence that is still being verified.
    SequenceAboveVerified = "partition.sequence.above_verified",
    /// A batch from a fenced producer was rejected.
    ProducerEpochBelow = "partition.producer.epoch_below",
    /// A batch was recompressed with the topic's codec.
    BatchRecompressed = "partition.batch.recompressed",
    /// A producer's epoch was recovered from a marker that the cleaner had emptied.
    CleanedMarkerReplayed = "partition.producer.cleaned_marker",
    /// Idle producers expired.
    ProducerExpired = "partition.producer.expired",
    /// A non-transactional batch was rejected because its producer has an open transaction.
    PlainBatchInTransaction = "partition.txn.plain_batch",
    /// A transactional batch arrived without a valid verification guard.
    GuardRefused = "partition.guard.rejected" | "partition.guard.refused",
    /// A second request joined an in-flight verification.
    VerificationJoined = "partition.guard.joined",
    /// A marker invalidated an in-flight verification.
    VerificationEndedByMarker = "partition.guard.ended_by_marker",
    /// A marker preserved the verification of the next transaction.
    VerificationKeptByMarker = "partition.guard.kept_by_marker",
    /// A marker with an epoch below the producer's was rejected.
    MarkerEpochBelow = "partition.marker.epoch_below",
    /// A late marker was prevented from ending the next transaction (KIP-1228).
    MarkerLateForNextTransaction = "partition.marker.late",
    /// A retried marker was accepted (KAFKA-19999).
    MarkerRepeated = "partition.marker.repeated",
    /// A marker from a fenced coordinator was rejected.
    MarkerCoordinatorFenced = "partition.marker.coordinator_fenced",
    /// A marker found no open transaction.
    MarkerWithoutTransaction = "partition.marker.without_transaction",
    /// Records were rejected for an invalid key or timestamp.
    RecordsRefused = "partition.records.rejected" | "partition.records.refused",
    /// Appends were rolled back.
    PartitionRolledBack = "partition.rolled_back",
    /// The newest appends were rolled back while older ones were still in flight.
    PartitionRolledBackInPart = "partition.rolled_back.in_part",
    /// A snapshot was taken while appends were in flight.
    SnapshotWithAppendsInFlight = "partition.snapshot.in_flight",
    /// Records of an open transaction were deleted.
    OpenTransactionDeleted = "partition.txn.deleted_open",
    // txn
    /// PrepareCommit or PrepareAbort was persisted.
    TxnPreparePersisted = "txn.prepare.persisted",
    /// All markers of a commit were written, followed by CompleteCommit.
    TxnCompletedCommit = "txn.complete.commit",
    /// All markers of an abort were written, followed by CompleteAbort.
    TxnCompletedAbort = "txn.complete.abort",
    /// Writing CompleteCommit or CompleteAbort failed and will be retried.
    TxnCompleteRetry = "txn.complete.retry",
    /// Loading found a transaction in PrepareCommit and resumed writing its markers.
    TxnRecoveryPrepareCommit = "txn.recovery.prepare_commit",
    /// Loading found a transaction in PrepareAbort and resumed writing its markers.
    TxnRecoveryPrepareAbort = "txn.recovery.prepare_abort",
    /// Loading skipped a record with an unknown key version.
    TxnLoadRecordSkipped = "txn.load.record_skipped",
    /// The abort of a timed-out transaction was persisted.
    TxnTimeoutAbort = "txn.timeout.abort",
    /// A clustered coordinator rewrote a record to confirm a response based on in-memory state.
    TxnAnswerConfirmed = "txn.response.confirmed" | "txn.answer.confirmed",
    /// A retried EndTxn got the same response as the original.
    TxnEndRetryAnswered = "txn.end.retry_recognized" | "txn.end.retry_answered",
    /// EndTxn v5 aborted a transaction that never began.
    TxnEndEmptyAbort = "txn.end.empty_abort",
    /// A commit arrived after the coordinator had aborted the transaction.
    TxnEndCommitAfterTimeout = "txn.end.commit_after_timeout",
    /// InitProducerId found an open transaction and started to abort it.
    TxnInitFencesOpen = "txn.init.fences_open",
    /// InitProducerId kept an open transaction for a new producer instance (KIP-939).
    TxnInitKeepsOpen = "txn.init.keeps_open",
    /// A retried InitProducerId got the same epoch as the original.
    TxnInitRetryAnswered = "txn.init.retry_recognized" | "txn.init.retry_answered",
    /// A transactional id got a new producer id because its epoch was exhausted.
    TxnPidRotated = "txn.pid.rotated",
    /// A marker write failed and will be retried.
    TxnMarkerRetry = "txn.marker.retry",
    /// An append to the transaction log failed, and the pending transition was cleared.
    TxnAppendFailedPendingCleared = "txn.append.failed_pending_cleared",
    /// The result of an append arrived after the partition's leadership had changed.
    TxnAppendOverlookedAfterMove =
        "txn.append.ignored_after_leader_change" | "txn.append.overlooked_after_move",
    /// A TV2 request arrived while transaction.version is below 2.
    TxnVersionNotEnabled = "txn.version.not_enabled",
    /// A topic was deleted while its partitions were part of a transaction.
    TxnPartitionGone = "txn.partition.gone",
    /// A topic was deleted while transaction state was still loading.
    TxnPartitionGoneWhileLoading = "txn.partition.gone_while_loading",
    /// A transactional id expired.
    TxnIdExpired = "txn.expiry.id_removed",
    /// An expiration sweep needed more than one batch of tombstones.
    TxnExpirySeveralBatches = "txn.expiry.several_batches",
    // store
    /// The last frame of a journal file was torn, stale or foreign, so the scan stopped before the
    /// end of the file.
    JournalTornTail = "store.journal.torn_tail",
    /// Recovery rebuilt corrupt journal frames from the segments.
    JournalRebuilt = "store.journal.rebuilt",
    /// Recovery discarded an incomplete write at the end of the journal.
    JournalTailDiscarded = "store.journal.tail_discarded",
    /// The disk was full at startup, so the store appended to the recovered journal.
    JournalResumed = "store.journal.resumed",
    /// A damaged part of a segment was restored from the journal or the metadata copy.
    SegmentRestored = "store.segment.restored",
    /// The scrubber completed a pass over all logs.
    ScrubCompleted = "store.scrub.completed",
    /// The journal switched to its other file.
    JournalSwitched = "store.journal.switched",
    /// The journal files were enlarged, because a checkpoint covers many logs.
    JournalGrown = "store.journal.grown",
    /// Both journal files are full, so turns wait for a checkpoint.
    JournalStalled = "store.journal.stalled",
    /// A journal write failed, which failed its turns.
    StoreWriteFailed = "store.write.failed",
    /// Large batches were written directly to their segments before their turns were journaled.
    BatchesPlaced = "store.direct_write" | "store.placed",
    /// A direct segment write failed, which failed its turns.
    PlacingFailed = "store.direct_write.failed" | "store.placed.failed",
    /// A large batch was written to the journal, and a checkpoint was requested to enable direct
    /// segment writes.
    PlacingAsksForCheckpoint =
        "store.direct_write.needs_checkpoint" | "store.placed.asks_for_checkpoint",
    /// Recovery found directly written batches in a log created after the checkpoint.
    RecoveryPlacedSinceCreated =
        "store.recovery.direct_write_in_new_log" | "store.recovery.placed_since_created",
    /// Recovery found directly written batches at the positions recorded in the journal.
    RecoveryPlaced = "store.recovery.direct_write" | "store.recovery.placed",
    /// With `durability=os`, a directly written batch was missing, so the journal ended before its
    /// turn.
    RecoveryPlaceEndsJournal =
        "store.recovery.missing_batch_ends_journal" | "store.recovery.place_ends_journal",
    /// With `durability=os`, a turn was missing, so the journal ended there.
    RecoveryHoleEndsJournal = "store.recovery.hole_ends_journal",
    /// Recovery with `durability=fsync` read turns from a run with `durability=os`.
    RecoveryUnsyncedBefore = "store.recovery.unsynced_before",
    /// Recovery ignored a partition directory that is not referenced by the checkpoint, the journal
    /// or the metadata.
    StrangerLeft = "store.unknown_dir.ignored" | "store.stranger.left",
    /// An unknown directory was renamed because a topic with the same name was created.
    StrangerSetAside = "store.unknown_dir.renamed" | "store.stranger.set_aside",
    /// With `durability=os`, file removals waited until the turns that caused them were synced.
    RemovalsWaitForSync = "store.removals.wait_for_sync",
    /// With `durability=os`, a journal write failed for a reason other than a full disk, and the
    /// store kept serving.
    JournalFailureSurvived = "store.journal.failure_survived",
    /// A sync failed, so the store rejects all further appends.
    StoreSyncFailed = "store.sync.failed",
    /// A log rolled to a new segment.
    SegmentRolled = "store.segment.rolled",
    /// A fetch session was evicted to make room for another.
    FetchSessionEvicted = "api.fetch.session.evicted",
    /// A Fetch was rejected because its epoch did not match the session's.
    FetchSessionEpochRefused = "api.fetch.session.epoch",
    /// A segment was rolled because of the time span of its records.
    SegmentRolledByTime = "store.segment.rolled.by.time",
    /// Retention advanced a log start offset.
    RetentionMovedLogStart = "node.retention.moved.log.start",
    /// A segment write failed and will be retried.
    SegmentWriteRetried = "store.segment.write_retried",
    /// A checkpoint became durable.
    CheckpointDone = "store.checkpoint.done",
    /// A checkpoint was abandoned and will be retried.
    CheckpointRetried = "store.checkpoint.retried",
    /// A log changed without any new record, so its existing snapshot was kept.
    SnapshotKept = "store.checkpoint.snapshot_kept",
    /// Recovery found no valid checkpoint file.
    RecoveryNoCheckpoint = "store.recovery.no_checkpoint",
    /// Turns were replayed from the journal.
    RecoveryReplayed = "store.recovery.replayed",
    /// Recovery scanned a log's segments from the beginning.
    RecoveryFullScan = "store.recovery.full_scan",
    /// A snapshot was missing, truncated or corrupt.
    RecoverySnapshotIgnored = "store.recovery.snapshot_ignored",
    /// A segment was truncated at its first invalid batch, beyond the checkpointed range.
    RecoverySegmentCut = "store.recovery.segment_cut",
    /// Without a checkpoint, a log had a gap or corruption before its last batch and was restored
    /// from the journal from that point on.
    RecoveryHoleRefilled = "store.recovery.hole_refilled",
    /// The copy of the checkpoint was used because the primary file was corrupt or older.
    RecoveryCheckpointCopy = "store.recovery.checkpoint_copy",
    /// Without a checkpoint, a log had no segment, so its start and end offsets were read from its
    /// own file.
    RecoveryStartFromFile = "store.recovery.start_from_file",
    /// Without a checkpoint, the two journal files were not contiguous, so the older one was
    /// skipped.
    RecoveryOlderTurnsCovered = "store.recovery.older_turns_covered",
    /// Durable data is corrupt, so the log or the whole node is offline.
    RecoveryDamageFound = "store.recovery.damage_found",
    /// A segment read continued into data that is still only in memory.
    ReadOnInMemory = "store.read.on_in_memory",
    /// A read returned a file region instead of copying the batches.
    ReadLeftInFile = "store.read.left_in_file",
    /// A read requested records whose deletion is in progress.
    ReadBelowLogStart = "store.read.below_log_start",
    /// A read needed data from a segment file.
    ReadFromFile = "store.read.from_file",
    /// A log was created in the directory of an older log whose deletion had failed.
    NamesakeDeleted = "store.replaced_log_deleted" | "store.namesake_deleted",
    /// The cleaner started on a log.
    CleaningBegun = "store.cleaning.begun",
    /// The compaction of a log began while another log was being compacted.
    CleaningConcurrent = "store.cleaning.concurrent",
    /// The cleaner removed a marker's record but kept its batch to preserve the producer epoch.
    CleanedMarkerStays = "store.cleaning.marker_emptied",
    /// Cleaned segments replaced the originals.
    CleaningInstalled = "store.cleaning.installed",
    /// Cleaned segments were renamed to their final names.
    CleaningDone = "store.cleaning.done",
    /// A cleaning was abandoned and its output discarded.
    CleaningAbandoned = "store.cleaning.abandoned",
    /// A log's first segments were deleted while they were being cleaned.
    CleaningOvertaken = "store.cleaning.overtaken",
    /// The cleaner found an unreadable batch.
    CleaningFoundDamage = "store.cleaning.damage",
    /// Renaming a cleaned segment had to be retried.
    CleaningRenameRetried = "store.cleaning.rename_retried",
    /// Recovery finished swapping in cleaned segments.
    RecoveryCleaningEnded = "store.recovery.cleaning_ended",
    /// The obsolete frames in both journal files were overwritten with zeros.
    JournalErased = "store.journal.erased",
    /// A read restarted because its file had been replaced.
    ReadBegunAgain = "store.read.begun_again",
    /// A batch read from a segment file was corrupt and was not served.
    ReadCorrupt = "store.read.corrupt",
    // group
    /// A marker found a committed offset that is newer than the pending transactional offset.
    GroupPendingOlderThanCommitted = "group.marker.older_than_committed",
    /// A TxnOffsetCommit was rejected because of an unknown member or a wrong generation.
    GroupTxnCommitOfZombie = "group.txn_commit.zombie",
    /// All partitions of an offset commit were rejected, so nothing was written.
    GroupCommitNothingLeft = "group.commit.nothing_left",
    /// An OffsetFetch with `require_stable` found an offset that is appended but not yet persisted.
    GroupFetchSeesUnpersistedStage =
        "group.fetch.unpersisted_txn_offset" | "group.fetch.unpersisted_stage",
    /// A committed offset belongs to a deleted topic of the same name.
    GroupFetchOtherTopicId = "group.fetch.other_topic_id",
    /// A partition of the offsets topic contains an unreadable record.
    GroupLoadFailed = "group.load.failed",
    /// The log rejected an offset commit.
    GroupAppendFailed = "group.append.failed",
    /// Committed offsets expired.
    GroupOffsetsExpired = "group.offsets.expired",
    /// The broker's own records were rejected as too large. Never hit in a simulated world.
    OwnRecordsTooLarge = "broker.own_records.too_large",
    /// Group tombstones did not fit in one batch.
    GroupCleanupSeveralBatches = "group.cleanup.several_batches",
    /// A member was rejected because its group has reached `group.max.size`.
    GroupFull = "group.join.full",
    /// A member rejoined and got the current generation in the response.
    GroupJoinAnsweredAgain =
        "group.join.current_generation_returned" | "group.join.answered_again",
    /// A member sent a second JoinGroup while the first was waiting.
    GroupJoinTwice = "group.join.twice",
    /// A static member rejoined and kept its assignment.
    GroupStaticReturned = "group.join.static_returned",
    /// The write for a rejoining static member failed and the change was rolled back.
    GroupStaticReturnUndone = "group.join.static_undone",
    /// The group's state changed while the write for a rejoining static member was in flight.
    GroupMovedOnBeforeStaticReturn = "group.join.static_too_late",
    /// A member sent a second SyncGroup while the first was waiting.
    GroupSyncTwice = "group.sync.twice",
    /// The group's state changed while its assignment was being written.
    GroupMovedOnBeforeAssignment = "group.sync.state_changed" | "group.sync.moved_on",
    /// Writing an assignment failed, so the members must rejoin.
    GroupAssignmentNotWritten = "group.sync.not_written",
    /// The initial rebalance was extended because new members kept joining.
    GroupFirstRebalanceExtended = "group.rebalance.extended",
    /// A member did not rejoin within the rebalance timeout.
    GroupMemberDidNotRejoin = "group.rebalance.absent",
    /// No member rejoined within the rebalance timeout, and only static members remain.
    GroupNobodyRejoined = "group.rebalance.no_member_rejoined" | "group.rebalance.nobody",
    /// The group leader did not rejoin, so another member became the leader.
    GroupLeaderReplaced = "group.rebalance.leader_replaced",
    /// A pending member did not join with its assigned member id in time.
    GroupPendingMemberExpired = "group.expiry.pending",
    /// A member's session timed out.
    GroupMemberExpired = "group.expiry.member",
    /// Members did not send SyncGroup in time.
    GroupMembersDidNotSync = "group.expiry.sync",
    /// A loaded group has more members than `group.max.size`.
    GroupLoadedTooLarge = "group.load.too_large",
    /// A group was loaded without a leader, because it was rebalancing when its coordinator
    /// stopped, and must rebalance again.
    GroupLoadedToRebalance = "group.load.to_rebalance",
    /// A member waits for partitions that another member has not yet revoked.
    ConsumerWaitsForRelease = "group.consumer.reconcile.waits",
    /// A consumer group's assignment was postponed because the previous one was computed too
    /// recently.
    ConsumerAssignmentPutOff =
        "group.consumer.assign.postponed" | "group.consumer.assign.put_off",
    /// A consumer group had a topic metadata record written by Kafka before 4.1.
    ConsumerTopicsRecordDropped = "group.consumer.topics_record",
    /// A response depends on a group change that is still being written.
    ConsumerAnswerWaitsForOthers =
        "group.consumer.response.waits" | "group.consumer.answer.waits",
    /// Writing a consumer group change failed, and the change was rolled back.
    ConsumerDecisionTakenBack = "group.consumer.rolled_back" | "group.consumer.taken_back",
    /// A consumer group member's session timed out.
    ConsumerSessionOver = "group.consumer.expiry.session",
    /// A consumer group member did not revoke its partitions within the rebalance timeout.
    ConsumerRebalanceOver = "group.consumer.expiry.rebalance",
    /// A member that uses the classic protocol did not join or sync in time.
    ConsumerClassicMemberLate = "group.consumer.expiry.classic",
    /// A member was rejected because its group has reached `group.consumer.max.size`.
    ConsumerGroupFull = "group.consumer.full",
    /// A static member rejoined a consumer group.
    ConsumerStaticReturned = "group.consumer.static_returned",
    /// A member used its previous epoch because the response with the new epoch was lost.
    ConsumerEpochAnswerLost =
        "group.consumer.epoch_response_lost" | "group.consumer.epoch_answer_lost",
    /// A classic group was upgraded to a consumer group.
    ConsumerUpgraded = "group.consumer.upgraded",
    /// A classic group could not be upgraded to a consumer group.
    ConsumerUpgradeRefused = "group.consumer.upgrade_rejected" | "group.consumer.upgrade_refused",
    /// A consumer group was downgraded to a classic group.
    ConsumerDowngraded = "group.consumer.downgraded",
    /// A member that uses the classic protocol was required to rejoin.
    ConsumerClassicMemberToJoin = "group.consumer.classic_to_join",
    /// An offset commit used an epoch from before its partitions were assigned to the member.
    ConsumerCommitOfZombie = "group.consumer.commit.zombie",
    /// The acquisition lock of a record in a share group expired.
    ShareLockExpired = "share.lock.expired",
    /// A share session ended while its member held records.
    ShareSessionReleased = "share.session.released",
    /// A member acknowledged records that it no longer held.
    ShareAcknowledgedLate = "share.acknowledge.late",
    /// A share group read past the records of an aborted transaction.
    ShareAbortedSkipped = "share.aborted.skipped",
    /// Records were written to a dead-letter queue.
    ShareDeadLettersWritten = "share.dead_letters.written",
    /// Obsolete records of `__share_group_state` were deleted.
    ShareStatePruned = "share.state.pruned",
    // meta
    /// Writing a topic creation failed.
    MetaCreationFailed = "meta.create.failed",
    /// Writing a topic deletion failed.
    MetaDeletionFailed = "meta.delete.failed",
    // cluster
    /// A broker whose disk no longer accepts writes gave up leadership of a partition.
    LeadershipGivenUp = "cluster.leadership.given_up",
    /// A broker learned that another broker now leads one of its partitions.
    LeadershipMovedAway = "cluster.leadership.moved_away",
    /// The external store rejected a change because another broker leads the partition.
    ConfirmFenced = "cluster.confirm.fenced",
    /// The log of a partition that this broker is about to lead was written and opened.
    LogImported = "cluster.import.done",
    /// Writing the log of a partition that this broker is about to lead failed and will be retried.
    ImportRetried = "cluster.import.retried",
    /// A stale or duplicate leadership notification was ignored.
    LeadOutdated = "cluster.lead.outdated",
    /// Several messages for one broker were batched into one request.
    PeerRequestBatched = "cluster.peer.batched",
    /// A broker that does not support WriteTxnMarkers v2 was sent v1 (KIP-1228).
    MarkersFellBack = "cluster.markers.fell_back",
    /// A WriteTxnMarkers request got no response.
    MarkersUnanswered = "cluster.markers.no_response" | "cluster.markers.unanswered",
    /// A verification request got no response from the coordinator.
    VerifyUnanswered = "cluster.verify.no_response" | "cluster.verify.unanswered",
    /// A leader rejected a marker from a fenced coordinator.
    MarkerFencedByCoordinatorEpoch = "cluster.markers.coordinator_fenced",
    /// A broker upgraded the format of the bucket as it joined.
    BucketFormatUpgraded = "cluster.format.upgraded",
    /// A broker began to write a snapshot of the cluster metadata.
    BucketSnapshotWritten = "cluster.snapshot.written",
    /// A broker started from a snapshot of the cluster metadata.
    BucketSnapshotLoaded = "cluster.snapshot.loaded",
    /// A broker joined the cluster.
    MemberJoined = "cluster.broker.joined" | "cluster.member.joined",
    /// A broker paused its journal for a backup.
    JournalPaused = "cluster.journal.paused",
    /// A bucket request without a response was sent a second time.
    BucketRequestHedged = "cluster.bucket.hedged",
    /// An interrupted read from the bucket continued where it had stopped.
    BucketReadResumed = "cluster.bucket.read_resumed",
    /// A download or an upload waited because of the concurrency limit.
    BucketTransferWaits = "cluster.bucket.transfer_waits",
    /// A broker found that its journal was sealed.
    MemberSealed = "cluster.broker.sealed" | "cluster.member.sealed",
    /// A broker wrote to its journal before another broker could seal it.
    SilentMemberLives = "cluster.seal.broker_alive" | "cluster.watch.lives",
    /// A seal was written at a journal position that had already been deleted, so it has no effect.
    SealOnDeletedGround = "cluster.seal.position_deleted" | "cluster.watch.deleted_ground",
    /// An object had been deleted before it was read, so the read restarted from a newer
    /// checkpoint.
    SourceReadAgain = "cluster.takeover.read_restarted" | "cluster.source.again",
    /// A log's remote segments were compacted into one.
    BucketLogCompacted = "cluster.compaction.done",
    /// A log's small remote segments were merged into one.
    BucketPiecesMerged = "cluster.remote_segments.merged" | "cluster.pieces.merged",
    /// A read from the bucket found its position in the index of a remote segment.
    RemoteIndexUsed = "cluster.read.indexed",
    /// A checkpoint put the segments of several logs into a shared object.
    SharedObjectWritten = "cluster.shared_object.written",
    /// Consecutive segments of a log were merged while they were copied from shared objects.
    SharedSegmentsMerged = "cluster.shared_object.merged",
    /// A leader copied a segment from a shared object of an earlier leader.
    SharedSegmentInherited = "cluster.shared_object.inherited",
    /// A broker found that no log needs one of its shared objects.
    SharedObjectUnneeded = "cluster.shared_object.unneeded",
    /// An unreferenced object from an earlier leader was found.
    BucketStrayFound = "cluster.stray.found",
    /// A local segment was deleted because all of its data is in the bucket.
    CopyDropped = "cluster.cached_segment.evicted" | "cluster.copy.dropped",
    /// Batches were read from the bucket.
    ReadFromElsewhere = "cluster.read.remote" | "cluster.read.elsewhere",
    /// A metadata proposal was invalidated by a conflicting change.
    ProposalOutdated = "cluster.proposal.outdated",
    /// A response was held until the broker had confirmed that it is still the leader.
    AnswerHeld = "cluster.response.held" | "cluster.answer.held",
    /// A broker that cannot reach the bucket closed a client connection.
    ClientDismissed = "cluster.client.disconnected" | "cluster.client.dismissed",
    /// A broker that is cut off from the other brokers gave up all leadership.
    MemberSteppedAside = "cluster.broker.isolated" | "cluster.member.aside",
    /// A busy partition was moved to a less loaded broker.
    MovedByLoad = "cluster.moved.by_load",
    /// A broker delayed adding a partition until the previous transaction's markers were written.
    AddWaited = "cluster.add.waited",
    // node
    /// A failed turn caused the later appends of the open turn to be discarded.
    OpenTurnDiscarded = "node.open_turn_discarded",
    /// Turns that failed to persist were rolled back.
    TurnsFailed = "node.turns_failed",
    /// A turn was split because it was about to exceed the journal's frame size limit.
    LargeTurnSplit = "node.large_turn_split",
    /// An abort marker was persisted.
    AbortMarkerPersisted = "node.abort_marker_persisted",
    /// A marker was sent to a deleted topic.
    MarkerToDeletedTopic = "node.marker_to_deleted_topic",
    /// A marker was sent to a partition whose log is not open yet.
    MarkerToUnopenedLog = "node.marker_to_unopened_log",
    /// Startup found files of a topic whose deletion had been persisted.
    StrayLogDropped = "node.boot.stray_log_dropped",
    /// Startup found no log for a topic whose creation had been persisted.
    MissingLogCreated = "node.boot.missing_log_created",
    /// Writing the startup record failed and will be retried.
    BootRecordRetried = "node.boot.record_retried",
    /// Writing a log creation failed.
    LogCreationFailed = "node.log_creation_failed",
    /// A coordinator's log could not be read.
    LoadFailed = "node.load_failed",
    /// A CreateTopics request arrived while the creation of the same topic was being written.
    CreationMetAnother = "api.topics.concurrent_create" | "api.topics.creation_met_another",
    /// A request for cluster metadata arrived before the node was ready, and waited.
    RequestWaitsForStart = "api.dispatch.waits_for_start",
    /// A Produce request timed out.
    ProduceTimedOut = "api.produce.timed_out",
    /// A Produce with acks=0 failed, so its connection was closed.
    UnacknowledgedProduceFailed = "api.produce.unacknowledged_failed",
    /// The coordinator does not know the transaction of a Produce request.
    ProduceNotAdded = "api.produce.not_added",
    /// A Produce request retried verification because the previous transaction was still
    /// completing.
    VerifyRetried = "api.produce.verify_retried",
    /// One invalid partition caused a whole AddPartitionsToTxn request to fail.
    AddPartitionsNotAttempted = "api.add_partitions.not_attempted",
    /// A Fetch was served from a file.
    FetchReadsFile = "api.fetch.reads_file",
    /// A partition's fetch was cut short by its size limit or by the end of the segment.
    FetchCutShort = "api.fetch.cut_short",
    /// A Fetch response reported a diverging epoch.
    FetchDiverges = "api.fetch.diverges",
    /// A partition advanced, and a waiting Fetch determined from that partition alone that it must
    /// keep waiting.
    FetchWokenInVain = "api.fetch.woken_without_data" | "api.fetch.woken_in_vain",
    /// A partition that a fetch session had read to its end changed while a Fetch was waiting.
    FetchIdlePartitionWoken = "api.fetch.idle_partition_woken",
    /// A file with records of one partition was deleted while the Fetch waited for another
    /// partition.
    FetchReadAgain = "api.fetch.read_again",
    /// Records were deleted while a Fetch was reading them from a file.
    FetchLostItsRecords = "api.fetch.lost_its_records",
    /// A leader sent a consumer to a follower in its rack.
    FetchRedirected = "api.fetch.redirected",
    /// A consumer came back from a follower without progress, and the leader served it.
    FetchReturnedToLeader = "api.fetch.returned_to_leader",
    /// A follower read batches from a journal object or a checkpoint.
    FollowerReadsRange = "api.fetch.follower.reads_range",
    /// A follower read batches from a remote segment.
    FollowerReadsSegment = "api.fetch.follower.reads_segment",
    /// A follower's request to a leader failed.
    FollowerLostLeader = "api.fetch.follower.lost_leader",
    /// A ListOffsets by timestamp read a file.
    ListOffsetsReadsFile = "api.list_offsets.reads_file",
    // metadata log
    /// A snapshot of the metadata log was persisted, and replaces the records before it.
    MetadataSnapshotTaken = "metadata.snapshot.taken",
    // recovery
    /// Without a checkpoint, a closed segment contradicted the journal, which had all later batches.
    RecoverySegmentsSuperseded = "store.recovery.segments_superseded",
    // share groups
    /// The log start offset passed the start offset of a share partition.
    ShareRecordsDeleted = "share.records.deleted",
    /// Records near the delivery limit were acquired without any others.
    ShareDeliveryThrottled = "share.delivery.throttled",
    /// A member renewed an acquisition lock.
    ShareLockRenewed = "share.lock.renewed",
    /// An operation of the share coordinator waited for an append to the same state.
    ShareOperationQueued = "share.state.queued",
    /// The share coordinator lost a partition while an append was in flight.
    ShareCoordinatorResigned = "share.state.resigned",
    /// The share coordinator stored an update as a snapshot.
    ShareUpdateAsSnapshot = "share.state.snapshot",
    /// A broker lost the leadership of a share partition that was in use.
    ShareLeadershipLost = "share.leadership.lost",
    /// A leader dropped a share partition after an error from the share coordinator.
    SharePartitionFailed = "share.partition.failed",
    /// A broker retried a request that it had sent for a share group.
    ShareCallRetried = "api.share.call_retried",
    /// A request had the wrong share session epoch.
    ShareSessionEpochRejected = "api.share.session.epoch",
    /// A member opened a share session while its previous one still had partitions.
    ShareSessionReplaced = "api.share.session.replaced",
    // streams groups
    /// The assignment of tasks waited for the initial rebalance delay.
    StreamsAssignmentDelayed = "group.streams.assignment_delayed",
    /// A topic of the topology was missing or had the wrong partition count.
    StreamsTopicsNotReady = "group.streams.not_ready",
    /// An unchanged assignment was sent again, because the member may have lost a response.
    StreamsTasksResent = "group.streams.tasks_resent",
    /// A member left a streams group.
    StreamsMemberLeft = "group.streams.member_left",
    /// A change to the topics or the group configs bumped the epoch of a streams group.
    StreamsInputsChanged = "group.streams.inputs_changed",
    // fetch sessions
    /// A fetch session was not created, because no other could be evicted.
    FetchSessionCacheFull = "api.fetch.session.cache_full",
    /// An incremental Fetch removed a partition from its session.
    FetchSessionPartitionRemoved = "api.fetch.session.partition_removed",
    /// A decision was applied together with its markers and its completion record.
    TxnCompletedInOneSync = "txn.complete.shared_sync",
    /// A request waits for a transaction instead of getting a retriable error.
    RequestHeldForTransaction = "api.held_for_transaction",
    /// A log that was rebuilt from its batches kept the state of producers whose records were deleted.
    RecoveryDeletedProducers = "store.recovery.deleted_producers",
    /// A late or repeated initialization of a share partition kept the existing state.
    ShareStateKept = "share.state.kept",
    /// A batch was rejected because an earlier batch of its producer awaits its retry.
    FirstBatchAwaited = "api.produce.first_batch_awaited",
    /// A batch was deferred, because an earlier batch may be in flight to another leader.
    FirstBatchDeferred = "api.produce.first_batch_deferred",
    /// A Fetch found only empty batches, and read on after them.
    FetchSkippedEmptyBatches = "api.fetch.empty_batches_skipped",
    /// A broker left the cluster, because a newer process with its node id and address asked it to.
    MemberReplaced = "cluster.member.replaced",
    /// A LIST could not confirm a seal, because it may have missed the newest checkpoint.
    SealUnconfirmed = "cluster.seal.unconfirmed",
    /// A ShareFetch waited, because the deletion of its next records was not final.
    ShareDeletionAwaited = "share.records.deletion_awaited",
    /// DeleteGroups had to be retried, because the group had an append in flight.
    GroupDeletionAwaitsAppend = "group.delete.append_in_flight",
    /// A checkpoint appended the changed producers to a snapshot.
    SnapshotExtended = "store.checkpoint.snapshot_extended",
    /// The scan of a long log applied batches to the producer state, instead of collecting them.
    RecoveryScanApplied = "store.recovery.scan_applied",
    /// A connection was closed, because the sender of its request had used a newer one.
    StaleRequestRejected = "api.stale.superseded",
    /// A connection was closed, because its sender may have used a newer one to another broker.
    UnverifiableRequestRejected = "api.stale.unverifiable",
    /// A classic marker was rejected, because its coordinator had given up the request.
    StaleMarkerRejected = "api.stale.marker",
    /// A batch was rejected, because it reused a sequence of an aborted transaction.
    SequenceReused = "partition.sequence.reused",
    /// A batch was rejected, because a late batch of an aborted transaction had taken its sequence.
    SequenceConflict = "partition.sequence.conflict",
    /// A layer of a checkpoint was read.
    CheckpointLayerRead = "cluster.checkpoint.layer_read",
    /// A checkpoint replaced layers of the previous one.
    CheckpointLayersMerged = "cluster.checkpoint.layers_merged",
    /// A new leader read a log from a handover object instead of the journal.
    HandoverObjectRead = "cluster.takeover.handover_read",
    /// A block of a remote segment was read from the cache on disk.
    DownloadReused = "cluster.download.reused",
    /// A cordoned broker handed over all its partitions.
    MemberDrained = "cluster.member.drained",
    /// No code path has this mark. It keeps its name and its index, because saved files can have them.
    ConnectionVerifiedByRetry = "api.stale.verified_by_retry",
    /// The batches of a Produce request were added to a turn that was waiting for the disk.
    TurnsMerged = "node.turns_merged",
    /// Batches were written to the disk that had waited in memory for the next PUT.
    DeferredWriteStarted = "node.deferred_write_started",
    /// A superseded request was dropped, because its connection ended while it waited.
    StaleRequestDropped = "api.stale.dropped",
    /// A superseded request was handled, because its connection stayed open while it waited.
    SupersededConnectionSurvived = "api.stale.survived",
    /// A broker that refuses connections has not written for its short lease, so a seal is attempted.
    ShortLeaseExpired = "cluster.seal.short_lease",
}

impl Mark {
    /// Returns the mark with the given current or former name, as written in scenarios.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|mark| mark.name() == name || mark.former_name() == Some(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_current_and_former_name_finds_its_mark() {
        for &mark in Mark::ALL {
            for name in [mark.name()].into_iter().chain(mark.former_name()) {
                assert_eq!(Mark::from_name(name), Some(mark), "{name}");
            }
        }
        assert_eq!(Mark::from_name("store.placed"), Mark::from_name("store.direct_write"));
    }
}
