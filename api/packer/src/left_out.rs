//! The last file of an archive that lacks something.

/// Its name.
pub const LEFT_OUT_NAME: &str = "god.left-out";
/// Entries that it names. The others are only counted.
pub const LEFT_OUT_LINES_MAX: usize = 1_000;

/// Why an entry was skipped or is incomplete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SkipReason {
    /// Symbolic links are not supported in zip files.
    #[error("a symbolic link")]
    Link,
    /// A pipe, a socket or a device.
    #[error("a pipe, a socket or a device")]
    Special,
    /// The user has no read permission.
    #[error("permission denied")]
    Denied,
    /// A mount point of another file system.
    #[error("on another file system")]
    OtherFileSystem,
    /// The directory depth or the path length is above the limit.
    #[error("too deep")]
    TooDeep,
    /// It was modified while it was read. The content may mix old and new data.
    #[error("modified while it was read")]
    Changed,
    /// The file was truncated while it was archived.
    #[error("truncated while it was read; the rest is filled with zeros")]
    Shorter,
    /// Its node has given up its copy of an input.
    #[error("an unchanged input, which its node has removed to free space")]
    Evicted,
    /// Any other error of the operating system.
    #[error("cannot be read")]
    Unreadable,
}

/// Its content, from the first lines of `count`. Empty if nothing is left out.
pub fn left_out_text(lines: &[String], count: u64) -> String {
    if count == 0 {
        return String::new();
    }
    let mut text = String::from("Missing or incomplete in this archive:\n");
    for line in lines {
        text.extend([line, "\n"]);
    }
    let more = count - lines.len() as u64;
    if more > 0 {
        text.push_str(&format!("and {more} more\n"));
    }
    text
}
