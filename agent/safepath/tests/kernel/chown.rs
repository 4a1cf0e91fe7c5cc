//! Changing the owner of a tree: no program that a container's root user left in it keeps special
//! permissions.

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode, XattrFlags, getxattr, makedev, mknodat, setxattr};
use rustix::io::Errno;
use safepath::PathError;

use crate::fixture::{Fixture, OTHER, TmpfsMount, USER, directory, file, mode, with_fixture};
use crate::removal::create_deep_tree;

const CAPABILITIES: &str = "security.capability";
/// `cap_dac_override,cap_setuid+ep`, as encoded by `setcap`.
const CAPABILITIES_VALUE: [u8; 20] = [
    1, 0, 0, 2, 0x82, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
];

fn owner(path: &Path) -> (u32, u32, u32) {
    let metadata = fs::symlink_metadata(path).unwrap();
    (metadata.uid(), metadata.gid(), metadata.mode() & 0o7777)
}

fn chown_tree(fixture: &Fixture) {
    fixture.tree().chown_recursive().unwrap();
}

#[test]
fn user_owns_every_file() {
    with_fixture(|fixture| {
        chown(&fixture.job, Some(0), Some(0)).unwrap();
        directory(&fixture.job.join("dir"), 0);
        mode(&fixture.job.join("dir"), 0o2700);
        for (name, owner) in [("dir/roots", 0), ("dir/others", OTHER), ("own", USER)] {
            file(&fixture.job.join(name), "", owner);
            mode(&fixture.job.join(name), 0o600);
        }
        file(&fixture.outside.join("roots"), "", 0);
        symlink(fixture.outside.join("roots"), fixture.job.join("link")).unwrap();
        for _ in 0..2 {
            chown_tree(fixture);
            assert_eq!(owner(&fixture.job), (0, 0, 0o755));
            assert_eq!(owner(&fixture.job.join("dir")), (USER, USER, 0o700));
            for name in ["dir/roots", "dir/others", "own"] {
                assert_eq!(
                    owner(&fixture.job.join(name)),
                    (USER, USER, 0o600),
                    "{name}"
                );
            }
            assert_eq!(owner(&fixture.job.join("link")).0, USER);
            assert_eq!(owner(&fixture.outside.join("roots")).0, 0);
        }
    });
}

#[test]
fn set_id_bits_are_cleared_despite_hard_links() {
    with_fixture(|fixture| {
        for (name, owner, bits) in [
            ("setuid", 0, 0o4755),
            ("setgid", 0, 0o2755),
            ("both", 0, 0o6711),
            ("setgid_not_executable", 0, 0o2644),
            ("own", USER, 0o4755),
            ("others", OTHER, 0o4755),
            ("sticky", 0, 0o1755),
        ] {
            let path = fixture.job.join(name);
            file(&path, "", owner);
            mode(&path, bits);
            fs::hard_link(&path, fixture.job.join(format!("{name}.hardlink"))).unwrap();
        }
        chown_tree(fixture);
        for (name, bits) in [
            ("setuid", 0o755),
            ("setgid", 0o755),
            ("both", 0o711),
            ("setgid_not_executable", 0o644),
            ("own", 0o755),
            ("others", 0o755),
            ("sticky", 0o1755),
        ] {
            for name in [name.to_owned(), format!("{name}.hardlink")] {
                assert_eq!(
                    owner(&fixture.job.join(&name)),
                    (USER, USER, bits),
                    "{name}"
                );
            }
        }
    });
}

#[test]
fn file_capabilities_are_removed() {
    with_fixture(|fixture| {
        for (name, owner) in [("roots", 0), ("own", USER)] {
            let path = fixture.job.join(name);
            file(&path, "", owner);
            setxattr(
                &path,
                CAPABILITIES,
                &CAPABILITIES_VALUE,
                XattrFlags::empty(),
            )
            .unwrap();
        }
        chown_tree(fixture);
        for name in ["roots", "own"] {
            let found = getxattr(fixture.job.join(name), CAPABILITIES, &mut [0; 64][..]);
            assert_eq!(found, Err(Errno::NODATA), "{name}");
        }
    });
}

#[test]
fn deep_files_are_included() {
    with_fixture(|fixture| {
        directory(&fixture.job.join("beside"), 0);
        let innermost = create_deep_tree(&fixture.job, 0);
        let bottom = format!("/proc/self/fd/{}/bottom", innermost.as_raw_fd());
        mode(Path::new(&bottom), 0o4755);
        chown_tree(fixture);
        assert_eq!(owner(Path::new(&bottom)), (USER, USER, 0o755));
        assert_eq!(owner(&fixture.job.join("beside")).0, USER);
        safepath::remove_all(&fixture.job).unwrap();
    });
}

#[test]
fn device_becomes_inaccessible() {
    with_fixture(|fixture| {
        let device = fixture.job.join("device");
        let bits = Mode::from_raw_mode(0o666);
        mknodat(CWD, &device, FileType::BlockDevice, bits, makedev(7, 0)).unwrap();
        chown(&device, Some(USER), Some(USER)).unwrap();
        chown_tree(fixture);
        assert_eq!(owner(&device), (0, 0, 0));
    });
}

#[test]
fn mount_point_in_the_tree_is_an_error() {
    with_fixture(|fixture| {
        directory(&fixture.job.join("mounted"), 0);
        let _mounted = TmpfsMount::new(&fixture.job.join("mounted"), "mode=0777");
        let error = fixture.tree().chown_recursive().unwrap_err();
        assert!(matches!(error, PathError::OtherFileSystem(_)), "{error}");
    });
}
