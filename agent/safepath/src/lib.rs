//! File access below directories that users control, without letting them escape.
//!
//! A path is validated as text, then resolved by the kernel (`openat2` with `RESOLVE_BENEATH` and
//! without symbolic links) on a thread that has the user's credentials. Everything after that uses
//! the file descriptor, never the path, so concurrent renames have no effect. This crate knows
//! nothing about jobs, container engines or permissions of users.
//!
//! [`resolve()`] finds a directory below one that an administrator configured. [`BindMounts`]
//! mounts it where users cannot reach it, so that the path can be passed to another daemon.
//! [`Root`] lists, reads, writes, copies, archives and removes files below one directory.
//!
//! All functions block. Call them on a thread that may block.

pub mod error;
pub mod limits;

mod name;
mod nfs_groups;
pub use name::{escape, unescape};
mod ids;
pub use ids::Credentials;
mod threads;
pub use threads::{as_user, on_own_thread};
mod openat;
mod overlap;
pub use overlap::{BATCH_FILES_MAX, overlap};
mod resolve;
pub use resolve::{ResolvedDir, canonical, resolve};

mod kernel;
mod mountinfo;
pub use mountinfo::{FileSystem, MountTable};
mod configured_dir;
pub use configured_dir::ConfiguredDir;
mod mounts;
pub use mounts::{BindMounts, MountOptions};
mod overlay;
pub use overlay::Overlay;

mod entry;
mod exclusive_walk;
pub use entry::Entry;
mod kind;
pub use kind::Kind;
mod skipped;
pub use skipped::{SkipReason, SkippedEntries, SkippedEntry};
mod processes;
pub use processes::{Process, processes_by_command_line};
mod remove_contents;
mod tree;
mod walk;
pub use error::{InvalidPath, PathError};
pub use tree::{
    ArchiveSummary, CopyOptions, Format, MemberHeader, Metadata, NewFolder, OpenedFile, Page,
    PendingSyncs, Root, SKIPPED_FILES_NAME, Survey, Unwritable, Usage, file_usage, remove_all,
};
