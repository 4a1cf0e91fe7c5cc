//! Tests of giving the files of root jobs to their users.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use super::{Fixture, assignment};

/// Users may log in to hosts that mount the same storage, so setuid files of root must not remain.
#[test]
fn files_of_root_jobs_are_accessible_after_chown() {
    let fixture = Fixture::marked();
    let storage = fixture.shared();
    let mut assignment = assignment(1_234, "");
    Arc::make_mut(&mut assignment.spec).run_as_root = true;
    let attempt_dir = storage.attempt_dir(assignment.attempt, assignment.fencing_token);
    storage
        .create(&attempt_dir, &assignment, (65_534, 65_534))
        .unwrap();
    let parent_dir = attempt_dir.dir.parent().unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
    assert_eq!(mode(parent_dir), 0o700);
    let program = attempt_dir.work().join("shell");
    for path in [&program, &attempt_dir.stdout()] {
        fs::write(path, "").unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o4755)).unwrap();
    }
    fs::hard_link(&program, attempt_dir.work().join("hardlink")).unwrap();
    assert!(
        storage
            .read_meta(assignment.attempt)
            .unwrap()
            .unwrap()
            .closed
    );

    storage.chown_to_user(&attempt_dir).unwrap();
    assert_eq!(mode(parent_dir), 0o711);
    for path in [
        program,
        attempt_dir.work().join("hardlink"),
        attempt_dir.stdout(),
    ] {
        assert_eq!(
            (mode(&path), fs::metadata(&path).unwrap().uid()),
            (0o755, 65_534)
        );
    }
    assert_eq!(
        (mode(&attempt_dir.dir), mode(&attempt_dir.work())),
        (0o2750, 0o750)
    );
    assert!(
        !storage
            .read_meta(assignment.attempt)
            .unwrap()
            .unwrap()
            .closed
    );

    // The user can now move files of others into the directory: those must keep their owner. And
    // before root writes there again, all files of the user must be gone.
    let moved_file = attempt_dir.work().join("moved");
    fs::write(&moved_file, "").unwrap();
    storage.chown_to_user(&attempt_dir).unwrap();
    assert_eq!(fs::metadata(&moved_file).unwrap().uid(), 0);
    storage
        .create(&attempt_dir, &assignment, (65_534, 65_534))
        .unwrap();
    assert_eq!((mode(parent_dir), moved_file.exists()), (0o700, false));
}

#[test]
fn failed_chown_keeps_directory_closed() {
    let fixture = Fixture::marked();
    let storage = fixture.shared();
    let mut assignment = assignment(1_234, "");
    Arc::make_mut(&mut assignment.spec).run_as_root = true;
    let attempt_dir = storage.attempt_dir(assignment.attempt, assignment.fencing_token);
    storage
        .create(&attempt_dir, &assignment, (65_534, 65_534))
        .unwrap();
    let mount_point = attempt_dir.work().join("mounted");
    fs::create_dir(&mount_point).unwrap();
    let (name, no_flags) = (Some("tmpfs"), nix::mount::MsFlags::empty());
    nix::mount::mount(name, &mount_point, name, no_flags, None::<&str>).unwrap();
    let error = storage.chown_to_user(&attempt_dir);
    nix::mount::umount2(&mount_point, nix::mount::MntFlags::MNT_DETACH).unwrap();
    let error = error.unwrap_err().to_string();
    assert!(error.contains("mounted"), "{error}");
    let parent_dir = fs::metadata(attempt_dir.dir.parent().unwrap()).unwrap();
    assert_eq!(parent_dir.permissions().mode() & 0o7777, 0o700);
    assert!(
        storage
            .read_meta(assignment.attempt)
            .unwrap()
            .unwrap()
            .closed
    );
}
