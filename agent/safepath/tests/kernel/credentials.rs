//! Running code with a user's credentials: permissions of the thread, and that they stay with it.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::sync::Barrier;
use std::sync::mpsc::channel;
use std::thread;

use rustix::process::getpriority_process;
use rustix::thread::{Gid, Uid, set_thread_res_gid, set_thread_res_uid};
use safepath::{
    BindMounts, Credentials, Format, MountOptions, PathError, Root, as_user, on_own_thread, resolve,
};

use crate::fixture::{GROUP, OTHER, USER, directory, file, mode, user, with_fixture};

/// The user with a group that no other test has. Tests in one process share idle threads.
fn unshared_user(number: u32) -> Credentials {
    Credentials::new(USER, USER, vec![GROUP + number]).unwrap()
}

fn status(field: &str) -> String {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with(field)).unwrap();
    line.split_whitespace()
        .skip(1)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn only_the_thread_has_the_users_credentials() {
    with_fixture(|_| {
        let before = (status("Uid:"), status("Groups:"), status("CapEff:"));
        let credentials = as_user(&user(), || {
            (status("Uid:"), status("Groups:"), status("CapEff:"))
        });
        let (uid, groups, capabilities) = credentials.unwrap();
        // Real, effective and saved uid stay root's, so the user cannot signal or trace the thread.
        assert_eq!(uid, format!("0 0 0 {USER}"));
        assert_eq!(groups, GROUP.to_string());
        assert_eq!(capabilities, "0000000000000000");
        let after = (status("Uid:"), status("Groups:"), status("CapEff:"));
        assert_eq!(after, before);
    });
}

#[test]
fn thread_is_reused_only_for_the_same_ids_and_groups() {
    with_fixture(|_| {
        let own = unshared_user(1);
        let seen = || (thread::current().id(), status("Uid:"), status("Groups:"));
        let first = as_user(&own, seen).unwrap();
        let alone = Credentials::new(USER, USER, vec![]).unwrap();
        assert_eq!(as_user(&alone, seen).unwrap().2, "", "it has a group");
        let other = Credentials::new(OTHER, OTHER, vec![]).unwrap();
        assert_eq!(as_user(&other, seen).unwrap().1, format!("0 0 0 {OTHER}"));
        assert_eq!(as_user(&own, seen).unwrap(), first);

        let nested = as_user(&own, || as_user(&other, || ())).unwrap();
        assert!(matches!(nested, Err(PathError::Identity { .. })));
        // What a thread of the user has started never works for the daemon.
        let uid_of_own_thread = || {
            let (sender, receiver) = channel();
            on_own_thread(move || sender.send(status("Uid:")).unwrap()).unwrap();
            receiver.recv().unwrap()
        };
        assert_eq!(as_user(&own, uid_of_own_thread).unwrap(), first.1);
        assert_eq!(uid_of_own_thread(), "0 0 0 0");
    });
}

#[test]
fn work_does_not_wait_for_threads_that_hang() {
    const HANGING: usize = 600;
    with_fixture(|_| {
        let all_have_begun = Barrier::new(HANGING);
        thread::scope(|scope| {
            let wait = || as_user(&user(), || all_have_begun.wait().is_leader()).unwrap();
            let callers = Vec::from_iter((0..HANGING).map(|_| scope.spawn(wait)));
            let ended = callers.into_iter().map(|caller| caller.join().unwrap());
            assert_eq!(ended.filter(|is_leader| *is_leader).count(), 1);
        });
    });
}

#[test]
fn archive_does_not_slow_later_work_down() {
    with_fixture(|fixture| {
        let niceness = || as_user(&user(), || getpriority_process(None).unwrap()).unwrap();
        let before = niceness();
        let archive = fixture
            .tree()
            .archive(Path::new(""), Format::Zip, io::sink(), 1 << 20);
        archive.unwrap();
        assert_eq!(niceness(), before);
    });
}

#[test]
fn unprivileged_daemon_acts_only_as_itself() {
    with_fixture(|fixture| {
        let bind_mounts = BindMounts::new(&fixture.top.join("mounts")).unwrap();
        let (uid, gid) = (Uid::from_raw(USER), Gid::from_raw(USER));
        let unprivileged = thread::scope(|scope| {
            let thread = scope.spawn(|| {
                set_thread_res_gid(gid, gid, gid).unwrap();
                set_thread_res_uid(uid, uid, uid).unwrap();
                let other = Credentials::new(OTHER, OTHER, vec![GROUP + 2]).unwrap();
                let error = as_user(&other, || ()).unwrap_err();
                assert!(
                    matches!(error, PathError::Identity { uid: OTHER, .. }),
                    "{error:?}"
                );
                let own = unshared_user(2);
                let tree = Root::open(&fixture.job, own.clone()).unwrap();
                tree.list(Path::new(""), None, 1).unwrap();
                let found = resolve(&fixture.volume, "home", &own).unwrap();
                let options = MountOptions {
                    writable: false,
                    root_mapped_to: None,
                };
                bind_mounts.mount(&found, "data", options).unwrap_err()
            });
            thread.join().unwrap()
        });
        assert!(
            matches!(unprivileged, PathError::System { .. }),
            "{unprivileged:?}"
        );
    });
}

#[test]
fn panic_is_propagated_and_credentials_are_not() {
    with_fixture(|fixture| {
        let panicked = std::panic::catch_unwind(|| as_user(&user(), || panic!("on purpose")));
        assert!(panicked.is_err());
        let created = fixture.top.join("made");
        fs::write(&created, "").unwrap();
        assert_eq!(created.metadata().unwrap().uid(), 0);
    });
}

