//! Injects faults into a local cluster and heals them.

use std::time::Duration;
use std::{fmt, io};

use clap::ValueEnum;
use rustix::process::Signal;
use tokio::time::sleep;

use super::Trial;
use crate::external_broker::command;
use crate::local_cluster::{Member, Way};

/// A kind of fault that is injected into a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Death {
    /// Kill a broker (SIGKILL) and restart it immediately
    Crash,
    /// Kill a broker and restart it after the others have taken over
    #[value(alias = "loss")]
    LongCrash,
    /// Pause a broker (SIGSTOP) and resume it after the others have taken over
    Pause,
    /// Pause a broker and resume it around the time its lease expires
    #[value(alias = "nap")]
    LeasePause,
    /// Stop a broker cleanly (SIGTERM) and restart it immediately
    Restart,
    /// Start a second process with a broker's node id, which replaces the broker while it is paused
    #[value(alias = "twin")]
    DuplicateId,
    /// Kill a broker, then kill another one around the time of the takeover
    #[value(alias = "heir")]
    TakeoverCrash,
    /// Kill all brokers and restart them immediately
    #[value(alias = "blackout")]
    CrashAll,
    /// Cut inter-broker connections to one broker or to all, for up to 1.5 leases
    #[value(alias = "cut-others")]
    CutPeers,
    /// Cut a broker off from the bucket until the others have taken over
    CutBucket,
    /// Kill the object store and restart it after up to 1.5 leases
    Bucket,
}

impl fmt::Display for Death {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.pad(value.get_name()))
    }
}

impl Trial<'_> {
    /// Returns the missing prerequisite of a fault, if any.
    pub(super) fn lacks(&self, death: Death) -> Option<&'static str> {
        match death {
            Death::CutBucket if !self.crowd.relays_bucket() => {
                Some("an s3:// bucket with AWS_ENDPOINT set to http://HOST:PORT")
            }
            Death::Bucket if self.members.bucket_deaths.is_none() => Some("--kill and --start"),
            _ => None,
        }
    }

    /// Injects a fault into the broker at index `at`, and returns when the fault is due to be
    /// healed.
    pub(super) async fn strike(&mut self, death: Death, at: usize) -> io::Result<()> {
        let members = &mut self.crowd.members;
        match death {
            Death::Crash => members[at].kill()?,
            Death::LongCrash => {
                members[at].kill()?;
                self.until_taken_over().await?;
            }
            Death::Pause => {
                members[at].signal(Signal::STOP)?;
                self.until_taken_over().await?;
            }
            Death::LeasePause => {
                members[at].signal(Signal::STOP)?;
                sleep(share(self.lease, 0.9, 1.4)).await;
            }
            Death::Restart => members[at].stop().await?,
            Death::DuplicateId => self.twin(at).await?,
            Death::TakeoverCrash => {
                members[at].kill()?;
                sleep(share(self.lease, 1.0, 1.4)).await;
                let heir = (at + fastrand::usize(1..members.len())) % members.len();
                members[heir].kill()?;
            }
            Death::CrashAll => members.iter_mut().try_for_each(Member::kill)?,
            Death::CutPeers => {
                let unreached = if fastrand::bool() { &members[at..=at] } else { &members[..] };
                unreached.iter().for_each(|member| member.from_others.set(cut()));
                sleep(share(self.lease, 0.1, 1.5)).await;
            }
            Death::CutBucket => {
                members[at].to_bucket.iter().for_each(|relay| relay.set(cut()));
                self.until_taken_over().await?;
            }
            Death::Bucket => {
                let Some(commands) = &self.members.bucket_deaths else { return Ok(()) };
                command(&commands.kill).await?;
                sleep(share(self.lease, 0.0, 1.5)).await;
                command(&commands.start).await?;
            }
        }
        Ok(())
    }

    /// Restores all connections, and restarts or resumes all brokers.
    pub(super) fn heal(&mut self) -> io::Result<()> {
        self.crowd.to_bucket(Way::Open);
        for member in &mut self.crowd.members {
            member.from_others.set(Way::Open);
            member.start()?;
            member.signal(Signal::CONT)?;
        }
        Ok(())
    }

    /// Waits until the lease has expired and every client has made progress without the affected
    /// broker.
    async fn until_taken_over(&mut self) -> io::Result<()> {
        sleep(self.lease).await;
        self.waits.until_all_get_on().await
    }

    async fn twin(&mut self, at: usize) -> io::Result<()> {
        let mut twin = self.crowd.another(self.crowd.members[at].id).await?;
        twin.start()?;
        sleep(share(self.lease, 0.0, 1.0)).await;
        self.crowd.members[at].signal(Signal::STOP)?;
        twin.until_it_serves().await?;
        // Both processes now act as the broker with this node id.
        self.crowd.members[at].signal(Signal::CONT)?;
        sleep(share(self.lease, 0.0, 1.0)).await;
        self.waits.until_all_get_on().await?;
        twin.stop().await
    }
}

/// Returns a random duration between two multiples of the lease.
fn share(lease: Duration, least: f64, most: f64) -> Duration {
    lease.mul_f64(least + (most - least) * fastrand::f64())
}

/// Returns a random kind of network failure.
fn cut() -> Way {
    let way = fastrand::choice([Way::Silent, Way::Unanswered, Way::Broken]).unwrap_or(Way::Silent);
    tracing::debug!(?way, "injecting a network failure");
    way
}
