//! Writes files whose names come from a job, which is not trusted.
//!
//! Below the path that the user has named, nothing is written through a link, and no link is
//! created that leads out of it. A file gets its name once it is complete.

pub(crate) mod partial;
pub(crate) mod write_errors;

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub(crate) use notation::result_paths::stays_inside;

/// Zeros that a download turns into a hole.
static HOLE: [u8; 16 << 10] = [0; _];

/// A file that is being written. It is removed unless it is completed or resumable.
pub(crate) struct NewFile {
    pub(crate) file: File,
    temporary: Option<PathBuf>,
    path: PathBuf,
    /// True if it stays as a [`partial`] file.
    pub(crate) is_resumable: bool,
    /// True if its content is finally copied to `path`, instead of a rename.
    is_copied: bool,
    /// True once the file system has accepted all its content.
    is_checked: bool,
}

impl NewFile {
    /// Begins a file that will replace a file or link at `path`.
    pub(crate) fn create(path: &Path, mode: u32) -> io::Result<NewFile> {
        let temporary = path.with_file_name(format!(".goctl-{}.part", std::process::id()));
        Ok(NewFile {
            file: options(mode).create_new(true).open(&temporary)?,
            temporary: Some(temporary),
            is_resumable: false,
            is_copied: false,
            is_checked: false,
            path: path.into(),
        })
    }

    /// Begins a file at a path that the user has named. An old file is overwritten only once the
    /// new content is complete, and keeps its owner, permissions and links. A device such as
    /// `/dev/stdout` is written to at once, and so is a file in a directory that takes no other.
    pub(crate) fn for_named(path: &Path, mode: u32) -> io::Result<NewFile> {
        if path.symlink_metadata().is_err() {
            return NewFile::create(path, mode);
        }
        if !path.is_file() || path.starts_with("/dev") {
            return NewFile::in_place(path, mode);
        }
        options(mode).open(path)?;
        match NewFile::create(path, 0o600) {
            Ok(mut new) => {
                new.is_copied = true;
                Ok(new)
            }
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Err(error),
            Err(_) => NewFile::in_place(path, mode),
        }
    }

    fn in_place(path: &Path, mode: u32) -> io::Result<NewFile> {
        Ok(NewFile {
            file: options(mode).create(true).truncate(true).open(path)?,
            temporary: None,
            is_resumable: false,
            is_copied: false,
            is_checked: false,
            path: path.into(),
        })
    }

    /// Fails if a write has failed late. Call it after the last write.
    pub(crate) fn check(&mut self) -> io::Result<()> {
        if !self.is_checked {
            let path = self.temporary.as_ref().unwrap_or(&self.path);
            // The cache of this computer may show bytes that the server lacks.
            write_errors::check(&self.file, path).inspect_err(|_| self.is_resumable = false)?;
            self.is_checked = true;
        }
        Ok(())
    }

    /// Checks the file, and gives it its name.
    pub(crate) fn complete(mut self, modified: Option<SystemTime>) -> io::Result<()> {
        self.check()?;
        if self.is_copied
            && let Some(temporary) = &self.temporary
        {
            let mut old = NewFile::in_place(&self.path, 0o600)?;
            io::copy(&mut File::open(temporary)?, &mut old.file)?;
            return old.complete(modified);
        }
        if self.temporary.is_some() || self.file.metadata().is_ok_and(|own| own.is_file()) {
            // Some file systems do not let users set times.
            let _ = modified.map(|time| self.file.set_modified(time));
        }
        if let Some(temporary) = &self.temporary {
            fs::rename(temporary, &self.path)?;
        }
        self.temporary = None;
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if self.is_resumable && self.file.metadata().is_ok_and(|own| own.len() > 0) {
            return;
        }
        // Nothing more can be done about a file that stays.
        let _ = self.temporary.take().map(fs::remove_file);
    }
}

/// Writes a whole file at a path that the user has named.
pub(crate) fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut new = NewFile::for_named(path, 0o666)?;
    new.file.write_all(content)?;
    new.complete(None)
}

/// Moves a file or link. A copy to another file system is on its disk before the file is removed.
pub(crate) fn move_file(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }
    if let Ok(link) = fs::read_link(from) {
        create_link(&link, to, false)?;
    } else {
        let mut source = File::open(from)?;
        let metadata = source.metadata()?;
        let mut copy = NewFile::create(to, mode_of(&metadata) & 0o777)?;
        io::copy(&mut source, &mut copy.file)?;
        write_errors::check_durable(&copy.file)?;
        copy.complete(metadata.modified().ok())?;
    }
    fs::remove_file(from)
}

/// Appends to a regular file, with holes in place of long runs of zeros.
pub(crate) fn append_sparse(file: &mut File, mut bytes: &[u8]) -> io::Result<()> {
    let is_zero = |block: &[u8]| *block == HOLE[..block.len()];
    while let Some(first) = bytes.chunks(HOLE.len()).next() {
        let is_hole = is_zero(first);
        let alike = bytes
            .chunks(HOLE.len())
            .take_while(|block| is_zero(block) == is_hole);
        let (run, rest) = bytes.split_at(alike.map(<[u8]>::len).sum());
        // Not all file systems can extend a file in this way.
        if is_hole
            && file
                .set_len(file.metadata()?.len() + run.len() as u64)
                .is_ok()
        {
            file.seek(SeekFrom::End(0))?;
        } else {
            file.write_all(run)?;
        }
        bytes = rest;
    }
    Ok(())
}

