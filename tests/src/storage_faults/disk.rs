//! An ext4 file system in a loop file. The kernel frees the loop device when it is unmounted.
//!
//! Needs root, mkfs.ext4, mount and loop devices.

#![allow(unsafe_code, reason = "one ioctl without a safe wrapper")]

use std::fs::File;
use std::io::{ErrorKind, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::statvfs;

use crate::cluster::eventually;

/// `EXT4_IOC_SHUTDOWN`, which is `_IOR('X', 125, u32)` (Linux, fs/ext4/ext4.h).
const SHUTDOWN: u64 = 0x8004_587d;
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: pending data and the journal are not written, as in a power loss.
static NO_FLUSH: u32 = 2;
/// The file that fills the disk.
const FILLER: &str = "filler";
/// Bytes that are written, not preallocated, to fill the disk to the last block.
const MARGIN: u64 = 2 << 20;
const BLOCK: usize = 64 << 10;

/// A mounted file system.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    at: PathBuf,
}

impl Disk {
    /// Creates and mounts a file system of `mib` MiB. Its image is `at` with the extension `ext4`.
    ///
    /// # Errors
    /// If this host cannot create or mount it.
    pub fn create(at: PathBuf, mib: u64) -> anyhow::Result<Disk> {
        let image = at.with_extension("ext4");
        File::create_new(&image)?.set_len(mib << 20)?;
        let options = "lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        run(Command::new("mkfs.ext4")
            .args(["-q", "-F", "-m", "0", "-N", "4096", "-E", options])
            .arg(&image))?;
        std::fs::create_dir(&at)?;
        let disk = Disk { image, at };
        disk.mount()?;
        Ok(disk)
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.at
    }

    /// Simulates a power loss: drops unsynced data at once. Processes with open files get EIO.
    ///
    /// # Errors
    /// If the kernel rejects the call.
    pub fn shut_down(&self) -> anyhow::Result<()> {
        let root = File::open(&self.at)?;
        // SAFETY: the kernel reads four bytes, and `NO_FLUSH` outlives the call.
        let result = unsafe { nix::libc::ioctl(root.as_raw_fd(), SHUTDOWN, &raw const NO_FLUSH) };
        Errno::result(result).with_context(|| format!("shut down {}", self.at.display()))?;
        Ok(())
    }

    /// Remounts the file system, which replays the journal, as after a power loss. No process may
    /// have open files on it.
    ///
    /// # Errors
    /// If it cannot be mounted.
    pub fn remount(&self) -> anyhow::Result<()> {
        self.unmount()?;
        self.mount()
    }

    /// Checks the file system with e2fsck, and remounts it.
    ///
    /// # Errors
    /// If it has errors.
    pub fn check(&self) -> anyhow::Result<()> {
        self.remount()?;
        self.unmount()?;
        run(Command::new("e2fsck").args(["-f", "-n"]).arg(&self.image))?;
        self.mount()
    }

    /// Fills the disk until `left` bytes are free.
    ///
    /// # Errors
    /// If fewer bytes are already free.
    pub fn fill(&self, left: u64) -> anyhow::Result<()> {
        let size = self
            .free()?
            .checked_sub(left)
            .context("the disk is already fuller")?;
        let mut file = File::create(self.at.join(FILLER))?;
        // Preallocation needs some blocks for metadata.
        let preallocated = size.saturating_sub(MARGIN);
        fallocate(
            &file,
            FallocateFlags::empty(),
            0,
            i64::try_from(preallocated)?,
        )?;
        file.seek(SeekFrom::End(0))?;
        while self.free()? > left {
            match file.write_all(&[1; BLOCK]) {
                Ok(()) => file.sync_data()?,
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Removes the file that fills the disk.
    ///
    /// # Errors
    /// If the disk was not filled.
    pub fn remove_filler(&self) -> anyhow::Result<()> {
        Ok(std::fs::remove_file(self.at.join(FILLER))?)
    }

    /// Returns the free bytes.
    ///
    /// # Errors
    /// If it is not mounted.
    pub fn free(&self) -> anyhow::Result<u64> {
        let stat = statvfs(&self.at)?;
        Ok(stat.blocks_available() * stat.fragment_size())
    }

    fn mount(&self) -> anyhow::Result<()> {
        run(Command::new("mount")
            .args(["-t", "ext4", "-o", "loop"])
            .arg(&self.image)
            .arg(&self.at))
    }

    fn unmount(&self) -> anyhow::Result<()> {
        // The last process that used it may still be exiting.
        eventually("the file system is unmounted", || {
            match umount2(&self.at, MntFlags::empty()) {
                Ok(()) => Ok(Some(())),
                Err(Errno::EBUSY) => Ok(None),
                Err(error) => Err(error.into()),
            }
        })
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.at, MntFlags::MNT_DETACH);
    }
}

/// Moves this thread, and all that it starts afterwards, into a new mount namespace. Otherwise the
/// namespaces that concurrent tests create would copy a disk's mount, keep its file system alive
/// after a power loss, and a remount would return the dead one.
pub(super) fn isolate_mounts() -> anyhow::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("create a mount namespace: run this as root")?;
    let (none, flags) = (None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE);
    mount(none, "/", none, flags, none).context("stop the propagation of mounts")
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("{command:?}: see packaging/setup.sh"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}; run this as root",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
