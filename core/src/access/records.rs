//! ACL, SCRAM and delegation token records of the metadata log, in Kafka's KRaft schemas. The record
//! type numbers are persisted and must never change.

use alloc::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    Acl, DelegationToken, Operation, PatternType, Permission, Principal, ResourceType,
    ScramCredential, ScramMechanism,
};
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_string, put_uvarint,
};

const FRAME_VERSION: u32 = 1;
const TOKEN: u32 = 10;
const SCRAM: u32 = 11;
const ACL: u32 = 18;
const REMOVE_ACL: u32 = 19;
const REMOVE_SCRAM: u32 = 22;
const REMOVE_TOKEN: u32 = 26;

/// An ACL, SCRAM or delegation token metadata record. All records have version 0.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AccessRecord {
    /// Kafka's `AccessControlEntryRecord`.
    Acl {
        /// The id that a later removal refers to.
        id: u128,
        /// The ACL.
        acl: Acl,
    },
    /// Kafka's `RemoveAccessControlEntryRecord`.
    RemoveAcl {
        /// The id of the ACL to remove.
        id: u128,
    },
    /// Kafka's `UserScramCredentialRecord`.
    Scram {
        /// The user's name.
        user: Arc<str>,
        /// The SCRAM mechanism.
        mechanism: ScramMechanism,
        /// The credential.
        credential: ScramCredential,
    },
    /// Kafka's `RemoveUserScramCredentialRecord`.
    RemoveScram {
        /// The user's name.
        user: Arc<str>,
        /// The SCRAM mechanism.
        mechanism: ScramMechanism,
    },
    /// Kafka's `DelegationTokenRecord`, which creates a token or replaces the one with the same id.
    Token(DelegationToken),
    /// Kafka's `RemoveDelegationTokenRecord`.
    RemoveToken {
        /// The token id.
        id: Arc<str>,
    },
}

/// Returns whether `api_key` is the record type of an [`AccessRecord`].
#[must_use]
pub const fn handles(api_key: u32) -> bool {
    matches!(api_key, SCRAM | ACL | REMOVE_ACL | REMOVE_SCRAM | TOKEN | REMOVE_TOKEN)
}

impl AccessRecord {
    /// Encodes the record, including its frame header.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(128);
        put_uvarint(&mut out, FRAME_VERSION);
        let api_key = match self {
            Self::Acl { .. } => ACL,
            Self::RemoveAcl { .. } => REMOVE_ACL,
            Self::Scram { .. } => SCRAM,
            Self::RemoveScram { .. } => REMOVE_SCRAM,
            Self::Token(_) => TOKEN,
            Self::RemoveToken { .. } => REMOVE_TOKEN,
        };
        put_uvarint(&mut out, api_key);
        put_uvarint(&mut out, 0);
        match self {
            Self::Acl { id, acl } => {
                out.put_u128(*id);
                out.put_i8(acl.resource.code());
                put_compact_string(&mut out, &acl.name);
                out.put_i8(acl.pattern.code());
                put_compact_string(&mut out, &acl.principal);
                put_compact_string(&mut out, &acl.host);
                out.put_i8(acl.operation.code());
                out.put_i8(acl.permission.code());
            }
            Self::RemoveAcl { id } => out.put_u128(*id),
            Self::Scram { user, mechanism, credential } => {
                put_compact_string(&mut out, user);
                out.put_i8(mechanism.code());
                for bytes in [&credential.salt, &credential.stored_key, &credential.server_key] {
                    put_compact_length(&mut out, bytes.len());
                    out.put_slice(bytes);
                }
                out.put_i32(credential.iterations);
            }
            Self::RemoveScram { user, mechanism } => {
                put_compact_string(&mut out, user);
                out.put_i8(mechanism.code());
            }
            Self::Token(token) => put_token(&mut out, token),
            Self::RemoveToken { id } => put_compact_string(&mut out, id),
        }
        put_uvarint(&mut out, 0);
        out.freeze()
    }

    /// Decodes a record, including its frame header.
    ///
    /// # Errors
    /// Fails if the version or record type is unknown, or if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let frame = reader.uvarint()?;
        let api_key = reader.uvarint()?;
        let version = reader.uvarint()?;
        if frame != FRAME_VERSION || version != 0 || !handles(api_key) {
            return Err(RecordDecodeError::UnknownVersion(version.cast_signed()));
        }
        let record = match api_key {
            ACL => Self::Acl { id: reader.uuid()?, acl: read_acl(&mut reader)? },
            REMOVE_ACL => Self::RemoveAcl { id: reader.uuid()? },
            TOKEN => Self::Token(read_token(&mut reader)?),
            REMOVE_TOKEN => Self::RemoveToken { id: Arc::from(reader.compact_string()?) },
            _ => {
                let user = Arc::from(reader.compact_string()?);
                let mechanism = decode_code(reader.i8()?, ScramMechanism::from_code)?;
                if api_key == SCRAM {
                    let credential = read_credential(&mut reader)?;
                    Self::Scram { user, mechanism, credential }
                } else {
                    Self::RemoveScram { user, mechanism }
                }
            }
        };
        reader.tagged_fields(|_, _| Ok(()))?;
        Ok(record)
    }
}

