//! The databases of a head of each release, record by record: see `tests/releases/README.md`.

use std::collections::BTreeSet;
use std::process::Command;

use crate::state_machine::keys;
use crate::tests::stores::open_state_machine;

#[test]
fn released_records_of_every_table_keep_their_bytes_and_checksums() {
    // The recording of 0.2.0 has no record of `unneeded_jobs`.
    let recordings = [("0.1.0", 27), ("0.2.0", 30), ("0.3.0", 34), ("0.4.0", 35)];
    for (release, table_count) in recordings {
        check(release, table_count);
    }
}

fn check(release: &str, table_count: usize) {
    let dir = tempfile::tempdir().unwrap();
    let package = env!("CARGO_MANIFEST_DIR");
    let archive = format!("{package}/../tests/releases/{release}/head1.tar.xz");
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["-xf", &archive])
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
            "{release}: {key:?}"
        );
        tables.insert(key.table().name());
    }
    assert_eq!(tables.len(), table_count, "{release}: {tables:?}");
    let closed = view.catalog.open().number;
    assert!(closed > 1);
    for number in 0..closed {
        let (checksums, segment) = view.segments.get(number).unwrap().unwrap();
        assert!(segment.matches(checksums), "{release}: segment {number}");
    }
}
