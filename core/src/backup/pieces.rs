//! Downloads the pieces of a backup, and checks each chunk against its digest.

use alloc::vec::Vec;

use bytes::Bytes;

use super::error::BackupError;
use super::io::{BucketIo, get, get_all, read_decoded};
use super::manifest::{Chunk, Piece};

/// The number of pieces that are downloaded together.
pub(super) const DOWNLOADS_MAX: usize = 4;

/// The verified chunks of a piece, or its damage.
type PieceContent = Result<Vec<(Chunk, Bytes)>, BackupError>;

/// Downloads and verifies pieces. A piece counts as damaged only if two downloads agree.
pub(super) fn read_pieces(
    backups: &mut BucketIo<'_>,
    pieces: &[Piece],
) -> Result<Vec<PieceContent>, BackupError> {
    let objects = get_all(backups, pieces.iter().map(|piece| piece.id.key()))?;
    let contents = pieces.iter().zip(objects).map(|(piece, object)| {
        let (key, mut first) = (piece.id.key(), Some(object));
        let read = || first.take().map_or_else(|| get(backups, &key), Ok);
        read_decoded(&key, read, |object| verified_chunks(piece, object))
    });
    contents.collect()
}

fn verified_chunks(piece: &Piece, object: Option<Bytes>) -> PieceContent {
    let damaged = |problem| BackupError::DamagedBackup { key: piece.id.key(), problem };
    let object = object.ok_or_else(|| damaged("is missing"))?;
    let verified = piece.chunks.iter().map(|&(chunk, position)| {
        let bytes = object.get(position as usize..)?.get(..chunk.length as usize)?;
        (Chunk::of(bytes) == chunk).then(|| (chunk, object.slice_ref(bytes)))
    });
    verified.collect::<Option<_>>().ok_or_else(|| damaged("is corrupt"))
}
