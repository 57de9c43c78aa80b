//! An existing Kafka-compatible broker, and the shell commands that kill and start it.

use std::io;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tokio::net::TcpStream;
use verdict_client::workload::WorkloadTarget;
use verdict_transport::entropy::entropy;

use super::PARTITIONS;

/// The timeout of a shell command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);
/// The longest wait for a killed broker to close its port.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a running command or a killed broker is polled for its exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A broker that the torture test does not start itself.
#[derive(Clone, Debug)]
pub struct ExternalBroker {
    /// The `HOST:PORT` of the broker, or a comma-separated list. Clients discover leaders only if
    /// there are several addresses.
    pub address: String,
    /// The commands that kill and start the broker, or `None` to leave it running.
    pub deaths: Option<KillCommands>,
}

/// Shell commands that kill and start a server. Each must exit when it has done so.
#[derive(Clone, Debug)]
pub struct KillCommands {
    /// Kills the broker.
    pub kill: String,
    /// Starts the broker again with the same data and address.
    pub start: String,
}

impl ExternalBroker {
    /// Returns a target with a random topic name, so that records of other clients or earlier runs
    /// are not checked.
    pub(super) fn target(&self) -> io::Result<WorkloadTarget> {
        let topic = format!("torture-{:08x}", entropy()? as u32);
        Ok(WorkloadTarget { address: self.address.clone(), topic, partitions: PARTITIONS })
    }

    pub(super) async fn kill_and_restart(&self) -> io::Result<()> {
        let Some(commands) = &self.deaths else { return Ok(()) };
        run_shell(&commands.kill).await?;
        // `kill` returns before the process has released its port and its data directory. A proxy
        // may accept connections all the time, so a timeout is no error.
        _ = tokio::time::timeout(CLOSE_TIMEOUT, self.wait_for_a_closed_port()).await;
        run_shell(&commands.start).await
    }

    async fn wait_for_a_closed_port(&self) {
        loop {
            for address in self.address.split(',') {
                if TcpStream::connect(address.trim()).await.is_err() {
                    return;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Runs a shell command and waits for it to exit. Its stdout is redirected to stderr, because
/// stdout is reserved for the test result.
pub(super) async fn run_shell(text: &str) -> io::Result<()> {
    let mut child =
        Command::new("sh").args(["-c", text]).stdin(Stdio::null()).stdout(io::stderr()).spawn()?;
    match tokio::time::timeout(COMMAND_TIMEOUT, wait_for_exit(&mut child)).await {
        Ok(status) => {
            let status = status?;
            if status.success() {
                return Ok(());
            }
            Err(io::Error::other(format!("`{text}` failed: {status}")))
        }
        Err(_) => {
            child.kill()?;
            child.wait()?;
            Err(io::Error::other(format!(
                "`{text}` timed out; append `&` if the command runs a broker in the \
                     foreground"
            )))
        }
    }
}

async fn wait_for_exit(child: &mut Child) -> io::Result<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_command_is_named_in_the_error() {
        assert!(run_shell("true").await.is_ok());
        let error = run_shell("exit 3").await.expect_err("the command fails").to_string();
        assert!(error.contains("`exit 3` failed"), "{error}");
    }

    #[tokio::test]
    async fn broker_is_started_after_the_killed_one_has_closed_its_port() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let commands = KillCommands { kill: "true".into(), start: "true".into() };
        let broker = ExternalBroker { address, deaths: Some(commands) };
        let mut restart = std::pin::pin!(broker.kill_and_restart());
        for _ in 0..2 {
            tokio::select! {
                biased;
                _ = listener.accept() => {}
                _ = &mut restart => panic!("the broker was started while its port was open"),
            }
        }
        drop(listener);
        restart.await.expect("both commands succeed");
    }
}
