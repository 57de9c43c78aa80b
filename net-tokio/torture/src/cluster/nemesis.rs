//! Injects faults into a local cluster and heals them.

use std::time::Duration;
use std::{fmt, io};

use clap::ValueEnum;
use rustix::process::Signal;
use tokio::time::sleep;
use verdict_faults::Fault;

use super::ClusterRun;
use crate::external_broker::run_shell;
use crate::local_cluster::{BrokerProcess, ProxyMode};

/// A kind of fault that is injected into a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Nemesis {
    /// Kill a broker (SIGKILL) and restart it immediately
    #[value(name = Fault::KillBroker.name())]
    Crash,
    /// Kill a broker and restart it after the others have taken over
    LongCrash,
    /// Pause a broker (SIGSTOP) and resume it after the others have taken over
    #[value(name = Fault::PauseBroker.name())]
    Pause,
    /// Pause a broker and resume it around the time its lease expires
    LeasePause,
    /// Stop a broker cleanly (SIGTERM) and restart it immediately
    #[value(name = Fault::Shutdown.name())]
    Restart,
    /// Start a second process with a broker's node id, which replaces the broker while it is paused
    #[value(name = Fault::ReplaceBroker.name())]
    DuplicateId,
    /// Kill a broker, then kill another one around the time of the takeover
    TakeoverCrash,
    /// Kill all brokers and restart them immediately
    CrashAll,
    /// Cut inter-broker connections to one broker or to all, for up to 1.5 leases
    #[value(name = Fault::CutBrokers.name())]
    CutPeers,
    /// Cut a broker off from the bucket until the others have taken over
    CutBucket,
    /// Kill the object store and restart it after up to 1.5 leases
    Bucket,
}

impl fmt::Display for Nemesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.pad(value.get_name()))
    }
}

impl ClusterRun<'_> {
    /// Returns the missing prerequisite of a fault, if any.
    pub(super) fn missing_prerequisite(&self, fault: Nemesis) -> Option<&'static str> {
        match fault {
            Nemesis::CutBucket if !self.cluster.has_bucket_proxies() => {
                Some("an s3:// bucket with AWS_ENDPOINT set to http://HOST:PORT")
            }
            Nemesis::Bucket if self.options.bucket_commands.is_none() => Some("--kill and --start"),
            _ => None,
        }
    }

    /// Injects a fault into the broker at index `at`, and returns when the fault is due to be
    /// healed.
    pub(super) async fn inject(&mut self, fault: Nemesis, at: usize) -> io::Result<()> {
        let brokers = &mut self.cluster.brokers;
        match fault {
            Nemesis::Crash => brokers[at].kill()?,
            Nemesis::LongCrash => {
                brokers[at].kill()?;
                self.until_taken_over().await?;
            }
            Nemesis::Pause => {
                brokers[at].signal(Signal::STOP)?;
                self.until_taken_over().await?;
            }
            Nemesis::LeasePause => {
                brokers[at].signal(Signal::STOP)?;
                sleep(random_lease_multiple(self.lease, 0.9, 1.4)).await;
            }
            Nemesis::Restart => brokers[at].stop().await?,
            Nemesis::DuplicateId => self.run_duplicate_id(at).await?,
            Nemesis::TakeoverCrash => {
                brokers[at].kill()?;
                sleep(random_lease_multiple(self.lease, 1.0, 1.4)).await;
                let successor = (at + fastrand::usize(1..brokers.len())) % brokers.len();
                brokers[successor].kill()?;
            }
            Nemesis::CrashAll => brokers.iter_mut().try_for_each(BrokerProcess::kill)?,
            Nemesis::CutPeers => {
                let unreachable_brokers =
                    if fastrand::bool() { &brokers[at..=at] } else { &brokers[..] };
                unreachable_brokers
                    .iter()
                    .for_each(|broker| broker.peer_proxy.set_mode(random_network_failure()));
                sleep(random_lease_multiple(self.lease, 0.1, 1.5)).await;
            }
            Nemesis::CutBucket => {
                brokers[at]
                    .bucket_proxy
                    .iter()
                    .for_each(|proxy| proxy.set_mode(random_network_failure()));
                self.until_taken_over().await?;
            }
            Nemesis::Bucket => {
                let Some(commands) = &self.options.bucket_commands else { return Ok(()) };
                run_shell(&commands.kill).await?;
                sleep(random_lease_multiple(self.lease, 0.0, 1.5)).await;
                run_shell(&commands.start).await?;
            }
        }
        Ok(())
    }

    /// Restores all connections, and restarts or resumes all brokers.
    pub(super) fn heal(&mut self) -> io::Result<()> {
        self.cluster.set_bucket_mode(ProxyMode::Open);
        for broker in &mut self.cluster.brokers {
            broker.peer_proxy.set_mode(ProxyMode::Open);
            broker.start()?;
            broker.signal(Signal::CONT)?;
        }
        Ok(())
    }

    /// Waits until the lease has expired and every client has made progress without the affected
    /// broker.
    async fn until_taken_over(&mut self) -> io::Result<()> {
        sleep(self.lease).await;
        self.stalls.wait_for_progress().await
    }

    async fn run_duplicate_id(&mut self, at: usize) -> io::Result<()> {
        let mut duplicate = self.cluster.new_broker(self.cluster.brokers[at].id).await?;
        duplicate.start()?;
        sleep(random_lease_multiple(self.lease, 0.0, 1.0)).await;
        self.cluster.brokers[at].signal(Signal::STOP)?;
        duplicate.wait_until_ready().await?;
        // Both processes now act as the broker with this node id.
        self.cluster.brokers[at].signal(Signal::CONT)?;
        sleep(random_lease_multiple(self.lease, 0.0, 1.0)).await;
        self.stalls.wait_for_progress().await?;
        duplicate.stop().await
    }
}

/// Returns a random duration between two multiples of the lease.
fn random_lease_multiple(lease: Duration, min: f64, max: f64) -> Duration {
    lease.mul_f64(min + (max - min) * fastrand::f64())
}

/// Returns a random kind of network failure.
fn random_network_failure() -> ProxyMode {
    let mode =
        fastrand::choice([ProxyMode::Blocked, ProxyMode::ResponsesBlocked, ProxyMode::Broken])
            .unwrap_or(ProxyMode::Blocked);
    tracing::debug!(?mode, "injecting a network failure");
    mode
}
