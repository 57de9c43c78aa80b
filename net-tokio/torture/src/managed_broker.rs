//! A broker of torture's own: a child process on a data directory that goes with it.

use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use verdict_client::workload::Target;

use super::{PARTITIONS, Torture};

/// A broker process, its address and its data.
pub(super) struct Own<'a> {
    torture: &'a Torture,
    address: String,
    process: Process,
    data: TempDir,
}

/// A process; killed when dropped.
struct Process(Child);

impl<'a> Own<'a> {
    pub(super) fn start(torture: &'a Torture) -> io::Result<Self> {
        let data = tempfile::Builder::new().prefix("verdict-torture-").tempdir()?;
        let address = free_address()?;
        let process = Process::start(torture, &address, data.path())?;
        Ok(Self { torture, address, process, data })
    }

    pub(super) fn target(&self) -> Target {
        let address = self.address.clone();
        Target { address, topic: "torture".to_owned(), partitions: PARTITIONS }
    }

    pub(super) fn die_and_return(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.process = Process::start(self.torture, &self.address, self.data.path())?;
        Ok(())
    }

    pub(super) fn kill(mut self) -> io::Result<()> {
        self.process.kill()
    }
}

impl Process {
    fn start(torture: &Torture, address: &str, data: &Path) -> io::Result<Self> {
        let mut command = Command::new(&torture.program);
        command.args(["serve", "--log", "warn", "--listen", address, "--data"]).arg(data);
        for setting in &torture.settings {
            command.args(["-o", setting]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().map(Self)
    }

    /// Kills with SIGKILL. A broker that had ended by itself before is an error: it crashed, or
    /// never ran.
    fn kill(&mut self) -> io::Result<()> {
        if let Some(status) = self.0.try_wait()? {
            return Err(io::Error::other(format!("the broker ended by itself: {status}")));
        }
        self.0.kill()?;
        self.0.wait().map(drop)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Killed and reaped already, mostly; then these are errors that say so.
        self.0.kill().unwrap_or(());
        self.0.wait().map(drop).unwrap_or(());
    }
}

/// A port that was free a moment ago. It stays the same over all restarts, as a broker's does.
fn free_address() -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    Ok(listener.local_addr()?.to_string())
}
