//! Packs the chunks of a backup into pieces. A chunk that the target already has is not stored
//! again.
//!
//! Each backup verifies a share of the pieces that it reuses, and copies the chunks of a damaged one
//! from the source again.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::StorageKind;
use super::error::{BackupError, CopyError, SourceProblem};
use super::io::{BucketIo, NewObject, Observer, create_all, perform_all};
use super::io::{get_all, list_keys};
use super::manifest::{Chunk, FileEntry, Manifest, Piece, PieceId, digest, total_bytes};
use super::pieces::{DOWNLOADS_MAX, read_pieces};
use crate::cluster::BucketOp;
use crate::damage::Progress;

/// The number of pieces that are uploaded together.
const UPLOADS_MAX: usize = 4;

/// The number of backups that may share a piece with unused chunks, which can be deleted records.
const PARTLY_USED_BACKUPS_MAX: u64 = 7;
/// The number of consecutive backups that together verify every reused piece. The phase of a piece is
/// its digest modulo this, and that of a backup is its number modulo this.
const VERIFICATION_CYCLE: usize = 7;
/// The prefix of the objects that list the pieces of an incomplete backup, as manifests without files.
const UPLOADS: &str = "incomplete-pieces";

/// The result of one attempt to copy the source. It is a consistent copy if there are no problems.
#[derive(Debug, Default)]
pub(crate) struct Attempt {
    pub(crate) files: Vec<FileEntry>,
    pub(crate) partitions: usize,
    pub(crate) problems: Vec<SourceProblem>,
    pub(crate) warnings: Vec<String>,
}

impl Attempt {
    /// Records the problem of a step that can be retried. The attempt continues, so that the next
    /// one has less to copy.
    pub(crate) fn tolerate<T>(
        &mut self,
        result: Result<T, CopyError>,
    ) -> Result<Option<T>, BackupError> {
        match result {
            Ok(value) => return Ok(Some(value)),
            Err(CopyError::Retry(problem)) => self.problems.push(problem),
            Err(CopyError::Fatal(error)) => return Err(error),
        }
        Ok(None)
    }
}

/// A file that has been copied before.
#[derive(Clone, Debug)]
pub(crate) struct KnownFile {
    pub(crate) entry: FileEntry,
    /// Whether this backup copied it, in an earlier attempt.
    pub(crate) is_own: bool,
}

/// The writer of one backup.
pub(crate) struct BackupWriter<'a, 'io> {
    pub(super) target: &'a mut BucketIo<'io>,
    pub(crate) observer: &'a mut dyn Observer,
    /// The size at which a piece is closed, and the usual size of a chunk.
    pub(crate) piece_bytes: u64,
    pub(super) uploaded_bytes: u64,
    number: u64,
    files: ChunkMap<String, KnownFile>,
    /// The chunks in `pieces` and in `open`.
    stored: ChunkSet<Chunk>,
    pieces: Vec<Piece>,
    /// The size of the `pieces` of each phase.
    bytes_by_phase: [u64; VERIFICATION_CYCLE],
    open: Vec<(Chunk, Bytes)>,
    open_bytes: u64,
    uploads: Vec<NewObject>,
    progress: Progress,
}

impl<'a, 'io> BackupWriter<'a, 'io> {
    pub(super) fn new(
        target: &'a mut BucketIo<'io>,
        observer: &'a mut dyn Observer,
        number: u64,
        piece_bytes: u32,
    ) -> Self {
        Self {
            target,
            observer,
            piece_bytes: piece_bytes.max(1).into(),
            uploaded_bytes: 0,
            number,
            files: ChunkMap::new(),
            stored: ChunkSet::new(),
            pieces: Vec::new(),
            bytes_by_phase: [0; VERIFICATION_CYCLE],
            open: Vec::new(),
            open_bytes: 0,
            uploads: Vec::new(),
            progress: Progress { done_bytes: 0, total_bytes: 0 },
        }
    }

    /// Reuses the files and the pieces of the previous backup. The chunks of a piece that is mostly
    /// unused, or old and partly unused, are copied again, so that the piece can be deleted.
    /// Returns a warning for each damaged piece.
    pub(super) fn build_on(
        &mut self,
        previous: Manifest,
        existing: &ChunkSet<PieceId>,
    ) -> Vec<String> {
        let Manifest { mut pieces, files, .. } = previous;
        pieces.retain(|piece| {
            let is_old = self.number.saturating_sub(piece.id.backup) >= PARTLY_USED_BACKUPS_MAX;
            let used_min = if is_old { piece.length } else { piece.length.div_ceil(2) };
            let used = total_bytes(piece.chunks.iter().map(|(chunk, _)| chunk));
            existing.contains(&piece.id) && used >= used_min.into()
        });
        let warnings = self.remove_damaged(&mut pieces);
        for piece in pieces {
            self.push_piece(piece);
        }
        let files = files.into_iter();
        self.files =
            files.map(|entry| (entry.path.clone(), KnownFile { entry, is_own: false })).collect();
        warnings
    }

