//! Reads and verifies the whole metadata chain without joining the cluster: every object, every
//! copy and every bundle.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::bundle::{self, MetadataBundle};
use super::lookup::{self, VerifiedObject};
use crate::batch::join;
use crate::cluster::chain::envelope::{self, BucketObjectKind, MISSING, ObjectError, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, keys};
use crate::damage::{Damage, Impact};

/// A damaged metadata object, copy or bundle.
#[derive(Clone, Debug)]
pub(crate) struct MetadataDamage {
    pub(crate) damage: Damage,
    /// The correct content, if it is known.
    pub(crate) replacement: Option<Bytes>,
}

/// The result of reading the chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetadataScan {
    /// The objects up to the end of the chain, or up to the first one that is lost.
    pub(crate) objects: Vec<VerifiedObject>,
    pub(crate) damage: Vec<MetadataDamage>,
}

impl MetadataScan {
    /// Reads the chain, calling `perform` for one operation at a time. Brokers may be running:
    /// everything that a LIST shows was written after the objects that are then expected to exist.
    pub(crate) fn read<E>(
        perform: &mut impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    ) -> Result<Self, E> {
        let mut list = |prefix: &str| {
            perform(BucketOp::List { folder: prefix.into() }).map(BucketOutcome::into_keys)
        };
        let incarnations = list(keys::INCARNATIONS)?;
        let bundles = keys::numbers(keys::BUNDLES, &list(keys::BUNDLES)?);
        let mut listed = list(keys::METADATA)?;
        let copies: BTreeSet<String> =
            listed.iter().filter(|key| key.contains('.')).cloned().collect();
        listed.iter_mut().for_each(|key| key.truncate(key.find('.').unwrap_or(key.len())));
        let joins = incarnations.iter().filter_map(|key| keys::incarnation_of(key));
        let last = (joins.filter(|it| !it.is_synthetic()).map(|it| it.0))
            .chain(keys::numbers(keys::METADATA, &listed))
            .chain(
                bundles
                    .last()
                    .map(|last| last.saturating_add(1).saturating_mul(bundle::OBJECTS) - 1),
            )
            .max();
        let mut get = |key| perform(BucketOp::Get { key }).map(BucketOutcome::into_bytes);
        let (mut scan, mut bundled) = (Self::default(), Ok(Vec::new()));
        for number in last.into_iter().flat_map(|last| 0..=last) {
            let (index, position) = (number / bundle::OBJECTS, number % bundle::OBJECTS);
            if position == 0 {
                let bytes = if bundles.contains(&index) { get(keys::bundle(index))? } else { None };
                bundled = bytes.map_or(Ok(Vec::new()), |bytes| bundle::decode(&bytes, index));
            }
            let copy_key = keys::metadata_copy(number);
            let copy = if copies.contains(&copy_key) { get(copy_key)? } else { None };
            let in_bundle = bundled.iter().flatten().nth(usize::try_from(position).unwrap_or(0));
            if !scan.add(get(keys::metadata(number))?, copy, in_bundle) {
                break;
            }
            if let (Err(error), true) = (&bundled, position + 1 == bundle::OBJECTS) {
                scan.add_recovered(keys::bundle(index), error.problem(), scan.last_bundle());
            }
        }
        Ok(scan)
    }

    /// Returns the damage that ended the scan before the end of the chain.
    pub(crate) fn lost(&self) -> Option<&Damage> {
        self.damage.iter().map(|it| &it.damage).find(|it| it.impact == Impact::CannotStart)
    }

    /// Adds the next object from its three possible sources. Returns `false` if it is lost.
    fn add(
        &mut self,
        object: Option<Bytes>,
        copy: Option<Bytes>,
        in_bundle: Option<&(Incarnation, Bytes)>,
    ) -> bool {
        let number = self.objects.len() as u64;
        let verify = |bytes| VerifiedObject::new(bytes, number).map_err(ObjectError::problem);
        let (object, copy) = (object.map_or(Err(MISSING.into()), verify), copy.map(verify));
        let in_bundle = in_bundle.map(|(writer, content)| repack(number, *writer, content));
        let mut valid = object.iter().chain(copy.iter().flatten()).chain(&in_bundle);
        let Some(first) = valid.next().cloned() else {
            let damage = lookup::lost(number, &object.err().unwrap_or_default());
            self.damage.push(MetadataDamage { damage, replacement: None });
            return false;
        };
        if valid.any(|other| (other.writer, &other.content) != (first.writer, &first.content)) {
            let problem =
                format!("differs from its copy or from {}", keys::bundle(number / bundle::OBJECTS));
            let damage = Damage::new(keys::metadata(number), problem, Impact::CannotStart);
            self.damage.push(MetadataDamage { damage, replacement: None });
            return false;
        }
        if let Err(problem) = object {
            self.add_recovered(keys::metadata(number), problem, Some(first.bytes.clone()));
        }
        if let Some(Err(problem)) = copy {
            self.add_recovered(keys::metadata_copy(number), problem, Some(first.bytes.clone()));
        }
        self.objects.push(first);
        true
    }

    fn add_recovered(&mut self, key: String, problem: String, replacement: Option<Bytes>) {
        let damage = Damage::new(key, problem, Impact::Recovered);
        self.damage.push(MetadataDamage { damage, replacement });
    }

    /// Encodes the bundle that ends with the last object.
    fn last_bundle(&self) -> Option<Bytes> {
        let (mut bundle, end) = (MetadataBundle::default(), self.objects.len() as u64);
        let objects =
            (0..).zip(&self.objects).filter(|(number, _)| number + bundle::OBJECTS >= end);
        match objects.filter_map(|(at, it)| bundle.add(at, it.writer, &it.content)).last()? {
            BucketOp::Create { data, .. } => Some(join(&data)),
            _ => None,
        }
    }
}

/// Builds the metadata object with this number from its writer and its encoded entries.
pub(crate) fn repack(number: u64, writer: Incarnation, content: &Bytes) -> VerifiedObject {
    let nonce = evidence::with_number(0, number);
    let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer, nonce };
    let bytes = join(&envelope::pack(header, vec![content.clone()]));
    VerifiedObject { bytes, writer, content: content.clone() }
}
