//! O11 for groups with members: a partition has one owner per generation, committed offsets never
//! decrease, and each consumed record produces exactly one output record.

use verdict_collections::{ChunkMap, ChunkSet};

use super::log_start::may_have_been_hidden;
use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{Event, Exemption, GroupProtocol, PartitionNumber};

const ONE_OWNER_PER_GENERATION: Invariant =
    Invariant::new(Oracle::Groups, "A generation assigns each partition to one member.");
const GENERATION_NEVER_DECREASES: Invariant =
    Invariant::new(Oracle::Groups, "The generation of a group never decreases.");
const OFFSET_NEVER_DECREASES: Invariant = Invariant::new(
    Oracle::Groups,
    "The committed offset of a group whose members only move forward never decreases.",
);
const ONE_OUTPUT_PER_INPUT: Invariant = Invariant::new(
    Oracle::Duplicates,
    "A consume-transform-produce loop commits at most one output record for each input record.",
);
const INPUT_WAS_COMMITTED: Invariant = Invariant::new(
    Oracle::Isolation,
    "A visible output record is derived from a visible input record.",
);
const OUTPUTS_MATCH_OFFSET: Invariant = Invariant::new(
    Oracle::Groups,
    "An input record has a visible output record if and only if it is below the group's committed \
     offset.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let groups = check_owners(index, violations);
    check_offsets_monotonic(index, &groups, violations);
    check_exactly_once(index, violations);
}

/// Checks groups that have used only the classic protocol: a partition has one owner per generation, and
/// generations never decrease. A group that changes protocol restarts its generations, so
/// [`super::group_partition_ownership`] checks it instead. Returns all groups that have members.
fn check_owners(index: &HistoryIndex<'_>, violations: &mut Violations) -> ChunkSet<u16> {
    let entries = index.intact;
    let mut consumers = ChunkSet::new();
    let mut owned: ChunkMap<(u16, i32, PartitionNumber), u32> = ChunkMap::new();
    let mut seen: ChunkMap<u16, Vec<(u64, i32)>> = ChunkMap::new();
    for entry in entries {
        consumers.extend(consumer_protocol_group(&entry.event));
        let Event::Assigned { group, generation, owner, parts, asked_us } = &entry.event else {
            continue;
        };
        if index.exempts(Exemption::MixedProtocols, consumers.contains(group)) {
            continue;
        }
        for part in parts {
            let first = *owned.entry((*group, *generation, *part)).or_insert(*owner);
            if first != *owner {
                violations.add(ONE_OWNER_PER_GENERATION, || {
                    Report::new(format!(
                        "group {group} generation {generation}: partition {part} is assigned to \
                         both member {first} and member {owner}"
                    ))
                    .expected(format!("only member {first}"))
                    .observed(format!("also member {owner}"))
                    .events(3, entry.at_us, assignments(*group, *generation))
                });
            }
        }
        let before = seen.entry(*group).or_default();
        let known = before.partition_point(|&(at, _)| at <= *asked_us);
        let highest = known.checked_sub(1).map_or(0, |at| before[at].1);
        if *generation < highest {
            violations.add(GENERATION_NEVER_DECREASES, || {
                Report::new(format!(
                    "group {group}: generation {generation} was returned after generation \
                     {highest}"
                ))
                .expected(format!("at least generation {highest}"))
                .observed(format!("generation {generation}"))
                .events(1, *asked_us, assignments(*group, highest))
                .entry(entry)
            });
        }
        let highest = before.last().map_or(0, |&(_, one)| one);
        before.push((entry.at_us, highest.max(*generation)));
    }
    seen.into_keys().chain(consumers).collect()
}

/// Returns the group if the event comes from a member that uses the consumer protocol.
const fn consumer_protocol_group(event: &Event) -> Option<u16> {
    match event {
        &Event::LetGo { group, protocol: GroupProtocol::Consumer, .. } => Some(group),
        _ => None,
    }
}

/// Checks that the committed offsets of a group with members never decrease.
fn check_offsets_monotonic(
    index: &HistoryIndex<'_>,
    groups: &ChunkSet<u16>,
    violations: &mut Violations,
) {
    let mut seen: ChunkMap<(u16, PartitionNumber), Vec<(u64, i64)>> = ChunkMap::new();
    for entry in index.intact {
        let Event::OffsetSeen { group, part, offset, asked_us, .. } = entry.event else { continue };
        if !groups.contains(&group) {
            continue;
        }
        let before = seen.entry((group, part)).or_default();
        let known = before.partition_point(|&(at, _)| at <= asked_us);
        let highest = known.checked_sub(1).map_or(-1, |at| before[at].1);
        if offset < highest {
            violations.add(OFFSET_NEVER_DECREASES, || {
                Report::new(format!(
                    "group {group} partition {part}: the committed offset decreased from \
                     {highest} to {offset} at {} us",
                    entry.at_us
                ))
                .expected(format!("at least offset {highest}"))
                .observed(format!("offset {offset}"))
                .events(1, asked_us, offset_reads(group, part, highest))
                .entry(entry)
            });
        }
        let highest = before.last().map_or(-1, |&(_, one)| one);
        before.push((entry.at_us, highest.max(offset)));
    }
}

