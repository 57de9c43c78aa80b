//! A broker that runs as a restartable child process, together with its proxies.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout};
use verdict_transport::reserved_port::ReservedPort;

use super::proxy::TcpProxy;
use super::{LocalClusterConfig, endpoint};
use crate::serve_process::ServeProcess;

/// The timeout for starting or stopping the broker.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The interval at which a starting or stopping broker is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A broker process, which is killed on drop.
pub struct BrokerProcess {
    pub(crate) id: u16,
    /// The proxy through which the other brokers reach this one.
    pub(crate) peer_proxy: TcpProxy,
    /// The proxy through which the broker reaches the bucket, if the bucket's endpoint can be
    /// proxied.
    pub(crate) bucket_proxy: Option<TcpProxy>,
    clients: SocketAddr,
    http: SocketAddr,
    /// Keeps the ports available while the broker is down.
    _ports: [ReservedPort; 3],
    command: Command,
    log: PathBuf,
    process: Option<ServeProcess>,
}

impl BrokerProcess {
    /// Creates a broker without starting it. Its data directory and log file are placed in the
    /// given directory.
    pub(super) async fn new(config: &LocalClusterConfig, id: u16, dir: &Path) -> io::Result<Self> {
        let from_others = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let to_bucket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let peer_proxy = from_others.local_addr()?;
        let bucket_proxy = to_bucket.local_addr()?;
        let ports = [ReservedPort::new()?, ReservedPort::new()?, ReservedPort::new()?];
        let [clients, inter_broker, http] =
            ports.each_ref().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port.number())));
        let data = dir.join(format!("member-{id}-at-{}", clients.port()));
        let log = data.with_extension("log");
        let mut command = Command::new(&config.program);
        command.args(["serve", "--node-id", &id.to_string(), "--data"]).arg(data);
        command.args(config.bucket.iter().flat_map(|bucket| ["--bucket", bucket]));
        let overrides = [
            format!("listeners=CLIENTS://{clients},MEMBERS://{inter_broker}"),
            format!("advertised.listeners=CLIENTS://{clients},MEMBERS://{peer_proxy}"),
            "listener.security.protocol.map=CLIENTS:PLAINTEXT,MEMBERS:PLAINTEXT".to_owned(),
            "inter.broker.listener.name=MEMBERS".to_owned(),
            format!("verdict.http.listen={http}"),
        ];
        command.args(config.settings.iter().chain(&overrides).flat_map(|setting| ["-o", setting]));
        let file = File::options().create(true).append(true).open(&log)?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
        let to_bucket = config.bucket.as_deref().and_then(endpoint::for_bucket).map(|server| {
            command.envs(endpoint::ENV_VARS.map(|name| (name, format!("http://{bucket_proxy}"))));
            TcpProxy::start(to_bucket, server)
        });
        let from_others = TcpProxy::start(from_others, inter_broker.to_string());
        Ok(Self {
            id,
            peer_proxy: from_others,
            bucket_proxy: to_bucket,
            clients,
            http,
            _ports: ports,
            command,
            log,
            process: None,
        })
    }

    /// Returns the address of the client listener.
    pub fn address(&self) -> String {
        self.clients.to_string()
    }

    /// Starts the process unless it has already been started.
    pub(crate) fn start(&mut self) -> io::Result<()> {
        if self.process.is_none() {
            self.process = Some(ServeProcess::spawn(&mut self.command)?);
        }
        Ok(())
    }

    /// Returns the process id. Returns an error if the process is not running, for example because
    /// it crashed or failed to start.
    pub(crate) fn running_pid(&mut self) -> io::Result<Pid> {
        let Some(process) = &mut self.process else { return Err(self.error("is not running")) };
        match process.try_wait()? {
            None => Ok(Pid::from_child(process)),
            Some(status) => Err(self.error(&format!("exited unexpectedly ({status})"))),
        }
    }

    pub(crate) fn signal(&mut self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(self.running_pid()?, signal)?)
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) -> io::Result<()> {
        self.signal(Signal::KILL)?;
        self.process.take().map_or(Ok(()), |mut process| process.wait().map(drop))
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub async fn stop(&mut self) -> io::Result<()> {
        self.signal(Signal::TERM)?;
        let started = Instant::now();
        while let Some(process) = &mut self.process {
            match process.try_wait()? {
                Some(status) if status.success() => self.process = None,
                Some(status) => {
                    return Err(self.error(&format!("failed to shut down cleanly ({status})")));
                }
                None if started.elapsed() > TIMEOUT => {
                    return Err(self.error("did not stop in time"));
                }
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Ok(())
    }

    pub(crate) async fn wait_until_ready(&mut self) -> io::Result<()> {
        let started = Instant::now();
        while self.http_get("/ready").await.is_err() {
            self.running_pid()?;
            if started.elapsed() > TIMEOUT {
                return Err(self.error("did not become ready in time"));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Sends a GET request to the broker's HTTP endpoint, and returns the body if the status is
    /// 200.
    pub async fn http_get(&self, path: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.http).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", self.http);
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        timeout(TIMEOUT, stream.read_to_string(&mut response)).await??;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
            _ => Err(io::Error::other(format!(
                "GET {path} on broker {} did not return status 200",
                self.id
            ))),
        }
    }

    fn error(&self, problem: &str) -> io::Error {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let last = log.lines().next_back().unwrap_or("(empty log)");
        io::Error::other(format!("broker {} {problem}; its last log line was: {last}", self.id))
    }
}