    /// Reuses the pieces that interrupted runs of this backup have uploaded.
    pub(super) fn resume(&mut self, existing: &ChunkSet<PieceId>) -> Result<(), BackupError> {
        let keys = list_keys(self.target, UPLOADS)?;
        let lists = get_all(self.target, keys)?.into_iter().flatten();
        let mut pieces: Vec<Piece> = lists
            .filter_map(|bytes| Manifest::decode(&bytes).ok())
            .flat_map(|list| list.pieces)
            .filter(|piece| piece.id.backup == self.number && existing.contains(&piece.id))
            .collect();
        // No complete backup uses these pieces, so their damage needs no warning.
        self.remove_damaged(&mut pieces);
        for piece in pieces {
            if piece.chunks.iter().all(|(chunk, _)| !self.has(*chunk)) {
                self.push_piece(piece);
            }
        }
        Ok(())
    }

    fn push_piece(&mut self, piece: Piece) {
        self.stored.extend(piece.chunks.iter().map(|(chunk, _)| chunk));
        self.bytes_by_phase[phase_of(piece.id.digest)] += u64::from(piece.length);
        self.pieces.push(piece);
    }

    /// Reads the pieces that this backup has to verify, and removes those that are not proven intact.
    /// Returns the warnings.
    fn remove_damaged(&mut self, pieces: &mut Vec<Piece>) -> Vec<String> {
        let phase = phase_of(self.number.into());
        let due: Vec<Piece> =
            pieces.iter().filter(|piece| phase_of(piece.id.digest) == phase).cloned().collect();
        let mut intact = ChunkSet::new();
        let mut warnings = Vec::new();
        for group in due.chunks(DOWNLOADS_MAX) {
            // If a bad sector failed this backup, each later run would get the same number and fail too.
            let contents = match read_pieces(self.target, group) {
                Ok(contents) => contents,
                Err(error) => {
                    warnings.push(format!(
                        "earlier backups could not be verified, so a part of their data was copied \
                         again: {error}"
                    ));
                    break;
                }
            };
            for (Piece { id, .. }, content) in group.iter().zip(contents) {
                if content.is_ok() {
                    intact.insert(*id);
                } else {
                    warnings.push(format!(
                        "{} is corrupt, so the earlier backups that use it cannot be restored; its \
                         data was copied again",
                        id.key()
                    ));
                }
            }
        }
        pieces.retain(|piece| phase_of(piece.id.digest) != phase || intact.contains(&piece.id));
        warnings
    }

    /// Lists the pieces of the last upload for [`Self::resume`].
    fn record_upload(&mut self) -> Result<(), BackupError> {
        let pieces = self.pieces[self.pieces.len() - UPLOADS_MAX..].to_vec();
        let bytes = Manifest {
            kind: StorageKind::Directory,
            started_ms: 0,
            partitions: 0,
            pieces,
            files: Vec::new(),
        }
        .encode();
        let key = format!("{UPLOADS}/{:032x}", digest(&bytes));
        create_all(self.target, Vec::from([NewObject { key, data: Vec::from([bytes]) }])).map(drop)
    }

    /// Returns the last copy of a file, if it has this version.
    pub(crate) fn known(&self, path: &str, version: u128) -> Option<&KnownFile> {
        self.files.get(path).filter(|known| known.entry.version == version)
    }

    /// Returns the last copy of a file, if it has this version and all its chunks are stored.
    pub(crate) fn reusable(&self, path: &str, version: u128) -> Option<FileEntry> {
        let entry = &self.known(path, version)?.entry;
        entry.chunks.iter().all(|chunk| self.has(*chunk)).then(|| entry.clone())
    }

    /// Records a verified copy of a file for later attempts.
    pub(crate) fn remember(&mut self, entry: &FileEntry) {
        self.files.insert(entry.path.clone(), KnownFile { entry: entry.clone(), is_own: true });
    }

    /// Forgets the files that match, so that they are read from the source again.
    pub(crate) fn forget(&mut self, is_stale: impl Fn(&KnownFile) -> bool) {
        self.files.retain(|_, known| !is_stale(known));
    }

    /// Returns the files that have been copied before.
    pub(crate) fn known_files(&self) -> impl Iterator<Item = &KnownFile> {
        self.files.values()
    }

