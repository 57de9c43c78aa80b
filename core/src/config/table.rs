//! The table of broker properties. Names, defaults and bounds are those of Kafka 4.4.0
//! (`AbstractKafkaConfig.CONFIG_DEF`), and Verdict's own properties start with `verdict.`. Those in
//! [`super::UNIMPLEMENTED`] have no effect yet.
//!
//! Each row has the field, type, default, default as text, property name, minimum and maximum.
//! Replication factors default to the values for a single node. The doc comments are the
//! descriptions in `docs/manual/configuration.md` and in DescribeConfigs.

use alloc::string::String;

use super::authorizer::{AuthorizerClass, Principals};
use super::per_address::ConnectionLimitOverrides;
use super::properties_macro::properties;
use super::value::Text;
use super::value::{
    Assignors, CleanupPolicy, CompressionType, Durability, HostPort, MessageTimestampType,
    MigrationPolicy, Password, Ratio,
};

const MIN: i64 = i64::MIN;
const MAX: i64 = i64::MAX;

properties! {
    /// The authorizer that enforces ACLs. If not set, all requests are allowed.
    authorizer_class_name: Option<AuthorizerClass> = None, "", "authorizer.class.name", [MIN, MAX];
    /// Principals that are allowed every operation regardless of ACLs, for example
    /// `User:alice;User:bob`.
    super_users: Principals = Principals::NONE, "", "super.users", [MIN, MAX];
    /// Whether all principals may access a resource that has no ACLs.
    allow_everyone_if_no_acl_found: bool =
        false, "false", "allow.everyone.if.no.acl.found", [MIN, MAX];
    /// The key from which the HMAC of each delegation token is derived. It must be the same on all
    /// brokers. If not set, delegation tokens are disabled.
    delegation_token_secret_key: Option<Password> = None, "", "delegation.token.secret.key", [MIN, MAX];
    /// Time after its creation beyond which a delegation token cannot be renewed, in ms.
    delegation_token_max_lifetime_ms: i64 =
        604800000, "604800000", "delegation.token.max.lifetime.ms", [1, MAX];
    /// Time for which a delegation token is valid after its creation or renewal, in ms.
    delegation_token_expiry_time_ms: i64 =
        86400000, "86400000", "delegation.token.expiry.time.ms", [1, MAX];
    /// Interval at which expired delegation tokens are removed, in ms.
    delegation_token_expiry_check_interval_ms: u64 =
        3600000, "3600000", "delegation.token.expiry.check.interval.ms", [1, MAX];
    /// Number of sample windows used to measure client rates for quotas.
    quota_window_num: i32 = 11, "11", "quota.window.num", [1, MAX];
    /// Length of each client quota window, in seconds.
    quota_window_size_seconds: i32 = 1, "1", "quota.window.size.seconds", [1, MAX];
    /// Number of sample windows used to measure the rate of partition creations and deletions.
    controller_quota_window_num: i32 = 11, "11", "controller.quota.window.num", [1, MAX];
    /// Length of each controller quota window, in seconds.
    controller_quota_window_size_seconds: i32 =
        1, "1", "controller.quota.window.size.seconds", [1, MAX];
    /// Whether dynamic broker configs are applied. Set it to `false` to recover from a dynamic
    /// config that locks out all clients.
    verdict_dynamic_settings: bool = true, "true", "verdict.dynamic.settings", [MIN, MAX];
    /// Address of the HTTP endpoint that serves the console, `/metrics`, `/ready` and `/live`. If
    /// not set, the endpoint is disabled. `[::]:PORT` binds all interfaces, even without IPv6.
    verdict_http_listen: Option<HostPort> = None, "", "verdict.http.listen", [MIN, MAX];
    /// The id that identifies this node to clients and other nodes. A clustered broker has no default.
    node_id: i32 = 1, "1", "node.id", [0, MAX];
    /// The rack or availability zone of this broker.
    broker_rack: Option<Text> = None, "", "broker.rack", [MIN, MAX];
    /// Selects the replica from which a consumer with `client.rack` reads. If not set, the broker
    /// uses `org.apache.kafka.common.replica.RackAwareReplicaSelector`. With
    /// `org.apache.kafka.common.replica.LeaderSelector`, which is Kafka's default, all consumers read
    /// from the leader.
    replica_selector_class: Option<Text> = None, "", "replica.selector.class", [MIN, MAX];
    /// Default number of partitions for a new topic.
    num_partitions: i32 = 1, "1", "num.partitions", [1, MAX];
    /// Whether a Metadata request for an unknown topic creates the topic.
    auto_create_topics_enable: bool = true, "true", "auto.create.topics.enable", [MIN, MAX];
    /// Whether topics can be deleted.
    delete_topic_enable: bool = true, "true", "delete.topic.enable", [MIN, MAX];
    /// Default replication factor for a new topic in a cluster. A standalone broker uses 1.
    default_replication_factor: i32 = 1, "1", "default.replication.factor", [MIN, MAX];
    /// In Apache Kafka, the number of replicas that must have a record before a write with acks=all
    /// succeeds (topic: `min.insync.replicas`). Verdict does not replicate partitions, so this
    /// property never blocks a write, on a standalone broker or in a cluster.
    min_insync_replicas: i32 = 1, "1", "min.insync.replicas", [1, MAX];
    /// Maximum size of a record batch, in bytes (topic: `max.message.bytes`).
    message_max_bytes: i32 = 1048588, "1048588", "message.max.bytes", [0, MAX];
    /// Maximum decompressed size of a record in a compressed batch, in bytes. A whole batch may
    /// decompress to at most 128 MiB. A value above 128 MiB also raises that limit. Kafka's default
    /// is 2147483639.
    max_decompressed_message_bytes: i32 =
        134217728, "134217728", "max.decompressed.message.bytes", [1, 2147483639];
    /// Compression codec for stored batches (topic: `compression.type`).
    compression_type: CompressionType =
        CompressionType::Producer, "producer", "compression.type", [MIN, MAX];
    /// The level at which the broker recompresses batches with gzip: 1 to 9, or -1 for level 6.
    compression_gzip_level: i32 = -1, "-1", "compression.gzip.level", [-1, 9];
    /// The level at which the broker recompresses batches with zstd.
    compression_zstd_level: i32 = 3, "3", "compression.zstd.level", [-131072, 22];
    /// Whether records carry the producer's timestamp or the broker's append time (topic:
    /// `message.timestamp.type`).
    log_message_timestamp_type: MessageTimestampType =
        MessageTimestampType::CreateTime, "CreateTime", "log.message.timestamp.type", [MIN, MAX];
    /// Maximum time by which a record's timestamp may be earlier than the broker's clock, in ms.
    log_message_timestamp_before_max_ms: i64 =
        i64::MAX, "9223372036854775807", "log.message.timestamp.before.max.ms", [0, MAX];
    /// Maximum time by which a record's timestamp may be later than the broker's clock, in ms.
    log_message_timestamp_after_max_ms: i64 =
        3600000, "3600000", "log.message.timestamp.after.max.ms", [0, MAX];
    /// Whether old records are deleted, compacted or both (topic: `cleanup.policy`).
    log_cleanup_policy: CleanupPolicy =
        CleanupPolicy::DELETE, "delete", "log.cleanup.policy", [MIN, MAX];
    /// Size at which a segment is rolled, in bytes (topic: `segment.bytes`). Segments in a bucket are
    /// rolled at half of `verdict.journal.bytes` if that is smaller.
    log_segment_bytes: i32 = 1073741824, "1073741824", "log.segment.bytes", [1048576, MAX];
    /// Delay before the files of a deleted segment are removed, in ms.
    log_segment_delete_delay_ms: i64 = 60000, "60000", "log.segment.delete.delay.ms", [0, MAX];
    /// Bytes of records between two index entries.
    log_index_interval_bytes: i32 = 4096, "4096", "log.index.interval.bytes", [0, MAX];
    /// Maximum size of an index, in bytes. A segment is rolled when its index is full.
    log_index_size_max_bytes: i32 = 10485760, "10485760", "log.index.size.max.bytes", [4, MAX];
    /// Age at which a segment is rolled, in hours. Used if `log.roll.ms` is not set.
    log_roll_hours: i32 = 168, "168", "log.roll.hours", [1, MAX];
    /// Age at which a segment is rolled, in ms.
    log_roll_ms: Option<i64> = None, "", "log.roll.ms", [MIN, MAX];
    /// Retention time of records, in hours, or -1 for no limit. Used if neither
    /// `log.retention.minutes` nor `log.retention.ms` is set.
    log_retention_hours: i32 = 168, "168", "log.retention.hours", [MIN, MAX];
    /// Retention time of records, in minutes, or -1 for no limit. Used if `log.retention.ms` is not
    /// set.
    log_retention_minutes: Option<i32> = None, "", "log.retention.minutes", [MIN, MAX];
    /// Retention time of records, in ms, or -1 for no limit.
    log_retention_ms: Option<i64> = None, "", "log.retention.ms", [MIN, MAX];
    /// Partition size above which the oldest segments may be deleted, in bytes, or -1 for no limit.
    log_retention_bytes: i64 = -1, "-1", "log.retention.bytes", [MIN, MAX];
    /// Interval between retention checks, in ms.
    log_retention_check_interval_ms: i64 =
        300000, "300000", "log.retention.check.interval.ms", [1, MAX];
    /// Delay between startup and the first retention check, in ms.
    log_initial_task_delay_ms: i64 = 30000, "30000", "log.initial.task.delay.ms", [0, MAX];
    /// Whether log compaction is enabled.
    log_cleaner_enable: bool = true, "true", "log.cleaner.enable", [MIN, MAX];
    /// Interval between checks for logs to compact, in ms. A clustered broker uses at least a sixth
    /// of `verdict.lease.ms`, and at most ten times the lease.
    log_cleaner_backoff_ms: i64 = 15000, "15000", "log.cleaner.backoff.ms", [0, MAX];
    /// Maximum number of logs that are compacted at the same time, each on its own thread. 0 counts as 1.
    log_cleaner_threads: i32 = 1, "1", "log.cleaner.threads", [0, MAX];
    /// Memory for keys during compaction, in bytes, divided evenly among `log.cleaner.threads`. Keys
    /// that do not fit are handled in the next pass.
    log_cleaner_dedupe_buffer_size: i64 =
        134217728, "134217728", "log.cleaner.dedupe.buffer.size", [MIN, MAX];
    /// Minimum fraction of a log that must be uncompacted before the log is compacted (topic:
    /// `min.cleanable.dirty.ratio`).
    log_cleaner_min_cleanable_ratio: Ratio =
        Ratio { ppm: 500_000 }, "0.5", "log.cleaner.min.cleanable.ratio", [MIN, MAX];
    /// Retention time of tombstones in a compacted topic, in ms (topic: `delete.retention.ms`).
    log_cleaner_delete_retention_ms: i64 =
        86400000, "86400000", "log.cleaner.delete.retention.ms", [0, MAX];
    /// Minimum time that a record remains uncompacted, in ms.
    log_cleaner_min_compaction_lag_ms: i64 = 0, "0", "log.cleaner.min.compaction.lag.ms", [0, MAX];
    /// Maximum time before a record becomes eligible for compaction, in ms.
    log_cleaner_max_compaction_lag_ms: i64 =
        i64::MAX, "9223372036854775807", "log.cleaner.max.compaction.lag.ms", [1, MAX];
    /// Maximum transaction timeout that a producer may request, in ms.
    transaction_max_timeout_ms: i32 = 900000, "900000", "transaction.max.timeout.ms", [1, MAX];
    /// Time after which an inactive transactional id expires, in ms.
    transactional_id_expiration_ms: i32 =
        604800000, "604800000", "transactional.id.expiration.ms", [1, MAX];
    /// Interval between checks for timed-out transactions, in ms.
    transaction_abort_timed_out_transaction_cleanup_interval_ms: i32 =
        10000, "10000", "transaction.abort.timed.out.transaction.cleanup.interval.ms", [1, MAX];
    /// Interval between checks for expired transactional ids, in ms.
    transaction_remove_expired_transaction_cleanup_interval_ms: i32 =
        3600000, "3600000", "transaction.remove.expired.transaction.cleanup.interval.ms", [1, MAX];
    /// Whether producers may use two-phase commit with an external coordinator (KIP-939).
    transaction_two_phase_commit_enable: bool =
        false, "false", "transaction.two.phase.commit.enable", [MIN, MAX];
    /// Number of partitions that `__transaction_state` is created with.
    transaction_state_log_num_partitions: i32 =
        50, "50", "transaction.state.log.num.partitions", [1, MAX];
    /// Replication factor of `__transaction_state` in a cluster. Kafka's default is 3.
    transaction_state_log_replication_factor: i16 =
        1, "1", "transaction.state.log.replication.factor", [1, MAX];
    /// `min.insync.replicas` of `__transaction_state`. Kafka's default is 2.
    transaction_state_log_min_isr: i32 = 1, "1", "transaction.state.log.min.isr", [1, MAX];
    /// Segment size of `__transaction_state`, in bytes.
    transaction_state_log_segment_bytes: i32 =
        104857600, "104857600", "transaction.state.log.segment.bytes", [1, MAX];
    /// Read size when loading `__transaction_state`, in bytes.
    transaction_state_log_load_buffer_size: i32 =
        5242880, "5242880", "transaction.state.log.load.buffer.size", [1, MAX];
    /// Whether the leader verifies with the coordinator that a partition is part of the transaction
    /// before it appends transactional records (KIP-890).
    transaction_partition_verification_enable: bool =
        true, "true", "transaction.partition.verification.enable", [MIN, MAX];
    /// Backoff before the leader retries adding a partition to a transaction after
    /// CONCURRENT_TRANSACTIONS, in ms.
    add_partitions_to_txn_retry_backoff_ms: i32 =
        20, "20", "add.partitions.to.txn.retry.backoff.ms", [1, MAX];
    /// Maximum total time for which the leader retries adding a partition to a transaction, in ms.
    /// With the default value, or in a cluster, it retries for at least 500 ms.
    add_partitions_to_txn_retry_backoff_max_ms: i32 =
        100, "100", "add.partitions.to.txn.retry.backoff.max.ms", [0, MAX];
    /// Time after which a partition expires the state of an inactive producer, in ms.
    producer_id_expiration_ms: i32 = 86400000, "86400000", "producer.id.expiration.ms", [1, MAX];
    /// Interval between checks for expired producer ids, in ms.
    producer_id_expiration_check_interval_ms: i32 =
        600000, "600000", "producer.id.expiration.check.interval.ms", [1, MAX];
    /// Number of partitions that `__consumer_offsets` is created with.
    offsets_topic_num_partitions: i32 = 50, "50", "offsets.topic.num.partitions", [1, MAX];
    /// Replication factor of `__consumer_offsets` in a cluster. Kafka's default is 3.
    offsets_topic_replication_factor: i16 = 1, "1", "offsets.topic.replication.factor", [1, MAX];
    /// Segment size of `__consumer_offsets`, in bytes.
    offsets_topic_segment_bytes: i32 =
        104857600, "104857600", "offsets.topic.segment.bytes", [1, MAX];
    /// Read size when loading `__consumer_offsets`, in bytes.
    offsets_load_buffer_size: i32 = 5242880, "5242880", "offsets.load.buffer.size", [1, MAX];
    /// Maximum time that an offset commit waits to become durable, in ms.
    offsets_commit_timeout_ms: i32 = 5000, "5000", "offsets.commit.timeout.ms", [1, MAX];
    /// Maximum length of the metadata of a committed offset, in UTF-16 code units.
    offset_metadata_max_bytes: i32 = 4096, "4096", "offset.metadata.max.bytes", [MIN, MAX];
    /// Retention time for the offsets of an inactive group, in minutes.
    offsets_retention_minutes: i32 = 10080, "10080", "offsets.retention.minutes", [1, MAX];
    /// Interval between checks for expired offsets, in ms.
    offsets_retention_check_interval_ms: i64 =
        600000, "600000", "offsets.retention.check.interval.ms", [1, MAX];
    /// Timeout for internal requests, such as transaction markers and verification, in ms.
    request_timeout_ms: i32 = 30000, "30000", "request.timeout.ms", [MIN, MAX];
    /// Maximum size of a request, in bytes, excluding its size field.
    socket_request_max_bytes: i32 = 104857600, "104857600", "socket.request.max.bytes", [1, MAX];
    /// Time after which an idle connection is closed, in ms.
    connections_max_idle_ms: i64 = 600000, "600000", "connections.max.idle.ms", [MIN, MAX];
    /// Maximum number of open connections. At least one connection is always allowed.
    max_connections: i32 = i32::MAX, "2147483647", "max.connections", [0, MAX];
    /// Maximum number of open connections from one IP address.
    max_connections_per_ip: i32 = i32::MAX, "2147483647", "max.connections.per.ip", [0, MAX];
    /// Per-host overrides of `max.connections.per.ip`, for example `10.0.0.1:100,db.example:20`.
    max_connections_per_ip_overrides: ConnectionLimitOverrides =
        ConnectionLimitOverrides::NONE, "", "max.connections.per.ip.overrides", [MIN, MAX];
    /// Maximum number of new connections per second, measured over `quota.window.num` windows.
    max_connection_creation_rate: i32 =
        i32::MAX, "2147483647", "max.connection.creation.rate", [0, MAX];
    /// Maximum number of requests queued for processing.
    queued_max_requests: i32 = 500, "500", "queued.max.requests", [1, MAX];
    /// Maximum total size of the requests queued for processing, in bytes, or -1 for no separate
    /// limit.
    queued_max_request_bytes: i64 = -1, "-1", "queued.max.request.bytes", [MIN, MAX];
    /// Maximum size of the records in one Fetch response, in bytes.
    fetch_max_bytes: i32 = 57671680, "57671680", "fetch.max.bytes", [1024, MAX];
    /// Maximum number of incremental fetch sessions.
    max_incremental_fetch_session_cache_slots: i32 =
        1000, "1000", "max.incremental.fetch.session.cache.slots", [0, MAX];
    /// Maximum number of partitions in one DescribeTopicPartitions response.
    max_request_partition_size_limit: i32 =
        2000, "2000", "max.request.partition.size.limit", [1, MAX];
    /// Maximum time that a follower may lag before it is removed from the ISR, in ms.
    replica_lag_time_max_ms: i64 = 30000, "30000", "replica.lag.time.max.ms", [MIN, MAX];
    /// Maximum number of bytes that a follower fetches per partition.
    replica_fetch_max_bytes: i32 = 1048576, "1048576", "replica.fetch.max.bytes", [0, MAX];
    /// Maximum number of bytes that a follower fetches per request.
    replica_fetch_response_max_bytes: i32 =
        10485760, "10485760", "replica.fetch.response.max.bytes", [0, MAX];
    /// Maximum wait time of a follower's fetch request, in ms.
    replica_fetch_wait_max_ms: i32 = 500, "500", "replica.fetch.wait.max.ms", [MIN, MAX];
    /// Minimum number of bytes that a follower's fetch request waits for.
    replica_fetch_min_bytes: i32 = 1, "1", "replica.fetch.min.bytes", [MIN, MAX];
    /// Whether a replica that lacks acknowledged records may be elected leader.
    unclean_leader_election_enable: bool =
        false, "false", "unclean.leader.election.enable", [MIN, MAX];
    /// Whether unstable API versions are enabled.
    unstable_api_versions_enable: bool = false, "false", "unstable.api.versions.enable", [MIN, MAX];
    /// Whether unstable feature levels may be finalized.
    unstable_feature_versions_enable: bool =
        false, "false", "unstable.feature.versions.enable", [MIN, MAX];
    /// Minimum session timeout for members of classic groups, in ms.
    group_min_session_timeout_ms: i32 = 6000, "6000", "group.min.session.timeout.ms", [MIN, MAX];
    /// Maximum session timeout for members of classic groups, in ms.
    group_max_session_timeout_ms: i32 =
        1800000, "1800000", "group.max.session.timeout.ms", [MIN, MAX];
    /// Time that a new group waits for more members before its first rebalance, in ms.
    group_initial_rebalance_delay_ms: i32 =
        3000, "3000", "group.initial.rebalance.delay.ms", [MIN, MAX];
    /// Maximum number of members in a classic group.
    group_max_size: i32 = i32::MAX, "2147483647", "group.max.size", [1, MAX];
    /// Session timeout for members of consumer groups (KIP-848), in ms.
    group_consumer_session_timeout_ms: i32 =
        45000, "45000", "group.consumer.session.timeout.ms", [1, MAX];
    /// Minimum `consumer.session.timeout.ms` that a group may set, in ms.
    group_consumer_min_session_timeout_ms: i32 =
        45000, "45000", "group.consumer.min.session.timeout.ms", [1, MAX];
    /// Maximum `consumer.session.timeout.ms` that a group may set, in ms.
    group_consumer_max_session_timeout_ms: i32 =
        60000, "60000", "group.consumer.max.session.timeout.ms", [1, MAX];
    /// Heartbeat interval for members of consumer groups (KIP-848), in ms.
    group_consumer_heartbeat_interval_ms: i32 =
        5000, "5000", "group.consumer.heartbeat.interval.ms", [1, MAX];
    /// Minimum `consumer.heartbeat.interval.ms` that a group may set, in ms.
    group_consumer_min_heartbeat_interval_ms: i32 =
        5000, "5000", "group.consumer.min.heartbeat.interval.ms", [1, MAX];
    /// Maximum `consumer.heartbeat.interval.ms` that a group may set, in ms.
    group_consumer_max_heartbeat_interval_ms: i32 =
        15000, "15000", "group.consumer.max.heartbeat.interval.ms", [1, MAX];
    /// Maximum number of members in a consumer group (KIP-848).
    group_consumer_max_size: i32 = i32::MAX, "2147483647", "group.consumer.max.size", [1, MAX];
    /// The directions in which a group may be converted between the classic and consumer protocols.
    group_consumer_migration_policy: MigrationPolicy =
        MigrationPolicy::Bidirectional, "bidirectional", "group.consumer.migration.policy", [MIN, MAX];
    /// The server-side assignors that members may request. The first is the default.
    group_consumer_assignors: Assignors =
        Assignors::UniformRange, "uniform,range", "group.consumer.assignors", [MIN, MAX];
    /// Minimum interval between two assignment computations for a group, in ms.
    group_consumer_assignment_interval_ms: i32 =
        1000, "1000", "group.consumer.assignment.interval.ms", [0, MAX];
    /// Minimum `consumer.assignment.interval.ms` that a group may set, in ms.
    group_consumer_min_assignment_interval_ms: i32 =
        0, "0", "group.consumer.min.assignment.interval.ms", [0, MAX];
    /// Maximum `consumer.assignment.interval.ms` that a group may set, in ms.
    group_consumer_max_assignment_interval_ms: i32 =
        15000, "15000", "group.consumer.max.assignment.interval.ms", [0, MAX];
    /// Interval at which a group's regular expressions are matched against the topic names again,
    /// in ms. Creating a topic triggers an earlier refresh.
    group_consumer_regex_refresh_interval_ms: i32 =
        600000, "600000", "group.consumer.regex.refresh.interval.ms", [10000, MAX];
    /// Session timeout for members of share groups, in ms.
    group_share_session_timeout_ms: i32 =
        45000, "45000", "group.share.session.timeout.ms", [1, MAX];
    /// Minimum `share.session.timeout.ms` that a group may set.
    group_share_min_session_timeout_ms: i32 =
        45000, "45000", "group.share.min.session.timeout.ms", [1, MAX];
    /// Maximum `share.session.timeout.ms` that a group may set.
    group_share_max_session_timeout_ms: i32 =
        60000, "60000", "group.share.max.session.timeout.ms", [1, MAX];
    /// Heartbeat interval for members of share groups, in ms.
    group_share_heartbeat_interval_ms: i32 =
        5000, "5000", "group.share.heartbeat.interval.ms", [1, MAX];
    /// Minimum `share.heartbeat.interval.ms` that a group may set.
    group_share_min_heartbeat_interval_ms: i32 =
        5000, "5000", "group.share.min.heartbeat.interval.ms", [1, MAX];
    /// Maximum `share.heartbeat.interval.ms` that a group may set.
    group_share_max_heartbeat_interval_ms: i32 =
        15000, "15000", "group.share.max.heartbeat.interval.ms", [1, MAX];
    /// Minimum interval between two assignment computations for a share group, in ms.
    group_share_assignment_interval_ms: i32 =
        1000, "1000", "group.share.assignment.interval.ms", [0, MAX];
    /// Minimum `share.assignment.interval.ms` that a group may set.
    group_share_min_assignment_interval_ms: i32 =
        0, "0", "group.share.min.assignment.interval.ms", [0, MAX];
    /// Maximum `share.assignment.interval.ms` that a group may set.
    group_share_max_assignment_interval_ms: i32 =
        15000, "15000", "group.share.max.assignment.interval.ms", [0, MAX];
    /// Time for which a member of a share group holds a record that it has acquired, in ms.
    group_share_record_lock_duration_ms: i32 =
        30000, "30000", "group.share.record.lock.duration.ms", [1000, 3600000];
    /// Minimum `share.record.lock.duration.ms` that a group may set.
    group_share_min_record_lock_duration_ms: i32 =
        15000, "15000", "group.share.min.record.lock.duration.ms", [1000, 30000];
    /// Maximum `share.record.lock.duration.ms` that a group may set.
    group_share_max_record_lock_duration_ms: i32 =
        60000, "60000", "group.share.max.record.lock.duration.ms", [30000, 3600000];
    /// Number of deliveries after which a share group archives a record.
    group_share_delivery_count_limit: i32 =
        5, "5", "group.share.delivery.count.limit", [2, 10];
    /// Minimum `share.delivery.count.limit` that a group may set.
    group_share_min_delivery_count_limit: i32 =
        2, "2", "group.share.min.delivery.count.limit", [2, 5];
    /// Maximum `share.delivery.count.limit` that a group may set.
    group_share_max_delivery_count_limit: i32 =
        10, "10", "group.share.max.delivery.count.limit", [5, 25];
    /// Maximum number of records in flight in one partition of a share group.
    group_share_partition_max_record_locks: i32 =
        2000, "2000", "group.share.partition.max.record.locks", [100, 10000];
    /// Minimum `share.partition.max.record.locks` that a group may set.
    group_share_min_partition_max_record_locks: i32 =
        100, "100", "group.share.min.partition.max.record.locks", [100, 2000];
    /// Maximum `share.partition.max.record.locks` that a group may set.
    group_share_max_partition_max_record_locks: i32 =
        4000, "4000", "group.share.max.partition.max.record.locks", [2000, 10000];
    /// Maximum number of members in a share group.
    group_share_max_size: i32 =
        200, "200", "group.share.max.size", [1, 1000];
    /// Maximum number of share sessions on a broker.
    group_share_max_share_sessions: i32 =
        2000, "2000", "group.share.max.share.sessions", [1, MAX];
    /// Number of partitions of `__share_group_state`, when it is created.
    share_coordinator_state_topic_num_partitions: i32 =
        50, "50", "share.coordinator.state.topic.num.partitions", [1, MAX];
    /// Segment size of `__share_group_state`, in bytes, when it is created.
    share_coordinator_state_topic_segment_bytes: i32 =
        104857600, "104857600", "share.coordinator.state.topic.segment.bytes", [1, MAX];
    /// Interval at which obsolete records of `__share_group_state` are deleted, in ms.
    share_coordinator_state_topic_prune_interval_ms: i32 =
        300000, "300000", "share.coordinator.state.topic.prune.interval.ms", [1, MAX];
    /// Number of updates after which the whole state of a share partition is written.
    share_coordinator_snapshot_update_records_per_snapshot: i32 =
        500, "500", "share.coordinator.snapshot.update.records.per.snapshot", [0, 500];
    /// Time for which a request to an unavailable share coordinator is retried, in ms.
    share_coordinator_write_timeout_ms: i32 =
        5000, "5000", "share.coordinator.write.timeout.ms", [1, MAX];
    /// Prefix that the name of a dead-letter topic must have.
    errors_deadletterqueue_topic_name_prefix: Text =
        Text::Borrowed("dlq."), "dlq.", "errors.deadletterqueue.topic.name.prefix", [MIN, MAX];
    /// Time without a heartbeat after which a member is removed from a streams group, in ms.
    group_streams_session_timeout_ms: i32 =
        45000, "45000", "group.streams.session.timeout.ms", [1, MAX];
    /// Minimum `streams.session.timeout.ms` that a group may set.
    group_streams_min_session_timeout_ms: i32 =
        45000, "45000", "group.streams.min.session.timeout.ms", [1, MAX];
    /// Maximum `streams.session.timeout.ms` that a group may set.
    group_streams_max_session_timeout_ms: i32 =
        60000, "60000", "group.streams.max.session.timeout.ms", [1, MAX];
    /// Heartbeat interval for members of streams groups, in ms.
    group_streams_heartbeat_interval_ms: i32 =
        5000, "5000", "group.streams.heartbeat.interval.ms", [1, MAX];
    /// Minimum `streams.heartbeat.interval.ms` that a group may set.
    group_streams_min_heartbeat_interval_ms: i32 =
        5000, "5000", "group.streams.min.heartbeat.interval.ms", [1, MAX];
    /// Maximum `streams.heartbeat.interval.ms` that a group may set.
    group_streams_max_heartbeat_interval_ms: i32 =
        15000, "15000", "group.streams.max.heartbeat.interval.ms", [1, MAX];
    /// Minimum interval between two assignment computations for a streams group, in ms.
    group_streams_assignment_interval_ms: i32 =
        1000, "1000", "group.streams.assignment.interval.ms", [0, MAX];
    /// Minimum `streams.assignment.interval.ms` that a group may set.
    group_streams_min_assignment_interval_ms: i32 =
        0, "0", "group.streams.min.assignment.interval.ms", [0, MAX];
    /// Maximum `streams.assignment.interval.ms` that a group may set.
    group_streams_max_assignment_interval_ms: i32 =
        15000, "15000", "group.streams.max.assignment.interval.ms", [0, MAX];
    /// Maximum number of members in a streams group.
    group_streams_max_size: i32 =
        2147483647, "2147483647", "group.streams.max.size", [1, MAX];
    /// Number of standbys for each stateful task of a streams group.
    group_streams_num_standby_replicas: i32 =
        0, "0", "group.streams.num.standby.replicas", [0, MAX];
    /// Maximum `streams.num.standby.replicas` that a group may set.
    group_streams_max_standby_replicas: i32 =
        2, "2", "group.streams.max.standby.replicas", [0, MAX];
    /// Time for which an empty streams group waits for more members before it assigns tasks, in ms.
    group_streams_initial_rebalance_delay_ms: i32 =
        3000, "3000", "group.streams.initial.rebalance.delay.ms", [0, MAX];
    /// Interval at which members of streams groups report the offsets of their tasks, in ms.
    group_streams_task_offset_interval_ms: i32 =
        60000, "60000", "group.streams.task.offset.interval.ms", [1, MAX];
    /// Minimum `streams.task.offset.interval.ms` that a group may set.
    group_streams_min_task_offset_interval_ms: i32 =
        15000, "15000", "group.streams.min.task.offset.interval.ms", [1, MAX];
    /// Accepted and reported. As in Apache Kafka 4.4.0, no warm-up tasks are assigned.
    group_streams_num_warmup_replicas: i32 =
        2, "2", "group.streams.num.warmup.replicas", [0, MAX];
    /// Maximum `streams.num.warmup.replicas` that a group may set.
    group_streams_max_warmup_replicas: i32 =
        20, "20", "group.streams.max.warmup.replicas", [0, MAX];
    /// Lag up to which members of streams groups regard a state store as caught up, in records.
    group_streams_acceptable_recovery_lag: i64 =
        10000, "10000", "group.streams.acceptable.recovery.lag", [0, MAX];
    /// Client tags, separated by commas, in which the copies of a streams task should differ.
    group_streams_rack_aware_assignment_tags: Text =
        Text::Borrowed(""), "", "group.streams.rack.aware.assignment.tags", [MIN, MAX];
    /// Growth of the metadata log after which a standalone broker replaces it with a snapshot, in
    /// bytes. The log must also have doubled, and at least half of it must be obsolete.
    metadata_log_max_record_bytes_between_snapshots: u64 =
        20971520, "20971520", "metadata.log.max.record.bytes.between.snapshots", [1, MAX];
    /// Segment size of the metadata log, in bytes.
    metadata_log_segment_bytes: i32 =
        1073741824, "1073741824", "metadata.log.segment.bytes", [8388608, MAX];
    /// Durability of acknowledged writes: `fsync` (synced to disk) or `os` (in the page cache, as
    /// in Apache Kafka). A clustered broker ignores it, and acknowledges a write once it is in the bucket.
    verdict_durability: Durability = Durability::Fsync, "fsync", "verdict.durability", [MIN, MAX];
    /// Whether the broker rejects stale requests, and applies the other protections that Apache Kafka
    /// lacks. If not set, a server does, and a test broker or a scenario does not.
    verdict_protections_enable: Option<bool> = None, "", "verdict.protections.enable", [MIN, MAX];
    /// Size of the journal (the write-ahead log of all partitions), in bytes. A standalone broker
    /// has two journal files of this size. A clustered broker writes a checkpoint at the latest when it
    /// has added this much data to its journal in the bucket. By default, a file neither starts at nor
    /// grows to more than 1/16 of the volume's free space at startup, or 4 MiB if that is more.
    verdict_journal_bytes: u64 = 67108864, "67108864", "verdict.journal.bytes", [1048576, MAX];
    /// Size up to which a standalone broker enlarges each journal file, in bytes. It uses 2 MiB for
    /// each partition that is being written, because a checkpoint syncs the files of all of them. If
    /// only `verdict.journal.bytes` is set, the files do not grow.
    verdict_journal_max_bytes: u64 = 268435456, "268435456", "verdict.journal.max.bytes", [0, MAX];
    /// Minimum size of a batch that bypasses the journal, in bytes. Such a batch is written only to
    /// its segment, and the journal stores a reference to it. With -1, the minimum is 8192. The
    /// property has an effect only on a standalone broker with `verdict.durability=os`.
    verdict_direct_write_bytes: i64 = -1, "-1", "verdict.direct.write.bytes", [-1, MAX];
    /// Whether small requests take priority over checkpoints and over Produce requests of 64 KiB or
    /// more. With `false`, large batches get more throughput, but small requests wait longer.
    verdict_small_first: bool = true, "true", "verdict.small.first", [MIN, MAX];
    /// Size of the in-memory cache of recent record batches, in bytes. If this property is not set, the
    /// cache grows by 256 KiB for each partition above 64 that is being written, up to
    /// `verdict.journal.bytes`.
    verdict_cache_bytes: u64 = 16777216, "16777216", "verdict.cache.bytes", [0, MAX];
    /// Threshold for zero-copy fetches, in bytes. If a Fetch response has at least this much data
    /// for a partition, the broker sends that data from the segment file with `sendfile`. With TLS
    /// or on macOS, it reads the file in chunks instead.
    verdict_sendfile_min_bytes: u64 = 65536, "65536", "verdict.sendfile.min.bytes", [1, MAX];
    /// Interval between checkpoints, which sync the segments and recycle the journal, in ms.
    verdict_checkpoint_interval_ms: u64 =
        60000, "60000", "verdict.checkpoint.interval.ms", [1, MAX];
    /// Maximum rate at which the scrubber reads segments to find corruption, in bytes per second.
    /// 0 disables the scrubber.
    verdict_scrub_bytes_per_second: u64 =
        4194304, "4194304", "verdict.scrub.bytes.per.second", [0, MAX];
    /// Time between the end of one pass of the scrubber and the start of the next, in ms.
    verdict_scrub_interval_ms: u64 = 604800000, "604800000", "verdict.scrub.interval.ms", [1, MAX];
    /// Memory for Produce requests that are arriving or being written, in bytes. The other budgets for
    /// requests and responses are proportional to it.
    verdict_inflight_bytes: u64 = 268435456, "268435456", "verdict.inflight.bytes", [1, MAX];
    /// Time that a fetch session must be unused before any other session may evict it, in ms. This
    /// is a constant in Apache Kafka.
    verdict_fetch_session_eviction_ms: u64 =
        120000, "120000", "verdict.fetch.session.eviction.ms", [1, MAX];
    /// Number of partitions that the broker opens in one step at startup, excluding internal
    /// topics. The broker handles requests between steps, so a lower value delays each request
    /// less. You rarely need to change it.
    verdict_recovery_logs_per_turn: i32 = 64, "64", "verdict.recovery.logs.per.turn", [1, 1000000];
    /// Time that a clustered broker may go without writing to the bucket before other brokers take
    /// over its partitions, in ms. Each broker publishes its value, so the values may differ.
    verdict_lease_ms: u64 = 6000, "6000", "verdict.lease.ms", [100, 3600000];
    /// Time after which other brokers take over from one that has stopped writing to the bucket and
    /// refuses their connections, as after a crash, in ms. Responses wait while a write to the journal takes
    /// more than two thirds of it. The default is 2000, or three times `verdict.bucket.linger.ms` if that is more, where
    /// journals are in a directory, in PostgreSQL or in a journal bucket and `verdict.lease.ms` is not set. Otherwise the
    /// default is `verdict.lease.ms`, which is also the upper limit.
    verdict_lease_short_ms: Option<u64> = None, "", "verdict.lease.short.ms", [100, 3600000];
    /// Format of the bucket. Brokers write only format 4, so there is no need to set it.
    verdict_bucket_format: Option<i16> = None, "", "verdict.bucket.format", [MIN, MAX];
    /// Minimum interval between two PUTs to a broker's journal in the bucket, in ms. Writes that
    /// arrive in between are batched into one object. An object of 1 MiB or more, or one that renews
    /// the lease, does not wait.
    verdict_bucket_linger_ms: u64 = 0, "0", "verdict.bucket.linger.ms", [0, 1000];
    /// Interval at which a clustered broker polls the bucket for metadata changes, in ms. Brokers
    /// also notify each other of changes, so polling matters only if a notification is missed.
    verdict_bucket_poll_ms: u64 = 1000, "1000", "verdict.bucket.poll.ms", [1, 60000];
    /// Bytes of records that a clustered broker caches in its data directory. Older records are
    /// read from the bucket.
    verdict_bucket_cache_bytes: u64 = 4294967296, "4294967296", "verdict.bucket.cache.bytes", [0, MAX];
    /// The level of the `transaction.version` feature in a new data directory or bucket. An existing
    /// cluster keeps its level, which `kafka-features.sh` can change.
    transaction_version: i16 = 2, "2", "verdict.feature.transaction.version", [0, 2];
}
