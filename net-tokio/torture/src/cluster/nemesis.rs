//! The kinds of death, and how each is brought about and ended.

use std::time::Duration;
use std::{fmt, io};

use clap::ValueEnum;
use rustix::process::Signal;
use tokio::time::sleep;

use super::Trial;
use crate::external_broker::command;
use crate::local_cluster::{Member, Way};

/// How a round goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Death {
    /// SIGKILL, and back at once
    Crash,
    /// SIGKILL, and back when others have taken over
    #[value(alias = "loss")]
    LongCrash,
    /// SIGSTOP, and woken when others have taken over
    Pause,
    /// SIGSTOP, and woken about when its lease ends
    #[value(alias = "nap")]
    LeasePause,
    /// SIGTERM, and back at once
    Restart,
    /// A second process has its id, and takes its place while it is paused
    #[value(alias = "twin")]
    DuplicateId,
    /// SIGKILL, and another member crashes about when it takes over
    #[value(alias = "heir")]
    TakeoverCrash,
    /// SIGKILL for all, and back at once
    #[value(alias = "blackout")]
    CrashAll,
    /// Other members do not reach it, or nobody reaches anybody, for up to a lease and a half
    #[value(alias = "cut-others")]
    CutPeers,
    /// It does not reach the bucket until others have taken over
    CutBucket,
    /// The bucket is killed, and back after up to a lease and a half
    Bucket,
}

impl fmt::Display for Death {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.pad(value.get_name()))
    }
}

impl Trial<'_> {
    /// What a kind of death needs that is not there.
    pub(super) fn lacks(&self, death: Death) -> Option<&'static str> {
        match death {
            Death::CutBucket if !self.crowd.relays_bucket() => {
                Some("a bucket s3://… whose AWS_ENDPOINT is http://HOST:PORT")
            }
            Death::Bucket if self.members.bucket_deaths.is_none() => Some("--kill and --start"),
            _ => None,
        }
    }

    /// Lets the member at this place die, for as long as that kind of death lasts.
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

    /// Ends whatever a member suffers from.
    pub(super) fn heal(&mut self) -> io::Result<()> {
        self.crowd.to_bucket(Way::Open);
        for member in &mut self.crowd.members {
            member.from_others.set(Way::Open);
            member.start()?;
            member.signal(Signal::CONT)?;
        }
        Ok(())
    }

    /// The lease is over, and every client has got on without the member.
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
        // Now both believe that they are that member.
        self.crowd.members[at].signal(Signal::CONT)?;
        sleep(share(self.lease, 0.0, 1.0)).await;
        self.waits.until_all_get_on().await?;
        twin.stop().await
    }
}

/// A time between two multiples of the lease.
fn share(lease: Duration, least: f64, most: f64) -> Duration {
    lease.mul_f64(least + (most - least) * fastrand::f64())
}

/// One of the ways in which a network fails.
fn cut() -> Way {
    let way = fastrand::choice([Way::Silent, Way::Unanswered, Way::Broken]).unwrap_or(Way::Silent);
    tracing::debug!(?way, "a way is cut");
    way
}