    pub(crate) fn has(&self, chunk: Chunk) -> bool {
        self.stored.contains(&chunk)
    }

    /// Begins the progress report of an attempt.
    pub(crate) fn expect_bytes(&mut self, total_bytes: u64) {
        self.progress = Progress { done_bytes: 0, total_bytes };
    }

    pub(crate) fn advance(&mut self, bytes: u64) {
        let Progress { done_bytes, total_bytes } = &mut self.progress;
        *done_bytes = done_bytes.saturating_add(bytes).min(*total_bytes);
        self.observer.progress(self.progress);
    }

    /// Stores a chunk.
    pub(crate) fn add(&mut self, bytes: Bytes) -> Result<Chunk, BackupError> {
        let chunk = Chunk::of(&bytes);
        if self.stored.insert(chunk) {
            self.open_bytes += u64::from(chunk.length);
            self.open.push((chunk, bytes));
        }
        if self.open_bytes >= self.piece_bytes {
            self.end_piece()?;
        }
        Ok(chunk)
    }

    /// Makes the next chunk begin a new piece.
    pub(crate) fn end_piece(&mut self) -> Result<(), BackupError> {
        self.close_piece();
        if self.uploads.len() >= UPLOADS_MAX {
            self.upload()?;
            self.record_upload()?;
        }
        Ok(())
    }

    /// Stores a file in chunks of `chunk_bytes`.
    pub(crate) fn add_file(
        &mut self,
        path: &str,
        bytes: &Bytes,
        chunk_bytes: usize,
    ) -> Result<FileEntry, BackupError> {
        let chunks = bytes.chunks(chunk_bytes).map(|chunk| self.add(bytes.slice_ref(chunk)));
        let chunks = chunks.collect::<Result<_, _>>()?;
        Ok(FileEntry { path: path.into(), chunks, ..FileEntry::default() })
    }

    fn close_piece(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let mut chunks = Vec::new();
        let mut data = Vec::new();
        let mut digests = Vec::new();
        let mut length: u32 = 0;
        for (chunk, bytes) in self.open.drain(..) {
            chunks.push((chunk, length));
            data.push(bytes);
            digests.extend(chunk.digest.to_be_bytes());
            length = length.checked_add(chunk.length).expect("a piece is smaller than 4 GiB");
        }
        // The piece joins the smallest phase, so that each backup verifies a similar amount.
        let phases = self.bytes_by_phase.iter().zip(0_u128..);
        let (_, phase) = phases.min().expect("the cycle is not empty");
        let digest = (digest(&digests) >> 8) * VERIFICATION_CYCLE as u128 + phase;
        let id = PieceId { backup: self.number, digest };
        self.push_piece(Piece { id, length, chunks });
        self.uploads.push(NewObject { key: id.key(), data });
        self.uploaded_bytes += core::mem::take(&mut self.open_bytes);
    }

    fn upload(&mut self) -> Result<(), BackupError> {
        // A key determines the contents, so a different object is a corrupt piece that an
        // interrupted backup left.
        let corrupt = create_all(self.target, core::mem::take(&mut self.uploads))?;
        let deletes = corrupt.iter().map(|piece| BucketOp::Delete { key: piece.key.clone() });
        perform_all(self.target, deletes)?;
        match create_all(self.target, corrupt)?.pop() {
            Some(NewObject { key, .. }) => {
                Err(BackupError::DamagedBackup { key, problem: "is corrupt" })
            }
            None => Ok(()),
        }
    }

    /// Uploads the remaining chunks. Returns the pieces that hold the chunks of `files`.
    pub(super) fn finish(&mut self, files: &[FileEntry]) -> Result<Vec<Piece>, BackupError> {
        let used: ChunkSet<&Chunk> = files.iter().flat_map(|file| &file.chunks).collect();
        self.open.retain(|(chunk, _)| used.contains(chunk));
        self.open_bytes = total_bytes(self.open.iter().map(|(chunk, _)| chunk));
        self.close_piece();
        self.upload()?;
        let lists = list_keys(self.target, UPLOADS)?.into_iter();
        perform_all(self.target, lists.map(|key| BucketOp::Delete { key }))?;
        let mut pieces = core::mem::take(&mut self.pieces);
        pieces.retain_mut(|piece| {
            piece.chunks.retain(|(chunk, _)| used.contains(chunk));
            !piece.chunks.is_empty()
        });
        Ok(pieces)
    }
}

fn phase_of(value: u128) -> usize {
    usize::try_from(value % VERIFICATION_CYCLE as u128).expect("a phase is below the cycle")
}
