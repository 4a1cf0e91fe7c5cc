//! Scratch space: a file system for each attempt, in a file on the node's own disk.
//!
//! The kernel thus enforces its size on any underlying file system, nothing has to be measured,
//! and deleting it takes no longer with millions of files.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use agent_core::attempt_dir;
use model::jobs::assignment::Mount;
use model::{AttemptId, Bytes};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::{major, minor};
use nix::sys::statvfs::statvfs;

/// Inode tables and the reserve of ext4 take at most this part of the size, and this much more.
const OVERHEAD_DIVISOR: u64 = 11;
const OVERHEAD_BYTES: u64 = 2 << 20;
/// Space with less free than this counts as full.
const FULL_BYTES: u64 = 1 << 20;
/// The job's directory in the file system, which keeps `lost+found` out of its sight.
const DIRECTORY: &str = "tmp";
/// Nothing in it has to survive a crash. Each block has an inode, so that small files fit.
const MKFS: &str = "mkfs.ext4 -q -F -m 0 -T default -i 4096 -O ^has_journal,^resize_inode \
    -E nodiscard,lazy_itable_init=1";
const MOUNT: &str = "mount -t ext4 -o loop,nosuid,nodev,noatime,nobarrier,noinit_itable";

/// The scratch space of one node. All methods block.
#[derive(Clone, Debug, Default)]
pub struct Scratch {
    /// The directory of the files.
    pub images: PathBuf,
    /// The directory of the mount points.
    pub mounts: PathBuf,
    /// What must stay free if both are on one disk, which then has the data directory.
    pub reserved_bytes: u64,
}

impl Scratch {
    /// Creates the space of an attempt, unless it exists.
    pub(crate) fn create(&self, attempt: AttemptId, size: Bytes) -> io::Result<()> {
        let name = attempt_dir::name(attempt);
        let (image, point) = (self.images.join(&name), self.mounts.join(&name));
        if !point.join(DIRECTORY).exists() {
            self.remove_named(&name)?;
            for dir in [&self.images, &point] {
                DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            }
            let is_one_disk = self.images.metadata()?.dev() == point.metadata()?.dev();
            create_image(
                &image,
                size,
                if is_one_disk { self.reserved_bytes } else { 0 },
            )?;
            run(MOUNT, &[&image, &point])?;
            // Without this, data is only cached twice.
            let _ = use_direct_io(&point);
            fs::create_dir(point.join(DIRECTORY))?;
        }
        fs::set_permissions(point.join(DIRECTORY), Permissions::from_mode(0o1777))
    }

    /// Shows the space to its attempt.
    pub(crate) fn mount(&self, attempt: AttemptId) -> Mount {
        Mount {
            host_path: self.directory(attempt).to_string_lossy().into(),
            sub_path: String::new(),
            mount_path: runtime::SCRATCH_DIR.into(),
            writable: true,
        }
    }

    /// What the space has run out of, as the end of a sentence.
    pub(crate) fn shortage(&self, attempt: AttemptId) -> Option<&'static str> {
        let space = statvfs(&self.directory(attempt)).ok()?;
        let is_full = space.blocks_available() * space.fragment_size() < FULL_BYTES;
        let of_files =
            (space.files_available() == 0).then_some("had too many files: one for each 4K");
        is_full.then_some("was full").or(of_files)
    }

    /// Returns when the disk has the space again. Succeeds if it does not exist.
    pub(crate) fn remove(&self, attempt: AttemptId) -> io::Result<()> {
        self.remove_named(&attempt_dir::name(attempt))
    }

    /// Removes the space of all attempts but these.
    pub fn remove_stale(&self, attempts: &[attempt_dir::AttemptDir]) {
        for entry in fs::read_dir(&self.mounts).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if attempts.iter().all(|attempt| attempt.name() != name)
                && let Err(error) = self.remove_named(&name)
            {
                tracing::warn!(name, %error, "cannot remove stale scratch space");
            }
        }
    }

    fn remove_named(&self, name: &str) -> io::Result<()> {
        let (image, point) = (self.images.join(name), self.mounts.join(name));
        match umount2(&point, MntFlags::MNT_DETACH) {
            Err(Errno::ENOENT) => return Ok(()),
            Ok(()) | Err(Errno::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
        let file = match File::options().write(true).open(&image) {
            Err(error) if error.kind() == ErrorKind::NotFound => return fs::remove_dir(point),
            opened => opened?,
        };
        fs::remove_file(image)?;
        // This also detaches the copies of the mount in the namespaces of other jobs.
        fs::remove_dir(point)?;
        // The loop device closes the file only later.
        file.set_len(0)
    }

    fn directory(&self, attempt: AttemptId) -> PathBuf {
        self.mounts.join(attempt_dir::name(attempt)).join(DIRECTORY)
    }
}

fn create_image(path: &Path, size: Bytes, reserved_bytes: u64) -> io::Result<()> {
    let dir = fs::symlink_metadata(path.parent().unwrap_or(path))?;
    if dir.uid() != 0 || dir.mode() & 0o077 != 0 {
        return Err(io::Error::other(
            "the directory must be accessible only to root",
        ));
    }
    let length = size
        .0
        .saturating_add(size.0 / OVERHEAD_DIVISOR + OVERHEAD_BYTES);
    // An allocation that fails fills the disk first.
    let disk = statvfs(path.parent().unwrap_or(path))?;
    if disk.blocks_available() * disk.fragment_size() < length.saturating_add(reserved_bytes) {
        return Err(Errno::ENOSPC.into());
    }
    let file = File::create(path)?;
    file.set_len(length)?;
    run(MKFS, &[path])?;
    // A disk that fills up later would lose data that the job has written.
    match fallocate(&file, FallocateFlags::empty(), 0, length.cast_signed()) {
        Ok(()) | Err(Errno::EOPNOTSUPP) => Ok(()),
        Err(error) => file.set_len(0).and(Err(error.into())),
    }
}

fn use_direct_io(point: &Path) -> io::Result<()> {
    let device = fs::metadata(point)?.dev();
    let link = fs::read_link(format!(
        "/sys/dev/block/{}:{}",
        major(device),
        minor(device)
    ))?;
    run(
        "losetup --direct-io=on",
        &[&Path::new("/dev").join(link.file_name().unwrap_or_default())],
    )
}

fn run(line: &str, paths: &[&Path]) -> io::Result<()> {
    let (program, args) = line.split_once(' ').unwrap_or((line, ""));
    let failed = |reason: &str| io::Error::other(format!("{program}: {}", reason.trim()));
    let output = Command::new(program)
        .args(args.split_whitespace())
        .args(paths)
        .env("PATH", runtime::DEFAULT_PATH)
        .output()
        .map_err(|error| failed(&error.to_string()))?;
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| failed(&String::from_utf8_lossy(&output.stderr)))
}
