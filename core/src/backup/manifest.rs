//! The manifest of a backup. Integers are big endian, and lists and strings are in Kafka's compact
//! encoding. A digest is the first 16 bytes of a SHA-256 hash.
//!
//! ```text
//! magic "VDBK", format u16, kind u8, start time i64, partitions u32
//! pieces [backup number u64, digest, length u32, chunks [digest, length u32, position u32]]
//! files  [path, version, stable chunks u32, next offset i64, tail digest, chunks [digest, length u32]]
//! digest of all preceding bytes
//! ```

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};
use verdict_collections::ChunkSet;

use crate::codec::{RecordDecodeError, RecordReader, put_compact_length, put_compact_string};
use crate::types::Offset;

const MAGIC: &[u8; 4] = b"VDBK";
const FORMAT: u16 = 1;

/// The key prefix of the manifests.
pub(crate) const MANIFESTS: &str = "backups";
/// The key prefix of the pieces.
pub(crate) const PIECES: &str = "pieces";

pub(crate) fn digest(bytes: &[u8]) -> u128 {
    let hash = Sha256::digest(bytes);
    u128::from_be_bytes(*hash.first_chunk().expect("a SHA-256 hash has 32 bytes"))
}

pub(crate) fn manifest_key(number: u64) -> String {
    format!("{MANIFESTS}/{number:020}")
}

pub(crate) fn parse_manifest_key(key: &str) -> Option<u64> {
    let number = key.strip_prefix(MANIFESTS)?.strip_prefix('/')?.parse().ok()?;
    (manifest_key(number) == key).then_some(number)
}

/// The kind of storage that a backup was taken from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageKind {
    /// The data directory of a standalone broker.
    Directory,
    /// The bucket of a cluster.
    Bucket,
}

impl fmt::Display for StorageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Directory => "data directory",
            Self::Bucket => "bucket",
        })
    }
}

/// A run of bytes, identified by its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Chunk {
    pub(crate) digest: u128,
    pub(crate) length: u32,
}

impl Chunk {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let length = u32::try_from(bytes.len()).expect("a chunk is smaller than 4 GiB");
        Self { digest: digest(bytes), length }
    }

    fn encode(self, out: &mut BytesMut) {
        out.put_u128(self.digest);
        out.put_u32(self.length);
    }

    fn decode(reader: &mut RecordReader<'_>) -> Result<Self, RecordDecodeError> {
        Ok(Self { digest: reader.uuid()?, length: reader.i32()?.cast_unsigned() })
    }
}

pub(crate) fn total_bytes<'a>(chunks: impl IntoIterator<Item = &'a Chunk>) -> u64 {
    chunks.into_iter().map(|chunk| u64::from(chunk.length)).sum()
}

/// Identifies a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PieceId {
    /// The number of the backup that wrote the piece.
    pub(crate) backup: u64,
    /// Derived from the digests of its chunks. It also determines which backups verify the piece.
    pub(crate) digest: u128,
}

impl PieceId {
    pub(crate) fn key(self) -> String {
        format!("{PIECES}/{:020}-{:032x}", self.backup, self.digest)
    }

    pub(crate) fn parse(key: &str) -> Option<Self> {
        let (backup, digest) = key.strip_prefix(PIECES)?.strip_prefix('/')?.split_once('-')?;
        let id =
            Self { backup: backup.parse().ok()?, digest: u128::from_str_radix(digest, 16).ok()? };
        (id.key() == key).then_some(id)
    }
}

/// A piece, and those of its chunks that the backup uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) id: PieceId,
    pub(crate) length: u32,
    /// Each chunk with its position in the piece.
    pub(crate) chunks: Vec<(Chunk, u32)>,
}

/// The leading part of a segment that the broker never changes, from which the next backup resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StablePrefix {
    /// The number of chunks.
    pub(crate) chunks: u32,
    /// The offset after the last batch.
    pub(crate) next_offset: Offset,
    /// The digest of the last bytes.
    pub(crate) tail: u128,
}

/// A file of a data directory or an object of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileEntry {
    pub(crate) path: String,
    /// Changes if the source replaces the file. Restore does not use it.
    pub(crate) version: u128,
    pub(crate) stable: StablePrefix,
    /// The contents. An object has exactly one chunk.
    pub(crate) chunks: Vec<Chunk>,
}

