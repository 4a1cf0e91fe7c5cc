//! Lists the files of this computer that are sent, and those that are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::path::{Component, Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use checksum::SizeAndTime;
use walkdir::WalkDir;

use super::messages::{display, unreadable};
use super::results;
use super::rules::{Rules, Verdict};
use crate::error::CliError;
use crate::local_files::{is_temporary, mode_of, walk_error};
use crate::output::{format, warn_once};
use crate::receipt;

/// Why a folder with the marker of a download is left out.
const EARLIER_DOWNLOADS: &str = "as earlier downloads";
/// What version control, editors and interpreters keep for themselves.
const TOOL_FILES: [&str; 8] = [
    ".git",
    ".hg",
    ".svn",
    ".pixi",
    "__pycache__",
    ".ipynb_checkpoints",
    ".Rproj.user",
    ".DS_Store",
];
/// A directory with one of these is an environment of Python or conda, which works only in place.
const ENVIRONMENT_MARKERS: [&str; 2] = ["pyvenv.cfg", "conda-meta"];
/// Files, directories and links of one transfer.
const ITEMS_MAX: usize = 2_000_000;
/// Components of a path, as nodes limit them.
const DEPTH_MAX: usize = 120;
/// A file up to this size may change while it is sent, whatever its name.
const GROWING_BYTES_MAX: u64 = 1 << 20;

/// The files, directories and links to send.
#[derive(Default)]
pub struct Folder {
    /// By their path at the destination.
    pub(super) items: BTreeMap<PathBuf, Item>,
    /// When the directories among them were modified, unless that is not sent.
    pub(super) directory_times: BTreeMap<PathBuf, SystemTime>,
    /// The reason for each path that is not sent.
    pub(super) omitted: BTreeMap<PathBuf, &'static str>,
    /// See [`Verdict::KeptByGit`].
    kept_by_git: Vec<PathBuf>,
    /// Copies of the files that kept changing, and of converted scripts.
    pub(super) copies: Vec<tempfile::TempPath>,
}

/// What is sent under one name.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Item {
    File(File),
    /// With these permissions.
    Directory(u32),
    /// With a relative target inside the folder.
    Link(PathBuf),
}

/// A file as it was when it was listed.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) size: u64,
    pub(super) modified: SystemTime,
    pub(super) mode: u32,
}

/// The walk through one path that the user has named.
struct Walk<'a> {
    folder: &'a mut Folder,
    /// That path, without links.
    top: PathBuf,
    /// `None` if nothing is left out.
    rules: Option<Rules>,
    /// The names that other walks send.
    named: &'a BTreeSet<PathBuf>,
    downloads: &'a [String],
    /// The permissions that are sent.
    mode_mask: u32,
}

impl Folder {
    /// Lists the paths of `--upload`. A path that is named is never left out, and may be a link.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, a link leads out, or two files get one name.
    pub fn for_job(paths: &[&Path], downloads: &[String]) -> Result<Folder, CliError> {
        Self::with_names(
            &Vec::from_iter(
                paths
                    .iter()
                    .map(|path| (path.to_path_buf(), name_in_job(path))),
            ),
            downloads,
        )
    }

    /// Like [`Folder::for_job`], for paths with their names at the destination.
    pub(super) fn with_names(
        paths: &[(PathBuf, PathBuf)],
        downloads: &[String],
    ) -> Result<Folder, CliError> {
        let mut folder = Folder::default();
        let named = &paths.iter().map(|(_, name)| name.clone()).collect();
        for (path, name) in paths {
            let top = path.canonicalize().map_err(|error| {
                let error = unreadable(path)(error);
                if cfg!(windows) && path.to_string_lossy().contains(['*', '?']) {
                    return error.hint("wildcards do not work here: name the folder");
                }
                error
            })?;
            let rules = Some(Rules::above(&top)?);
            Walk {
                folder: &mut folder,
                top,
                rules,
                named,
                downloads,
                mode_mask: 0o755,
            }
            .run(name)?;
        }
        if !folder.kept_by_git.is_empty() {
            let names = format::paths(&folder.kept_by_git);
            warn_once(&format!(
                "Git does not ignore {names}, despite a similar rule; .goignore can leave them out"
            ));
        }
        Ok(folder)
    }

