//! Downloads folders, and the files of many tasks, from one stream.

use std::fs::{self};
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api_types::files::record::{FileRecord, FileRecordKind, TaskFilesQuery};
use api_types::jobs::JobRef;

use super::missing::Missing;
use crate::client::records::RecordStream;
use crate::commands::jobs::wait::or_interrupt;
use crate::error::{CliError, ErrorKind};
use crate::local_files::{self, NewFile, is_file_name, stays_inside};
use crate::output::format;
use crate::output::progress::Progress;
use crate::session::Session;
use crate::upload::results::{Target, has_files};

/// Characters of a sample in the name of a task's directory.
const SAMPLE_CHARS_MAX: usize = 50;

/// What happens to a local file that differs from the one in the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Overwrite {
    /// It stays.
    Never,
    /// It stays if it is newer, or was changed after this time, at which the job was submitted.
    UnlessEdited(SystemTime),
    /// It is replaced.
    Always,
}

/// A path in the cluster, and its place on this computer.
pub struct Download {
    /// The path as in records.
    pub from: String,
    /// What it becomes here. For an array, the directory with one entry for each task.
    pub to: PathBuf,
    /// What happens to existing files.
    pub overwrite: Overwrite,
}

struct Writer<'a> {
    download: &'a Download,
    /// The record that began the current task.
    task: FileRecord,
    /// The last directory that was created, or found to be no link.
    checked: PathBuf,
    /// Where the last file went, without what is below that.
    top: PathBuf,
    open: Option<Unfinished>,
    /// The file whose further sections are not written.
    skipped: Option<String>,
    /// The local folder of the current task, until a file arrives for it.
    unfilled: Option<PathBuf>,
    files: usize,
    replaced: usize,
    bytes: u64,
    missing: Missing,
}

/// A file whose last section has not arrived.
struct Unfinished {
    new: NewFile,
    /// Its first record, with the offset of the next section.
    record: FileRecord,
}

/// Downloads the paths of `--download` from the working directories of a job.
///
/// # Errors
/// Returns the last error, after all that is available was downloaded.
pub async fn results(session: &Session, job: JobRef, paths: &[String]) -> Result<(), CliError> {
    let mut result = Ok(());
    for path in paths {
        let from = if path == "." {
            "work".into()
        } else {
            format!("work/{}", path.replace('\\', "\\x5c"))
        };
        let download = Download {
            from,
            to: path.into(),
            overwrite: Overwrite::UnlessEdited(
                UNIX_EPOCH
                    + Duration::from_millis(
                        session.output.view.now.as_millisecond().unsigned_abs(),
                    ),
            ),
        };
        let target = (path != ".").then(|| Target::before_download(&download.to));
        let downloaded = download
            .of_tasks(session, job, TaskFilesQuery::default())
            .await;
        if let Some(target) = target {
            target.mark();
        }
        match downloaded {
            Err(error) if error.kind == ErrorKind::NotFound => {
                result = Err(error.hint(format!(
                    "goctl files get {job} work fetches all that exists"
                )));
            }
            Err(error) if error.kind == ErrorKind::Interrupted => return Err(error),
            Err(error) => {
                result = Err(error.hint(format!(
                    "the files stay in the cluster: goctl files get {job} {}",
                    download.from
                )))
            }
            Ok(()) => {}
        }
    }
    result
}

impl Download {
    /// Downloads from the selected tasks of a job.
    ///
    /// # Errors
    /// As [`Download::receive`].
    pub async fn of_tasks(
        &self,
        session: &Session,
        job: JobRef,
        mut query: TaskFilesQuery,
    ) -> Result<(), CliError> {
        query.path = Some(self.from.clone());
        let stream = Box::pin(RecordStream::open(
            session.client()?,
            format!("/jobs/{job}/tasks/files"),
            &query,
        ))
        .await?;
        Box::pin(self.receive(session, stream, Some(job))).await
    }

