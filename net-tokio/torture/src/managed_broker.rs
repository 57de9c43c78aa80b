//! A broker that the torture test runs as a child process with a temporary data directory.

use std::io;
use std::path::Path;
use std::process::Command;
use std::process::Stdio;

use tempfile::TempDir;
use verdict_client::workload::WorkloadTarget;
use verdict_transport::reserved_port::ReservedPort;

use super::{PARTITIONS, Torture};
use crate::serve_process::ServeProcess;

/// A broker process with its address and data directory.
pub(super) struct ManagedBroker<'a> {
    torture: &'a Torture,
    address: String,
    process: ServeProcess,
    data: TempDir,
    _port: ReservedPort,
}

impl<'a> ManagedBroker<'a> {
    pub(super) fn start(torture: &'a Torture) -> io::Result<Self> {
        let data = tempfile::Builder::new().prefix("verdict-torture-").tempdir()?;
        let port = ReservedPort::new()?;
        let address = format!("127.0.0.1:{}", port.number());
        let process = spawn(torture, &address, data.path())?;
        Ok(Self { torture, address, process, data, _port: port })
    }

    pub(super) fn target(&self) -> WorkloadTarget {
        let address = self.address.clone();
        WorkloadTarget { address, topic: "torture".to_owned(), partitions: PARTITIONS }
    }

    pub(super) fn kill_and_restart(&mut self) -> io::Result<()> {
        self.process.crash()?;
        self.process = spawn(self.torture, &self.address, self.data.path())?;
        Ok(())
    }

    pub(super) fn kill(mut self) -> io::Result<()> {
        self.process.crash()
    }
}

fn spawn(torture: &Torture, address: &str, data: &Path) -> io::Result<ServeProcess> {
    let mut command = Command::new(&torture.program);
    command.args(["serve", "--log", "warn", "--listen", address, "--data"]).arg(data);
    // The broker may not live as long as the default delay.
    command.args(["-o", "group.initial.rebalance.delay.ms=0"]);
    for setting in &torture.settings {
        command.args(["-o", setting]);
    }
    ServeProcess::spawn(command.stdin(Stdio::null()).stdout(Stdio::null()))
}
