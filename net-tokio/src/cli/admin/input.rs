//! Reads the input of `topic produce` on a thread, and splits it into records.

use std::io::{self, BufRead as _, BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;
use tokio::sync::mpsc;

/// The longest record. No broker accepts a longer one by default.
const RECORD_BYTES_MAX: u64 = 100 << 20;
const READ_BYTES: usize = 256 << 10;
/// Editors on Windows put this at the start of a UTF-8 file.
pub(super) const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The records that were available without waiting.
type Message = io::Result<Vec<Bytes>>;

/// The way in which a file is divided into records.
pub(super) enum Splitting {
    WholeFile,
    /// Lines that end in LF or CRLF, after a byte order mark if there is one.
    Lines,
    Delimiter(Bytes),
}

/// Reads the files, or stdin if there are none.
pub(super) fn read(files: Vec<PathBuf>, splitting: Splitting) -> mpsc::Receiver<Message> {
    let (sender, receiver) = mpsc::channel(4);
    std::thread::spawn(move || {
        for path in if files.is_empty() { vec!["-".into()] } else { files } {
            let is_stdin = path.as_os_str() == "-";
            let split = |source: &mut dyn Read| split(source, &splitting, &sender);
            let result = if is_stdin {
                split(&mut io::stdin())
            } else {
                std::fs::File::open(&path).and_then(|mut file| split(&mut file))
            };
            if let Err(error) = result {
                let name = if is_stdin { "stdin".into() } else { path.to_string_lossy() };
                // This fails only if the command has already ended.
                let _ = sender
                    .blocking_send(Err(io::Error::other(format!("cannot read {name}: {error}"))));
                return;
            }
        }
    });
    receiver
}

fn split(
    source: &mut dyn Read,
    splitting: &Splitting,
    sender: &mpsc::Sender<Message>,
) -> io::Result<()> {
    let mut source = BufReader::with_capacity(READ_BYTES, source);
    let delimiter: Option<&[u8]> = match splitting {
        Splitting::WholeFile => None,
        Splitting::Lines => Some(b"\n"),
        Splitting::Delimiter(delimiter) => Some(delimiter),
    };
    let finder = memchr::memmem::Finder::new(delimiter.unwrap_or_default());
    let has_lines = matches!(splitting, Splitting::Lines);
    let mut may_have_mark = has_lines;
    let mut records = Vec::new();
    loop {
        let mut record = Vec::new();
        let mut limited = (&mut source).take(RECORD_BYTES_MAX);
        match delimiter {
            Some(delimiter @ [.., last]) => {
                while limited.read_until(*last, &mut record)? > 0 && !record.ends_with(delimiter) {}
            }
            _ => drop(limited.read_to_end(&mut record)?),
        }
        if limited.limit() == 0 {
            return Err(io::Error::other("a record is longer than 100 MiB"));
        }
        if std::mem::take(&mut may_have_mark) && record.starts_with(BYTE_ORDER_MARK.as_bytes()) {
            record.drain(..BYTE_ORDER_MARK.len());
        }
        if has_lines && record.ends_with(b"\r\n") {
            record.remove(record.len() - 2);
        }
        let found = delimiter.filter(|delimiter| record.ends_with(delimiter));
        if delimiter.is_none() || !record.is_empty() {
            record.truncate(record.len() - found.map_or(0, <[u8]>::len));
            records.push(Bytes::from(record));
        }
        if found.is_some() && finder.find(source.buffer()).is_some() {
            continue;
        }
        sender
            .blocking_send(Ok(std::mem::take(&mut records)))
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        if found.is_none() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS_TEXT: &str = "\u{feff}a\r\n\r\n\u{feff}b\rc\n";

    fn records(splitting: &Splitting) -> Vec<Bytes> {
        let (sender, mut receiver) = mpsc::channel(10);
        split(&mut WINDOWS_TEXT.as_bytes(), splitting, &sender).unwrap();
        std::iter::from_fn(|| receiver.try_recv().ok()).flat_map(Result::unwrap).collect()
    }

    #[test]
    fn lines_lose_the_cr_of_a_crlf_and_a_leading_byte_order_mark() {
        assert_eq!(records(&Splitting::Lines), ["a", "", "\u{feff}b\rc"]);
    }

    #[test]
    fn whole_file_and_explicit_delimiter_stay_exact() {
        assert_eq!(records(&Splitting::WholeFile), [WINDOWS_TEXT]);
        let parts = records(&Splitting::Delimiter("\n".into()));
        assert_eq!(parts, ["\u{feff}a\r", "\r", "\u{feff}b\rc"]);
    }
}
