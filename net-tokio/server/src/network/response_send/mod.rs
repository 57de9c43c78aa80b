//! Writes a response that consists of buffers and file regions.
//!
//! File regions are sent with `sendfile`, so their bytes are not copied. With TLS, or where
//! `sendfile` is not supported, they are read and written in chunks. If a file is shorter than its
//! region, the connection is closed, because part of the response may already have been sent.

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

/// The chunk size for reading a file that cannot be sent with `sendfile`.
const READ_BYTES: u64 = 256 * 1024;

/// The unsent part of a response.
pub(crate) struct Outgoing {
    pieces: Pieces,
    /// The number of buffer bytes that have been sent.
    gone: usize,
    runs: VecDeque<Run>,
}

/// The unsent part of a file region.
struct Run {
    /// The number of buffer bytes that precede the region.
    at: usize,
    file: OpenRun,
    /// Whether the region is read into memory because `sendfile` is not available.
    is_read: bool,
    /// The bytes that have been read but not sent yet.
    read: Bytes,
}

impl Outgoing {
    /// Creates a send from an encoded response and one open region for each entry of
    /// [`FrameParts::files_at`].
    pub(crate) fn new(frame: FrameParts, opened: Opened) -> Self {
        assert_eq!(frame.files_at.len(), opened.len(), "every file region of the response is open");
        let run = |(at, file)| Run { at, file, is_read: false, read: Bytes::new() };
        let runs = frame.files_at.into_iter().zip(opened).map(run).collect();
        Self { pieces: Pieces::new(frame.parts), gone: 0, runs }
    }

    /// Returns the number of unsent bytes.
    pub(crate) fn left(&self) -> usize {
        self.pieces.remaining() + self.runs.iter().map(Run::left).sum::<usize>()
    }

    /// Writes the rest of the response and flushes the stream, because TLS and madsim streams
    /// buffer data. Cancel safe: written bytes are removed from `self`.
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

    /// Sends the next bytes and returns their number.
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

    /// Advances the region by `count` bytes. A count of 0 means that the file ended early, which is
    /// an error.
    fn passed(&mut self, count: usize) -> io::Result<usize> {
        if count == 0 {
            tracing::error!(
                missing = self.file.length,
                "failed to send a Fetch response: the segment file is shorter than expected"
            );
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.file.position += count as u64;
        self.file.length -= count as u64;
        Ok(count)
    }
}

/// Returns whether the error means that `sendfile` is not supported, as opposed to a failure of the
/// file or the socket.
fn cannot_be_sent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
}

#[cfg(all(test, not(madsim)))]
mod tests;
