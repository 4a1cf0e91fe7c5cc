//! Bind mounts: restrictions, visibility in other namespaces, and cleanup after a crash.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use nix::mount::{MsFlags, mount};
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use safepath::{BindMounts, MountOptions, PathError, resolve};

use crate::fixture::{
    Fixture, OTHER, TmpfsMount, USER, contains_canary, directory, file, link, mode, user,
    with_fixture,
};

const READ: MountOptions = MountOptions {
    writable: false,
    root_mapped_to: None,
};
const WRITE: MountOptions = MountOptions {
    writable: true,
    root_mapped_to: None,
};

fn bind_mounts(fixture: &Fixture) -> BindMounts {
    BindMounts::new(&fixture.top.join("mounts")).unwrap()
}

/// The line of a mount point in `mountinfo`.
fn mountinfo_line(point: &Path) -> Option<String> {
    let all = fs::read_to_string("/proc/thread-self/mountinfo").unwrap();
    let point = point.to_str().unwrap();
    let found = all
        .lines()
        .find(|line| line.split(' ').nth(4) == Some(point));
    found.map(str::to_owned)
}

/// Counts only the mounts in the fixture. Those inherited from the host disappear from this
/// namespace too when another process removes their mount points.
fn mount_count(fixture: &Fixture) -> usize {
    let all = fs::read_to_string("/proc/thread-self/mountinfo").unwrap();
    let points = all.lines().filter_map(|line| line.split(' ').nth(4));
    points
        .filter(|point| Path::new(point).starts_with(&fixture.top))
        .count()
}

#[test]
fn mount_disables_set_id_bits_devices_and_writes() {
    with_fixture(|fixture| {
        let (bind_mounts, before) = (bind_mounts(fixture), mount_count(fixture));
        file(&fixture.home.join("file"), "mine", USER);
        let device = fixture.home.join("zero");
        let bits = Mode::from_raw_mode(0o666);
        mknodat(CWD, &device, FileType::CharacterDevice, bits, makedev(1, 5)).unwrap();
        let found = resolve(&fixture.volume, "home", &user()).unwrap();
        let read = bind_mounts.mount(&found, "12_3.1-data", READ).unwrap();
        assert_eq!(read, fixture.top.join("mounts/12_3.1-data"));
        assert_eq!(fs::read(read.join("file")).unwrap(), b"mine");
        let options = mountinfo_line(&read).unwrap();
        assert!(options.contains(" ro,nosuid,nodev,"), "{options}");
        assert!(!options.contains("shared:"), "{options}");
        let error = fs::write(read.join("new"), "").unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ReadOnlyFilesystem);
        assert!(
            fs::File::open(read.join("zero")).is_err(),
            "a device works in a bind mount"
        );
        fs::File::open(&device).unwrap();

        let write = bind_mounts.mount(&found, "write", WRITE).unwrap();
        let options = mountinfo_line(&write).unwrap();
        assert!(options.contains(" rw,nosuid,nodev,"), "{options}");
        fs::write(write.join("new"), "new").unwrap();
        assert_eq!(fs::read(fixture.home.join("new")).unwrap(), b"new");

        assert_eq!(bind_mounts.list().unwrap(), ["12_3.1-data", "write"]);
        for name in ["12_3.1-data", "write", "write", "never-there"] {
            bind_mounts.unmount(name).unwrap();
        }
        assert_eq!(bind_mounts.list().unwrap(), [""; 0]);
        assert_eq!(fs::read_dir(fixture.top.join("mounts")).unwrap().count(), 0);
        assert_eq!(mount_count(fixture), before);
        assert_eq!(fs::read(fixture.home.join("file")).unwrap(), b"mine");
    });
}

#[test]
fn renames_do_not_affect_a_mount() {
    with_fixture(|fixture| {
        let bind_mounts = bind_mounts(fixture);
        let data = fixture.home.join("data");
        directory(&data, USER);
        file(&data.join("mark"), "inside", USER);
        let found = resolve(&fixture.volume, "home/data", &user()).unwrap();
        // The path changes between resolving and mounting, and again after mounting.
        fs::rename(&data, fixture.home.join("away")).unwrap();
        link(&data, &fixture.outside);
        let mounted = bind_mounts.mount(&found, "data", WRITE).unwrap();
        assert_eq!(fs::read(mounted.join("mark")).unwrap(), b"inside");
        fs::remove_file(&data).unwrap();
        link(&data, "/");
        assert_eq!(fs::read(mounted.join("mark")).unwrap(), b"inside");
        fs::rename(fixture.home.join("away"), fixture.top.join("elsewhere")).unwrap();
        fs::write(mounted.join("mark"), "still").unwrap();
        assert_eq!(
            fs::read(fixture.top.join("elsewhere/mark")).unwrap(),
            b"still"
        );
        assert!(contains_canary(
            &fs::read(fixture.outside.join("mark")).unwrap()
        ));
        bind_mounts.unmount("data").unwrap();
    });
}

