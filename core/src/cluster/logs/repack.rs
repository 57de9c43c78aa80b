//! Moves segments out of shared objects, and merges the consecutive ones of each log.
//!
//! A job handles a limited number of bytes from consecutive logs. Shared objects are ordered by log,
//! so it needs about one GET for each object, however many logs it has.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::image::BucketLogImage;
use super::remote_segment::{RemoteSegment, RemoteSegmentBuilder};
use super::segment_download::{
    DownloadStep, ExpectedHeaders, SegmentDownload, UnreadableSegment, VerifiedSegment,
};
use super::shared_object::{self, NewSharedObject, SharedObjectBuilder};
use super::shared_registry::RepackSources;
use super::size_policy::SizePolicy;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, Leadership};
use crate::mark;
use crate::partition::Partition;

/// The maximum number of operations that one job has in flight.
const IN_FLIGHT_MAX: usize = 8;

/// Consecutive segments of a log that become one.
#[derive(Clone, Debug)]
pub(crate) struct SegmentGroup {
    pub(crate) leadership: Leadership,
    sources: Vec<RemoteSegment>,
    /// Whether the new segment gets an object of its own.
    has_own_object: bool,
    number: u64,
    expected: ExpectedHeaders,
}

impl SegmentGroup {
    pub(crate) fn bytes(&self) -> u64 {
        self.sources.iter().map(|segment| segment.bytes).sum()
    }

    /// Returns the groups that move the segments of a log out of `sources`.
    pub(crate) fn plan(
        leadership: Leadership,
        image: &mut BucketLogImage,
        log: &Partition,
        sources: &RepackSources,
        policy: &SizePolicy,
    ) -> Vec<Self> {
        let is_source =
            |it: &RemoteSegment| it.shared.is_some_and(|at| sources.contains(at.object));
        if !image.prefix.segments.iter().any(is_source) {
            return Vec::new();
        }
        let number = image.next_number();
        let mut groups = Vec::new();
        let mut rest = &image.prefix.segments[..];
        let bytes_max = policy.remote_segment_bytes_max(Some(log));
        while let Some(start) = rest.iter().position(|segment| segment.shared.is_some()) {
            let first = &rest[start];
            let mut end = start + 1;
            let mut bytes = rest[start].bytes;
            let fits = |next: &RemoteSegment, bytes| {
                next.shared.is_some() && bytes + next.bytes <= bytes_max
            };
            while let Some(next) = rest.get(end)
                && fits(next, bytes)
                && SizePolicy::may_merge(image, log, first, next)
            {
                end += 1;
                bytes += next.bytes;
            }
            // Segments that cannot grow any more would otherwise be copied by every new leader.
            let has_own_object = bytes >= policy.own_object_bytes_min()
                || rest.get(end).is_some_and(|next| !fits(next, bytes));
            let mergeable =
                rest[start..end].chunk_by(|a, b| has_own_object || is_source(a) == is_source(b));
            for sources in mergeable.filter(|all| all.iter().any(is_source)).map(<[_]>::to_vec) {
                let expected = ExpectedHeaders::of(image);
                groups.push(Self { leadership, sources, has_own_object, number, expected });
            }
            rest = &rest[end..];
        }
        groups
    }
}

/// The purpose of an operation of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepackOpKind {
    Read(usize),
    Write,
}

/// The index of a group, and the index of a segment in it.
type SourceIndex = (usize, usize);

/// One GET for segments that are close to each other in an object.
#[derive(Clone, Debug)]
struct CombinedRead {
    object: SharedObjectId,
    range: Range<u64>,
    sources: Vec<SourceIndex>,
}

/// A part of a repack: reads some groups, then writes the new segments.
#[derive(Clone, Debug)]
pub(crate) struct RepackJob {
    pub(crate) groups: Vec<SegmentGroup>,
    reads: Vec<CombinedRead>,
    requested: usize,
    in_flight: usize,
    /// The segments that are being read again.
    downloads: ChunkMap<SourceIndex, SegmentDownload>,
    /// The segments that were read and verified.
    intact: ChunkMap<SourceIndex, VerifiedSegment>,
    /// The PUTs that have not been sent; `None` until the new segments are built.
    unwritten: Option<Vec<BucketOp>>,
    pub(crate) unreadable: Vec<(Leadership, UnreadableSegment)>,
    pub(crate) segments: Vec<(Leadership, RemoteSegment)>,
    pub(crate) objects: Vec<NewSharedObject>,
}

