//! Reads and verifies the whole metadata chain without joining the cluster: every object, copy,
//! bundle and snapshot.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::brokers_and_leaders::ClusterMetadata;
use super::lookup::{self, VerifiedObject};
use super::{bundle, snapshot};
use crate::batch::join;
use crate::cluster::chain::envelope::{self, BucketObjectKind, MISSING, ObjectError, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, keys};
use crate::damage::{Damage, Impact};

/// A damaged metadata object, copy, bundle or snapshot.
#[derive(Clone, Debug)]
pub(crate) struct MetadataDamage {
    pub(crate) damage: Damage,
    /// The content with which a repair replaces the object. Without one, the repair deletes an
    /// object whose damage is [`Impact::Recovered`].
    pub(crate) replacement: Option<Bytes>,
}

/// The result of reading the chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetadataScan {
    /// The state before `objects`. It is empty unless a snapshot covers lost objects.
    pub(crate) base: ClusterMetadata,
    /// The objects up to the end of the chain, or up to the first lost one that no snapshot covers.
    pub(crate) objects: Vec<VerifiedObject>,
    pub(crate) damage: Vec<MetadataDamage>,
    /// The valid snapshots.
    snapshots: ChunkMap<u64, ClusterMetadata>,
}

impl MetadataScan {
    /// Reads the chain, calling `perform` for one operation at a time. It must confirm its reads.
    ///
    /// Brokers may be running:
    /// everything that a LIST shows was written after the objects that are then expected to exist.
    pub(crate) fn read<E>(
        perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    ) -> Result<Self, E> {
        let mut scan = Self::default();
        let snapshots = snapshot::listed(perform(snapshot::list())?);
        for &number in &snapshots {
            let bytes = perform(BucketOp::Get { key: keys::snapshot(number) })?.into_bytes();
            match bytes.map(|bytes| snapshot::decode(&bytes, number)) {
                Some(Ok(state)) => {
                    scan.snapshots.insert(number, state);
                }
                Some(Err(error)) => {
                    scan.add_recovered(keys::snapshot(number), error.problem(), None);
                }
                None => {}
            }
        }
        let mut list = |prefix: &str| {
            perform(BucketOp::List { folder: prefix.into() }).map(BucketOutcome::into_keys)
        };
        let incarnations = list(keys::INCARNATIONS)?;
        let bundles = keys::numbers(keys::BUNDLES, &list(keys::BUNDLES)?);
        let mut listed = list(keys::METADATA)?;
        let copies: ChunkSet<String> =
            listed.iter().filter(|key| key.contains('.')).cloned().collect();
        // A copy also shows that its object has existed.
        for key in &mut listed {
            if let Some(suffix) = key.find('.') {
                key.truncate(suffix);
            }
        }
        // The last objects may be lost, so every key that refers to one counts for the end of the chain.
        let joins = incarnations.iter().filter_map(|key| keys::incarnation_of(key));
        let last_join = joins.filter(|it| !it.is_synthetic()).map(|it| it.0).max();
        let last_listed = keys::numbers(keys::METADATA, &listed).into_iter().max();
        let last_in_snapshot = snapshots.last().map(|end| end - 1);
        let last_in_bundle =
            bundles.last().map(|index| index.saturating_add(1).saturating_mul(bundle::OBJECTS) - 1);
        let last = last_join.max(last_listed).max(last_in_snapshot).max(last_in_bundle);
        let mut get = |key| perform(BucketOp::Get { key }).map(BucketOutcome::into_bytes);
        let mut bundled = Vec::new();
        for number in last.into_iter().flat_map(|last| 0..=last) {
            let index = number / bundle::OBJECTS;
            let position = number % bundle::OBJECTS;
            if position == 0 {
                let bytes = if bundles.contains(&index) { get(keys::bundle(index))? } else { None };
                let decoded = bytes.map_or(Ok(Vec::new()), |bytes| bundle::decode(&bytes, index));
                bundled = decoded.unwrap_or_else(|error| {
                    scan.add_recovered(keys::bundle(index), error.problem(), None);
                    Vec::new()
                });
            }
            let copy_key = keys::metadata_copy(number);
            let copy = if copies.contains(&copy_key) { get(copy_key)? } else { None };
            let in_bundle = bundled.get(usize::try_from(position).unwrap_or(0));
            let object = get(keys::metadata(number))?;
            let may_continue = scan.add(number, object, copy, in_bundle);
            if !may_continue {
                return Ok(scan);
            }
        }
        scan.compare_snapshots();
        Ok(scan)
    }

