//! A broker that the torture test runs as a child process with a temporary data directory.

use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use verdict_client::workload::WorkloadTarget;
use verdict_transport::reserved_port::ReservedPort;

use super::{PARTITIONS, Torture};

/// A broker process with its address and data directory.
pub(super) struct ManagedBroker<'a> {
    torture: &'a Torture,
    address: String,
    process: ChildProcess,
    data: TempDir,
    _port: ReservedPort,
}

/// A child process that is killed on drop.
struct ChildProcess(Child);

impl<'a> ManagedBroker<'a> {
    pub(super) fn start(torture: &'a Torture) -> io::Result<Self> {
        let data = tempfile::Builder::new().prefix("verdict-torture-").tempdir()?;
        let port = ReservedPort::new()?;
        let address = format!("127.0.0.1:{}", port.number());
        let process = ChildProcess::start(torture, &address, data.path())?;
        Ok(Self { torture, address, process, data, _port: port })
    }

    pub(super) fn target(&self) -> WorkloadTarget {
        let address = self.address.clone();
        WorkloadTarget { address, topic: "torture".to_owned(), partitions: PARTITIONS }
    }

    pub(super) fn kill_and_restart(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.process = ChildProcess::start(self.torture, &self.address, self.data.path())?;
        Ok(())
    }

    pub(super) fn kill(mut self) -> io::Result<()> {
        self.process.kill()
    }
}

impl ChildProcess {
    fn start(torture: &Torture, address: &str, data: &Path) -> io::Result<Self> {
        let mut command = Command::new(&torture.program);
        command.args(["serve", "--log", "warn", "--listen", address, "--data"]).arg(data);
        // The broker may not live as long as the default delay.
        command.args(["-o", "group.initial.rebalance.delay.ms=0"]);
        for setting in &torture.settings {
            command.args(["-o", setting]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().map(Self)
    }

    /// Kills the process with SIGKILL. Returns an error if it has already exited, because then it
    /// crashed or failed to start.
    fn kill(&mut self) -> io::Result<()> {
        if let Some(status) = self.0.try_wait()? {
            return Err(io::Error::other(format!("the broker exited unexpectedly ({status})")));
        }
        self.0.kill()?;
        self.0.wait().map(drop)
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // These calls fail if the process has already been killed and reaped, which is the usual
        // case.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
