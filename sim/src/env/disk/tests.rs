//! Tests of the simulated disk's durability guarantees and failure modes.

use verdict_collections::ChunkMap;

use super::*;

fn write(path: &str, position: u64, data: &[u8], sync: bool) -> FileOp {
    let data = vec![Bytes::copy_from_slice(data)];
    FileOp::Write { path: path.into(), position, data, sync, lane: IoQueue::Data }
}

fn run(disk: &mut SimDisk, op: FileOp) -> FileResult {
    let snapshot = disk.sync_snapshot(&op);
    disk.perform(
        0,
        &op,
        snapshot,
        None,
        &FaultProfile::no_faults(),
        &mut ChoiceSource::all_default(),
    )
}

fn read(disk: &mut SimDisk, path: &str) -> Option<Vec<u8>> {
    match run(disk, FileOp::Read { path: path.into(), position: 0, length: 1 << 20 }) {
        Ok(FileOutcome::Bytes(bytes)) => Some(bytes.to_vec()),
        _ => None,
    }
}

fn create_durable(disk: &mut SimDisk, path: &str, data: &[u8]) {
    run(disk, write(path, 0, data, true)).expect("write succeeds without faults");
    run(disk, FileOp::SyncFolder { folder: "".into() }).expect("sync succeeds without faults");
}

#[test]
fn synced_file_in_synced_dir_survives_crash() {
    let mut disk = SimDisk::default();
    create_durable(&mut disk, "a", b"hello");
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(read(&mut disk, "a").as_deref(), Some(&b"hello"[..]));
}

#[test]
fn unsynced_bytes_may_be_lost() {
    let mut disk = SimDisk::default();
    create_durable(&mut disk, "a", b"hello");
    run(&mut disk, write("a", 0, b"HELLO, world", false)).expect("write succeeds without faults");
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(read(&mut disk, "a").as_deref(), Some(&b"hello"[..]));
}

#[test]
fn unsynced_sectors_are_lost_in_any_subset() {
    let (mut only_second, mut torn) = (false, false);
    for seed in 0..200 {
        let mut disk = SimDisk::default();
        create_durable(&mut disk, "a", &[0; 2 * file::SECTOR]);
        run(&mut disk, write("a", 0, &[1; 2 * file::SECTOR], false)).expect("writes");
        disk.crash(&mut ChoiceSource::seeded(seed));
        let left = read(&mut disk, "a").expect("the directory entry was durable");
        only_second |= left[0] == 0 && left[2 * file::SECTOR - 1] == 1;
        torn |= left[0] == 1 && left[file::SECTOR - 1] == 0;
    }
    assert!(only_second && torn);
}

#[test]
fn file_may_be_lost_without_dir_sync() {
    let mut disk = SimDisk::default();
    run(&mut disk, write("a", 0, b"x", true)).expect("write succeeds without faults");
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(read(&mut disk, "a"), None);
}

#[test]
fn failed_sync_loses_data_although_pages_are_clean() {
    let mut disk = SimDisk::default();
    create_durable(&mut disk, "a", b"old");
    run(&mut disk, write("a", 0, b"new", false)).expect("write succeeds without faults");
    let sync = FileOp::Sync { path: "a".into() };
    let pinned = Some(DiskFault::Io);
    let snapshot = disk.sync_snapshot(&sync);
    let failed = disk.perform(
        0,
        &sync,
        snapshot,
        pinned,
        &FaultProfile::no_faults(),
        &mut ChoiceSource::all_default(),
    );
    assert_eq!(failed, Err(FileError::Io));
    assert_eq!(read(&mut disk, "a").as_deref(), Some(&b"new"[..]));
    run(&mut disk, FileOp::Sync { path: "a".into() }).expect("the second sync has nothing to do");
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(read(&mut disk, "a").as_deref(), Some(&b"old"[..]));
}

/// Returns a disk with two unsynced files in a directory and a `SyncAll` in flight.
fn sync_in_flight() -> SimDisk {
    let mut disk = SimDisk::default();
    run(&mut disk, FileOp::CreateFolder { folder: "t-0".into() }).expect("creates");
    run(&mut disk, write("t-0/a", 0, b"then", false)).expect("writes");
    run(&mut disk, write("t-0/b", 0, b"then", false)).expect("writes");
    let files = vec!["t-0/a".into(), "t-0/b".into(), "t-0/absent".into()];
    let sync = FileOp::SyncAll { files, folders: vec!["t-0".into(), "".into()] };
    disk.submit(0, Ticket(1), sync, &FaultProfile::no_faults(), &mut ChoiceSource::all_default());
    disk
}

#[test]
fn sync_all_covers_only_data_written_before_submission() {
    let mut disk = sync_in_flight();
    run(&mut disk, write("t-0/a", 2, b"at, and more", false)).expect("writes");
    run(&mut disk, write("t-0/new", 0, b"x", false)).expect("writes");
    let done = disk.complete(
        9,
        IoQueue::Sync,
        &FaultProfile::no_faults(),
        &mut ChoiceSource::all_default(),
    );
    assert_eq!(done.expect("the sync was in flight").2, Ok(FileOutcome::Done));
    assert_eq!(read(&mut disk, "t-0/a").as_deref(), Some(&b"that, and more"[..]));
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(read(&mut disk, "t-0/a").as_deref(), Some(&b"then"[..]));
    assert_eq!(read(&mut disk, "t-0/b").as_deref(), Some(&b"then"[..]));
    assert_eq!(read(&mut disk, "t-0/new"), None);
}

