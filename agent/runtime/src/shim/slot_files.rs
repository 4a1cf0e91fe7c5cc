//! The files that a slot keeps from task to task: its journal, its socket and those for `/etc`.
//!
//! They have the name of the slot. The status file of each task is a hard link to the journal, and
//! names the slot, so a restarted `goagent` finds them. All functions block.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File, Permissions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_core::clock;
use model::jobs::attempt::Usage;
use rustix::fs::{FallocateFlags, fallocate};
use shim::deadline::Deadlines;
use shim::status::{self, Record};

use super::{ETC_FILES, SOCKET, STATUS, Shim, Shims, ignore_missing};

/// Begins the name of every slot.
const PREFIX: &str = "slot-";
/// A slot begins a new journal after this size, because each reader parses all of it.
const JOURNAL_BYTES_MAX: u64 = 8 << 10;
const SECTION_BYTES_MAX: u64 = 4 << 10;

/// The files of one slot.
#[derive(Debug)]
pub(crate) struct SlotFiles {
    shims: Shims,
    name: String,
    open: Mutex<Open>,
    launch: Mutex<()>,
}

#[derive(Debug, Default)]
struct Open {
    /// Not for appending, so that it can write the deadlines. Only the shim has the lock.
    journal: Option<File>,
    /// The journal has the space for more sections.
    is_allocated: bool,
    /// The last section is complete, and another may follow it.
    can_continue: bool,
    /// The shim listens on the socket.
    has_listener: bool,
    etc_files: BTreeMap<&'static str, EtcFile>,
}

/// A file that a sandbox has in its `/etc`.
#[derive(Debug)]
pub(super) struct EtcFile {
    file: File,
    length: usize,
}

impl Shim {
    /// Records that what its container has from now on is not of this attempt.
    pub(crate) fn record_left_container(&self) -> io::Result<()> {
        let file = File::options().append(true).open(self.path(STATUS))?;
        status::append(&file, &Record::Released(Vec::new()))
    }
}

impl Shims {
    /// Removes the files of a slot, except for its `/tmp`.
    pub(crate) fn remove_slot_files(&self, slot: &str) -> io::Result<()> {
        for extension in ETC_FILES.iter().chain(&[SOCKET, STATUS]) {
            ignore_missing(fs::remove_file(self.file(slot, extension)))?;
        }
        Ok(())
    }
}

impl SlotFiles {
    /// Chooses a name that no slot has had. Creates nothing.
    pub(crate) fn new(shims: &Shims) -> SlotFiles {
        static SLOTS: AtomicU64 = AtomicU64::new(0);
        let number = SLOTS.fetch_add(1, Ordering::Relaxed);
        SlotFiles {
            shims: shims.clone(),
            name: format!("{PREFIX}{:x}-{number}", clock::now().0),
            open: Mutex::default(),
            launch: Mutex::default(),
        }
    }

    /// The slot to which a file belongs.
    pub(crate) fn name_of(file: &Path) -> Option<&str> {
        let name = file.file_stem()?.to_str()?;
        name.starts_with(PREFIX).then_some(name)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn shims(&self) -> &Shims {
        &self.shims
    }

    pub(crate) fn path(&self, extension: &str) -> PathBuf {
        self.shims.file(&self.name, extension)
    }

    /// Must be called before a new shim gets the slot.
    pub(crate) fn forget_shim(&self) {
        self.open().has_listener = false;
    }

    /// Excludes other launches in this slot.
    pub(super) fn lock_launch(&self) -> MutexGuard<'_, ()> {
        self.launch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if the caller must create the socket.
    pub(super) fn needs_listener(&self) -> bool {
        !std::mem::replace(&mut self.open().has_listener, true)
    }

    /// Returns true if the file has existed.
    pub(super) fn write_etc_file(&self, name: &'static str, text: &str) -> io::Result<bool> {
        match self.open().etc_files.entry(name) {
            Entry::Occupied(mut known) => known.get_mut().write(text).map(|()| true),
            Entry::Vacant(place) => {
                place.insert(EtcFile::create(&self.path(name), text)?);
                Ok(false)
            }
        }
    }

    /// Begins the section of a task. Returns the locked journal.
    pub(super) fn begin_section(
        &self,
        deadlines: Deadlines,
        records: &[Record],
    ) -> io::Result<File> {
        let (mut open, path) = (self.open(), self.path(STATUS));
        if std::mem::take(&mut open.can_continue)
            && let Some(journal) = &open.journal
            && let Ok(locked) = continue_journal(journal, &path, deadlines, records)
        {
            return Ok(locked);
        }
        open.journal = None;
        let locked = self.shims.new_status(deadlines, records)?.persist(&path)?;
        // The exit must be recorded even if the task fills the disk.
        let bytes = JOURNAL_BYTES_MAX + SECTION_BYTES_MAX;
        open.is_allocated = fallocate(&locked, FallocateFlags::KEEP_SIZE, 0, bytes).is_ok();
        open.journal = Some(File::options().write(true).open(&path)?);
        Ok(locked)
    }

    /// Records that a task which has exited no longer has the slot. The next section follows in the
    /// same journal only if `is_last_use` of the task's name, which init steps share.
    pub(crate) fn end_section(&self, usage: &Usage, is_last_use: bool) -> io::Result<()> {
        let mut open = self.open();
        let mut journal = open.journal.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let length = journal.seek(SeekFrom::End(0))?;
        status::append(journal, &Record::Released(serde_json::to_vec(usage)?))?;
        open.can_continue = is_last_use && open.is_allocated && length < JOURNAL_BYTES_MAX;
        Ok(())
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn continue_journal(
    journal: &File,
    path: &Path,
    deadlines: Deadlines,
    records: &[Record],
) -> io::Result<File> {
    let locked = File::options().read(true).append(true).open(path)?;
    locked.try_lock()?;
    deadlines.write(journal)?;
    status::append_all(&locked, records)?;
    Ok(locked)
}

impl EtcFile {
    pub(super) fn create(path: &Path, text: &str) -> io::Result<EtcFile> {
        let file = File::create(path)?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        let mut created = EtcFile { file, length: 0 };
        created.write(text)?;
        Ok(created)
    }

    /// Keeps the inode, which a slot has mounted. ext4 would flush a file that was truncated first.
    fn write(&mut self, text: &str) -> io::Result<()> {
        self.length = self.length.max(text.len());
        self.file.write_all_at(text.as_bytes(), 0)?;
        if self.length > text.len() {
            self.file.set_len(text.len() as u64)?;
            self.length = text.len();
        }
        Ok(())
    }
}