    /// Returns the damage that ended the scan before the end of the chain.
    pub(crate) fn lost(&self) -> Option<&Damage> {
        self.damage.iter().map(|it| &it.damage).find(|it| it.impact == Impact::CannotStart)
    }

    /// Adds the next object from its three possible sources. Returns `false` if the scan must end.
    fn add(
        &mut self,
        number: u64,
        object: Option<Bytes>,
        copy: Option<Bytes>,
        in_bundle: Option<&(Incarnation, Bytes)>,
    ) -> bool {
        let verify = |bytes| VerifiedObject::new(bytes, number).map_err(ObjectError::problem);
        let object = object.map_or(Err(MISSING.into()), verify);
        let copy = copy.map(verify);
        let in_bundle = in_bundle.map(|(writer, content)| repack(number, *writer, content));
        let mut valid = object.iter().chain(copy.iter().flatten()).chain(&in_bundle);
        let first = valid.next().cloned().unwrap_or_else(|| placeholder(number));
        if valid.any(|other| (other.writer, &other.content) != (first.writer, &first.content)) {
            let problem =
                format!("differs from its copy or from {}", keys::bundle(number / bundle::OBJECTS));
            let damage = Damage::new(keys::metadata(number), problem, Impact::CannotStart);
            self.damage.push(MetadataDamage { damage, replacement: None });
            return false;
        }
        let is_lost = first.content == PLACEHOLDER;
        if is_lost && number >= self.base.next() {
            // The chain can continue only from a snapshot that includes the lost object.
            let Some((_, state)) = self.snapshots.range(number + 1..).next() else {
                let damage = lookup::lost(number, &object.err().unwrap_or(MISSING.into()));
                self.damage.push(MetadataDamage { damage, replacement: None });
                return false;
            };
            self.base = state.clone();
            self.objects = Vec::new();
        }
        if let Err(mut problem) = object {
            if is_lost {
                problem.push_str(", and only a snapshot holds its changes");
            }
            self.add_recovered(keys::metadata(number), problem, Some(first.bytes.clone()));
        }
        if let Some(Err(problem)) = copy {
            self.add_recovered(keys::metadata_copy(number), problem, Some(first.bytes.clone()));
        }
        if number >= self.base.next() {
            self.objects.push(first);
        }
        true
    }

    /// Reports the snapshots that differ from the state that the objects yield.
    fn compare_snapshots(&mut self) {
        let mut state = self.base.clone();
        let mut different = Vec::new();
        for object in &self.objects {
            // The caller reports an object that cannot be applied.
            if object.apply_to(&mut state).is_err() {
                break;
            }
            if self.snapshots.get(&state.next()).is_some_and(|snapshot| *snapshot != state) {
                different.push(keys::snapshot(state.next()));
            }
        }
        for key in different {
            self.add_recovered(key, "differs from the metadata objects before it".into(), None);
        }
    }

    fn add_recovered(&mut self, key: String, problem: String, replacement: Option<Bytes>) {
        let damage = Damage::new(key, problem, Impact::Recovered);
        self.damage.push(MetadataDamage { damage, replacement });
    }
}

/// The content of a placeholder: an entry of kind 0, which no release can decode.
const PLACEHOLDER: &[u8] = &[0, 1];

/// Returns the object that stands for changes which only a snapshot holds, such as those of a lost
/// object. No broker can write that number again, and a broker that needs the object stops.
pub(crate) fn placeholder(number: u64) -> VerifiedObject {
    repack(number, Incarnation(0), &Bytes::from_static(PLACEHOLDER))
}

pub(crate) fn is_placeholder(object: &Bytes) -> bool {
    envelope::unpack(object).is_ok_and(|(_, content)| content == PLACEHOLDER)
}

/// Builds the metadata object with this number from its writer and its encoded entries.
pub(crate) fn repack(number: u64, writer: Incarnation, content: &Bytes) -> VerifiedObject {
    let nonce = evidence::with_number(0, number);
    let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer, nonce };
    let bytes = join(&envelope::pack(header, vec![content.clone()]));
    VerifiedObject { bytes, writer, content: content.clone() }
}
