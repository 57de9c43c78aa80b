//! Producer operations, either generated from a seed or parsed from a scenario.

use crate::faults::choices::{Choices, Label, one_of};
use crate::history::PartitionNumber;

/// The maximum number of records in the batch of a `send`.
pub(super) const MAX_BATCH_RECORDS: u32 = 10_000;

/// One operation of a producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClientOp {
    /// Sends InitProducerId as a new process would, which fences other producers with the same
    /// transactional ID.
    Init,
    /// Begins a transaction.
    Begin,
    /// Sends a batch of records to a partition without waiting for the response.
    Send {
        /// The partition.
        part: PartitionNumber,
        /// The number of records.
        count: u32,
    },
    /// Waits for all outstanding responses.
    Flush,
    /// Commits a group's offset for a partition in the transaction.
    Offsets {
        /// The group's number.
        group: u16,
        /// The partition.
        part: PartitionNumber,
    },
    /// Commits the transaction.
    Commit,
    /// Aborts the transaction.
    Abort,
    /// Sleeps for a duration.
    Sleep {
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// Sleeps until a point in simulated time.
    Until {
        /// The simulated time, in milliseconds.
        ms: u64,
    },
    /// Crashes the producer, which loses its connections and all its state.
    Die,
    /// Sends DescribeTransactions for the producer's transactional ID.
    Describe,
    /// Tries to commit the transaction that was just aborted. Only for
    /// [`ProducerKind::Classic`](crate::workloads::ProducerKind::Classic).
    Contradict,
    /// Bumps the epoch and keeps the producer ID, as a producer does when its sequence
    /// numbers are uncertain.
    Bump,
    /// Sends a non-transactional batch while a transaction is open. The broker must reject it.
    Plain {
        /// A partition that has accepted a batch of the open transaction.
        part: PartitionNumber,
    },
    /// Sends a batch to the side topic. The outcome is not checked.
    Side {
        /// The partition.
        part: PartitionNumber,
    },
    /// Adds a partition to the transaction together with a nonexistent one, so that neither is
    /// added.
    AddBad {
        /// The partition that exists.
        part: PartitionNumber,
    },
    /// Sends a batch over another connection and abandons it immediately, so that it races with the
    /// end of the transaction. Only for classic producers.
    Straggler {
        /// The partition.
        part: PartitionNumber,
        /// The delay before it is sent, in microseconds.
        us: u64,
    },
    /// Sends a delayed duplicate of the last transaction's marker, as if the coordinator had sent
    /// it twice.
    LateMarker {
        /// The partition.
        part: PartitionNumber,
        /// The delay, in milliseconds.
        ms: u64,
        /// Added to the epoch that the transaction's markers carry.
        epoch_delta: i16,
        /// Subtracted from the last known coordinator epoch.
        older: i32,
    },
    /// Sends a marker for the producer's own ID, as a faulty coordinator would.
    Marker {
        /// The partition.
        part: PartitionNumber,
        /// Whether it is a commit marker or an abort marker.
        commit: bool,
        /// Added to the producer's current epoch.
        epoch_delta: i16,
        /// The transaction version. 2 requests the strict epoch check.
        version: i8,
    },
    /// Flushes, and stores the producer ID, the epoch and the open transaction outside the process.
    Save,
    /// Continues the saved transaction. Only a two-phase producer sends InitProducerId for that.
    Resume,
    /// Waits until the operation with this name has its result.
    Wait(String),
}

impl ClientOp {
    pub(crate) const fn only_waits(&self) -> bool {
        matches!(self, Self::Sleep { .. } | Self::Until { .. } | Self::Wait(_))
    }
}

/// The error for an invalid operation in a scenario. It holds the operation's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpError(pub String);

impl core::fmt::Display for OpError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "invalid client operation \"{}\"", self.0)
    }
}

impl core::error::Error for OpError {}

