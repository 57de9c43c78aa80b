//! The standard Prometheus process metrics, and Kafka's disk I/O metrics.

use rustix::process::{Resource, getrlimit};

use crate::http::exposition::MetricsWriter;
use crate::metrics::process;
use crate::platform::platform;

pub(super) fn write(out: &mut MetricsWriter) {
    if let Some(usage) = process::usage(std::process::id()) {
        let cpu = usage.cpu.as_secs_f64();
        let memory = usage.resident_kib * 1_024;
        out.single(
            "process_cpu_seconds_total",
            "counter",
            "Total user and system CPU time, in seconds.",
            cpu,
        );
        out.single(
            "process_resident_memory_bytes",
            "gauge",
            "Resident memory size, in bytes.",
            memory,
        );
    }
    if let Some(files) = platform().open_files() {
        out.single("process_open_fds", "gauge", "Number of open file descriptors.", files);
    }
    if let Some(max_files) = getrlimit(Resource::Nofile).current {
        out.single(
            "process_max_fds",
            "gauge",
            "Maximum number of open file descriptors.",
            max_files,
        );
    }
    if let Some(start) = platform().start_seconds() {
        let name = "process_start_time_seconds";
        out.single(
            name,
            "gauge",
            "Start time of the process, in seconds since the Unix epoch.",
            start,
        );
    }
    if let Some((read, written)) = platform().disk_bytes() {
        for (name, bytes) in [("read", read), ("write", written)] {
            let name = format!("kafka_server_kafkaserver_linux_disk_{name}_bytes");
            out.single(
                &name,
                "gauge",
                "Bytes that the process has read from or written to disk.",
                bytes,
            );
        }
    }
}
