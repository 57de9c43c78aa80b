//! Compares the source and the target of an import record by record.

use std::fs;
use std::path::{Path, PathBuf};

use verdict_core::batch::{self, Record, RecordIter};
use verdict_core::store::import::{data_dir_name, folder_name};
use verdict_core::types::Offset;

use super::SourceReplica;
use super::batches::FileBatches;
use super::error::ImportFailure;
use super::report::MigrationReport;

/// Compares every partition, starting at its log start offset.
pub(super) fn compare_all(
    found: &[SourceReplica<'_>],
    target: &Path,
    report: &mut MigrationReport,
) -> Result<(), ImportFailure> {
    for found in found {
        let source = found.describe()?;
        let target_dir = target.join(data_dir_name(&found.topic));
        let target_records = LogRecords::open(&target_dir, source.log_start, Offset::MAX)?;
        let source_dir = found.dir.root.join(folder_name(&found.topic));
        let source_records = LogRecords::open(&source_dir, source.log_start, source.log_end)?;
        let (matching, difference) = compare(source_records, target_records)?;
        report.add_comparison(&found.topic, matching, difference);
    }
    Ok(())
}

/// Returns the number of matching records and the first difference, if any. Target records beyond
/// the end of the source were written after the import and are ignored.
fn compare(
    mut source_records: LogRecords,
    mut target_records: LogRecords,
) -> Result<(u64, Option<String>), ImportFailure> {
    let mut matching = 0;
    while let Some((offset, record)) = source_records.next().transpose()? {
        match target_records.next().transpose()? {
            Some((at, found)) if at == offset && found == record => matching += 1,
            Some((at, _)) if at == offset => {
                return Ok((
                    matching,
                    Some(format!("the record at offset {offset} does not match the source")),
                ));
            }
            _ => {
                return Ok((
                    matching,
                    Some(format!("the record at offset {offset} is missing from the target")),
                ));
            }
        }
    }
    Ok((matching, None))
}

/// A reader for the records of a partition directory and their offsets, including control records.
struct LogRecords {
    /// The remaining segment files, in reverse order.
    files: Vec<PathBuf>,
    batches: Option<FileBatches>,
    records: Option<(Offset, RecordIter)>,
    begin: Offset,
    end: Offset,
    is_done: bool,
}

impl LogRecords {
    fn open(dir: &Path, begin: Offset, end: Offset) -> Result<Self, ImportFailure> {
        let mut files = Vec::new();
        for entry in fs::read_dir(dir).map_err(ImportFailure::io(dir))? {
            let path = entry.map_err(ImportFailure::io(dir))?.path();
            if path.extension().is_some_and(|kind| kind == "log") {
                files.push(path);
            }
        }
        files.sort_unstable_by(|a, b| b.cmp(a));
        Ok(Self { files, batches: None, records: None, begin, end, is_done: begin >= end })
    }

    fn next(&mut self) -> Option<Result<(Offset, Record), ImportFailure>> {
        while !self.is_done {
            if let Some((base, records)) = &mut self.records {
                match records.next() {
                    Some(Ok(record)) => {
                        let offset = base.saturating_add(i64::from(record.offset_delta));
                        if offset < self.begin {
                            continue;
                        }
                        // Stop at the last record, because a torn write may follow it.
                        self.is_done = offset.saturating_add(1) >= self.end;
                        return (offset < self.end).then_some(Ok((offset, record)));
                    }
                    Some(Err(_)) => {
                        let path = self.files.last().cloned().unwrap_or_default();
                        return Some(Err(ImportFailure::Damaged { path, position: 0 }));
                    }
                    None => self.records = None,
                }
            }
            let next = match &mut self.batches {
                Some(batches) => batches.next(),
                None => None,
            };
            match next {
                Some(Ok(batch)) if batch.header().base_offset >= self.end => return None,
                Some(Ok(batch)) => {
                    self.records = Some((batch.header().base_offset, batch::records(&batch)));
                }
                Some(Err(error)) => return Some(Err(error)),
                None => match FileBatches::open(&self.files.pop()?) {
                    Ok(batches) => self.batches = Some(batches),
                    Err(error) => return Some(Err(error)),
                },
            }
        }
        None
    }
}
