//! An answer on its way out: its buffers, and between them what is left in files.
//!
//! What is in a file goes out from there, so that its bytes are never copied (`sendfile`); where
//! the system cannot do that, or they are to be encrypted, they are read and written piece by piece.
//! A file that falls short of what the answer says of it ends the connection: half of the answer may
//! have gone.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes};
use rustix::buffer::spare_capacity;
use tokio::io::AsyncWriteExt;
use verdict_core::wire::FrameParts;

use crate::network::buffer_chain::Pieces;
use crate::network::stream::Stream;
use crate::storage::OpenRun;
use crate::storage::file_regions::Opened;

/// Bytes that are read at once where a file cannot be sent.
const READ_BYTES: u64 = 256 * 1024;

/// An answer, or what is left of it.
pub(crate) struct Outgoing {
    pieces: Pieces,
    /// Bytes of the buffers that have gone.
    gone: usize,
    runs: VecDeque<Run>,
}

/// What is left of the bytes that are in one file.
struct Run {
    /// How many bytes of the buffers go before them.
    at: usize,
    file: OpenRun,
    /// Whether they are read, because the file cannot be sent.
    is_read: bool,
    /// What was read and has not gone.
    read: Bytes,
}

impl Outgoing {
    /// An answer and the files of [`FrameParts::files_at`], in order.
    pub(crate) fn new(frame: FrameParts, opened: Opened) -> Self {
        assert_eq!(frame.files_at.len(), opened.len(), "every file of an answer was opened");
        let run = |(at, file)| Run { at, file, is_read: false, read: Bytes::new() };
        let runs = frame.files_at.into_iter().zip(opened).map(run).collect();
        Self { pieces: Pieces::new(frame.parts), gone: 0, runs }
    }

    /// Bytes that are left.
    pub(crate) fn left(&self) -> usize {
        self.pieces.remaining() + self.runs.iter().map(Run::left).sum::<usize>()
    }

    /// Writes what is left, to the last byte that an encrypted stream or madsim's may hold back. May
    /// be dropped half way: what was written is gone from it.
    pub(crate) async fn write_to(&mut self, stream: &mut Stream) -> io::Result<()> {
        loop {
            let written = match self.runs.front_mut() {
                None if !self.pieces.has_remaining() => return stream.flush().await,
                None => stream.write_buf(&mut self.pieces).await?,
                Some(run) if run.at > self.gone => {
                    let chunk = self.pieces.chunk();
                    let chunk = &chunk[..chunk.len().min(run.at - self.gone)];
                    let written = stream.send_before_more(chunk).await?;
                    self.pieces.advance(written);
                    self.gone += written;
                    written
                }
                Some(run) if run.left() == 0 => {
                    self.runs.pop_front();
                    continue;
                }
                Some(run) => run.send(stream).await?,
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
    }
}

impl Run {
    fn left(&self) -> usize {
        usize::try_from(self.file.length).unwrap_or(usize::MAX).saturating_add(self.read.len())
    }

    /// Sends the next bytes; how many.
    async fn send(&mut self, stream: &mut Stream) -> io::Result<usize> {
        if !self.is_read {
            let OpenRun { file, position, length, .. } = &self.file;
            let count = usize::try_from(*length).unwrap_or(usize::MAX);
            match stream.send_file(file, *position, count).await {
                Ok(sent) => return self.passed(sent),
                Err(error) if cannot_be_sent(&error) => self.is_read = true,
                Err(error) => return Err(error),
            }
        }
        if self.read.is_empty() {
            let OpenRun { file, position, length, .. } = &self.file;
            let count = usize::try_from((*length).min(READ_BYTES)).unwrap_or(usize::MAX);
            let mut read = Vec::with_capacity(count);
            rustix::io::pread(&**file, spare_capacity(&mut read), *position)?;
            read.truncate(count);
            self.passed(read.len())?;
            self.read = read.into();
        }
        stream.write_buf(&mut self.read).await
    }

    /// So many bytes of the file have been taken; none when it ends too early.
    fn passed(&mut self, count: usize) -> io::Result<usize> {
        if count == 0 {
            tracing::error!(missing = self.file.length, "a segment is shorter than it was");
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.file.position += count as u64;
        self.file.length -= count as u64;
        Ok(count)
    }
}

/// Whether it is the way of sending that the system refuses, not the file or the peer.
fn cannot_be_sent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
}

#[cfg(all(test, not(madsim)))]
mod tests;