/// Parses an operation in scenario syntax, such as `send p0 3`, `offsets g0 p1`, `commit`, `sleep
/// 500`, `until 2000` or `marker p0 commit +1 v2`.
///
/// # Errors
///
/// Fails if the text is not a valid operation.
pub(crate) fn parse_op(text: &str) -> Result<ClientOp, OpError> {
    let error = || OpError(text.to_owned());
    let words: Vec<&str> = text.split_whitespace().collect();
    let number = |word: &str, prefix: &str| -> Result<u16, OpError> {
        word.strip_prefix(prefix).and_then(|n| n.parse().ok()).ok_or_else(error)
    };
    let decision = |word: &str| match word {
        "commit" => Ok(true),
        "abort" => Ok(false),
        _ => Err(error()),
    };
    Ok(match words.as_slice() {
        ["init"] => ClientOp::Init,
        ["begin"] => ClientOp::Begin,
        ["send", part] => ClientOp::Send { part: number(part, "p")?, count: 1 },
        ["send", part, count] => {
            ClientOp::Send { part: number(part, "p")?, count: count.parse().map_err(|_| error())? }
        }
        ["flush"] => ClientOp::Flush,
        ["offsets", group, part] => {
            ClientOp::Offsets { group: number(group, "g")?, part: number(part, "p")? }
        }
        ["commit"] => ClientOp::Commit,
        ["abort"] => ClientOp::Abort,
        ["sleep", ms] => ClientOp::Sleep { ms: ms.parse().map_err(|_| error())? },
        ["until", ms] => ClientOp::Until { ms: ms.parse().map_err(|_| error())? },
        ["crash" | "die"] => ClientOp::Die,
        ["describe"] => ClientOp::Describe,
        ["bump"] => ClientOp::Bump,
        ["save"] => ClientOp::Save,
        ["resume"] => ClientOp::Resume,
        ["wait", name] => ClientOp::Wait((*name).to_owned()),
        ["plain", part] => ClientOp::Plain { part: number(part, "p")? },
        ["contradict"] => ClientOp::Contradict,
        ["add-bad", part] => ClientOp::AddBad { part: number(part, "p")? },
        ["straggler", part, us] => {
            ClientOp::Straggler { part: number(part, "p")?, us: us.parse().map_err(|_| error())? }
        }
        ["side", part] => ClientOp::Side { part: number(part, "p")? },
        ["late-marker", part, ms, options @ ..] => {
            let (epoch_delta, older) = match options {
                [] => (0, 0),
                ["older-epoch"] => (-1, 0),
                ["older-coordinator"] => (0, 1),
                ["older-epoch", "older-coordinator"] => (-1, 1),
                _ => return Err(error()),
            };
            let ms = ms.parse().map_err(|_| error())?;
            ClientOp::LateMarker { part: number(part, "p")?, ms, epoch_delta, older }
        }
        ["marker", part, end, delta, version] => ClientOp::Marker {
            part: number(part, "p")?,
            commit: decision(end)?,
            epoch_delta: delta.parse().map_err(|_| error())?,
            version: number(version, "v")? as i8,
        },
        _ => return Err(error()),
    })
}

/// Generates the operations of an idempotent producer. `own` is its exclusive partition, if it has
/// one.
pub(crate) fn draw_sends(
    choices: &mut impl Choices,
    parts: PartitionNumber,
    own: Option<PartitionNumber>,
    count: u64,
    high: bool,
) -> Vec<ClientOp> {
    let mut ops = Vec::new();
    if high {
        // The second producer ID starts near the maximum sequence number in partitions that the
        // first one wrote to.
        ops.extend((0..parts).map(|part| ClientOp::Send { part, count: 1 }));
        ops.extend([ClientOp::Flush, ClientOp::Init]);
    }
    if let Some(part) = own {
        ops.extend((0..4).map(|_| ClientOp::Send { part, count: 1 }));
    }
    for _ in 0..count {
        ops.push(match own {
            Some(part) if choices.below(Label::Target, 4) == 3 => ClientOp::Send { part, count: 1 },
            _ => draw_send(choices, parts),
        });
        one_of! { |sum| choices.below(Label::Operation, sum);
            weight 4 => {},
            // A new epoch starts at sequence 0.
            weight 1 if !high && choices.below(Label::EpochBump, 3) == 1 => ops.push(ClientOp::Bump),
            weight 1 => ops.push(ClientOp::Flush),
            weight 2 => ops.push(draw_sleep(choices)),
            else => {},
        }
    }
    ops.push(ClientOp::Flush);
    ops
}

/// The parameters for generating transactions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnWorkload {
    /// The number of partitions that all producers write to.
    pub(crate) parts: PartitionNumber,
    /// The number of groups whose offsets are committed.
    pub(crate) groups: u16,
    /// The number of transactions.
    pub(crate) count: u64,
    /// A late marker follows one in this many transactions.
    pub(crate) late_markers: u32,
    /// Whether to add many classic transactions with a single batch that races with the abort. Set
    /// in clusters, where a marker can arrive between the verification of a batch and its append.
    pub(crate) races: bool,
    /// The number of batches in a long transaction, as a minimum and an exclusive limit on
    /// additional batches.
    pub(crate) long: (u32, u32),
    /// Whether the producer uses transaction version 2.
    pub(crate) v2: bool,
    /// The producer's exclusive partition, if any.
    pub(crate) own: Option<PartitionNumber>,
}

