//! Kafka's framing: a 4-byte length prefix followed by that many bytes.
//!
//! The reader owns a connection's input buffer. A length prefix alone allocates at most twice the
//! size of the previous frame. Beyond that, the buffer grows as bytes arrive, by a bounded factor. All async methods are
//! cancel safe.

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The size of the length prefix.
const PREFIX: usize = 4;
/// The capacity to reserve before a read when the frame size is unknown.
const READ_STEP: usize = 8 * 1024;
/// The minimum spare capacity for a read.
const READ_CAPACITY_MIN: usize = 1024;
/// The maximum capacity to reserve before a read within a large frame. Up to this limit, it doubles
/// as bytes arrive.
const LARGE_READ_STEP: usize = 256 * 1024;
/// The largest frame whose buffer is allocated before its bytes arrive.
const PREALLOCATE_BYTES_MAX: usize = 2 << 20;
/// The whole buffer of any frame is allocated once one part in this many has arrived.
const PREALLOCATE_FACTOR: usize = 16;
/// The maximum number of bytes to read ahead while a request is in flight.
pub const READ_AHEAD_BYTES: usize = 64 * 1024;

/// An error while reading a frame.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The length is negative, zero or above `socket.request.max.bytes`.
    #[error("invalid frame size {length}: must be between 1 and {max_bytes} bytes")]
    Length {
        /// The size prefix that was received.
        length: i32,
        /// The configured limit.
        max_bytes: usize,
    },
    /// The peer closed the connection within a frame.
    #[error("the peer closed the connection in the middle of a frame")]
    Truncated,
    /// The socket failed.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

/// Reads frames from a stream.
pub struct FrameReader {
    buffer: BytesMut,
    max_bytes: usize,
    /// The length of the previous frame.
    last_bytes: usize,
}

impl FrameReader {
    /// Creates a reader that rejects frames larger than `max_bytes`.
    pub fn new(max_bytes: usize) -> Self {
        Self { buffer: BytesMut::new(), max_bytes, last_bytes: 0 }
    }

    /// Sets the maximum size of subsequent frames.
    pub fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    /// Reads the length of the next frame. Returns `None` if the peer closed the connection between
    /// frames.
    pub async fn length<R>(&mut self, stream: &mut R) -> Result<Option<usize>, FrameError>
    where
        R: AsyncRead + Unpin,
    {
        while self.buffer.len() < PREFIX {
            self.reserve();
            if stream.read_buf(&mut self.buffer).await? == 0 {
                let clean = self.buffer.is_empty();
                return if clean { Ok(None) } else { Err(FrameError::Truncated) };
            }
        }
        let length = (&self.buffer[..PREFIX]).get_i32();
        match usize::try_from(length) {
            Ok(bytes @ 1..) if bytes <= self.max_bytes => Ok(Some(bytes)),
            _ => Err(FrameError::Length { length, max_bytes: self.max_bytes }),
        }
    }