#[test]
fn failed_sync_all_syncs_some_files_and_loses_the_rest() {
    let (mut only_a, mut only_b) = (false, false);
    for seed in 0..50 {
        let mut disk = sync_in_flight();
        disk.pin(Ticket(1), DiskFault::Io);
        let choices = &mut ChoiceSource::seeded(seed);
        let (_, sync, result) = disk
            .complete(9, IoQueue::Sync, &FaultProfile::no_faults(), choices)
            .expect("the sync was in flight");
        assert_eq!(result, Err(FileError::Io));
        run(&mut disk, FileOp::SyncFolder { folder: "".into() }).expect("syncs");
        run(&mut disk, FileOp::SyncFolder { folder: "t-0".into() }).expect("syncs");
        run(&mut disk, sync).expect("the second sync has nothing to do");
        disk.crash(choices);
        let left = |disk: &mut SimDisk, path| read(disk, path).is_some_and(|b| b == b"then");
        let (a, b) = (left(&mut disk, "t-0/a"), left(&mut disk, "t-0/b"));
        only_a |= a && !b;
        only_b |= b && !a;
    }
    assert!(only_a && only_b);
}

#[test]
fn rename_is_atomic_across_a_crash() {
    for seed in 0..50 {
        let mut disk = SimDisk::default();
        create_durable(&mut disk, "a", b"old");
        run(&mut disk, write("a.tmp", 0, b"new", true)).expect("write succeeds without faults");
        let rename = FileOp::Rename { source: "a.tmp".into(), target: "a".into() };
        run(&mut disk, rename).expect("rename succeeds without faults");
        disk.crash(&mut ChoiceSource::seeded(seed));
        let left = read(&mut disk, "a").expect("either the old or the new file exists");
        assert!(left == b"old" || left == b"new");
    }
}

#[test]
fn full_disk_accepts_writes_only_to_allocated_space() {
    let mut disk = SimDisk::default();
    run(&mut disk, FileOp::Allocate { path: "a".into(), length: 8 })
        .expect("the disk has free space");
    disk.fill_until(10);
    run(&mut disk, write("a", 0, b"12345678", false)).expect("the space was reserved");
    assert_eq!(run(&mut disk, write("a", 8, b"9", false)), Err(FileError::NoSpace));
}

#[test]
fn directory_listing_is_sorted() {
    let mut disk = SimDisk::default();
    run(&mut disk, FileOp::CreateFolder { folder: "t-0".into() }).expect("creates");
    run(&mut disk, write("t-0/b", 0, b"x", false)).expect("writes");
    run(&mut disk, write("t-0/a", 0, b"x", false)).expect("writes");
    let listed = run(&mut disk, FileOp::List { folder: "t-0".into() });
    assert_eq!(listed, Ok(FileOutcome::Names(vec!["a".to_owned(), "b".to_owned()])));
}

#[test]
fn recreated_dir_does_not_contain_old_files() {
    let mut disk = SimDisk::default();
    let dir = FilePath::from("f");
    for op in [
        FileOp::CreateFolder { folder: dir.clone() },
        write("f/old", 0, b"x", true),
        FileOp::RemoveFolder { folder: dir.clone() },
        FileOp::CreateFolder { folder: dir.clone() },
        write("f/new", 0, b"x", true),
        FileOp::SyncFolder { folder: "".into() },
        FileOp::SyncFolder { folder: dir.clone() },
    ] {
        run(&mut disk, op).expect("the operation succeeds without faults");
    }
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!((read(&mut disk, "f/old"), read(&mut disk, "f/new")), (None, Some(b"x".to_vec())));
}

#[test]
fn hole_is_a_shortened_segment_before_a_non_empty_one() {
    let files = |list: &[(&str, usize)]| -> ChunkMap<FilePath, usize> {
        list.iter().map(|&(path, length)| (FilePath::from(path), length)).collect()
    };
    let before = files(&[("t-0/0.log", 5), ("t-0/5.log", 5), ("t-1/0.log", 5)]);
    let cases: [(&[(&str, usize)], bool); 4] = [
        (&[("t-0/5.log", 5), ("t-1/0.log", 5)], true),
        (&[("t-0/0.log", 3), ("t-0/5.log", 1)], true),
        (&[("t-0/0.log", 5), ("t-1/0.log", 5)], false),
        (&[("t-0/0.log", 5), ("t-0/5.log", 5), ("t-1/0.log", 5)], false),
    ];
    for (after, is_hole) in cases {
        assert_eq!(has_hole(&before, &files(after)), is_hole, "{after:?}");
    }
}

#[test]
fn slow_sync_does_not_undo_a_later_sync() {
    let mut disk = SimDisk::default();
    create_durable(&mut disk, "a", b"hello");
    run(&mut disk, write("a", 5, b", world", false)).expect("write succeeds without faults");
    let all = FileOp::SyncAll { files: vec!["a".into()], folders: Vec::new() };
    let snapshot = disk.sync_snapshot(&all);
    run(&mut disk, write("a", 12, b", again", true)).expect("write succeeds without faults");
    disk.perform(
        0,
        &all,
        snapshot,
        None,
        &FaultProfile::no_faults(),
        &mut ChoiceSource::all_default(),
    )
    .expect("syncs");
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(read(&mut disk, "a").as_deref(), Some(&b"hello, world, again"[..]));
}

impl SimDisk {
    /// Leaves the end of a file only in clean pages of the cache, as a failed sync does.
    pub(crate) fn undo_sync_from(&mut self, path: &str, position: usize) {
        let contents = self.contents(&path.into()).unwrap();
        let end = Bytes::copy_from_slice(contents.read(position, usize::MAX));
        contents.change(|bytes| bytes[position..].fill(0));
        contents.write_all(position, &[end], usize::MAX);
        contents.fail_sync();
    }
}
