//! A broker that is there already, of whatever make, and the commands that kill it and start it.

use std::io;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use verdict_client::workload::Target;
use verdict_transport::entropy::entropy;

use super::PARTITIONS;

/// How long a command may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);
/// How often is looked whether it has ended.
const COMMAND_PAUSE: Duration = Duration::from_millis(20);

/// A broker that is there already.
#[derive(Clone, Debug)]
pub struct There {
    /// Its `HOST:PORT`. Only if there are several, with commas between them, clients ask who leads.
    pub address: String,
    /// How it dies; `None` for one that lives.
    pub deaths: Option<Deaths>,
}

/// Commands for the shell, each of which ends when it is done.
#[derive(Clone, Debug)]
pub struct Deaths {
    /// Kills the broker.
    pub kill: String,
    /// Starts it again on the same data and address.
    pub start: String,
}

impl There {
    /// A topic of its own: what others wrote, or an earlier run, is not to be judged.
    pub(super) fn target(&self) -> io::Result<Target> {
        let topic = format!("torture-{:08x}", entropy()? as u32);
        Ok(Target { address: self.address.clone(), topic, partitions: PARTITIONS })
    }

    pub(super) async fn die_and_return(&self) -> io::Result<()> {
        let Some(deaths) = &self.deaths else { return Ok(()) };
        command(&deaths.kill).await?;
        command(&deaths.start).await
    }
}

/// Runs a command to its end. What it prints goes to stderr: stdout has the result.
pub(super) async fn command(text: &str) -> io::Result<()> {
    let mut child =
        Command::new("sh").args(["-c", text]).stdin(Stdio::null()).stdout(io::stderr()).spawn()?;
    match tokio::time::timeout(COMMAND_TIMEOUT, ended(&mut child)).await {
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
                "`{text}` does not end; a broker that stays in the foreground needs an `&`"
            )))
        }
    }
}

async fn ended(child: &mut Child) -> io::Result<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        tokio::time::sleep(COMMAND_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_fails_is_named() {
        assert!(command("true").await.is_ok());
        let error = command("exit 3").await.expect_err("it says so").to_string();
        assert!(error.contains("`exit 3` failed"), "{error}");
    }
}
