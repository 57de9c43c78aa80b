//! A node that keeps its logs in a bucket: the broker, and its part in the cluster, as one.
//!
//! What the broker asks of the cluster goes to its [`Membership`], and the news come back as if they
//! were inputs. An answer that rests on what the broker remembers leaves only while nobody else can
//! lead in its place; otherwise it waits until that is proven, or goes with its connection.

use alloc::collections::VecDeque;

use crate::api::Broker;
use crate::cluster::{
    ClusterInput, ClusterOutput, Contact, Membership, MembershipConfig, Rules, Said,
};
use crate::io::{FileError, FileOp, FileOutcome, Input, Output, Ticket};
use crate::mark;
use crate::time::{Now, Timestamp};
use crate::wire::Response;

/// Added to the numbers of the work that its part in the cluster has; the store's are never as high.
const OF_MEMBERSHIP: u64 = 1 << 63;

/// Its part in the cluster.
#[derive(Clone, Debug)]
pub(super) struct Shared {
    membership: Membership,
    /// Answers that wait, each with the time at which it was true.
    held: VecDeque<(Timestamp, Output)>,
    /// It is to stop, once others lead.
    stopping: bool,
}

impl Shared {
    pub(super) fn new(broker: &mut Broker) -> Self {
        let config = &broker.config;
        let membership = MembershipConfig {
            member: Contact {
                id: config.node_id,
                host: config.advertised_host.clone(),
                port: config.advertised_port,
                listeners: config.advertised_listeners.clone(),
            },
            lease_ms: config.verdict_lease_ms,
            linger_ms: config.verdict_bucket_linger_ms,
            poll_ms: config.verdict_bucket_poll_ms,
            upkeep_ms: config
                .log_cleaner_backoff_ms
                .unsigned_abs()
                .clamp(config.verdict_lease_ms / 6, config.verdict_lease_ms * 10),
            rules: Rules {
                checkpoint_bytes: config.verdict_journal_bytes,
                map_bytes_max: usize::try_from(config.log_cleaner_dedupe_buffer_size)
                    .ok()
                    .filter(|_| config.log_cleaner_enable),
                segment_bytes_max: match config.segment_bytes_max {
                    0 => u64::MAX,
                    bytes => bytes.into(),
                },
                producer_id_expiration_ms: config.producer_id_expiration_ms.into(),
                now_ms: 0,
            },
            entropy: config.entropy,
            founding: broker.meta.plan_founding(),
        };
        let membership = Membership::new(membership);
        Self { membership, held: VecDeque::new(), stopping: false }
    }

    /// Takes what is for the cluster; gives back what is for the broker.
    pub(super) fn takes(&mut self, now: Now, input: Input) -> Option<Input> {
        match input {
            Input::Cluster(input) => match *input {
                ClusterInput::Bucket { ticket, result } => {
                    self.membership.bucket_answered(now.at, ticket, result);
                    None
                }
                other => Some(Input::Cluster(other.into())),
            },
            Input::JobDone { ticket, done } if ticket.0 >= OF_MEMBERSHIP => {
                self.membership.job_done(ticket.0 - OF_MEMBERSHIP, done);
                None
            }
            // Others lead first.
            Input::Stop if !self.stopping => {
                self.stopping = true;
                self.membership.leave();
                None
            }
            other => Some(other),
        }
    }

    pub(super) fn poll_output(&mut self, broker: &mut Broker, now: Now) -> Option<Output> {
        loop {
            if let Some(output) = broker.poll_output(now) {
                match output {
                    Output::Cluster(output) => {
                        if let Some(output) = self.membership.node_says(now.at, output) {
                            return Some(Output::Cluster(output));
                        }
                    }
                    Output::File { ticket, op: FileOp::Read { path, position, length } }
                        if self.membership.reads(ticket.0, &path, (position, length)) => {}
                    output => {
                        if let Some(output) = self.hold(now.at, output) {
                            return Some(output);
                        }
                    }
                }
                continue;
            }
            while let Some((id, records)) = broker.poll_proposal() {
                self.membership.propose(id, records);
            }
            if let Some(output) = self.release(now.at) {
                return Some(output);
            }
            match self.membership.poll(now, &broker.partitions) {
                Some(Said::Op(ticket, op)) => {
                    return Some(Output::Cluster(ClusterOutput::Bucket { ticket, op }));
                }
                Some(Said::Fault(reason)) => return Some(Output::Fault { reason }),
                Some(Said::Job(number, job)) => {
                    return Some(Output::Job { ticket: Ticket(OF_MEMBERSHIP + number), job });
                }
                Some(Said::Read(ticket, read)) => {
                    let result = read.map(FileOutcome::Bytes).ok_or(FileError::NotFound);
                    broker.store.done(now, Ticket(ticket), result);
                    broker.end_input();
                }
                Some(Said::News(news)) => {
                    broker.hear(news);
                    broker.end_input();
                }
                None if self.stopping && self.membership.has_left() => {
                    self.stopping = false;
                    broker.stop();
                    broker.end_input();
                }
                None => return None,
            }
        }
    }

    /// Keeps an answer that may not leave yet.
    fn hold(&mut self, now: Timestamp, output: Output) -> Option<Output> {
        let Output::Respond { response, .. } = &output else { return Some(output) };
        if !rests_on_memory(response) || self.membership.may_answer(now, now) {
            return Some(output);
        }
        mark!(AnswerHeld);
        self.held.push_back((now, output));
        None
    }

    /// The next answer that may leave by now.
    fn release(&mut self, now: Timestamp) -> Option<Output> {
        let (known_at, _) = self.held.front()?;
        let is_out = self.membership.is_out();
        if !is_out && !self.membership.may_answer(now, *known_at) {
            return None;
        }
        let (_, output) = self.held.pop_front()?;
        Some(match output {
            Output::Respond { id, .. } if is_out => {
                Output::Disconnect { id, reason: "another member may lead by now" }
            }
            // The file may be another by now.
            Output::Respond { id, response } if !response.files().is_empty() => {
                Output::Disconnect { id, reason: "it took too long to prove who leads" }
            }
            output => output,
        })
    }

    /// Whether others know it as a member, as far as it knows.
    pub(super) const fn is_member(&self) -> bool {
        !self.membership.is_out()
    }

    pub(super) fn contacts(&self) -> &[Contact] {
        self.membership.contacts()
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.membership.next_timeout()
    }
}

/// Whether an answer may be another one elsewhere. Those about the cluster itself lead clients to
/// whoever knows better.
const fn rests_on_memory(response: &Response) -> bool {
    !matches!(
        response,
        Response::ApiVersions(_)
            | Response::Metadata(_)
            | Response::FindCoordinator(_)
            | Response::DescribeCluster(_)
            | Response::SaslHandshake(_)
            | Response::SaslAuthenticate(_)
    )
}
