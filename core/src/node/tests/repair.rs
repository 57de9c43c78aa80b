//! Tests the repair of a data directory.

use crate::node::testing::TestNode;
use crate::store::maintenance::{check, repair};

#[test]
fn corrupt_journal_batch_that_was_deleted_is_repaired_without_loss() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 3);
    let journal = node.files.get("journal-0").unwrap();
    let trailer = journal.windows(4).rposition(|it| it == b"VJT2").unwrap_or(journal.len());
    let last_byte = journal[..trailer].iter().rposition(|byte| *byte != 0).unwrap();
    assert_eq!(node.delete_records("t-0", 3), Ok(3));
    node.topic("later", 1);
    let mut files = node.files.clone();
    let mut journal = files.get("journal-0").unwrap().clone();
    journal[last_byte] ^= 1;
    files.put("journal-0", journal);

    let report = repair(&mut |op| files.perform(op), true, &mut |_| {}).unwrap();
    assert_eq!((&report.unrepairable[..], &report.lost[..]), (&[][..], &[][..]));
    assert!(
        report.actions.iter().any(|it| it == "rebuild the producer state of t-0"),
        "{report:?}"
    );
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
    let mut node = TestNode::on_files(|disk| *disk = files);
    assert_eq!(node.plain("t-0", 1), 3);
}