    /// Writes all records of a stream.
    ///
    /// # Errors
    /// Returns an error if the disk is full, or at the end if something is missing.
    pub async fn receive(
        &self,
        session: &Session,
        mut stream: RecordStream<'_>,
        job: Option<JobRef>,
    ) -> Result<(), CliError> {
        let mut writer = Writer::new(self, job);
        let mut progress = Progress::new(None).only_if(!session.output.quiet);
        let copy = async {
            while let Some((mut record, content)) = stream.next().await? {
                // A single task gets no directory of its own.
                record.task = record
                    .task
                    .filter(|_| job.is_some_and(|job| job.task.is_none()));
                writer.write(record, &content)?;
                progress.show(writer.bytes);
            }
            Ok(())
        };
        or_interrupt(copy, || {
            CliError::new(ErrorKind::Interrupted, "download interrupted")
        })
        .await?;
        drop(progress);
        writer.end_task();
        let mut amount = format::files_and_size(writer.files, writer.bytes);
        if writer.replaced > 0 {
            amount += &format!("; {} replaced", writer.replaced);
        }
        session
            .output
            .status(&format!("{}: {amount}", writer.top.display()));
        writer.missing.report()
    }
}

impl<'a> Writer<'a> {
    fn new(download: &'a Download, job: Option<JobRef>) -> Writer<'a> {
        Writer {
            download,
            task: FileRecord::default(),
            checked: PathBuf::new(),
            top: download.to.clone(),
            open: None,
            skipped: None,
            unfilled: None,
            files: 0,
            replaced: 0,
            bytes: 0,
            missing: Missing::new(job),
        }
    }

    fn write(&mut self, record: FileRecord, content: &[u8]) -> Result<(), CliError> {
        match record.kind {
            FileRecordKind::Directory if record.path == self.download.from => {
                self.unfilled = self.place(&record).ok().map(|(path, _)| path)
            }
            FileRecordKind::File | FileRecordKind::Link => self.unfilled = None,
            _ => {}
        }
        let written = match record.kind {
            FileRecordKind::Task => {
                self.end_task();
                if record.attempt.is_none() && record.job.is_none() {
                    self.missing.add(
                        record.task,
                        ErrorKind::NotFound,
                        "it has not started".into(),
                    );
                }
                self.task = record;
                return Ok(());
            }
            // The cluster has written that script, and it would prevent the next upload.
            FileRecordKind::File
                if record.path == "work/cmd.sh" && self.download.to == Path::new(".") =>
            {
                Ok(())
            }
            FileRecordKind::File => self.section(&record, content),
            FileRecordKind::Directory => self
                .place(&record)
                .and_then(|(path, depth)| self.create_directory(&path, depth)),
            FileRecordKind::Link => self.link(&record),
            // A failed task of an array explains by itself why it has no results.
            FileRecordKind::Absent if self.task.job.is_some() && self.task.task.is_some() => Ok(()),
            _ => {
                self.open
                    .take_if(|open| record.path.is_empty() || open.record.path == record.path);
                self.missing.add_record(self.task.task, &record);
                Ok(())
            }
        };
        let Err(error) = written else { return Ok(()) };
        let message = format!("{}: {error}", format::sanitize(&record.path));
        if matches!(
            error.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        ) {
            return Err(CliError::failed(message));
        }
        self.open.take_if(|open| open.record.path == record.path);
        self.skipped = Some(record.path);
        self.missing.add(self.task.task, ErrorKind::Failed, message);
        Ok(())
    }

    fn section(&mut self, record: &FileRecord, content: &[u8]) -> io::Result<()> {
        if record.offset == 0 {
            self.abandon();
            self.open = self.create(record)?;
            self.skipped = self.open.is_none().then(|| record.path.clone());
        }
        if self.skipped.as_ref() == Some(&record.path) {
            return Ok(());
        }
        let version = |record: &FileRecord| (record.offset, record.size_bytes, record.modified_ms);
        let open = self.open.take().filter(|open| {
            open.record.path == record.path && version(&open.record) == version(record)
        });
        let mut open =
            open.ok_or_else(|| io::Error::other("it has changed during the download"))?;
        open.new.file.write_all(content)?;
        open.record.offset += content.len() as u64;
        self.bytes += content.len() as u64;
        if open.record.offset < record.size_bytes {
            self.open = Some(open);
            return Ok(());
        }
        open.new.complete(Some(modified(record)))?;
        self.files += 1;
        Ok(())
    }

    /// Begins a file; `None` if it is the one from an earlier download, and must not be replaced.
    fn create(&mut self, record: &FileRecord) -> io::Result<Option<Unfinished>> {
        let path = self.place_in_directory(record)?;
        let replaced = path.symlink_metadata().ok();
        if let Some(local) = &replaced {
            let changed_at = local.modified()?;
            // Uploads round times down to seconds.
            let lead = changed_at.duration_since(modified(record));
            let is_newer = lead.is_ok_and(|lead| lead >= Duration::from_secs(1));
            let is_same = changed_at == modified(record) && local.len() == record.size_bytes;
            let is_edited = |since| !is_same && (since..=SystemTime::now()).contains(&changed_at);
            match self.download.overwrite {
                _ if !local.is_file() && !local.is_symlink() => {
                    return Err(io::Error::other("it exists here, and is not a file"));
                }
                Overwrite::Never if is_same => {
                    self.files += 1;
                    self.bytes += local.len();
                    return Ok(None);
                }
                Overwrite::Never => {
                    return Err(io::Error::other("it exists here; --force overwrites it"));
                }
                Overwrite::UnlessEdited(since) if is_newer || is_edited(since) => {
                    return Err(io::Error::other("it was changed here, and was kept"));
                }
                Overwrite::UnlessEdited(_) | Overwrite::Always => self.replaced += 1,
            }
        }
        let new = NewFile::create(&path, if record.executable { 0o777 } else { 0o666 })?;
        if let Some(local) = replaced.filter(fs::Metadata::is_file) {
            // File systems without permissions refuse this.
            let _ = new.file.set_permissions(local.permissions());
        }
        Ok(Some(Unfinished {
            new,
            record: record.clone(),
        }))
    }

    /// A job gets the user's empty folder, so only its files show that it has written there.
    fn end_task(&mut self) {
        self.abandon();
        let is_of_run = matches!(self.download.overwrite, Overwrite::UnlessEdited(_));
        if self
            .unfilled
            .take()
            .is_some_and(|dir| is_of_run && dir != Path::new(".") && has_files(&dir))
        {
            let message = format!(
                "{}: it is empty, and the files here are not from this job",
                self.download.from
            );
            self.missing
                .add(self.task.task, ErrorKind::NotFound, message);
        }
    }

    /// Gives up a file whose last section has not arrived.
    fn abandon(&mut self) {
        if let Some(open) = self.open.take() {
            let message = format!("{}: it has changed during the download", open.record.path);
            self.missing.add(self.task.task, ErrorKind::Failed, message);
        }
    }

    fn link(&mut self, record: &FileRecord) -> io::Result<()> {
        let text = record.target.as_deref().unwrap_or_default();
        let target = unescape(text);
        let depth = self.relative(record)?.components().count();
        if !stays_inside(&target, depth) {
            return Err(io::Error::other(format!(
                "this link leads out of the folder, to {text}"
            )));
        }
        let path = self.place_in_directory(record)?;
        let replaces = path.is_symlink() && self.download.overwrite != Overwrite::Never;
        local_files::create_link(&target, &path, replaces)
    }

    /// The path of a record below the one that is downloaded.
    fn relative(&self, record: &FileRecord) -> io::Result<PathBuf> {
        let path = unescape(&record.path);
        let is_name = |part| match part {
            Component::Normal(name) => is_file_name(&name.to_string_lossy()),
            _ => false,
        };
        match path.strip_prefix(unescape(&self.download.from)) {
            Ok(relative) if relative.components().all(is_name) => Ok(relative.into()),
            Ok(_) | Err(_) => Err(io::Error::other("this name is not possible here")),
        }
    }

    /// The local path of a record, and how many of its last components the user has not typed.
    fn place(&mut self, record: &FileRecord) -> io::Result<(PathBuf, usize)> {
        let mut below = self.relative(record)?;
        self.top.clone_from(&self.download.to);
        if let Some(mut label) = task_label(&self.task) {
            // `out.txt` of all tasks becomes `out/0_liver.txt` and so on.
            let name = record.path.rsplit('/').next().unwrap_or_default();
            if record.kind == FileRecordKind::File
                && below == Path::new("")
                && let Some((stem, extension)) =
                    name.split_once('.').filter(|(stem, _)| !stem.is_empty())
            {
                label = format!("{label}.{extension}");
                if self.top.ends_with(name) {
                    self.top.set_file_name(stem);
                }
            }
            below = Path::new(&label).iter().chain(&below).collect();
        }
        Ok((
            self.top.iter().chain(&below).collect(),
            below.components().count(),
        ))
    }

    fn place_in_directory(&mut self, record: &FileRecord) -> io::Result<PathBuf> {
        let (path, depth) = self.place(record)?;
        self.create_directory(path.parent().unwrap_or(&path), depth.saturating_sub(1))?;
        Ok(path)
    }

    /// Creates a directory whose last `depth` components must not be links.
    fn create_directory(&mut self, dir: &Path, depth: usize) -> io::Result<()> {
        if self.checked == dir {
            return Ok(());
        }
        local_files::create_directory(dir, depth, 0o777)?;
        self.checked = dir.into();
        Ok(())
    }
}

/// The name of a task's directory: its index, which keeps equal samples apart, and its sample.
fn task_label(task: &FileRecord) -> Option<String> {
    let entry = task.entry.as_deref().unwrap_or_default();
    let words = entry.split(|letter: char| !letter.is_alphanumeric() && !"-_.+".contains(letter));
    let sample = Vec::from_iter(words.filter(|word| !word.is_empty())).join("_");
    let label = format!("{}_{sample:.SAMPLE_CHARS_MAX$}", task.task?);
    Some(label.trim_end_matches(['_', '.']).into())
}

fn modified(record: &FileRecord) -> SystemTime {
    UNIX_EPOCH
        .checked_add(Duration::from_millis(record.modified_ms))
        .unwrap_or(UNIX_EPOCH)
}

/// Decodes the `\xNN` in a path of the API. Windows has no such names, and gets `%NN`.
fn unescape(text: &str) -> PathBuf {
    #[cfg(unix)]
    {
        let encoded = text.replace('%', "%25").replace("\\x", "%");
        let bytes = percent_encoding::percent_decode_str(&encoded).collect();
        <std::ffi::OsString as std::os::unix::ffi::OsStringExt>::from_vec(bytes).into()
    }
    #[cfg(not(unix))]
    text.replace("\\x", "%").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_written_or_linked_outside_the_folder() {
        let home = tempfile::tempdir().unwrap();
        let to = home.path().join("results");
        fs::create_dir(&to).unwrap();
        std::os::unix::fs::symlink(home.path(), to.join("home")).unwrap();
        let download = Download {
            from: "work/r".into(),
            to: to.clone(),
            overwrite: Overwrite::Always,
        };
        let mut writer = Writer::new(&download, None);
        for (path, target) in [
            ("work/r/../stolen", None),
            ("work/r/\\x2e\\x2e\\x2fstolen", None),
            ("work/r/home/stolen", None),
            ("work/stolen", None),
            ("work/r/absolute", Some("/etc")),
            ("work/r/parent", Some("..")),
            ("work/r/a/top", Some("..")),
            ("work/r/indirect", Some("a/top/..")),
            ("work/r/a/top/deep", Some("../..")),
            ("work/r/kept", None),
        ] {
            let kind = target.map_or(FileRecordKind::File, |_| FileRecordKind::Link);
            writer
                .write(
                    FileRecord {
                        kind,
                        path: path.into(),
                        target: target.map(String::from),
                        ..FileRecord::default()
                    },
                    b"",
                )
                .unwrap();
        }
        let names = |dir: &Path| {
            let mut names = Vec::from_iter(
                fs::read_dir(dir)
                    .unwrap()
                    .map(|entry| entry.unwrap().file_name()),
            );
            names.sort();
            names
        };
        assert_eq!(names(home.path()), ["results"]);
        assert_eq!(names(&to), ["a", "home", "kept"]);
        assert_eq!(names(&to.join("a")), ["top"]);
        assert!(writer.missing.report().is_err());
    }
}
