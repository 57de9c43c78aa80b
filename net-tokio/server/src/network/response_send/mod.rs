//! Writes a response that consists of buffers and file regions.
//!
//! File regions are sent with `sendfile`, so their bytes are not copied. With TLS, or where
//! `sendfile` is not supported, they are read and written in chunks. If a file is shorter than its
//! region, the connection is closed, because part of the response may already have been sent.
//!
//! A region that is not in the page cache is first read on another thread. Otherwise the read would
//! block a thread that serves other connections. The next regions are loaded at the same time.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use rustix::buffer::spare_capacity;
use tokio::io::AsyncWriteExt;
use verdict_core::wire::FrameParts;
use verdict_transport::runtime;

use crate::network::buffer_chain::BufferChain;
use crate::network::stream::ConnectionStream;
use crate::storage::file_regions::OpenRegions;
use crate::storage::{OpenRegion, prefetch};

/// The chunk size for reading a file that cannot be sent with `sendfile`.
const READ_CHUNK_BYTES: u64 = 256 * 1024;
/// The part of a region that is loaded into the page cache before it is sent.
const LOAD_BYTES_MAX: u64 = 2 << 20;
/// How far a response loads ahead of the region that it sends.
const PREFETCH_BYTES_MAX: u64 = 8 << 20;
const PREFETCH_REGIONS_MAX: usize = 16;
/// A fast consumer's socket is always writable, so the task must yield to serve other connections.
const YIELD_BYTES: usize = 1 << 20;

/// The unsent part of a response.
pub(crate) struct ResponseSend {
    buffers: BufferChain,
    /// The number of buffer bytes that have been sent.
    sent_bytes: usize,
    regions: VecDeque<RegionSend>,
    /// Whether a region was not in the page cache, so that the next ones probably are not either.
    is_cold: bool,
}

/// The unsent part of a file region.
struct RegionSend {
    /// The number of buffer bytes that precede the region.
    at: usize,
    file: OpenRegion,
    /// Whether the region is read into memory because `sendfile` is not available.
    is_buffered: bool,
    /// The bytes that have been read but not sent yet.
    buffer: Bytes,
    /// The position up to which the file is expected to be in the page cache.
    cached_end: u64,
    is_prefetched: bool,
}

impl ResponseSend {
    /// Creates a send from an encoded response and one open region for each entry of
    /// [`FrameParts::files_at`].
    pub(crate) fn new(frame: FrameParts, open_regions: OpenRegions) -> Self {
        assert_eq!(
            frame.files_at.len(),
            open_regions.len(),
            "every file region of the response is open"
        );
        let region = |(at, file)| RegionSend {
            at,
            file,
            is_buffered: false,
            buffer: Bytes::new(),
            cached_end: 0,
            is_prefetched: false,
        };
        let regions = frame.files_at.into_iter().zip(open_regions).map(region).collect();
        Self { buffers: BufferChain::new(frame.parts), sent_bytes: 0, regions, is_cold: false }
    }

    /// Returns the number of unsent bytes.
    pub(crate) fn remaining(&self) -> usize {
        self.buffers.remaining() + self.regions.iter().map(RegionSend::remaining).sum::<usize>()
    }

    /// Writes the rest of the response and flushes the stream, because TLS and madsim streams
    /// buffer data. Cancel safe: written bytes are removed from `self`.
    pub(crate) async fn write_to(&mut self, stream: &mut ConnectionStream) -> io::Result<()> {
        let mut bytes_since_yield = 0;
        loop {
            let written = match self.regions.front_mut() {
                None if !self.buffers.has_remaining() => return stream.flush().await,
                None => stream.write_buf(&mut self.buffers).await?,
                Some(region) if region.at > self.sent_bytes => {
                    let chunk = self.buffers.chunk();
                    let chunk = &chunk[..chunk.len().min(region.at - self.sent_bytes)];
                    let written = stream.send_before_more(chunk).await?;
                    self.buffers.advance(written);
                    self.sent_bytes += written;
                    written
                }
                Some(region) if region.remaining() == 0 => {
                    self.regions.pop_front();
                    continue;
                }
                Some(region) if let Some(range) = region.next_load() => {
                    self.load(range).await;
                    continue;
                }
                Some(region) => region.send(stream).await?,
            };
            bytes_since_yield += written;
            if bytes_since_yield >= YIELD_BYTES && !self.regions.is_empty() {
                bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
    }

    /// Waits until a range of the first region is in the page cache.
    async fn load(&mut self, range: Range<u64>) {
        let file = Arc::clone(&self.regions[0].file.file);
        let (end, is_cached) = (range.end, prefetch::is_cached(&file, &range));
        self.is_cold |= !is_cached;
        if self.is_cold {
            self.prefetch_next_regions();
        }
        if !is_cached {
            runtime::compute(move || prefetch::read_into_page_cache(&file, range)).await;
        }
        self.regions[0].cached_end = end;
    }

    fn prefetch_next_regions(&mut self) {
        let mut bytes = 0;
        for region in self.regions.iter_mut().skip(1).take(PREFETCH_REGIONS_MAX) {
            let Some(range) = region.next_load() else { continue };
            bytes += range.end - range.start;
            let start = || region.file.prefetcher.start(&region.file.file, range);
            if bytes > PREFETCH_BYTES_MAX || !(region.is_prefetched || start()) {
                return;
            }
            region.is_prefetched = true;
        }
    }
}

impl RegionSend {
    fn remaining(&self) -> usize {
        usize::try_from(self.file.length).unwrap_or(usize::MAX).saturating_add(self.buffer.len())
    }

    /// Sends the next bytes and returns their number.
    async fn send(&mut self, stream: &mut ConnectionStream) -> io::Result<usize> {
        let cached_bytes = self.cached_end.saturating_sub(self.file.position);
        if !self.is_buffered {
            let OpenRegion { file, position, .. } = &self.file;
            let count = usize::try_from(cached_bytes).unwrap_or(usize::MAX);
            match stream.send_file(file, *position, count).await {
                Ok(sent) => return self.advance(sent),
                Err(error) if is_sendfile_unsupported(&error) => self.is_buffered = true,
                Err(error) => return Err(error),
            }
        }
        if self.buffer.is_empty() {
            let OpenRegion { file, position, .. } = &self.file;
            let count = usize::try_from(cached_bytes.min(READ_CHUNK_BYTES)).unwrap_or(usize::MAX);
            let mut read = Vec::with_capacity(count);
            rustix::io::pread(&**file, spare_capacity(&mut read), *position)?;
            read.truncate(count);
            self.advance(read.len())?;
            self.buffer = read.into();
        }
        stream.write_buf(&mut self.buffer).await
    }

    /// Returns the part that is loaded next, unless some of the last one is still unsent.
    fn next_load(&self) -> Option<Range<u64>> {
        let OpenRegion { position, length, .. } = self.file;
        (self.cached_end <= position && length > 0)
            .then(|| position..position + LOAD_BYTES_MAX.min(length))
    }

    /// Advances the region by `count` bytes. A count of 0 means that the file ended early, which is
    /// an error.
    fn advance(&mut self, count: usize) -> io::Result<usize> {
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
fn is_sendfile_unsupported(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
}

#[cfg(all(test, not(madsim)))]
mod tests;
