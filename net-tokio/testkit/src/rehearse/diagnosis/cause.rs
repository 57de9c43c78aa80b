//! The mistakes and client defects that a rehearsal can recognize.

/// The likely cause of a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::rehearse) enum Cause {
    ReadUncommitted,
    NoTransactions,
    NoIdempotence,
    OffsetsOutsideTransaction,
    TransactionalIdChanges,
    RepeatedAfterCommit,
    OffsetBehindRecord,
    TransactionSpansRebalance,
    SentAgain,
    WrittenElsewhere,
    CommitBeforeOutput,
    IgnoredSendError,
    SkippedAfterAbort,
    SkippedRecord,
    StateOutsideTransaction,
    RepeatedSideEffect,
    CommitBeforeSideEffect,
    SequenceReused,
    CommitAfterFailedSend,
    RebootstrapHang,
    ResetWhileBlocked,
    TornSend,
    FatalAbort,
    StalledAbort,
    OffsetFetchNotRetried,
    CoordinatorMoveThrows,
    StaleLeader,
    StreamsSkipsAfterTimeout,
}

impl Cause {
    /// Returns the identifier in JSON reports, and the mistake with its remedy.
    #[expect(clippy::too_many_lines, reason = "a table with one entry per cause")]
    pub(in crate::rehearse) const fn id_and_advice(self) -> (&'static str, &'static str) {
        match self {
            Self::ReadUncommitted => (
                "read-uncommitted",
                "the consumer uses read_uncommitted, so it processes aborted records. Set isolation.level=read_committed.",
            ),
            Self::NoTransactions => (
                "no-transactions",
                "the output and the offsets are written separately, which is at-least-once processing even with an \
                 idempotent producer. Write both in one transaction, or use --expect at-least-once.",
            ),
            Self::NoIdempotence => (
                "no-idempotence",
                "the producer is not idempotent, so a retry appends the batch again. Set enable.idempotence=true.",
            ),
            Self::OffsetsOutsideTransaction => (
                "offsets-outside-transaction",
                "the offsets are committed outside the transaction. Send them to the transaction that has the output.",
            ),
            Self::TransactionalIdChanges => (
                "transactional-id-changes",
                "the transactional id changes on restart, so a new instance does not fence the old one. Use a stable \
                 transactional.id.",
            ),
            Self::RepeatedAfterCommit => (
                "repeated-after-commit",
                "the record's transaction had committed, and the program processed it again in another transaction. \
                 After an error or a restart, resume from the committed offsets.",
            ),
            Self::OffsetBehindRecord => (
                "offset-behind-record",
                "the transaction's offsets do not pass the record that it processed. For each input partition, commit \
                 the offset of the last processed record plus one.",
            ),
            Self::TransactionSpansRebalance => (
                "transaction-spans-rebalance",
                "a transaction stays open while the consumer loses its partitions and reads their records again. Abort \
                 it when partitions are lost. Quix Streams 3.28 does not do this.",
            ),
            Self::SentAgain => (
                "sent-again",
                "the program sends a record again because it had not yet noted that the record was sent. No Kafka \
                 transaction covers that note, so use --expect at-least-once and deduplicate in the consumer.",
            ),
            Self::WrittenElsewhere => (
                "written-elsewhere",
                "the record went to a topic that is not checked. If that is intended, as with a dead-letter topic, add \
                 the topic with --to.",
            ),
            Self::ResetWhileBlocked => (
                "librdkafka-resets-unstable-offset",
                "a defect of librdkafka, seen in 2.12 to 2.16, which can apply auto.offset.reset to a partition whose offset \
                 is pending in a transaction during a rebalance. Set auto.offset.reset=error once the group has offsets.",
            ),
            Self::CommitBeforeOutput => (
                "commit-before-output",
                "the offset is committed before the output is acknowledged. Wait for the acknowledgement, then commit.",
            ),
            Self::IgnoredSendError => (
                "ignored-send-error",
                "the program ignores the error of a failed send, or records its progress before the result is known. \
                 Check the result of every send first, and after an error retry, abort or exit.",
            ),
            Self::SkippedAfterAbort => (
                "skipped-after-abort",
                "records are not processed again after an abort. Seek back to the committed offsets, and discard any \
                 state that marks them as done.",
            ),
            Self::SkippedRecord => (
                "skipped-record",
                "the program drops a record after an error and commits past it. Retry the record, or exit without \
                 committing.",
            ),
            Self::StateOutsideTransaction => (
                "state-outside-transaction",
                "the program has state that is not rolled back by an abort or not restored after a restart. Keep it in \
                 a state store with a changelog, or rebuild it from committed records.",
            ),
            Self::RepeatedSideEffect => (
                "repeated-side-effect",
                "work outside Kafka is repeated when records are delivered again, and no transaction undoes it. Make \
                 it idempotent, for example with a unique key.",
            ),
            Self::CommitBeforeSideEffect => (
                "commit-before-side-effect",
                "progress is recorded before the work is complete, so the work is lost with the process. Commit the \
                 offset, or mark the row, only afterwards.",
            ),
            Self::SequenceReused => (
                "client-reuses-sequence",
                "a defect of the client, which reused a sequence number for another batch. KafkaJS 2.2.4 does this with \
                 concurrent sends on an idempotent producer. Await each send before the next, or use another client.",
            ),
            Self::CommitAfterFailedSend => (
                "aiokafka-commits-after-failed-send",
                "a known defect of aiokafka 0.14.0, which commits a transaction although one of its sends has failed. \
                 Await the future that each send() returns, or use send_and_wait(), inside the transaction.",
            ),
            Self::TornSend => (
                "kafkajs-torn-send",
                "a known defect of KafkaJS 2.2.4, whose send() resolves without the records of a partition that has \
                 moved to the leader of another. Check that the result has every partition of the batch, and \
                 otherwise abort or exit.",
            ),
            Self::FatalAbort => (
                "librdkafka-fatal-abort",
                "a known defect of librdkafka, which does not retry a failed AddPartitionsToTxn during an abort, and \
                 then gets a fatal INVALID_TXN_STATE. Call flush() before you abort.",
            ),
            Self::StalledAbort => (
                "librdkafka-stalled-abort",
                "a known defect of librdkafka, whose abort waits for a rejected batch that it never sends again, until \
                 the message times out. Call flush() before you abort.",
            ),
            Self::OffsetFetchNotRetried => (
                "librdkafka-offset-fetch-not-retried",
                "a known defect of librdkafka, which never fetches its partitions if the group's coordinator moves \
                 before OffsetFetch. It reports NOT_COORDINATOR once, as the error of a polled message. Exit then, \
                 or assign the partitions again.",
            ),
            Self::CoordinatorMoveThrows => (
                "kafkajs-coordinator-move",
                "a known defect of KafkaJS 2.2.4, whose sendOffsets(), commit() and abort() throw if a coordinator \
                 moves. Repeat sendOffsets(). After the others, exit or create a new producer.",
            ),
            Self::StaleLeader => (
                "aiokafka-stale-leader",
                "a known defect of aiokafka 0.14.0, which asks a former leader for offsets until its metadata \
                 expires, by default after five minutes. Set metadata_max_age_ms=5000 for the consumer.",
            ),
            Self::StreamsSkipsAfterTimeout => (
                "streams-skips-after-commit-timeout",
                "a known defect of Kafka Streams 4.1.1, which skips the records that it has fetched when a commit \
                 times out. Restart it after a TaskCorruptedException, or raise the producer's max.block.ms.",
            ),
            Self::RebootstrapHang => (
                "librdkafka-rebootstrap",
                "a known defect of librdkafka 2.16 and 2.17, which blocks in a transaction after it has bootstrapped again. \
                 Set metadata.recovery.strategy=none.",
            ),
        }
    }
}
