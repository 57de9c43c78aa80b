//! Reads the input of `topic produce` on a thread, and splits it into records.

use std::io::{self, BufRead as _, BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;
use tokio::sync::mpsc;

/// The longest record. No broker accepts a longer one by default.
const RECORD_BYTES_MAX: u64 = 100 << 20;
const READ_BYTES: usize = 256 << 10;

/// The records that were available without waiting.
type Message = io::Result<Vec<Bytes>>;

/// Reads the files, or stdin if there are none. Without a delimiter, each is one record.
pub(super) fn read(files: Vec<PathBuf>, delimiter: Option<Bytes>) -> mpsc::Receiver<Message> {
    let (sender, receiver) = mpsc::channel(4);
    std::thread::spawn(move || {
        for path in if files.is_empty() { vec!["-".into()] } else { files } {
            let is_stdin = path.as_os_str() == "-";
            let split = |source: &mut dyn Read| split(source, delimiter.as_deref(), &sender);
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
    delimiter: Option<&[u8]>,
    sender: &mpsc::Sender<Message>,
) -> io::Result<()> {
    let mut source = BufReader::with_capacity(READ_BYTES, source);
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
        let found = delimiter.filter(|delimiter| record.ends_with(delimiter));
        if delimiter.is_none() || !record.is_empty() {
            record.truncate(record.len() - found.map_or(0, <[u8]>::len));
            records.push(Bytes::from(record));
        }
        if found.is_some_and(|it| source.buffer().windows(it.len()).any(|part| part == it)) {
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