    /// Returns the first `count` bytes of the frame whose length [`Self::length`] returned, and reads little more.
    pub async fn peek<R>(&mut self, stream: &mut R, count: usize) -> Result<&[u8], FrameError>
    where
        R: AsyncRead + Unpin,
    {
        while self.buffer.len() < PREFIX + count {
            self.reserve();
            if stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(FrameError::Truncated);
            }
        }
        Ok(&self.buffer[PREFIX..PREFIX + count])
    }

    /// Reserves capacity for a read, reusing the current allocation while it has enough left.
    fn reserve(&mut self) {
        if self.buffer.capacity() - self.buffer.len() < READ_CAPACITY_MIN {
            self.buffer.reserve(READ_STEP);
        }
    }

    /// Returns the number of buffered bytes.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the number of bytes that are still missing from the frame whose length
    /// [`Self::length`] returned.
    pub fn missing(&self, length: usize) -> usize {
        (PREFIX + length).saturating_sub(self.buffer.len())
    }

    /// Returns the number of bytes to reserve for the next read. Except for the first read, this is
    /// at most the number already received, so that a length prefix alone reserves little memory.
    pub fn step(&self, length: usize) -> usize {
        self.missing(length).min(self.buffer.len().clamp(READ_STEP, LARGE_READ_STEP))
    }

    /// Returns whether the buffer for a large frame is allocated at its full size immediately. A
    /// buffer that grows by doubling is copied repeatedly, and its batches keep up to twice their
    /// size allocated.
    fn should_preallocate(&self, length: usize) -> bool {
        let expected = PREALLOCATE_BYTES_MAX.min(2 * self.last_bytes);
        length > READ_AHEAD_BYTES && length <= expected.max(PREALLOCATE_FACTOR * self.buffer.len())
    }

    /// Reads more bytes of the current frame.
    pub async fn read_some<R>(&mut self, stream: &mut R, length: usize) -> Result<(), FrameError>
    where
        R: AsyncRead + Unpin,
    {
        if self.should_preallocate(length) && self.buffer.capacity() < PREFIX + length {
            // Leave space for the next length prefix, which saves a read.
            let mut whole = BytesMut::with_capacity(PREFIX + length + PREFIX);
            whole.extend_from_slice(&self.buffer);
            self.buffer = whole;
        }
        self.buffer.reserve(self.step(length));
        match stream.read_buf(&mut self.buffer).await? {
            0 => Err(FrameError::Truncated),
            _ => Ok(()),
        }
    }

    /// Reads the rest of the frame and returns it without its length prefix.
    pub async fn body<R>(&mut self, stream: &mut R, length: usize) -> Result<Bytes, FrameError>
    where
        R: AsyncRead + Unpin,
    {
        while self.missing(length) > 0 {
            self.read_some(stream, length).await?;
        }
        Ok(self.take(length))
    }

    /// Removes a completely received frame from the buffer and returns it without its length
    /// prefix.
    pub fn take(&mut self, length: usize) -> Bytes {
        self.last_bytes = length;
        self.buffer.advance(PREFIX);
        let frame = self.buffer.split_to(length).freeze();
        // The rest of the buffer would keep a large frame allocated while the connection is idle.
        if length > READ_AHEAD_BYTES && self.buffer.len() <= READ_STEP {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        frame
    }

    /// Reads and removes the next bytes, wherever they are in a frame.
    #[doc(hidden)]
    pub async fn next_bytes<R>(&mut self, stream: &mut R, count: usize) -> Result<Bytes, FrameError>
    where
        R: AsyncRead + Unpin,
    {
        while self.buffer.len() < count {
            self.buffer.reserve((count - self.buffer.len()).max(READ_STEP));
            if stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(FrameError::Truncated);
            }
        }
        Ok(self.buffer.split_to(count).freeze())
    }

    /// Reads ahead up to [`READ_AHEAD_BYTES`] and returns when the peer disconnects. Never returns
    /// once the read-ahead buffer is full.
    pub async fn wait_for_disconnect<R>(&mut self, stream: &mut R)
    where
        R: AsyncRead + Unpin,
    {
        while self.buffer.len() < READ_AHEAD_BYTES {
            self.reserve();
            if matches!(stream.read_buf(&mut self.buffer).await, Ok(0) | Err(_)) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    async fn next(reader: &mut FrameReader, bytes: &[u8]) -> Result<Option<Bytes>, FrameError> {
        let mut stream = bytes;
        match reader.length(&mut stream).await? {
            Some(length) => reader.body(&mut stream, length).await.map(Some),
            None => Ok(None),
        }
    }

    #[tokio::test]
    async fn pipelined_frames_are_read_in_order() {
        let mut reader = FrameReader::new(100);
        let first = next(&mut reader, b"\0\0\0\x02ab\0\0\0\x01c").await.expect("valid frame");
        assert_eq!(first.as_deref(), Some(&b"ab"[..]));
        let second = next(&mut reader, b"").await.expect("valid frame");
        assert_eq!(second.as_deref(), Some(&b"c"[..]));
        assert!(next(&mut reader, b"").await.expect("clean end of stream").is_none());
    }

    #[tokio::test]
    async fn invalid_length_is_rejected_before_the_body_is_read() {
        let table: [&[u8; 4]; 4] =
            [&[0, 0, 0, 0], &[0xff, 0xff, 0xff, 0xff], &[0, 0, 0, 101], &[0x7f, 0xff, 0xff, 0xff]];
        for prefix in table {
            let result = next(&mut FrameReader::new(100), prefix).await;
            assert!(matches!(result, Err(FrameError::Length { .. })), "{prefix:?}");
        }
    }

    #[tokio::test]
    async fn frame_is_reassembled_from_single_bytes() {
        let (mut far, mut near) = tokio::io::duplex(1);
        let sender = tokio::spawn(async move {
            far.write_all(b"\0\0\0\x05hello").await.expect("the reader is open");
        });
        let mut reader = FrameReader::new(100);
        let length =
            reader.length(&mut near).await.expect("valid length").expect("the stream is open");
        assert_eq!(&reader.body(&mut near, length).await.expect("complete body")[..], b"hello");
        sender.await.expect("the sender does not panic");
    }

    #[tokio::test]
    async fn large_length_prefix_alone_allocates_little_memory() {
        let mut reader = FrameReader::new(100_000_000);
        let result = next(&mut reader, b"\x05\xf5\xe1\x00abc").await;
        assert!(matches!(result, Err(FrameError::Truncated)));
        assert!(reader.buffer.capacity() < 64 * 1024);
    }

    #[tokio::test]
    async fn preallocation_is_limited_to_twice_the_previous_frame() {
        let first = [&100_000_u32.to_be_bytes()[..], &[7; 100_000]].concat();
        for (claim, capacity) in [(200_000_u32, 200_004..200_100), (200_001, 0..100_000)] {
            let mut reader = FrameReader::new(100_000_000);
            next(&mut reader, &first).await.expect("valid frame");
            reader.buffer = BytesMut::new();
            assert!(next(&mut reader, &claim.to_be_bytes()).await.is_err());
            assert!(capacity.contains(&reader.buffer.capacity()), "{claim}");
        }
    }

    #[tokio::test]
    async fn disconnect_is_detected_while_a_request_is_in_flight() {
        let (far, mut near) = tokio::io::duplex(64);
        let mut reader = FrameReader::new(100);
        drop(far);
        reader.wait_for_disconnect(&mut near).await;
    }
}
