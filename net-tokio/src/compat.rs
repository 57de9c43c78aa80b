//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

/// Released names in `verdict_net_tokio`.
pub(crate) mod root {

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod bench {
        pub use verdict_bench::{
            Bench, BenchError, BenchTarget as Target, ConnectionError as LinkError,
        };
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod client {
        #[cfg(not(madsim))]
        pub use verdict_client::ClientSecurity as Entry;
        pub use verdict_client::{
            Client, ClientError, FetchPosition as Place, Producer, ProducerOptions as Kind,
            TxnProtocol as Protocol, next_offset as end,
        };

        #[deprecated]
        #[doc(hidden)]
        pub mod batch {
            pub use verdict_client::batch::{BatchProducer as Writer, transactional};
        }
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod clock {
        pub use verdict_transport::clock::Clock;
    }

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod export {
        pub use verdict_migrate::export::{
            ExportFailure, ExportSummary as Exported, Exporter as Export,
        };
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod files {
        pub use verdict_server::storage::{
            DataDir, DataDirError, DiskFiles, FileSystem as Files, IoHints as Lights, LockKind,
            MemoryDisk, MemoryFiles, OpenRegion as OpenRun, PowerLoss, UNFINISHED_IMPORT,
            VolumeUsage as Volume, is_verdict_dir as is_verdicts, try_kafka_lock as kafkas_lock,
        };
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod guard {
        pub use verdict_server::config::listener_security::ListenerSecurity as Guard;
    }

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod import {
        pub use verdict_migrate::import::{
            ImportFailure, Importer as Import, MigrationReport as Report,
        };
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod listeners {
        pub use verdict_transport::listeners::{
            HostPort, Listener, ListenerProperties as Listeners, SecurityProtocol as Protocol,
            SelectedListener as Chosen, address, host_and_port, reachable,
        };
    }

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod mirror {
        pub use verdict_migrate::mirror::{ClusterMirror as Mirror, MirrorFailure};
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod recorder {
        pub use verdict_client::history_recorder::{
            HistoryRecorder as Recorder, HistorySummary as Summary,
        };
    }

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod rig {
        pub use verdict_testkit::fault_injection::{
            At, BadFault, Event, Fault, FaultInjector as Rig, FaultStatus as Known,
            FaultyBroker as RigBroker, RequestInfo as Passed, TimedEvent as Happened,
        };
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod rt {
        pub use verdict_transport::runtime::{WorkerHandle as Worker, dedicated};
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod sasl {

        #[deprecated]
        #[doc(hidden)]
        pub mod fuzz {
            pub use verdict_transport::sasl::fuzz::{jaas, rules, scram, store, token};
        }
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod serve {
        pub use verdict_server::lifecycle::LifecycleState as Phase;
        pub use verdict_server::server::{Env, STOP_GRACE, ServeError, serve};
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod settings {
        pub use verdict_server::config::{
            RawProperties as Given, ServerConfig as Settings, ServerConfigError as SettingError,
            ServerProperties as Asked,
        };
        pub use verdict_transport::config_error::InvalidConfig as Refusal;
    }

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod test_broker {
        pub use verdict_testkit::test_broker::TestBroker;
    }

    #[cfg(not(madsim))]
    #[deprecated]
    #[doc(hidden)]
    pub mod torture {
        pub use verdict_torture::{
            ExternalBroker as There, KillCommands as Deaths, Torture, TortureError, run,
            run_recorded,
        };
    }

    #[deprecated]
    #[doc(hidden)]
    pub mod workload {
        pub use verdict_client::workload::{
            RunError, WorkloadTarget as Target, judge, prepare, produce, read,
            wait_for_broker as until_it_serves,
        };
    }
}
