//! Receipts: which task has written each downloaded file (ADR 59).
//!
//! The receipt of `out` is `.goctl-results/out.jsonl` beside it. Each line is a job, a task of the
//! job before it, or a file of the task before it. A line is appended before its file gets its
//! name, so an interrupted download leaves no unknown file. The last line for a path counts.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use checksum::{Sha256, SizeAndTime};
use notation::result_paths::unescape;
use serde::{Deserialize, Serialize};

use crate::local_files::{NewFile, create_directory};

/// The directory with the receipts, and with the files that were moved aside.
pub(crate) const DIRECTORY: &str = ".goctl-results";
const EXTENSION: &str = "jsonl";
/// The name of the receipt for a download to `.`, which has no name of its own.
const WHOLE_DIRECTORY: &str = "_all";
/// Bytes of the name of a download in that of its receipt.
const NAME_BYTES_MAX: usize = 200;

/// A job, without its variables, arguments and script text, which may be secret.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JobEntry {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) owner: String,
    pub(crate) submitted_at: String,
    /// The downloaded path in its directory.
    pub(crate) path: String,
    pub(crate) rerun_of: Option<u64>,
    pub(crate) repairs: Option<u64>,
    pub(crate) corrects: Option<u64>,
    pub(crate) sheet: Option<String>,
    pub(crate) script: Option<String>,
    /// The digest of its script, or of its command with the arguments.
    pub(crate) program_sha256: String,
    pub(crate) image: Option<String>,
    pub(crate) uploads: Vec<String>,
    pub(crate) environment: Option<String>,
    pub(crate) packages: Vec<String>,
    pub(crate) results_of: Vec<String>,
    /// The sources of its inputs, without the queries of URLs.
    pub(crate) inputs: Vec<String>,
    /// The volumes that it has mounted.
    pub(crate) volumes: Vec<String>,
    /// The volume and the path on which it keeps results.
    pub(crate) kept_on: Option<String>,
    /// True if its owner had changed some of its files in the cluster.
    pub(crate) was_edited: bool,
    /// What the download has said about outdated results.
    pub(crate) warnings: Vec<String>,
}

/// A task of a job.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TaskEntry {
    #[serde(skip)]
    pub(crate) job: Arc<JobEntry>,
    pub(crate) index: Option<u32>,
    pub(crate) attempt: Option<u32>,
    /// The name of its entry in the folder of an array.
    pub(crate) label: Option<String>,
    pub(crate) sample: Option<String>,
    pub(crate) sample_is_unique: bool,
    pub(crate) row_digest: Option<String>,
    /// Its values in the columns that the inputs of the job name. Others may be secret.
    pub(crate) row: BTreeMap<String, String>,
    pub(crate) state: String,
    pub(crate) image_digest: Option<String>,
    /// The task that has run. The entry of the job then has the code and the inputs of that.
    pub(crate) inherited_from: Option<String>,
}

/// A file, a link, or the directory of a task.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FileEntry {
    #[serde(skip)]
    pub(crate) task: Arc<TaskEntry>,
    /// Relative to the parent of [`DIRECTORY`], and escaped as in the API.
    pub(crate) path: String,
    pub(crate) size_bytes: u64,
    pub(crate) modified_ms: u64,
    /// Of the content, or of the target of a link. A directory has none.
    pub(crate) sha256: Option<String>,
    /// True if a file of the user was here before, which jobs may need as an input.
    pub(crate) replaces_own: bool,
    /// The earlier job or task that has written it, if its task has only passed it on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) written_by: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line<Job, Task, File> {
    Job(Job),
    Task(Task),
    File(File),
}

/// The receipt of a download that is running. Others to the same place wait for it.
pub(crate) struct Receipt {
    /// By their local paths.
    pub(crate) files: BTreeMap<PathBuf, FileEntry>,
    /// The parent of [`DIRECTORY`].
    pub(crate) base: PathBuf,
    path: PathBuf,
    journal: Journal<File>,
    _lock: File,
}

/// Writes files, each after its job and its task unless they are those of the last one.
struct Journal<W> {
    writer: W,
    task: Option<Arc<TaskEntry>>,
}

impl Receipt {
    /// Opens the receipt for a download to `to`, without the files that are gone.
    pub(crate) fn open(to: &Path) -> io::Result<Receipt> {
        let (base, path) = locate(to);
        create_directory(&base.join(DIRECTORY), 1, 0o777)?;
        let open = |path| {
            File::options()
                .create(true)
                .append(true)
                .read(true)
                .open(path)
        };
        let lock = open(path.with_extension("lock"))?;
        // Some network file systems have no locks.
        let _ = lock.lock();
        let mut writer = open(path.clone())?;
        let mut files = read(&base, &path)?;
        files.retain(|path, _| path.symlink_metadata().is_ok());
        // Ends a line that a full disk has cut.
        writer.write_all(b"\n")?;
        Ok(Receipt {
            files,
            base,
            path,
            journal: Journal { writer, task: None },
            _lock: lock,
        })
    }

    /// Records the file that is about to appear at `path`.
    pub(crate) fn add(&mut self, path: &Path, mut entry: FileEntry) -> io::Result<()> {
        entry.path = escape(path.strip_prefix(&self.base).map_err(io::Error::other)?);
        self.journal.write(&entry)?;
        self.files.insert(path.into(), entry);
        Ok(())
    }