impl RepackJob {
    pub(crate) fn new(groups: Vec<SegmentGroup>, policy: &SizePolicy) -> Self {
        let mut by_location = ChunkMap::new();
        for (at, group) in groups.iter().enumerate() {
            let sources = group.sources.iter().enumerate();
            by_location
                .extend(sources.filter_map(|(i, it)| Some((it.shared?, ((at, i), it.bytes)))));
        }
        let gap_max = policy.checkpoint_bytes / 1_024;
        let bytes_max = policy.checkpoint_bytes / 16;
        let mut reads: Vec<CombinedRead> = Vec::new();
        for (location, (source, bytes)) in by_location {
            let object = location.object;
            let range = location.position..location.position + bytes;
            match reads.last_mut() {
                Some(last)
                    if last.object == object
                        && range.start <= last.range.end + gap_max
                        && range.end <= last.range.start + bytes_max =>
                {
                    last.range.end = range.end;
                    last.sources.push(source);
                }
                _ => reads.push(CombinedRead { object, range, sources: Vec::from([source]) }),
            }
        }
        let (intact, unreadable, segments, objects) = Default::default();
        Self {
            groups,
            reads,
            requested: 0,
            in_flight: 0,
            downloads: ChunkMap::new(),
            intact,
            unwritten: None,
            unreadable,
            segments,
            objects,
        }
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self) -> Option<(RepackOpKind, BucketOp)> {
        if self.in_flight >= IN_FLIGHT_MAX {
            return None;
        }
        let next = if let Some(CombinedRead { object, range, .. }) = self.reads.get(self.requested)
        {
            let length = u32::try_from(range.end - range.start).unwrap_or(u32::MAX);
            let op = BucketOp::Read { key: object.key(), position: range.start, length };
            self.requested += 1;
            (RepackOpKind::Read(self.requested - 1), op)
        } else {
            (RepackOpKind::Write, self.unwritten.as_mut()?.pop()?)
        };
        self.in_flight += 1;
        Some(next)
    }

    /// Handles the outcome of an operation.
    pub(crate) fn on_result(&mut self, kind: RepackOpKind, outcome: BucketOutcome) {
        self.in_flight -= 1;
        let RepackOpKind::Read(at) = kind else { return };
        let read = &self.reads[at];
        let all = outcome.into_bytes();
        let mut repeated: Option<CombinedRead> = None;
        for &source in &read.sources {
            let group = &self.groups[source.0];
            let segment = group.sources[source.1];
            let start = segment.position();
            // Copy the bytes, so that the gaps between the segments are freed.
            let bytes = all.as_ref().map(|all| {
                let part = shared_object::slice(all, start - read.range.start, segment.bytes);
                Bytes::copy_from_slice(&part)
            });
            let mut download = self.downloads.remove(&source).unwrap_or_default();
            match download.on_read(&segment, &group.expected, bytes) {
                DownloadStep::Verified(verified) => {
                    self.intact.insert(source, verified);
                }
                DownloadStep::ReadAgain => {
                    self.downloads.insert(source, download);
                    let next = repeated.get_or_insert(CombinedRead {
                        object: read.object,
                        range: start..start,
                        sources: Vec::new(),
                    });
                    next.range.end = start + segment.bytes;
                    next.sources.push(source);
                }
                DownloadStep::Unreadable(unreadable) => {
                    self.unreadable.push((group.leadership, unreadable));
                }
            }
        }
        self.reads.extend(repeated);
    }

    /// Returns whether all reads have completed and the new segments are not built yet.
    pub(crate) fn is_read(&self) -> bool {
        self.requested == self.reads.len() && self.in_flight == 0 && self.unwritten.is_none()
    }

    /// Builds the new segments of the logs for which `leads` holds. `last_number` is the last
    /// shared object number of `owner`.
    pub(crate) fn build(
        &mut self,
        owner: Incarnation,
        last_number: &mut u64,
        policy: &SizePolicy,
        leads: impl Fn(Leadership) -> bool,
    ) {
        let mut intact = core::mem::take(&mut self.intact);
        let mut built = Vec::new();
        for (at, group) in self.groups.iter().enumerate().filter(|(_, it)| leads(it.leadership)) {
            let interval = Some(policy.index_interval_bytes());
            let new =
                |base| RemoteSegmentBuilder::new(group.leadership, group.number, base, interval);
            let mut builder = new(group.sources[0].base);
            for (index, source) in group.sources.iter().enumerate() {
                let Some(verified) = intact.remove(&(at, index)) else {
                    // A segment has no gaps, so a source that cannot be copied ends it.
                    if let Some(finished) = builder.finish() {
                        built.push((group, finished));
                    }
                    builder = new(source.end);
                    continue;
                };
                if builder.bytes() > 0 {
                    mark!(SharedSegmentsMerged);
                }
                if source.shared.is_some_and(|it| it.object.owner != owner) {
                    mark!(SharedSegmentInherited);
                }
                builder.add_segment(verified);
            }
            if let Some(finished) = builder.finish() {
                built.push((group, finished));
            }
        }
        let shares = built.iter().filter(|(group, _)| !group.has_own_object).count() > 1;
        let mut shared = SharedObjectBuilder::new(owner, u64::MAX);
        let mut puts = Vec::new();
        for (group, (mut segment, data)) in built {
            segment.inherit_retention_time(&group.sources);
            let id = group.leadership.partition;
            if shares && !group.has_own_object {
                shared.add_segment(last_number, id, &mut segment, data);
            } else {
                puts.push(segment.put(id, data));
            }
            self.segments.push((group.leadership, segment));
        }
        let (objects, shared_puts) = shared.finish();
        puts.extend(shared_puts);
        self.objects = objects;
        self.unwritten = Some(puts);
    }

    /// Returns whether all new segments have been written.
    pub(crate) fn is_written(&self) -> bool {
        self.in_flight == 0 && self.unwritten.as_ref().is_some_and(Vec::is_empty)
    }
}
