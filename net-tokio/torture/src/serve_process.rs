//! A `verdict serve` child process, for the torture tests and the integration tests.

use std::io::{self, Read};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process};

/// A broker process, which is killed on drop.
#[derive(Debug)]
pub struct ServeProcess(Child);

impl ServeProcess {
    /// Starts the command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Reads one line of its piped output, and nothing beyond that. The line is empty if the broker exits.
    pub fn read_line(&mut self) -> io::Result<String> {
        let stdout = self.0.stdout.as_mut().expect("the output is piped");
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') && stdout.take(1).read_to_end(&mut line)? > 0 {}
        String::from_utf8(line).map_err(io::Error::other)
    }

    /// Waits until the broker is ready, and returns the address that it prints.
    pub fn read_address(&mut self) -> io::Result<String> {
        let line = self.read_line()?;
        let address = line
            .strip_prefix("verdict listens on ")
            .and_then(|rest| rest.split_whitespace().next());
        address.map(str::to_owned).ok_or_else(|| {
            io::Error::other(format!("the broker did not start, and printed {line:?}"))
        })
    }

    /// Fails if the process has exited, because then it has crashed or failed to start.
    pub fn signal(&mut self, signal: Signal) -> io::Result<()> {
        if let Some(status) = self.0.try_wait()? {
            return Err(io::Error::other(format!("the broker exited unexpectedly ({status})")));
        }
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Sends SIGKILL to a process that must still be running, and waits for its end.
    pub fn crash(&mut self) -> io::Result<()> {
        self.signal(Signal::KILL)?;
        self.0.wait().map(drop)
    }
}

impl Deref for ServeProcess {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for ServeProcess {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for ServeProcess {
    fn drop(&mut self) {
        // This fails if the process has already ended.
        let _ = self.crash();
    }
}