/// Checks the final state: a record below the group's offset has exactly one visible output record.
/// A record at or above that offset, or one that is not visible itself, has none.
fn check_exactly_once(index: &HistoryIndex<'_>, violations: &mut Violations) {
    // An input and its output are in different logs, so this needs all of them.
    if !index.has_logs() || index.has_destroyed_data() {
        return;
    }
    let visible: ChunkMap<u64, (PartitionNumber, i64)> = index
        .logs
        .iter()
        .flat_map(|(&part, log)| log.visible.iter().map(move |&(at, app)| (app, (part, at))))
        .collect();
    let mut outputs: ChunkMap<u16, ChunkMap<u64, Vec<u64>>> = ChunkMap::new();
    // Input records whose output may have been visible before compaction removed it.
    let mut cleaned: ChunkSet<(u16, u64)> = ChunkSet::new();
    let mut ends: ChunkMap<(u16, PartitionNumber), i64> = ChunkMap::new();
    for entry in index.intact {
        match entry.event {
            Event::Derived { app, group, from } => {
                let of = outputs.entry(group).or_default().entry(from).or_default();
                of.extend(visible.contains_key(&app).then_some(app));
                if index.may_be_committed(app)
                    && index.may_be_compacted(app, None, &index.latest_offsets)
                {
                    cleaned.insert((group, from));
                }
            }
            Event::OffsetSeen { group, part, offset, is_final: true, .. } => {
                ends.insert((group, part), offset);
            }
            _ => {}
        }
    }
    for (group, outputs) in &outputs {
        check_outputs(index, *group, outputs, &visible, violations);
        for (&(_, part), &end) in ends.iter().filter(|((of, _), _)| of == group) {
            let none = Vec::new();
            for &(at, app) in index.logs.get(&part).map_or(&none, |log| &log.visible) {
                let count = outputs.get(&app).map_or(0, Vec::len);
                // The record may have been compacted away when the group read that offset, and be
                // back now. Each broker in a cluster compacts the logs that it leads independently,
                // so the next leader may still have it, and a crash undoes a compaction that no
                // checkpoint recorded.
                let unseen = index.may_be_compacted(app, Some(at), &index.latest_offsets);
                let fits = if at < end {
                    count > 0
                        || unseen
                        || cleaned.contains(&(*group, app))
                        || may_have_been_hidden(index, *group, app, at)
                } else {
                    count == 0
                };
                if !fits {
                    violations.add(OUTPUTS_MATCH_OFFSET, || {
                        Report::new(format!(
                            "group {group}: input record {app} at {part}-{at} has {count} \
                             output records, expected one below the committed offset {end} and \
                             none from there on"
                        ))
                        .expected(if at < end { "one output record" } else { "no output record" })
                        .observed(format!("{count} output records"))
                        .records(last_output(index, *group, app).into_iter().chain([app]))
                        .events(
                            1,
                            u64::MAX,
                            offset_reads(*group, part, end),
                        )
                    });
                }
            }
        }
    }
}

/// Checks that each input record has at most one visible output record, and none unless it is
/// visible itself.
fn check_outputs(
    index: &HistoryIndex<'_>,
    group: u16,
    outputs: &ChunkMap<u64, Vec<u64>>,
    visible: &ChunkMap<u64, (PartitionNumber, i64)>,
    violations: &mut Violations,
) {
    for (from, apps) in outputs {
        if apps.len() > 1 {
            violations.add(ONE_OUTPUT_PER_INPUT, || {
                Report::new(format!(
                    "group {group}: input record {from} has the visible output records \
                     {apps:?}, expected at most one"
                ))
                .expected("at most one output record")
                .observed(format!("records {apps:?}"))
                .records(apps.iter().copied())
            });
        }
        let Some(part) = index.apps.get(from).map(|known| known.part) else { continue };
        let Some(log) = index.logs.get(&part) else { continue };
        let is_deleted = index.apps[from].fetched_offset.unwrap_or(0) < log.start;
        let gone = index.may_be_committed(*from)
            && (is_deleted || index.may_be_compacted(*from, None, &index.latest_offsets));
        if !gone && !apps.is_empty() && !visible.contains_key(from) {
            violations.add(INPUT_WAS_COMMITTED, || {
                Report::new(format!(
                    "group {group}: input record {from} is not visible, but has the visible \
                     output records {apps:?}"
                ))
                .expected(format!("no output of record {from}"))
                .observed(format!("records {apps:?}"))
                .records([*from, apps[0]])
            });
        }
    }
}

/// Returns the last record that the group derived from `input`.
fn last_output(index: &HistoryIndex<'_>, of_group: u16, input: u64) -> Option<u64> {
    index.history.entries.iter().rev().find_map(|entry| match entry.event {
        Event::Derived { app, group, from } if (group, from) == (of_group, input) => Some(app),
        _ => None,
    })
}

/// Returns a filter for the assignments of one generation.
fn assignments(of_group: u16, of_generation: i32) -> impl Fn(&Event) -> bool {
    move |event| match *event {
        Event::Assigned { group, generation, .. } => {
            (group, generation) == (of_group, of_generation)
        }
        _ => false,
    }
}

/// Returns a filter for the OffsetFetch responses that returned `value`.
fn offset_reads(of_group: u16, of_part: PartitionNumber, value: i64) -> impl Fn(&Event) -> bool {
    move |event| match *event {
        Event::OffsetSeen { group, part, offset, .. } => {
            (group, part, offset) == (of_group, of_part, value)
        }
        _ => false,
    }
}