/// Does nothing where users cannot set the time of a directory, as on Windows.
pub(crate) fn set_directory_time(dir: &Path, modified: SystemTime) {
    let _ = File::open(dir).and_then(|dir| dir.set_modified(modified));
}

/// True for a file that an unfinished download, or copy to a volume, has left.
pub(crate) fn is_temporary(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_hidden = name.starts_with(".goctl-") && name.ends_with(".part");
    is_hidden || name.ends_with(partial::SUFFIX) || is_partial_copy(path)
}

/// True for a file that an unfinished copy to a volume has there.
pub(crate) fn is_partial_copy(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let id = name
        .strip_prefix(".go-copy-")
        .and_then(|rest| rest.strip_suffix(".part"));
    id.is_some_and(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Creates a directory whose last `depth` components must not be links.
#[cfg_attr(windows, expect(unused_variables, reason = "Windows has no modes"))]
pub(crate) fn create_directory(dir: &Path, depth: usize, mode: u32) -> io::Result<()> {
    let refuse = |path: &Path, what| Err(io::Error::other(format!("{} is {what}", path.display())));
    if let Some(link) = dir.ancestors().take(depth).find(|path| path.is_symlink()) {
        return refuse(link, "a link here");
    }
    if let Some(file) = dir.ancestors().find(|path| path.is_file()) {
        return refuse(file, "a file here, not a folder");
    }
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, mode);
    builder.recursive(true).create(dir)
}

/// Creates a link, for which [`stays_inside`] must hold.
pub(crate) fn create_link(target: &Path, path: &Path, replaces: bool) -> io::Result<()> {
    if fs::read_link(path).is_ok_and(|existing| existing == target) {
        return Ok(());
    }
    if replaces && path.symlink_metadata().is_ok() {
        fs::remove_file(path)?;
    }
    #[cfg(unix)]
    return std::os::unix::fs::symlink(target, path);
    #[cfg(windows)]
    return std::os::windows::fs::symlink_file(PathBuf::from_iter(target), path);
}

/// True if the name, joined to a directory, is an entry of that directory.
pub(crate) fn is_file_name(name: &str) -> bool {
    let is_special = cfg!(windows) && is_special_on_windows(name);
    !matches!(name, "" | "." | "..") && !name.contains(['/', '\0']) && !is_special
}

/// True if Windows refuses the name, or takes it for another one, a stream or a device.
fn is_special_on_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let stem = stem.trim_end_matches(' ').to_ascii_uppercase();
    let is_device = match stem.strip_prefix("COM").or(stem.strip_prefix("LPT")) {
        Some(number) => number.chars().count() == 1 && "123456789¹²³".contains(number),
        None => ["CON", "CONIN$", "CONOUT$", "PRN", "AUX", "NUL"].contains(&stem.as_str()),
    };
    let is_forbidden = |c: char| c < ' ' || r#"\:<>"|?*"#.contains(c);
    is_device || name.contains(is_forbidden) || name.ends_with(['.', ' '])
}

#[cfg_attr(windows, expect(unused_variables, reason = "Windows has no modes"))]
fn options(mode: u32) -> fs::OpenOptions {
    let mut options = File::options();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    options
}

#[cfg(unix)]
pub(crate) fn mode_of(metadata: &std::fs::Metadata) -> u32 {
    std::os::unix::fs::MetadataExt::mode(metadata)
}

/// Windows does not say which files are programs.
#[cfg(windows)]
pub(crate) fn mode_of(_: &std::fs::Metadata) -> u32 {
    0o755
}

/// Where and why a walk through a folder has failed.
pub(crate) fn walk_error(error: walkdir::Error) -> (PathBuf, io::Error) {
    let path = error.path().map(PathBuf::from).unwrap_or_default();
    // Only a walk that follows links has other errors.
    let cause = error.into_io_error();
    (path, cause.unwrap_or(io::ErrorKind::Other.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_file_stays_until_the_new_one_is_complete() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("result");
        fs::write(&path, "old")?;
        fs::hard_link(&path, dir.path().join("link"))?;
        NewFile::for_named(&path, 0o600)?
            .file
            .write_all(b"fragment")?;
        assert_eq!(fs::read_to_string(&path)?, "old");
        let mut new = NewFile::for_named(&path, 0o600)?;
        new.file.write_all(b"new")?;
        new.complete(None)?;
        assert_eq!(fs::read_to_string(dir.path().join("link"))?, "new");
        assert_eq!(fs::read_dir(dir.path())?.count(), 2);
        Ok(())
    }

    #[test]
    fn devices_and_forbidden_characters_are_special_on_windows() {
        for name in [
            "NUL",
            "aux.txt",
            "Com1 .tar.gz",
            "lpt²",
            "a?b",
            "a\tb",
            "dot.",
        ] {
            assert!(is_special_on_windows(name), "{name}");
        }
        for name in ["null", "auxin.txt", "COM", "COM12", "a.nul", ".config", "é"] {
            assert!(!is_special_on_windows(name), "{name}");
        }
    }

    #[test]
    fn names_and_links_cannot_leave_the_directory() {
        for name in ["", ".", "..", "../a", "/etc/passwd", "a/b", "a\0"] {
            assert!(!is_file_name(name), "{name}");
        }
        assert!(is_file_name("..a"));
        for (target, depth) in [("a/b", 1), ("./a", 1), ("../a", 2), (".", 1)] {
            assert!(stays_inside(Path::new(target), depth), "{target}");
        }
        for (target, depth) in [("/a", 9), ("..", 1), ("../../a", 2), ("a/..", 9), ("a", 0)] {
            assert!(!stays_inside(Path::new(target), depth), "{target}");
        }
    }
}