    /// Replaces logs and small files that have changed by copies. False if there are none. Other
    /// files are probably data that has not yet arrived.
    pub(super) fn copy_changed(&mut self) -> Result<bool, CliError> {
        let count = self.copies.len();
        for (name, item) in &mut self.items {
            let Item::File(file) = item else { continue };
            let now = file.path.metadata().map_err(unreadable(&file.path))?;
            if file.is_unchanged(&now) || now.len() > GROWING_BYTES_MAX && !is_log(name) {
                continue;
            }
            let mut copy = tempfile::NamedTempFile::new()?;
            let mut source = fs::File::open(&file.path).map_err(unreadable(&file.path))?;
            file.size = std::io::copy(&mut source, &mut copy)?;
            crate::local_files::write_errors::check(copy.as_file(), copy.path())?;
            file.modified = copy.as_file().metadata()?.modified()?;
            file.path = copy.path().into();
            self.copies.push(copy.into_temp_path());
            warn_once(&format!(
                "{} is being written: the job gets it as it is now",
                display(name)
            ));
        }
        Ok(self.copies.len() > count)
    }

    /// Lists all of a path, under another name.
    ///
    /// # Errors
    /// As [`Folder::for_job`].
    pub fn for_copy(path: &Path, name: &Path) -> Result<Folder, CliError> {
        let mut folder = Folder::default();
        let top = path.canonicalize().map_err(unreadable(path))?;
        Walk {
            folder: &mut folder,
            top,
            rules: None,
            named: &BTreeSet::new(),
            downloads: &[],
            mode_mask: 0o775,
        }
        .run(name)?;
        Ok(folder)
    }

    /// True if something is sent under this name.
    pub fn contains(&self, name: &Path) -> bool {
        self.items.contains_key(name)
    }

    /// The name under which a local file is sent.
    pub fn name_of(&self, path: &Path) -> Option<&Path> {
        let path = path.canonicalize().ok()?;
        self.files()
            .find(|(_, file)| file.path == path)
            .map(|(name, _)| name)
    }

    /// The bytes of all files.
    pub fn size(&self) -> u64 {
        self.files().map(|(_, file)| file.size).sum()
    }

    /// The number of files and their size, as text.
    pub fn summary(&self) -> String {
        format::files_and_size(self.files().count(), self.size())
    }

    /// One line for each reason for which something is left out.
    pub fn left_out(&self) -> Vec<String> {
        let mut by_reason = BTreeMap::<&str, Vec<&Path>>::new();
        for (name, reason) in &self.omitted {
            by_reason.entry(reason).or_default().push(name);
        }
        let lines = by_reason
            .into_iter()
            .map(|(reason, names)| format!("left out {reason}: {}", format::paths(names)));
        lines.collect()
    }

    /// The folders that are left out because a download has made them.
    pub(super) fn earlier_downloads(&self) -> Vec<&Path> {
        let omitted = self.omitted.iter();
        let downloads = omitted.filter(|(_, reason)| **reason == EARLIER_DOWNLOADS);
        downloads.map(|(name, _)| name.as_path()).collect()
    }

    /// The largest files and directories at the first level that has several, as text.
    pub fn largest_parts(&self) -> String {
        let mut sizes = BTreeMap::<PathBuf, u64>::new();
        for depth in 1..DEPTH_MAX {
            sizes.clear();
            for (name, file) in self.files() {
                *sizes
                    .entry(name.components().take(depth).collect())
                    .or_default() += file.size;
            }
            if sizes.len() > 1 {
                break;
            }
        }
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
        let largest = sizes
            .iter()
            .take(3)
            .map(|(name, size)| format!("{} ({})", display(name), format::size(*size)));
        Vec::from_iter(largest).join(", ")
    }

