//! Tests of the writer of downloads.

use std::fs;

use super::*;

#[test]
fn nothing_is_written_or_linked_outside_the_folder() {
    let home = tempfile::tempdir().unwrap();
    let to = home.path().join("results");
    fs::create_dir(&to).unwrap();
    std::os::unix::fs::symlink(home.path(), to.join("home")).unwrap();
    let download = Download {
        allows_outdated: true,
        warns_of_inputs: false,
        from: "work/r".into(),
        to: to.clone(),
        overwrite: Overwrite::Always,
        others: Others::default(),
        allows_unsuccessful: true,
    };
    let mut writer = Writer::new(&download, None);
    for (path, target) in [
        ("work/r/../stolen", None),
        ("work/r/\\x2e\\x2e\\x2fstolen", None),
        ("work/r/home/stolen", None),
        ("work/stolen", None),
        ("work/r/absolute", Some("/etc")),
        ("work/r/parent", Some("..")),
        ("work/r/a/top", Some("..")),
        ("work/r/indirect", Some("a/top/..")),
        ("work/r/a/top/deep", Some("../..")),
        ("work/r/kept", None),
    ] {
        let kind = target.map_or(FileRecordKind::File, |_| FileRecordKind::Link);
        writer
            .write(
                FileRecord {
                    kind,
                    path: path.into(),
                    target: target.map(String::from),
                    ..FileRecord::default()
                },
                Bytes::new(),
            )
            .unwrap();
    }
    let names = |dir: &Path| {
        let mut names = Vec::from_iter(
            fs::read_dir(dir)
                .unwrap()
                .map(|entry| entry.unwrap().file_name()),
        );
        names.sort();
        names
    };
    assert_eq!(names(home.path()), ["results"]);
    assert_eq!(names(&to), ["a", "home", "kept"]);
    assert_eq!(names(&to.join("a")), ["top"]);
    assert!(writer.missing.report().is_err());
}
