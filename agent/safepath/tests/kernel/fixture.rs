//! Test fixture: a tmpfs with a user's tree, and a directory outside of it that must not be
//! accessed. That directory belongs to the same user, so only this crate protects it.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use safepath::{Credentials, Root};

/// The test user.
pub(crate) const USER: u32 = 30_001;
/// A supplementary group of the test user.
pub(crate) const GROUP: u32 = 30_002;
/// Another user.
pub(crate) const OTHER: u32 = 30_003;
/// Content of the files outside, which must never be read.
pub(crate) const CANARY: &str = "CANARY-c7e1";

/// Directories of a test.
pub(crate) struct Fixture {
    /// The root of the tmpfs; everyone can enter it.
    pub(crate) top: PathBuf,
    /// A volume configured by the administrator.
    pub(crate) volume: PathBuf,
    /// The user's directory in the volume.
    pub(crate) home: PathBuf,
    /// A job directory.
    pub(crate) job: PathBuf,
    /// The directory that must not be accessed.
    pub(crate) outside: PathBuf,
}

/// Runs a test on a thread with its own mount namespace.
pub(crate) fn with_fixture(test: impl FnOnce(&Fixture) + Send) {
    assert!(
        nix::unistd::geteuid().is_root(),
        "these tests act as other users and mount file systems: run them as root"
    );
    thread::scope(|scope| {
        let result = scope.spawn(|| {
            unshare(CloneFlags::CLONE_NEWNS).unwrap();
            let none = None::<&str>;
            let propagation = MsFlags::MS_PRIVATE | MsFlags::MS_REC;
            mount(none, "/", none, propagation, none).unwrap();
            let dir = tempfile::tempdir().unwrap();
            let _mounted = TmpfsMount::new(dir.path(), "size=512m,mode=0755");
            test(&Fixture::new(dir.path()));
        });
        result
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
}

/// A tmpfs that is unmounted when dropped.
pub(crate) struct TmpfsMount(PathBuf);

impl TmpfsMount {
    pub(crate) fn new(path: &Path, options: &str) -> TmpfsMount {
        let (name, none) = (Some("tmpfs"), MsFlags::empty());
        mount(name, path, name, none, Some(options)).unwrap();
        TmpfsMount(path.to_path_buf())
    }
}

impl Drop for TmpfsMount {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

impl Fixture {
    fn new(top: &Path) -> Fixture {
        let fixture = Fixture {
            top: top.to_path_buf(),
            volume: top.join("volume"),
            home: top.join("volume/home"),
            job: top.join("job"),
            outside: top.join("outside"),
        };
        directory(&fixture.volume, 0);
        directory(&fixture.home, USER);
        directory(&fixture.job, USER);
        directory(&fixture.outside, USER);
        directory(&fixture.outside.join("deep"), USER);
        for path in ["canary", "mark", "deep/mark"] {
            file(&fixture.outside.join(path), CANARY, USER);
        }
        fixture
    }

    pub(crate) fn tree(&self) -> Root {
        Root::open(&self.job, user()).unwrap()
    }
}

pub(crate) fn user() -> Credentials {
    Credentials::new(USER, USER, vec![GROUP]).unwrap()
}

pub(crate) fn directory(path: &Path, owner: u32) {
    fs::create_dir(path).unwrap();
    chown(path, Some(owner), Some(owner)).unwrap();
    mode(path, 0o755);
}

pub(crate) fn file(path: &Path, content: &str, owner: u32) {
    fs::write(path, content).unwrap();
    chown(path, Some(owner), Some(owner)).unwrap();
    mode(path, 0o644);
}

pub(crate) fn link(path: &Path, target: impl AsRef<Path>) {
    symlink(target, path).unwrap();
    lchown(path, Some(USER), Some(USER)).unwrap();
}

pub(crate) fn mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Every file below a directory: path, mode, owner, links, size, modification time, content.
pub(crate) type Snapshot = Vec<(OsString, u32, u32, u64, u64, i64, Vec<u8>)>;

/// Records the state of a directory. Equal results mean that nothing was changed.
pub(crate) fn snapshot(dir: &Path) -> Snapshot {
    let mut files = Vec::new();
    let mut pending = vec![dir.to_path_buf()];
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path).unwrap();
        let content = if metadata.is_dir() {
            pending.extend(
                fs::read_dir(&path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
            Vec::new()
        } else if metadata.is_symlink() {
            fs::read_link(&path)
                .unwrap()
                .as_os_str()
                .as_bytes()
                .to_vec()
        } else if metadata.is_file() {
            fs::read(&path).unwrap()
        } else {
            Vec::new()
        };
        let name = path.strip_prefix(dir).unwrap().as_os_str().to_owned();
        let links = if metadata.is_dir() {
            0
        } else {
            metadata.nlink()
        };
        let time = metadata.mtime() * 1_000_000_000 + metadata.mtime_nsec();
        let size = if metadata.is_dir() {
            0
        } else {
            metadata.size()
        };
        files.push((
            name,
            metadata.mode(),
            metadata.uid(),
            links,
            size,
            time,
            content,
        ));
    }
    files.sort();
    files
}

/// True if the bytes contain content from outside.
pub(crate) fn contains_canary(bytes: &[u8]) -> bool {
    let canary = CANARY.as_bytes();
    bytes.windows(canary.len()).any(|window| window == canary)
}

/// Exchanges two paths in a loop while `work` runs. Returns the number of exchanges.
pub(crate) fn while_swapping<T>(first: &Path, second: &Path, work: impl FnOnce() -> T) -> (T, u64) {
    let (stop, swaps) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let swapped = renameat_with(CWD, first, CWD, second, RenameFlags::EXCHANGE);
                if swapped.is_ok() {
                    swaps.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        let stop = Stop(&stop);
        while swaps.load(Ordering::Relaxed) == 0 {
            thread::yield_now();
        }
        let result = work();
        drop(stop);
        (result, swaps.load(Ordering::Relaxed))
    })
}

/// Stops the loop even if `work` panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