/// Decodes an enum code. An unknown code, written by a newer Kafka, is an error: the entry could
/// not be enforced, and the broker must not serve requests with only part of it.
fn decode_code<T>(code: i8, read: impl Fn(i8) -> Option<T>) -> Result<T, RecordDecodeError> {
    read(code).ok_or(RecordDecodeError::UnknownVersion(i32::from(code)))
}

fn read_acl(reader: &mut RecordReader<'_>) -> Result<Acl, RecordDecodeError> {
    Ok(Acl {
        resource: decode_code(reader.i8()?, ResourceType::from_code)?,
        name: Arc::from(reader.compact_string()?),
        pattern: decode_code(reader.i8()?, PatternType::from_code)?,
        principal: Arc::from(reader.compact_string()?),
        host: Arc::from(reader.compact_string()?),
        operation: decode_code(reader.i8()?, Operation::from_code)?,
        permission: decode_code(reader.i8()?, Permission::from_code)?,
    })
}

fn read_credential(reader: &mut RecordReader<'_>) -> Result<ScramCredential, RecordDecodeError> {
    let mut bytes = || {
        let length = reader.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::UnexpectedNull)?;
        reader.take(length as usize).map(<[u8]>::to_vec)
    };
    let salt = bytes()?;
    let stored_key = bytes()?;
    let server_key = bytes()?;
    Ok(ScramCredential { salt, stored_key, server_key, iterations: reader.i32()? })
}

fn put_token(out: &mut BytesMut, token: &DelegationToken) {
    put_compact_string(out, token.owner.as_str());
    put_compact_string(out, token.requester.as_str());
    put_compact_length(out, token.renewers.len());
    for renewer in &token.renewers {
        put_compact_string(out, renewer.as_str());
    }
    for time_ms in [token.issued_ms, token.max_ms, token.expiry_ms] {
        out.put_i64(time_ms);
    }
    put_compact_string(out, &token.id);
}

fn read_token(reader: &mut RecordReader<'_>) -> Result<DelegationToken, RecordDecodeError> {
    Ok(DelegationToken {
        owner: read_principal(reader)?,
        requester: read_principal(reader)?,
        renewers: reader.compact_array(read_principal)?,
        issued_ms: reader.i64()?,
        max_ms: reader.i64()?,
        expiry_ms: reader.i64()?,
        id: Arc::from(reader.compact_string()?),
    })
}

fn read_principal(reader: &mut RecordReader<'_>) -> Result<Principal, RecordDecodeError> {
    let text = reader.compact_string()?;
    let (kind, name) = text.split_once(':').unwrap_or(("", text));
    Ok(Principal::new(kind, name))
}