#[test]
fn removed_directory_is_not_mounted() {
    with_fixture(|fixture| {
        let bind_mounts = bind_mounts(fixture);
        directory(&fixture.home.join("data"), USER);
        let found = resolve(&fixture.volume, "home/data", &user()).unwrap();
        fs::remove_dir(fixture.home.join("data")).unwrap();
        let error = bind_mounts.mount(&found, "data", READ).unwrap_err();
        assert!(matches!(error, PathError::System { .. }), "{error:?}");
        assert_eq!(fs::read_dir(fixture.top.join("mounts")).unwrap().count(), 0);
    });
}

#[test]
fn mount_names_are_unique_and_validated() {
    with_fixture(|fixture| {
        let bind_mounts = bind_mounts(fixture);
        let found = resolve(&fixture.volume, "home", &user()).unwrap();
        bind_mounts.mount(&found, "a", READ).unwrap();
        let error = bind_mounts.mount(&found, "a", READ).unwrap_err();
        assert!(matches!(error, PathError::AlreadyMounted(_)), "{error:?}");
        let long = "a".repeat(129);
        for name in [
            "", ".", "..", ".a", "a/b", "../a", "a\0", "a b", "ä", "/", &long,
        ] {
            let error = bind_mounts.mount(&found, name, READ).unwrap_err();
            assert!(matches!(error, PathError::MountName(_)), "{error:?}");
            let error = bind_mounts.unmount(name).unwrap_err();
            assert!(matches!(error, PathError::MountName(_)), "{error:?}");
        }
    });
}

#[test]
fn stale_mounts_are_removed() {
    with_fixture(|fixture| {
        file(&fixture.home.join("file"), "mine", USER);
        let before = mount_count(fixture);
        {
            let crashed = bind_mounts(fixture);
            let found = resolve(&fixture.volume, "home", &user()).unwrap();
            for name in ["kept", "one", "two"] {
                crashed.mount(&found, name, WRITE).unwrap();
            }
            // Leftovers of crashes: a mount on top of another, and a mount point without a mount.
            let (from, to) = (fixture.home.clone(), fixture.top.join("mounts/one"));
            let none = None::<&str>;
            mount(Some(&from), &to, none, MsFlags::MS_BIND, none).unwrap();
            directory(&fixture.top.join("mounts/never_mounted"), 0);
            directory(&fixture.top.join("mounts/.invalid-name"), 0);
        }
        let restarted = bind_mounts(fixture);
        assert_eq!(restarted.list().unwrap(), ["kept", "one", "two"]);
        let keep = BTreeSet::from(["kept".to_owned(), "never_mounted".to_owned()]);
        let mut removed = restarted.remove_stale(&keep).unwrap();
        removed.sort();
        assert_eq!(removed, [".invalid-name", "never_mounted", "one", "two"]);
        assert_eq!(restarted.list().unwrap(), ["kept"]);
        assert_eq!(mount_count(fixture), before + 1);
        assert_eq!(
            fs::read(fixture.top.join("mounts/kept/file")).unwrap(),
            b"mine"
        );
        assert_eq!(restarted.remove_stale(&BTreeSet::new()).unwrap(), ["kept"]);
        assert_eq!(mount_count(fixture), before);
        assert_eq!(fs::read(fixture.home.join("file")).unwrap(), b"mine");
    });
}

#[test]
fn submounts_are_included() {
    with_fixture(|fixture| {
        let bind_mounts = bind_mounts(fixture);
        let below = fixture.home.join("below");
        directory(&below, USER);
        file(&below.join("underneath"), "", USER);
        let _mounted = TmpfsMount::new(&below, "mode=0777");
        file(&below.join("mounted"), "", USER);
        let found = resolve(&fixture.volume, "home", &user()).unwrap();
        let whole = bind_mounts.mount(&found, "whole", WRITE).unwrap();
        assert!(!whole.join("below/underneath").exists());
        assert!(whole.join("below/mounted").exists());
        // A directory on another file system can be mounted on its own.
        let found = resolve(&fixture.volume, "home/below", &user()).unwrap();
        let itself = bind_mounts.mount(&found, "itself", READ).unwrap();
        assert!(itself.join("mounted").exists());
    });
}

#[test]
fn other_mounts_are_not_visible_through_a_mount() {
    with_fixture(|fixture| {
        let bind_mounts = BindMounts::new(&fixture.volume.join("mounts")).unwrap();
        let home = resolve(&fixture.volume, "home", &user()).unwrap();
        file(&fixture.home.join("file"), "", USER);
        bind_mounts.mount(&home, "other", READ).unwrap();
        let all = resolve(&fixture.volume, "", &user()).unwrap();
        let mounted = bind_mounts.mount(&all, "all", READ).unwrap();
        assert!(!mounted.join("mounts/other/file").exists());
    });
}