/// Generates the operations of a transactional producer.
pub(crate) fn draw_transactions(choices: &mut impl Choices, of: TxnWorkload) -> Vec<ClientOp> {
    let TxnWorkload { parts, groups, count, late_markers, races, long, v2, own } = of;
    let mut ops = Vec::new();
    if let Some(part) = own {
        ops.push(ClientOp::Begin);
        ops.extend((0..5).map(|_| ClientOp::Send { part, count: 1 }));
        ops.push(ClientOp::Commit);
    }
    if choices.below(Label::Size, 40) == 39 {
        let (least, span) = long;
        ops.extend(long_transaction(choices, parts, least, span));
    }
    for _ in 0..count {
        ops.push(ClientOp::Begin);
        for _ in 0..choices.below(Label::Count, 5) + 1 {
            one_of! { |sum| choices.below(Label::Operation, sum);
                weight 9 => ops.push(draw_send(choices, parts)),
                weight 1 if groups > 0 => ops.push(ClientOp::Offsets {
                    group: choices.below(Label::Target, u32::from(groups)) as u16,
                    part: choices.below(Label::Target, u32::from(parts)) as PartitionNumber,
                }),
                weight 1 => ops.push(draw_sleep(choices)),
                weight 1 => ops.push(ClientOp::Flush),
                weight 1 if v2 => {
                    let send = draw_send(choices, parts);
                    if let ClientOp::Send { part, .. } = send {
                        ops.extend([send, ClientOp::Flush, ClientOp::Plain { part }]);
                    }
                },
                weight 1 => ops.push(draw_unusual_partition(choices, v2, parts)),
                else => ops.push(draw_send(choices, parts)),
            }
        }
        if !v2 && choices.below(Label::Operation, 6) == 5 {
            ops.extend(draw_straggler(choices, parts));
        }
        ops.push(if choices.below(Label::Decision, 4) == 3 {
            ClientOp::Abort
        } else {
            ClientOp::Commit
        });
        if !v2
            && matches!(ops.last(), Some(ClientOp::Abort))
            && choices.below(Label::Operation, 4) == 3
        {
            ops.push(ClientOp::Contradict);
        }
        if !v2 && races && choices.below(Label::Operation, 2) == 1 {
            ops.push(ClientOp::Begin);
            ops.extend(draw_straggler(choices, parts));
            ops.push(ClientOp::Abort);
        }
        if v2 && choices.below(Label::Operation, late_markers) + 1 == late_markers {
            ops.push(draw_late_marker(choices, parts));
        }
        one_of! { |sum| choices.below(Label::Operation, sum);
            weight 10 => {},
            weight 7 => ops.push(draw_sleep(choices)),
            weight 1 if !v2 || choices.below(Label::EpochBump, 2) == 1 => ops.push(ClientOp::Bump),
            weight 1 => ops.push(ClientOp::Describe),
            weight 1 => ops.push(ClientOp::Init),
            else => ops.push(draw_sleep(choices)),
        }
    }
    ops
}

/// Generates a batch that is in flight while its transaction ends.
fn draw_straggler(choices: &mut impl Choices, parts: PartitionNumber) -> [ClientOp; 2] {
    let part = choices.below(Label::Target, u32::from(parts)) as PartitionNumber;
    let us = choices.between(Label::Think, 0, 1_000);
    [ClientOp::Straggler { part, us }, ClientOp::Sleep { ms: choices.between(Label::Think, 0, 3) }]
}

fn draw_send(choices: &mut impl Choices, parts: PartitionNumber) -> ClientOp {
    ClientOp::Send {
        part: choices.below(Label::Target, u32::from(parts)) as PartitionNumber,
        count: 1 + choices.below(Label::Count, 3),
    }
}

/// Generates a transaction with many batches.
fn long_transaction(
    choices: &mut impl Choices,
    parts: PartitionNumber,
    least: u32,
    span: u32,
) -> Vec<ClientOp> {
    let batches = least + choices.below(Label::Count, span);
    let mut ops = vec![ClientOp::Begin];
    ops.extend((0..batches).map(|_| ClientOp::Send {
        part: choices.below(Label::Target, u32::from(parts)) as PartitionNumber,
        count: 1,
    }));
    ops.push(ClientOp::Commit);
    ops
}

