//! Kafka's `ClientQuotaRecord` (version 0) in the metadata log. The record type number is persisted
//! and must never change.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::{QuotaEntity, QuotaEntityName, QuotaLimit};
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
    put_compact_string, put_uvarint,
};

const FRAME_VERSION: u32 = 1;
/// The record type (API key) of `ClientQuotaRecord`.
pub const QUOTA: u32 = 14;

/// A record that sets or removes one quota.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuotaRecord {
    /// The entity that the quota applies to.
    pub entity: QuotaEntity,
    /// Kafka's config key for the quota.
    pub key: Arc<str>,
    /// The new limit, or `None` to remove the quota.
    pub value: Option<QuotaLimit>,
}

impl QuotaRecord {
    /// Encodes the record, including its frame header.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(64);
        for byte in [FRAME_VERSION, QUOTA, 0] {
            put_uvarint(&mut out, byte);
        }
        let parts = self.entity.parts();
        put_compact_length(&mut out, parts.len());
        for (kind, name) in parts {
            put_compact_string(&mut out, kind);
            let name = match name {
                QuotaEntityName::Default => None,
                QuotaEntityName::Is(name) => Some(&**name),
            };
            put_compact_nullable_string(&mut out, name);
            put_uvarint(&mut out, 0);
        }
        put_compact_string(&mut out, &self.key);
        out.put_f64(self.value.map_or(0.0, QuotaLimit::value));
        out.put_u8(u8::from(self.value.is_none()));
        put_uvarint(&mut out, 0);
        out.freeze()
    }

    /// Decodes a record, including its frame header.
    ///
    /// # Errors
    /// Fails if the version is unknown or the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let frame = reader.uvarint()?;
        let api_key = reader.uvarint()?;
        let version = reader.uvarint()?;
        if frame != FRAME_VERSION || api_key != QUOTA || version != 0 {
            return Err(RecordDecodeError::UnknownVersion(version.cast_signed()));
        }
        let parts: Vec<(&str, QuotaEntityName)> = reader.compact_array(|reader| {
            let kind = reader.compact_string()?;
            let name = reader.compact_nullable_string()?;
            reader.tagged_fields(|_, _| Ok(()))?;
            Ok((
                kind,
                name.map_or(QuotaEntityName::Default, |name| QuotaEntityName::Is(Arc::from(name))),
            ))
        })?;
        let mut entity = QuotaEntity::default();
        for (kind, name) in parts {
            // Reject an entity type from a newer Kafka: ignoring it would apply the quota to other
            // clients too.
            *entity.part_mut(kind).ok_or(RecordDecodeError::UnknownVersion(0))? = Some(name);
        }
        let key = Arc::from(reader.compact_string()?);
        let value = f64::from_bits(reader.i64()?.cast_unsigned());
        let value = (!reader.bool()?).then_some(QuotaLimit::new(value));
        reader.tagged_fields(|_, _| Ok(()))?;
        Ok(Self { entity, key, value })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name() -> impl Strategy<Value = Option<QuotaEntityName>> {
        let name = prop_oneof![
            Just(QuotaEntityName::Default),
            "[a-zé]{0,5}".prop_map(|name| QuotaEntityName::Is(Arc::from(name.as_str()))),
        ];
        prop::option::of(name)
    }

    proptest! {
        #[test]
        fn quota_records_round_trip(
            (user, client_id, address) in (name(), name(), name()),
            value in prop::option::of(0.1_f64..1e12),
        ) {
            let entity = QuotaEntity { user, client_id, address };
            let value = value.map(QuotaLimit::new);
            let record = QuotaRecord { entity, key: Arc::from("producer_byte_rate"), value };
            prop_assert_eq!(QuotaRecord::decode(&record.encode()), Ok(record));
        }
    }
}
