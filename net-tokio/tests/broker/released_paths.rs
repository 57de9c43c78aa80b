//! Every public path of the released commit 1a65ad1 still resolves. This file only has to compile.
#![allow(deprecated, unused_imports, reason = "the imports are the test")]

mod core_access_paths {
    use verdict_core::access::{
        Access, AccessRecord, Acl, AclFilter, Acls, Authorizer, CLUSTER_NAME, Operation,
        PatternFilter, PatternType, Permission, Principal, Resource, ResourceType, ScramCredential,
        ScramMechanism, Who, handles, is_host_pattern,
    };
}
mod core_api_paths {
    use verdict_core::api::TopicTraffic;
}
mod core_batch_paths {
    use verdict_core::batch::{
        Attributes, BatchBuilder, BatchFault, BatchHeader, Batches, CheckedBatch, Compression,
        FaultReason, FaultScope, Headers, HoldsRecords, Record, RecordHeader, Records,
        ScreenLimits, Screened, StoredBatch, TimestampType, batches, control_batch, emptied,
        headers, join, parse_marker, records, rewrite, screen,
    };
}
mod core_batch_fuzz_paths {
    use verdict_core::batch::fuzz::walk_any_records;
}
mod core_clean_paths {
    use verdict_core::clean::{CleanPlan, Cleaner, Job, JobDone, Piece, Unreadable};
}
mod core_cluster_paths {
    use verdict_core::cluster::{
        BucketOp, BucketOutcome, BucketResult, BucketSilent, BucketTicket, Change, ClusterInput,
        ClusterOutput, ConfirmId, Contact, Lag, Lead, Leader, Life, Member, NodeId, Observer,
        PeerError, PeerRequestId, PlacedTopic, Placement, SharedChange,
    };
}
mod core_cluster_fuzz_paths {
    use verdict_core::cluster::fuzz::read_any_object;
}
mod core_cluster_moving_paths {
    use verdict_core::cluster::moving::{
        Arrival, ArrivingLog, DepartingLog, Departure, DepartureError, founded_by, founding_key,
    };
}
mod core_codec_paths {
    use verdict_core::codec::RecordFault;
}
mod core_config_paths {
    use verdict_core::config::{
        Address, Assignors, AuthorizerClass, BrokerConfig, CleanupPolicy, CompressionType,
        ConfigError, ConfigWarning, DYNAMIC, Durability, Entry, FileError, GivenOthers, IGNORED,
        LOGGERS, LogLevel, LogLevels, MessageTimestampType, MigrationPolicy, OF_THE_SERVER, OTHERS,
        Other, OtherKind, PENDING, PROPERTIES, PerAddress, Principals, Property, ROOT_LOGGER,
        Ratio, decode, dynamic_without_effect, entries, fuzz_properties, has_no_effect, is_dynamic,
        is_foreign, is_ignored, is_of_the_server, likeliest, load, split,
    };
}
mod core_error_paths {
    use verdict_core::error::ErrorCode;
}
mod core_group_paths {
    use verdict_core::group::{
        AppendId, CommitPartition, ConsumerBeat, ConsumerConfig, ConsumerHeartbeat, ConsumerKey,
        ConsumerState, DescribedConsumer, DescribedConsumerGroup, DescribedGroup, DescribedMember,
        Fetched, FetchedOffset, GroupConfig, GroupCoordinator, GroupEffect, GroupError, GroupId,
        GroupReply, GroupState, Heartbeat, JoinGroup, JoinReply, JoinedMember, LeaveReply,
        LeavingMember, ListedGroup, LoadedBatch, MemberId, OffsetCommit, OwnSettings,
        PartitionResults, Partitions, Protocol, SeenGroup, SeenMember, SyncGroup, Synced,
        TxnOffsets,
    };
}
mod core_group_fuzz_paths {
    use verdict_core::group::fuzz::read_any_record;
}
mod core_group_records_paths {
    use verdict_core::group::records::{GroupKey, OffsetValue};
}
mod core_group_summary_paths {
    use verdict_core::group::summary::GroupSummary;
}
mod core_io_paths {
    use verdict_core::io::{
        ConnId, Elsewhere, FileError, FileOp, FileOutcome, FilePath, FileResult, FileRun, Input,
        Lane, Output, RequestId, Ticket,
    };
}
mod core_marks_paths {
    use verdict_core::marks::TARGET;
}
mod core_memory_paths {
    use verdict_core::memory::{Bucket, Files, Machine, Meter, Outcome, small};
}
mod core_memory_fuzz_paths {
    use verdict_core::memory::fuzz::{any_connection, machine, serve_any_connection};
}
mod core_meta_paths {
    use verdict_core::meta::{
        AlterOp, AlterOpKind, BrokerPlan, CLUSTER_ID_CONFIG, ConfigKind, ConfigSource, Described,
        Features, GROUP_CONFIGS, GROUP_VERSION, GroupConfigKey, IdSource, Meta, MetaChange,
        MetaConfig, MetaError, NewPartitions, PARTITIONS_PER_REQUEST_MAX, PRODUCER_ID_BLOCK,
        SUPPORTED, SupportedFeature, Synonym, TOPIC_CONFIGS, TOPIC_PENDING, TRANSACTION_VERSION,
        Topic, TopicConfig, TopicPlan, TopicSettings, TopicSpec, Unenforced, Unlisted,
        check_topic_name, topic_config,
    };
}
mod core_meta_fuzz_paths {
    use verdict_core::meta::fuzz::read_any_record;
}
mod core_meta_import_paths {
    use verdict_core::meta::import::{KafkaMetadata, KafkaPartition, KafkaTopic};
}
mod core_meta_records_paths {
    use verdict_core::meta::records::{MetaRecord, PartitionRecord, RegisterBroker};
}
mod core_node_paths {
    use verdict_core::node::{
        CommittedOffset, Figures, GroupFigures, HeldPartition, Node, PartitionFigures, Survey,
        TopicFigures, View,
    };
}
mod core_partition_paths {
    use verdict_core::partition::{
        AbortedTxn, AppendError, Appended, BatchMeta, BatchSummary, Beginnings, Guard, LogConfig,
        NewBatch, Origin, Partition, ProducerDescription, ProducerEntry, REMEMBERED_BATCHES_MAX,
        RecordError, RecoveredLog, TimestampType, Verification, Window,
    };
}
mod core_partition_fuzz_paths {
    use verdict_core::partition::fuzz::read_any_snapshot;
}
mod core_partition_snapshot_paths {
    use verdict_core::partition::snapshot::{SnapshotError, decode, empty};
}
mod core_quota_paths {
    use verdict_core::quota::{
        Entity, Limit, Meters, Name, Payer, QUOTA, QuotaKey, QuotaRecord, Quotas, Window,
    };
}
mod core_store_paths {
    use verdict_core::store::{
        BatchSummary, Batches, Cleanable, Durability, Load, LogSnapshot, Place, ReadId,
        ReadOutcome, RecoveredLog, StorageError, Store, StoreConfig, StoreEvent, TurnId, Wanted,
        summary_of,
    };
}
mod core_store_export_paths {
    use verdict_core::store::export::{
        ExportError, ExportedFile, ExportedLog, JOURNAL_FILES, logs,
    };
}
mod core_store_fuzz_paths {
    use verdict_core::store::fuzz::{read_any_checkpoint, read_any_folder, scan_any_journal};
}
mod core_store_import_paths {
    use verdict_core::store::import::{
        CHECKPOINT_FILES, CopiedLog, FileChange, ImportError, ImportedLog, ImportedSegment,
        KafkaLog, LogFolder, checkpoint, describe, empty, folder_name, log_name, missing,
        partition_of, topic_id_of,
    };
}
mod core_store_recovered_paths {
    use verdict_core::store::recovered::{BatchSummary, RecoveredLog, summary_of};
}
mod core_time_paths {
    use verdict_core::time::{Now, Timestamp};
}
mod core_txn_paths {
    use verdict_core::txn::{
        AppendId, InitProducerId, Initialized, ListFilters, ListedTxn, LogAppendError, MarkerToken,
        OpenTransaction, TxnConfig, TxnCoordinator, TxnDescription, TxnEffect, TxnError,
        TxnListing, TxnRecordError, TxnReply, TxnReplyTo, TxnState, VerifyId, decode_key,
    };
}
mod core_txn_fuzz_paths {
    use verdict_core::txn::fuzz::read_any_record;
}
mod core_txn_state_paths {
    use verdict_core::txn::state::{LEGAL_PREDECESSORS, TxnState};
}
mod core_txn_summary_paths {
    use verdict_core::txn::summary::TxnSummary;
}
mod core_types_paths {
    use verdict_core::types::{
        CONSUMER_OFFSETS_TOPIC, Decision, Isolation, METADATA_TOPIC, Marker, NO_PRODUCER_EPOCH,
        NO_PRODUCER_ID, NO_SEQUENCE, Offset, PartitionId, ProducerEpoch, ProducerId,
        TRANSACTION_STATE_TOPIC, TopicId, TopicName, TopicPartition, partition_for,
    };
}
mod core_wire_paths {
    use verdict_core::wire::{
        API_VERSIONS, APIS, ApiRange, ApiVersionsRequest, Decoded, DeleteGroupsResponse,
        DeletedGroup, FetchResponse, FrameParts, INIT_PRODUCER_ID_UNSTABLE_MAX, Limits,
        ProduceRequest, ProduceTopic, Request, RequestHeader, Response, SIZE_BYTES, ShapeFault,
        TxnOffsetCommitPartition, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        TxnOffsetCommitTopic, TxnOffsetCommitTopicResult, WireError, api_range, code_name, code_of,
        decode_request, encode_response, encode_response_parts, error_response, split_frame,
    };
}
mod core_wire_client_paths {
    use verdict_core::wire::client::{decode_response, encode_produce, encode_request};
}
mod core_wire_fuzz_paths {
    use verdict_core::wire::fuzz::{decode_any_request, decode_any_response, screen_any_records};
}
mod core_wire_hostile_paths {
    use verdict_core::wire::hostile::{Hostile, Known};
}
mod judge_history_paths {
    use verdict_judge::history::{
        BadLine, Batch, BatchKind, ClientId, Delivered, Entry, Event, Fetch, GroupProtocol,
        History, Outcome, Part, Txn, TxnAsk, deliver, is_tombstone, key_of, parse_batches,
    };
}
mod judge_oracles_paths {
    use verdict_judge::oracles::{Facts, Violation, judge};
}
mod net_tokio_bench_paths {
    use verdict_net_tokio::bench::{Bench, BenchError, LinkError, Target};
}
mod net_tokio_cli_paths {
    use verdict_net_tokio::cli::{
        EXIT_ADDRESS, EXIT_CONFIG, EXIT_DATA_DIR, EXIT_FAILURE, EXIT_SECOND_SIGNAL, EXIT_VIOLATION,
        main,
    };
}
mod net_tokio_client_paths {
    use verdict_net_tokio::client::{
        Client, ClientError, Entry, Kind, Place, Producer, Protocol, end,
    };
}
mod net_tokio_client_batch_paths {
    use verdict_net_tokio::client::batch::{Writer, transactional};
}
mod net_tokio_clock_paths {
    use verdict_net_tokio::clock::Clock;
}
mod net_tokio_export_paths {
    use verdict_net_tokio::export::{Export, ExportFailure, Exported};
}
mod net_tokio_files_paths {
    use verdict_net_tokio::files::{
        DataDir, DataDirError, DiskFiles, Files, Lights, LockKind, MemoryDisk, MemoryFiles,
        OpenRun, PowerLoss, UNFINISHED_IMPORT, Volume, is_verdicts, kafkas_lock,
    };
}
mod net_tokio_guard_paths {
    use verdict_net_tokio::guard::Guard;
}
mod net_tokio_import_paths {
    use verdict_net_tokio::import::{Import, ImportFailure, Report};
}
mod net_tokio_listeners_paths {
    use verdict_net_tokio::listeners::{
        Chosen, HostPort, Listener, Listeners, Protocol, address, host_and_port, reachable,
    };
}
mod net_tokio_mirror_paths {
    use verdict_net_tokio::mirror::{Mirror, MirrorFailure};
}
mod net_tokio_recorder_paths {
    use verdict_net_tokio::recorder::{Recorder, Summary};
}
mod net_tokio_rig_paths {
    use verdict_net_tokio::rig::{
        At, BadFault, Event, Fault, Happened, Known, Passed, Rig, RigBroker,
    };
}
mod net_tokio_rt_paths {
    use verdict_net_tokio::rt::{Worker, dedicated};
}
mod net_tokio_sasl_fuzz_paths {
    use verdict_net_tokio::sasl::fuzz::{jaas, rules, scram, store, token};
}
mod net_tokio_serve_paths {
    use verdict_net_tokio::serve::{Env, Phase, STOP_GRACE, ServeError, serve};
}
mod net_tokio_settings_paths {
    use verdict_net_tokio::settings::{Asked, Given, Refusal, SettingError, Settings};
}
mod net_tokio_test_broker_paths {
    use verdict_net_tokio::test_broker::TestBroker;
}
mod net_tokio_torture_paths {
    use verdict_net_tokio::torture::{Deaths, There, Torture, TortureError, run, run_recorded};
}
mod net_tokio_workload_paths {
    use verdict_net_tokio::workload::{
        RunError, Target, judge, prepare, produce, read, until_it_serves,
    };
}
mod page_paths {
    use verdict_page::{
        Fate, Finding, Kind, Lane, LaneId, LaneKind, Offsets, Step, StepId, Story, Trip, render,
    };
}
mod recordings_paths {
    use verdict_recordings::{Recording, run};
}
mod recordings_args_paths {
    use verdict_recordings::args::{Args, Fault, Place, place};
}
mod recordings_format_paths {
    use verdict_recordings::format::{Act, Ask, Line, ParseError, Recording};
}
mod recordings_names_paths {
    use verdict_recordings::names::{Looks, Names, wire};
}
mod recordings_peer_paths {
    use verdict_recordings::peer::{
        Answer, NodePeer, Peer, PeerError, Restart, Restarter, Snapshots, SocketPeer,
    };
}
mod recordings_run_paths {
    use verdict_recordings::run::{Heard, RunError, run};
}
mod recordings_settings_paths {
    use verdict_recordings::settings::missing;
}
mod recordings_verbs_paths {
    use verdict_recordings::verbs::{ANSWER, Call, build, code, is_verb, show};
}
mod sim_paths {
    use verdict_sim::{history, oracles};
}
mod sim_canary_paths {
    use verdict_sim::canary::ring;
}
mod sim_choices_paths {
    use verdict_sim::choices::{
        Choice, Choices, Fault, Label, Lane, Owned, Profile, Recording, RecordingError, Source,
    };
}
mod sim_clients_paths {
    use verdict_sim::clients::{
        Admin, Auditor, Client, Examiner, Follower, Guard, Guest, Member, MemberPlan, OffsetKeeper,
        Op, OpError, Outside, Producer, ProducerKind, Reader, SIDE_TOPIC, Script, TOPIC, Timeouts,
        TwoPhase, parse_op,
    };
}
mod sim_disk_paths {
    use verdict_sim::disk::{DiskFault, SimDisk, op_name, op_path};
}
mod sim_exhaust_paths {
    use verdict_sim::exhaust::{Bound, Covered, Ids, Schedule, exhaust, run_schedule};
}
mod sim_explore_paths {
    use verdict_sim::explore::{
        Exploration, Failure, Run, Summary, config_hash, explore, explore_until,
        has_several_brokers, history_of, plan_of, record_seed, run_recorded, run_seed, run_world,
    };
}
mod sim_marks_paths {
    use verdict_sim::marks::{count, install, names_hit, take, total};
}
mod sim_nightly_paths {
    use verdict_sim::nightly::{Night, Nightly, worst};
}
mod sim_out_paths {
    use verdict_sim::out::{found, line};
}
mod sim_page_paths {
    use verdict_sim::page::write;
}
mod sim_record_paths {
    use verdict_sim::record::{RecordedRun, RecordedTable};
}
mod sim_report_paths {
    use verdict_sim::report::{SEEDS_TO_HIT, averages, marks_due, progress, resident_mb, speed};
}
mod sim_save_paths {
    use verdict_sim::save::{commit, save_seed, save_shrunk, save_shrunk_to_marks, shrunk_name};
}
mod sim_scenario_paths {
    use verdict_sim::scenario::{Expect, Found, Scenario, ScenarioError};
}
mod sim_shrink_paths {
    use verdict_sim::shrink::{Shrunk, shrink, shrink_to_marks};
}
mod sim_tale_paths {
    use verdict_sim::tale::Teller;
}
mod sim_trace_paths {
    use verdict_sim::trace::{Detail, Trace, What, hash_bytes, mix};
}
mod sim_world_paths {
    use verdict_sim::world::{
        Brokers, Cuts, Env, Given, Outcome, Plan, SWEEP_MS, Seed, Size, World, base_properties,
        broker_config,
    };
}
mod sim_world_pins_paths {
    use verdict_sim::world::pins::{Act, At, Harm, MovedTopic, Pin, Pins};
}