fn draw_late_marker(choices: &mut impl Choices, parts: PartitionNumber) -> ClientOp {
    ClientOp::LateMarker {
        part: choices.below(Label::Target, u32::from(parts)) as PartitionNumber,
        ms: choices.between(Label::Think, 0, 60),
        epoch_delta: -i16::from(choices.below(Label::Decision, 5) == 4),
        older: i32::from(choices.below(Label::Decision, 5) == 4),
    }
}

/// Inserts a sleep at a random position, unless a non-transactional batch follows in the same
/// transaction. That batch must be rejected only while the transaction is open and the producer has
/// not expired.
pub(crate) fn insert_sleep(choices: &mut impl Choices, ops: &mut Vec<ClientOp>, ms: u64) {
    let at = choices.below(Label::Target, ops.len() as u32 + 1) as usize;
    let mut rest =
        ops[at..].iter().take_while(|op| !matches!(op, ClientOp::Commit | ClientOp::Abort));
    if !rest.any(|op| matches!(op, ClientOp::Plain { .. })) {
        ops.insert(at, ClientOp::Sleep { ms });
    }
}

fn draw_sleep(choices: &mut impl Choices) -> ClientOp {
    ClientOp::Sleep { ms: choices.between(Label::Think, 1, 300) }
}

/// Returns an operation in the syntax of a scenario.
pub(super) fn op_text(op: &ClientOp) -> String {
    match *op {
        ClientOp::Init => "init".to_owned(),
        ClientOp::Begin => "begin".to_owned(),
        ClientOp::Flush => "flush".to_owned(),
        ClientOp::Commit => "commit".to_owned(),
        ClientOp::Abort => "abort".to_owned(),
        ClientOp::Die => "crash".to_owned(),
        ClientOp::Describe => "describe".to_owned(),
        ClientOp::Contradict => "contradict".to_owned(),
        ClientOp::Bump => "bump".to_owned(),
        ClientOp::Save => "save".to_owned(),
        ClientOp::Resume => "resume".to_owned(),
        ClientOp::Wait(ref name) => format!("wait {name}"),
        ClientOp::Send { part, count: 1 } => format!("send p{part}"),
        ClientOp::Send { part, count } => format!("send p{part} {count}"),
        ClientOp::Offsets { group, part } => format!("offsets g{group} p{part}"),
        ClientOp::Sleep { ms } => format!("sleep {ms}"),
        ClientOp::Until { ms } => format!("until {ms}"),
        ClientOp::Plain { part } => format!("plain p{part}"),
        ClientOp::Side { part } => format!("side p{part}"),
        ClientOp::AddBad { part } => format!("add-bad p{part}"),
        ClientOp::Straggler { part, us } => format!("straggler p{part} {us}"),
        ClientOp::LateMarker { part, ms, epoch_delta, older } => {
            let epoch = if epoch_delta == 0 { "" } else { " older-epoch" };
            let coordinator = if older == 0 { "" } else { " older-coordinator" };
            format!("late-marker p{part} {ms}{epoch}{coordinator}")
        }
        ClientOp::Marker { part, commit, epoch_delta, version } => {
            let end = if commit { "commit" } else { "abort" };
            format!("marker p{part} {end} {epoch_delta:+} v{version}")
        }
    }
}

/// Draws a write to the side topic, or for a classic producer the addition of a missing partition.
fn draw_unusual_partition(
    choices: &mut impl Choices,
    v2: bool,
    parts: PartitionNumber,
) -> ClientOp {
    let part = choices.below(Label::Target, if v2 { 3 } else { parts.into() }) as PartitionNumber;
    if v2 { ClientOp::Side { part } } else { ClientOp::AddBad { part } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_operations_are_parsed() {
        let cases = [
            ("init", ClientOp::Init),
            ("send p2 3", ClientOp::Send { part: 2, count: 3 }),
            ("offsets g1 p0", ClientOp::Offsets { group: 1, part: 0 }),
            ("sleep 500", ClientOp::Sleep { ms: 500 }),
            (
                "marker p0 abort -1 v2",
                ClientOp::Marker { part: 0, commit: false, epoch_delta: -1, version: 2 },
            ),
        ];
        for (text, op) in cases {
            assert_eq!(parse_op(text), Ok(op), "{text}");
        }
    }

    #[test]
    fn invalid_operations_are_rejected() {
        for text in ["", "send", "send q0", "offsets g p0", "marker p0 maybe 0 v2", "commit now"] {
            assert_eq!(parse_op(text), Err(OpError(text.to_owned())));
        }
    }
}