#[test]
fn later_mounts_at_the_source_are_not_propagated() {
    with_fixture(|fixture| {
        let none = None::<&str>;
        mount(none, &fixture.top, none, MsFlags::MS_SHARED, none).unwrap();
        let bind_mounts = bind_mounts(fixture);
        directory(&fixture.home.join("below"), USER);
        let found = resolve(&fixture.volume, "home", &user()).unwrap();
        let mounted = bind_mounts.mount(&found, "data", READ).unwrap();
        let _mounted = TmpfsMount::new(&fixture.home.join("below"), "mode=0777");
        file(&fixture.home.join("below/late"), "", USER);
        assert!(!mounted.join("below/late").exists());
        bind_mounts.unmount("data").unwrap();
    });
}

#[test]
fn mount_directory_must_belong_to_root() {
    with_fixture(|fixture| {
        let path = |name: &str| fixture.top.join(name);
        let created = path("made");
        BindMounts::new(&created).unwrap();
        let metadata = created.metadata().unwrap();
        assert_eq!((metadata.mode() & 0o7777, metadata.uid()), (0o700, 0));
        directory(&path("open"), 0);
        directory(&path("users"), 0);
        mode(&path("users"), 0o700);
        chown(path("users"), Some(USER), Some(USER)).unwrap();
        link(&path("link"), &created);
        file(&path("file"), "", 0);
        for name in ["open", "users", "link", "file"] {
            let error = BindMounts::new(&path(name)).unwrap_err();
            assert!(
                matches!(error, PathError::UnsuitableDirectory { .. }),
                "{name}: {error:?}"
            );
        }
    });
}

/// A process in its own mount namespace, killed when dropped.
struct Sleeper(Child);

impl Sleeper {
    fn new(propagation: &str) -> Sleeper {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", propagation, "sleep", "600"]);
        let sleeper = Sleeper(command.spawn().unwrap());
        let pid = sleeper.0.id();
        let started = Instant::now();
        // The namespace is ready once `unshare` has executed `sleep`.
        while fs::read_to_string(format!("/proc/{pid}/comm"))
            .unwrap()
            .trim()
            != "sleep"
        {
            assert!(
                started.elapsed() < Duration::from_secs(60),
                "unshare does not start"
            );
            thread::sleep(Duration::from_millis(5));
        }
        sleeper
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn mounts_propagate_to_slave_namespaces() {
    with_fixture(|fixture| {
        let (bind_mounts, before) = (bind_mounts(fixture), mount_count(fixture));
        let private = Sleeper::new("private");
        // As systemd does: the root is shared, and the namespace of a service is a slave of it.
        let none = None::<&str>;
        mount(none, &fixture.top, none, MsFlags::MS_SHARED, none).unwrap();
        let slave = Sleeper::new("slave");
        let found = resolve(&fixture.volume, "home", &user()).unwrap();
        let mounted: PathBuf = bind_mounts.mount(&found, "data", READ).unwrap();
        let mountinfo = |pid: u32| fs::read_to_string(format!("/proc/{pid}/mountinfo")).unwrap();
        let is_visible = |pid| mountinfo(pid).contains(mounted.to_str().unwrap());
        assert!(is_visible(slave.0.id()));
        assert!(!is_visible(private.0.id()));
        bind_mounts.unmount("data").unwrap();
        assert!(
            !is_visible(slave.0.id()),
            "unmounting is not propagated to the other namespace"
        );
        assert_eq!(mount_count(fixture), before);
    });
}

/// Major and minor version of Linux.
fn kernel_version() -> Vec<u32> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    release
        .split('.')
        .take(2)
        .map(|number| number.parse().unwrap())
        .collect()
}

#[test]
fn mapped_root_has_only_the_users_permissions() {
    with_fixture(|fixture| {
        for (name, owner) in [("own", USER), ("others", OTHER), ("roots", 0)] {
            file(&fixture.home.join(name), name, owner);
            mode(&fixture.home.join(name), 0o600);
        }
        let found = resolve(&fixture.volume, "home", &user()).unwrap();
        let options = MountOptions {
            root_mapped_to: Some((USER, USER)),
            ..READ
        };
        let mounted = match bind_mounts(fixture).mount(&found, "as_root", options) {
            Err(PathError::System { source, .. })
                if source.raw_os_error() == Some(22) && kernel_version() < vec![6, 3] =>
            {
                println!("skipped: this kernel does not support idmapped tmpfs mounts");
                return;
            }
            result => result.unwrap(),
        };
        assert_eq!(fs::read(mounted.join("own")).unwrap(), b"own");
        assert_eq!(fs::metadata(mounted.join("own")).unwrap().uid(), 0);
        for name in ["others", "roots"] {
            let error = fs::read(mounted.join(name)).unwrap_err();
            assert_eq!(error.kind(), std::io::ErrorKind::PermissionDenied, "{name}");
        }
    });
}

#[test]
fn table_has_each_mount_and_unmount_at_once() {
    with_fixture(|fixture| {
        let mut table = safepath::MountTable::default();
        let mut is_mounted = || {
            let all = table.current().unwrap();
            all.iter().any(|system| system.point == fixture.home)
        };
        for _ in 0..10 {
            assert!(!is_mounted());
            let _mounted = crate::fixture::TmpfsMount::new(&fixture.home, "size=1m");
            assert!(is_mounted());
        }
    });
}