/// The description of one backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) kind: StorageKind,
    pub(crate) started_ms: i64,
    pub(crate) partitions: u32,
    pub(crate) pieces: Vec<Piece>,
    pub(crate) files: Vec<FileEntry>,
}

/// The reason why a manifest cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ManifestError {
    Corrupt,
    UnsupportedFormat(u16),
}

impl From<RecordDecodeError> for ManifestError {
    fn from(_: RecordDecodeError) -> Self {
        Self::Corrupt
    }
}

impl Manifest {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::from(&MAGIC[..]);
        out.put_u16(FORMAT);
        out.put_u8(u8::from(self.kind == StorageKind::Bucket));
        out.put_i64(self.started_ms);
        out.put_u32(self.partitions);
        put_compact_length(&mut out, self.pieces.len());
        for piece in &self.pieces {
            out.put_u64(piece.id.backup);
            out.put_u128(piece.id.digest);
            out.put_u32(piece.length);
            put_compact_length(&mut out, piece.chunks.len());
            for (chunk, position) in &piece.chunks {
                chunk.encode(&mut out);
                out.put_u32(*position);
            }
        }
        put_compact_length(&mut out, self.files.len());
        for file in &self.files {
            put_compact_string(&mut out, &file.path);
            out.put_u128(file.version);
            out.put_u32(file.stable.chunks);
            out.put_i64(file.stable.next_offset);
            out.put_u128(file.stable.tail);
            put_compact_length(&mut out, file.chunks.len());
            file.chunks.iter().for_each(|chunk| chunk.encode(&mut out));
        }
        out.put_u128(digest(&out));
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ManifestError> {
        let (covered, expected) = bytes.split_last_chunk().ok_or(ManifestError::Corrupt)?;
        let body = covered.strip_prefix(MAGIC).ok_or(ManifestError::Corrupt)?;
        if digest(covered) != u128::from_be_bytes(*expected) {
            return Err(ManifestError::Corrupt);
        }
        let reader = &mut RecordReader::new(body);
        match reader.u16()? {
            FORMAT => {}
            other => return Err(ManifestError::UnsupportedFormat(other)),
        }
        let manifest = Self {
            kind: if reader.bool()? { StorageKind::Bucket } else { StorageKind::Directory },
            started_ms: reader.i64()?,
            partitions: reader.i32()?.cast_unsigned(),
            pieces: reader.compact_array(decode_piece)?,
            files: reader.compact_array(decode_file)?,
        };
        (reader.is_empty() && manifest.is_valid()).then_some(manifest).ok_or(ManifestError::Corrupt)
    }

    /// Returns whether every file has a safe and unique path, and every chunk is in a piece.
    fn is_valid(&self) -> bool {
        let stored = self.pieces.iter().flat_map(|piece| &piece.chunks);
        let stored: ChunkSet<Chunk> = stored.map(|(chunk, _)| *chunk).collect();
        let mut paths = ChunkSet::new();
        self.files.iter().all(|file| {
            is_safe_path(&file.path)
                && paths.insert(&file.path)
                && file.stable.chunks as usize <= file.chunks.len()
                && (self.kind == StorageKind::Directory || file.chunks.len() == 1)
                && file.chunks.iter().all(|chunk| stored.contains(chunk))
        })
    }
}

/// Returns whether a path is relative and stays inside its root.
fn is_safe_path(path: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    path.split('/').all(|name| !matches!(name, "" | "." | "..") && name.bytes().all(is_legal))
}

fn decode_piece(reader: &mut RecordReader<'_>) -> Result<Piece, RecordDecodeError> {
    Ok(Piece {
        id: PieceId { backup: reader.i64()?.cast_unsigned(), digest: reader.uuid()? },
        length: reader.i32()?.cast_unsigned(),
        chunks: reader
            .compact_array(|reader| Ok((Chunk::decode(reader)?, reader.i32()?.cast_unsigned())))?,
    })
}

fn decode_file(reader: &mut RecordReader<'_>) -> Result<FileEntry, RecordDecodeError> {
    Ok(FileEntry {
        path: reader.compact_string()?.into(),
        version: reader.uuid()?,
        stable: StablePrefix {
            chunks: reader.i32()?.cast_unsigned(),
            next_offset: reader.i64()?,
            tail: reader.uuid()?,
        },
        chunks: reader.compact_array(Chunk::decode)?,
    })
}