    /// Writes it again with only the current files.
    pub(crate) fn close(self) -> io::Result<()> {
        drop(self.journal);
        let mut files = Vec::from_iter(self.files.values());
        files.sort_by_key(|file| (file.task.job.id, file.task.index));
        let new = NewFile::create(&self.path, 0o666)?;
        let mut journal = Journal {
            writer: BufWriter::new(&new.file),
            task: None,
        };
        files.into_iter().try_for_each(|file| journal.write(file))?;
        journal.writer.flush()?;
        drop(journal);
        new.complete(None)
    }
}

impl<W: Write> Journal<W> {
    fn write(&mut self, file: &FileEntry) -> io::Result<()> {
        let task = &file.task;
        let last = self.task.replace(task.clone());
        let lines = [
            last.iter()
                .all(|last| last.job != task.job)
                .then_some(Line::Job(&*task.job)),
            last.iter()
                .all(|last| !Arc::ptr_eq(last, task))
                .then_some(Line::Task(&**task)),
            Some(Line::File(file)),
        ];
        let mut bytes = Vec::new();
        for line in lines.iter().flatten() {
            serde_json::to_writer(&mut bytes, line)?;
            bytes.push(b'\n');
        }
        self.writer.write_all(&bytes)
    }
}

impl TaskEntry {
    pub(crate) fn has_succeeded(&self) -> bool {
        self.state == api_types::jobs::JobState::Succeeded.as_str()
    }
}

impl FileEntry {
    /// True if the file at `path` is as it was downloaded. Trusts an equal size and time.
    pub(crate) fn is_unchanged(&self, path: &Path) -> bool {
        let known = SizeAndTime::of_record(self.size_bytes, self.modified_ms);
        path.symlink_metadata().is_ok_and(|now| match &self.sha256 {
            None => now.is_dir(),
            Some(_) if now.is_file() && now.len() != self.size_bytes => false,
            Some(_) if now.is_file() && known.matches(&now) => true,
            Some(digest) => sha256_of(path).is_ok_and(|now| now == *digest),
        })
    }
}

/// True if the file is the unchanged result of a download to its path, and was never the user's.
pub(crate) fn is_only_result(path: &Path) -> bool {
    let (base, receipt) = locate(path);
    let files = read(&base, &receipt).unwrap_or_default();
    files
        .get(path)
        .is_some_and(|file| !file.replaces_own && file.is_unchanged(path))
}

/// True if a download of this path of a job has become the folder `to`.
pub(crate) fn has_download(to: &Path, from: &str) -> bool {
    let (base, receipt) = locate(to);
    let files = read(&base, &receipt).unwrap_or_default();
    to.file_name().is_some() && files.values().any(|file| file.task.job.path == from)
}

/// The files of all receipts in a directory.
pub(crate) fn all_in(base: &Path) -> impl Iterator<Item = (PathBuf, FileEntry)> {
    let paths = fs::read_dir(base.join(DIRECTORY))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths
        .filter(|path| path.extension() == Some(EXTENSION.as_ref()))
        .flat_map(move |path| read(base, &path).unwrap_or_default())
}

/// The digest of a file, or of the target of a link.
pub(crate) fn sha256_of(path: &Path) -> io::Result<String> {
    if let Ok(target) = fs::read_link(path) {
        return Ok(sha256(target.as_os_str().as_encoded_bytes()));
    }
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a file"));
    }
    let mut file = File::open(path)?;
    let mut hash = Sha256::default();
    let mut block = vec![0; 64 << 10];
    while let length @ 1.. = file.read(&mut block)? {
        hash.update(&block[..length]);
    }
    Ok(hex::encode(hash.finalize()))
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// The parent of [`DIRECTORY`] for a download, and its receipt.
fn locate(to: &Path) -> (PathBuf, PathBuf) {
    let (base, name) = to
        .parent()
        .zip(to.file_name())
        .unwrap_or((to, WHOLE_DIRECTORY.as_ref()));
    let name = name.to_string_lossy();
    let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
    (
        base.into(),
        base.join(DIRECTORY).join(format!("{name}.{EXTENSION}")),
    )
}

/// After a damaged line, files are unknown until the next job.
fn read(base: &Path, path: &Path) -> io::Result<BTreeMap<PathBuf, FileEntry>> {
    let mut files = BTreeMap::new();
    let mut job = None;
    let mut task = None;
    for line in BufReader::new(File::open(path)?).split(b'\n') {
        match serde_json::from_slice::<Line<JobEntry, TaskEntry, FileEntry>>(&line?) {
            Ok(Line::Job(next)) => (job, task) = (Some(Arc::new(next)), None),
            Ok(Line::Task(next)) => {
                task = job.clone().map(|job| Arc::new(TaskEntry { job, ..next }))
            }
            Ok(Line::File(file)) => {
                let path = unescape(&file.path);
                let is_inside = !file.path.is_empty()
                    && path
                        .components()
                        .all(|part| matches!(part, Component::Normal(_)));
                if let Some(task) = task.clone().filter(|_| is_inside) {
                    files.insert(base.join(path), FileEntry { task, ..file });
                }
            }
            Err(_) => (job, task) = (None, None),
        }
    }
    Ok(files)
}

/// A relative path as in the API.
pub(crate) fn escape(path: &Path) -> String {
    let names = path.iter().map(|name| {
        String::from_iter(name.as_encoded_bytes().utf8_chunks().map(|chunk| {
            format!(
                "{}{}",
                chunk.valid().replace('\\', "\\x5c"),
                chunk.invalid().escape_ascii()
            )
        }))
    });
    Vec::from_iter(names).join("/")
}
