//! The files that a slot passes from task to task: its journal, its socket and those for `/etc`.
//!
//! Each has the name of the running task, so a restarted `goagent` needs to know no slots. Earlier
//! tasks keep their hard links to the journal until their exits are persisted. All functions block.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use model::jobs::attempt::Usage;
use rustix::fs::{CWD, FallocateFlags, RenameFlags, fallocate, renameat_with};
use shim::deadline::Deadlines;
use shim::status::{self, Record};

use super::{SOCKET, STATUS, Shim};

/// The extension of what belongs to an idle slot.
pub(crate) const IDLE: &str = "idle";
/// A slot begins a new journal after this size, because each reader parses all of it.
const JOURNAL_BYTES_MAX: u64 = 8 << 10;
const SECTION_BYTES_MAX: u64 = 4 << 10;

/// The files of an idle slot, by their extensions. Dropping it deletes them.
#[derive(Default)]
pub(crate) struct SlotFiles(Vec<(&'static str, PathBuf)>);

impl Shim {
    /// Ends the section of an attempt that has exited. Returns true if another may follow it.
    pub(crate) fn record_released(&self, usage: &Usage) -> io::Result<bool> {
        let file = File::options().append(true).open(self.path(STATUS))?;
        status::append(&file, &Record::Released(serde_json::to_vec(usage)?))?;
        Ok(file.metadata()?.len() < JOURNAL_BYTES_MAX)
    }

    /// Records that what its container has from now on is not of this attempt.
    pub(crate) fn record_left_container(&self) -> io::Result<()> {
        let file = File::options().append(true).open(self.path(STATUS))?;
        status::append(&file, &Record::Released(Vec::new()))
    }

    /// Takes the files from an attempt whose shim is idle.
    pub(crate) fn pass_on(
        &self,
        etc_files: &[(&'static str, String)],
        with_journal: bool,
    ) -> SlotFiles {
        let names = etc_files.iter().map(|(name, _)| *name);
        // The init steps of a task have one name, and each leaves a slot.
        static SLOTS: AtomicU64 = AtomicU64::new(0);
        let number = SLOTS.fetch_add(1, Ordering::Relaxed);
        let mut files = SlotFiles::default();
        for name in names.chain([SOCKET]).chain(with_journal.then_some(STATUS)) {
            let idle = self.path(&format!("{name}.{number}.{IDLE}"));
            let pass = if name == STATUS {
                fs::hard_link
            } else {
                fs::rename
            };
            if pass(self.path(name), idle.clone()).is_ok() {
                files.0.push((name, idle));
            }
        }
        files
    }
}

impl SlotFiles {
    /// Gives a file to the next task. False if that must create its own.
    pub(super) fn give(&mut self, name: &str, next: &Shim) -> bool {
        let is_renamed = |(own, path): &mut (&str, PathBuf)| {
            *own == name
                && renameat_with(CWD, &*path, CWD, next.path(name), RenameFlags::NOREPLACE).is_ok()
        };
        self.0.extract_if(.., is_renamed).next().is_some()
    }

    /// Begins the section of the next task. Returns the locked journal.
    pub(super) fn continue_journal(
        &mut self,
        next: &Shim,
        deadlines: Deadlines,
        records: &[Record],
    ) -> Option<File> {
        let [Record::Section(_), ..] = records else {
            return None;
        };
        let (_, path) = self.0.iter().find(|(name, _)| *name == STATUS)?;
        let file = File::options().read(true).append(true).open(path).ok()?;
        file.try_lock().ok()?;
        // The exit must be recorded even if the task fills the disk.
        fallocate(
            &file,
            FallocateFlags::KEEP_SIZE,
            0,
            JOURNAL_BYTES_MAX + SECTION_BYTES_MAX,
        )
        .ok()?;
        deadlines
            .write(&File::options().write(true).open(path).ok()?)
            .ok()?;
        records
            .iter()
            .try_for_each(|record| status::append(&file, record))
            .ok()?;
        self.give(STATUS, next).then_some(file)
    }
}

impl Drop for SlotFiles {
    fn drop(&mut self) {
        for (_, path) in &self.0 {
            // What remains is found by its extension.
            let _ = fs::remove_file(path);
        }
    }
}