    pub(super) fn files(&self) -> impl Iterator<Item = (&Path, &File)> {
        self.items.iter().filter_map(|(name, item)| match item {
            Item::File(file) => Some((name.as_path(), file)),
            Item::Directory(_) | Item::Link(_) => None,
        })
    }

    fn add(&mut self, name: PathBuf, item: Item) -> Result<(), CliError> {
        if self.items.len() == ITEMS_MAX || name.components().count() > DEPTH_MAX {
            let message = format!(
                "{}: more than {ITEMS_MAX} files or {DEPTH_MAX} levels",
                display(&name)
            );
            return Err(CliError::usage(message).hint("send less, or an archive of it"));
        }
        if self.items.get(&name).is_some_and(|other| *other != item) {
            let message = format!("two files would have the name {}", display(&name));
            return Err(
                CliError::usage(message).hint("rename one, or upload a folder that has both")
            );
        }
        self.items.insert(name, item);
        Ok(())
    }
}

impl File {
    pub(super) fn is_unchanged(&self, now: &Metadata) -> bool {
        SizeAndTime::new(self.size, self.modified).matches(now)
    }
}

impl Walk<'_> {
    fn run(mut self, name: &Path) -> Result<(), CliError> {
        let metadata = self.top.metadata().map_err(unreadable(&self.top))?;
        if !metadata.is_file() && !metadata.is_dir() {
            return Err(CliError::usage(format!(
                "{} is neither a file nor a folder",
                display(&self.top)
            )));
        }
        let mut entries = WalkDir::new(&self.top).into_iter();
        while let Some(entry) = entries.next() {
            let entry = entry.map_err(|error| {
                let (path, error) = walk_error(error);
                unreadable(&path)(error)
            })?;
            let path = entry.path();
            let metadata = path.symlink_metadata().map_err(unreadable(path))?;
            let name =
                PathBuf::from_iter(name.iter().chain(path.iter().skip(self.top.iter().count())));
            if let Some(rules) = &mut self.rules {
                rules.leave_to(entry.depth());
            }
            if entry.depth() == 0 || !self.omit(path, &name, &metadata)? {
                self.visit(path.into(), name, &metadata)?;
            } else if entry.file_type().is_dir() {
                entries.skip_current_dir();
            }
        }
        Ok(())
    }

    fn visit(&mut self, path: PathBuf, name: PathBuf, metadata: &Metadata) -> Result<(), CliError> {
        if metadata.is_dir() {
            if name != Path::new("") {
                if let Ok(modified) = metadata.modified() {
                    self.folder.directory_times.insert(name.clone(), modified);
                }
                self.folder
                    .add(name, Item::Directory(self.mode(metadata)))?;
            }
            if let Some(rules) = &mut self.rules {
                rules.enter(&path)?;
            }
            Ok(())
        } else if metadata.is_symlink() {
            self.link(&path, name)
        } else if metadata.is_file() {
            let modified = metadata.modified().unwrap_or(UNIX_EPOCH);
            self.folder.add(
                name,
                Item::File(File {
                    path,
                    size: metadata.len(),
                    modified,
                    mode: self.mode(metadata),
                }),
            )
        } else {
            self.folder
                .omitted
                .insert(name, "as pipes, sockets or devices");
            Ok(())
        }
    }

    /// The permissions of a copy. Its owner can always read and write it. Others never can write,
    /// because a disk without permissions shows all files as open to everybody.
    fn mode(&self, metadata: &Metadata) -> u32 {
        mode_of(metadata) & self.mode_mask | 0o600
    }

    /// True if this walk does not send the path.
    fn omit(&mut self, path: &Path, name: &Path, metadata: &Metadata) -> Result<bool, CliError> {
        let is_dir = metadata.is_dir();
        if self.rules.is_some() && name.ends_with(receipt::DIRECTORY) {
            return Ok(true);
        }
        let reason = self.reason_to_omit(path, name, is_dir)?;
        if self.named.contains(name) {
            return Ok(reason.is_some() || metadata.is_symlink());
        }
        let Some(reason) = reason else {
            return Ok(false);
        };
        if is_dir && (self.is_download(name) || path.join(results::MARKER).exists()) {
            for dir in results::own_directories(path) {
                let metadata = path.join(&dir).metadata().map_err(unreadable(path))?;
                self.folder.add(
                    name.iter().chain(&dir).collect(),
                    Item::Directory(self.mode(&metadata)),
                )?;
            }
        }
        let name = if is_dir { name.join("") } else { name.into() };
        self.folder.omitted.insert(name, reason);
        Ok(true)
    }

    fn is_download(&self, name: &Path) -> bool {
        self.downloads
            .iter()
            .any(|download| Path::new(download) == name)
    }

    fn reason_to_omit(
        &mut self,
        path: &Path,
        name: &Path,
        is_dir: bool,
    ) -> Result<Option<&'static str>, CliError> {
        let Some(rules) = &self.rules else {
            return Ok(None);
        };
        let has = |file: &&str| is_dir && path.join(file).exists();
        Ok(match rules.verdict(path, is_dir)? {
            Verdict::Own { is_ignored } => is_ignored.then_some("by .goignore"),
            _ if is_dir && self.is_download(name) => Some("as a target of --download"),
            _ if self.is_download(name) && receipt::is_only_result(path) => {
                Some("as a target of --download")
            }
            _ if !is_dir && is_temporary(name) => Some("as partial downloads"),
            _ if has(&results::MARKER) => Some(EARLIER_DOWNLOADS),
            Verdict::Ignored(reason) => Some(reason),
            _ if TOOL_FILES.iter().any(|file| name.ends_with(file)) => {
                Some("as files of local tools")
            }
            _ if ENVIRONMENT_MARKERS.iter().any(has) => {
                Some("as local environments (see --environment)")
            }
            Verdict::KeptByGit => {
                self.folder.kept_by_git.push(name.into());
                None
            }
            Verdict::Kept => None,
        })
    }

    fn link(&mut self, path: &Path, name: PathBuf) -> Result<(), CliError> {
        let Ok(target) = path.canonicalize() else {
            self.folder.omitted.insert(name, "as broken links");
            return Ok(());
        };
        if !target.starts_with(&self.top) {
            let name = display(&name);
            let hint = match self.rules {
                Some(_) => {
                    format!("to send its target, add --upload {name}; or name it in .goignore")
                }
                None => "remove the link, or replace it by its target".into(),
            };
            return Err(CliError::usage(format!(
                "the link {name} leads out of the folder, to {}",
                display(&target)
            ))
            .hint(hint));
        }
        let mut relative = PathBuf::new();
        for parent in path.ancestors().skip(1) {
            if let Ok(rest) = target.strip_prefix(parent) {
                relative.extend(rest);
                break;
            }
            relative.push("..");
        }
        self.folder.add(
            name,
            Item::Link(if relative == Path::new("") {
                ".".into()
            } else {
                relative
            }),
        )
    }
}

/// A path below the current directory keeps its place. Any other gets its last component.
pub(super) fn name_in_job(path: &Path) -> PathBuf {
    let current = std::env::current_dir().unwrap_or_default();
    let relative = path.strip_prefix(&current).unwrap_or(path);
    let parts = relative
        .components()
        .filter(|part| *part != Component::CurDir);
    if parts
        .clone()
        .all(|part| matches!(part, Component::Normal(_)))
    {
        return parts.collect();
    }
    let resolved = path.canonicalize().unwrap_or_default();
    resolved
        .strip_prefix(current.canonicalize().unwrap_or(current))
        .map_or_else(|_| own_name(path), Path::to_owned)
}

/// The last component of a path, also if it is written as `.` or `..`.
pub fn own_name(path: &Path) -> PathBuf {
    let resolved = path.canonicalize().unwrap_or_default();
    path.file_name()
        .or(resolved.file_name())
        .unwrap_or_default()
        .into()
}

fn is_log(name: &Path) -> bool {
    let name = name.to_string_lossy().to_lowercase();
    let mut words = name.split(|letter: char| !letter.is_alphabetic());
    name.ends_with(".out") || words.any(|word| ["log", "logs", "err", "typescript"].contains(&word))
}
