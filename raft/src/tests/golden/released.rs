//! The databases of a head of release 0.1.0, record by record: see `tests/releases/README.md`.

use std::collections::BTreeSet;
use std::process::Command;

use crate::state_machine::keys;
use crate::tests::stores::open_state_machine;

/// The number of tables in that release.
const TABLES: usize = 27;

#[test]
fn released_records_of_every_table_keep_their_bytes_and_checksums() {
    let dir = tempfile::tempdir().unwrap();
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../tests/releases/0.1.0/head1.tar.xz"
    );
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["-xf", archive])
            .current_dir(&dir)
            .status()
            .unwrap()
            .success()
    );
    let state_machine = open_state_machine(&dir.path().join("head1")).unwrap();
    let view = state_machine.view();
    let mut tables = BTreeSet::new();
    for key in view.state.records() {
        assert_eq!(
            view.state.record(&key),
            view.db.get(&keys::state(&key)).unwrap(),
            "{key:?}"
        );
        tables.insert(key.table().name());
    }
    assert_eq!(tables.len(), TABLES, "{tables:?}");
    let closed = view.catalog.open().number;
    assert!(closed > 1);
    for number in 0..closed {
        let (checksums, segment) = view.segments.get(number).unwrap().unwrap();
        assert!(segment.matches(checksums), "segment {number}");
    }
}
