//! Errors of file access, one variant per decision the caller can take.
//!
//! Messages show paths as the user wrote them, relative to the root directory. They never reveal
//! where that directory is.

use std::io;
use std::path::PathBuf;

use crate::kind::Kind;
use crate::limits::{COMPONENT_BYTES_MAX, COMPONENTS_MAX, PATH_BYTES_MAX};

/// An error of file access.
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    /// The path is invalid; nothing was looked up.
    #[error("invalid path `{path}`: {reason}")]
    Name {
        /// The path.
        path: String,
        /// The reason.
        reason: InvalidPath,
    },
    /// There is no such file or directory.
    #[error("`{0}`: no such file or directory")]
    Missing(String),
    /// The path is or leads through a symbolic link, with this target if it is known.
    #[error(
        "`{0}` is a symbolic link; links are not followed: use its target{target}",
        target = .1.as_ref().map(|target| format!(" `{target}`")).unwrap_or_default()
    )]
    Link(String, Option<String>),
    /// The path is not a directory, or leads through something that is not one.
    #[error("`{0}` is not a directory")]
    NotDirectory(String),
    /// The path is a directory, but a file is required.
    #[error("`{0}` is a directory")]
    Directory(String),
    /// The path is neither a regular file nor a directory.
    #[error("`{path}` is not a regular file but {kind}")]
    NotFile {
        /// The path.
        path: String,
        /// The file type.
        kind: Kind,
    },
    /// The user lacks the permission. On NFS, with the group that the server may have ignored.
    #[error("`{0}`: permission denied{cause}", cause = .1.map(ignored_group).unwrap_or_default())]
    Denied(String, Option<u32>),
    /// The content of an input was removed by [`Root::evict_files`](crate::Root::evict_files).
    #[error("`{0}` was {reason}", reason = packer::SkipReason::Evicted)]
    Evicted(String),
    /// The path leads out of the root directory.
    #[error("`{0}` is outside of the root directory")]
    Outside(String),
    /// The path is on another file system.
    #[error("`{0}` is on another file system")]
    OtherFileSystem(String),
    /// The caller's size limit is exceeded.
    #[error("`{path}`: more than {limit} bytes")]
    TooLarge {
        /// The file, or the archived path.
        path: String,
        /// The limit in bytes.
        limit: u64,
    },
    /// A limit of this crate is exceeded.
    #[error("`{path}`: more than {limit} {what}")]
    TooMany {
        /// The path.
        path: String,
        /// What there are too many of.
        what: &'static str,
        /// The limit.
        limit: u64,
    },
    /// The user or group ids are not allowed, for instance those of root.
    #[error("invalid credentials: user {uid}, group {gid}: {reason}")]
    InvalidCredentials {
        /// The user id.
        uid: u32,
        /// The group id.
        gid: u32,
        /// The reason.
        reason: &'static str,
    },
    /// The thread could not switch to the user's credentials. Nothing was done.
    #[error("cannot switch to user {uid}: {reason}")]
    Identity {
        /// The user id.
        uid: u32,
        /// The step that failed.
        reason: &'static str,
        /// The error of the operating system, if there is one.
        #[source]
        source: Option<io::Error>,
    },
    /// A directory that the daemon or the administrator provides is unsuitable.
    #[error("{}: {reason}", path.display())]
    UnsuitableDirectory {
        /// Its path.
        path: PathBuf,
        /// The reason.
        reason: &'static str,
    },
    /// The name of a bind mount is empty, too long, or has characters other than letters, digits
    /// and `._#-`.
    #[error("invalid mount name `{0}`")]
    MountName(String),
    /// A bind mount with this name already exists.
    #[error("mount `{0}` already exists")]
    AlreadyMounted(String),
    /// Files are created as fast as they are removed. Retry after the processes there have ended.
    #[error("`{0}` is modified by another process")]
    ConcurrentModification(String),
    /// The input of a write cannot be read.
    #[error("cannot read the content to write")]
    Reader(#[source] io::Error),
    /// The output of an archive cannot be written.
    #[error("cannot write the archive")]
    Writer(#[source] io::Error),
    /// Any other error of the operating system: a full disk, a quota, a broken device.
    #[error("cannot {what} `{path}`")]
    System {
        /// The operation.
        what: &'static str,
        /// Its path or name.
        path: String,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
}

/// Why a path is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidPath {
    /// It begins with a slash.
    #[error("absolute paths are not allowed")]
    Absolute,
    /// It has two consecutive slashes, or a trailing one.
    #[error("empty components are not allowed")]
    EmptyComponent,
    /// A component is `.`.
    #[error("`.` is not allowed")]
    Dot,
    /// A component is `..`.
    #[error("`..` is not allowed")]
    DotDot,
    /// It contains a NUL byte.
    #[error("NUL bytes are not allowed")]
    Nul,
    /// The path is too long.
    #[error("more than {PATH_BYTES_MAX} bytes")]
    TooLong,
    /// A component is too long.
    #[error("a component has more than {COMPONENT_BYTES_MAX} bytes")]
    ComponentTooLong,
    /// It has too many components.
    #[error("more than {COMPONENTS_MAX} components")]
    TooDeep,
    /// It is empty, which means the root directory, but a file is required.
    #[error("a file name is required")]
    Top,
}

fn ignored_group(group: u32) -> String {
    format!(
        "; if your group {group} should permit this, the NFS server may not know that you are a \
         member: an administrator can add you there, or set manage-gids=n in its /etc/nfs.conf"
    )
}