#[test]
fn created_files_belong_to_the_user() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        let path = Path::new("new/file");
        tree.write(path, &b"x"[..], 1).unwrap();
        for path in ["new", "new/file"] {
            let metadata = fixture.job.join(path).metadata().unwrap();
            assert_eq!((metadata.uid(), metadata.gid()), (USER, USER), "{path}");
        }
    });
}

#[test]
fn search_permission_of_the_user_is_required() {
    with_fixture(|fixture| {
        for (name, owner, bits) in [
            ("roots", 0, 0o700),
            ("others", OTHER, 0o700),
            ("readable", OTHER, 0o744),
            ("own_but_closed", USER, 0o600),
        ] {
            let closed = fixture.volume.join(name);
            directory(&closed, owner);
            directory(&closed.join("in"), USER);
            mode(&closed, bits);
            for sub in [name.to_owned(), format!("{name}/in")] {
                let error = resolve(&fixture.volume, &sub, &user()).unwrap_err();
                assert!(
                    matches!(&error, PathError::Denied(path, None) if path == name),
                    "{sub}: {error:?}"
                );
            }
        }
    });
}

#[test]
fn path_of_a_volume_may_contain_only_links_of_root() {
    with_fixture(|fixture| {
        let (relative, absolute) = (fixture.home.join("data"), fixture.top.join("absolute"));
        directory(&fixture.home.join("real"), USER);
        directory(&fixture.home.join("real/a"), USER);
        std::os::unix::fs::symlink("../home/real", &relative).unwrap();
        std::os::unix::fs::symlink(&relative, &absolute).unwrap();
        resolve(&absolute, "a", &user()).unwrap();

        std::os::unix::fs::lchown(&relative, Some(USER), None).unwrap();
        for root in [relative.join("a"), relative, absolute] {
            let error = resolve(&root, "", &user()).unwrap_err();
            assert!(error.to_string().contains("link of a user"), "{error}");
            assert!(safepath::Root::open_configured(&root, user()).is_err());
        }
    });
}

#[test]
fn volume_needs_search_permission_but_its_parents_do_not() {
    with_fixture(|fixture| {
        let hidden = fixture.top.join("hidden");
        directory(&hidden, 0);
        directory(&hidden.join("data"), 0);
        directory(&hidden.join("data/a"), USER);
        mode(&hidden, 0o700);
        let root = hidden.join("data");
        resolve(&root, "a", &user()).unwrap();
        resolve(&root, "", &user()).unwrap();
        mode(&root, 0o700);
        for sub in ["", "a"] {
            let error = resolve(&root, sub, &user()).unwrap_err();
            assert!(matches!(error, PathError::Denied(..)), "{error:?}");
        }
    });
}

#[test]
fn supplementary_groups_grant_access() {
    with_fixture(|fixture| {
        let shared = fixture.volume.join("shared");
        directory(&shared, 0);
        chown(&shared, Some(0), Some(GROUP)).unwrap();
        mode(&shared, 0o750);
        resolve(&fixture.volume, "shared", &user()).unwrap();
        let alone = Credentials::new(USER, USER, vec![]).unwrap();
        let error = resolve(&fixture.volume, "shared", &alone).unwrap_err();
        assert!(matches!(error, PathError::Denied(..)), "{error:?}");
    });
}

#[test]
fn file_permissions_of_the_user_apply() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        let secret = fixture.job.join("secret");
        file(&secret, "root's", 0);
        mode(&secret, 0o600);
        let closed = fixture.job.join("closed");
        directory(&closed, 0);
        file(&closed.join("in"), "x", 0);
        mode(&closed, 0o711);
        let denied = |error: PathError| matches!(error, PathError::Denied(..));
        assert!(denied(tree.open_file(Path::new("secret")).unwrap_err()));
        assert!(denied(
            tree.list(Path::new("closed"), None, 10).unwrap_err()
        ));
        assert!(denied(tree.remove(Path::new("closed/in")).unwrap_err()));
        let path = Path::new("closed/new");
        let written = tree.write(path, &b"x"[..], 1);
        assert!(denied(written.unwrap_err()));
        tree.open_file(Path::new("closed/in")).unwrap();
    });
}

#[test]
fn errors_name_the_failing_component() {
    with_fixture(|fixture| {
        file(&fixture.home.join("file"), "", USER);
        crate::fixture::link(&fixture.home.join("link"), ".");
        let found = |sub: &str| resolve(&fixture.volume, sub, &user());
        for (sub, message) in [
            ("home/none/x", "`home/none`: no such file or directory"),
            ("home/file/x", "`home/file` is not a directory"),
            ("home/file", "`home/file` is not a directory"),
            (
                "home/link/x/y",
                "`home/link` is a symbolic link; links are not followed: use its target `.`",
            ),
            (
                "home/link",
                "`home/link` is a symbolic link; links are not followed: use its target `.`",
            ),
            ("home/../x", "invalid path `home/../x`: `..` is not allowed"),
        ] {
            assert_eq!(found(sub).unwrap_err().to_string(), message);
        }
        let relative = resolve(Path::new("volume"), "home", &user()).unwrap_err();
        assert!(
            matches!(relative, PathError::UnsuitableDirectory { .. }),
            "{relative:?}"
        );
    });
}
