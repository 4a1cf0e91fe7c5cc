//! Sends the logs or files of many attempts, or those of a volume, as records in one stream.

mod attributes;
mod published;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use agent_core::error_chain::error_chain;
use model::AttemptId;
use model::files::record::{
    Attributes, Details, Extent, Record, RecordKind, RecordQuery, SCRIPT_PATH, SECTION_BYTES_MAX,
    Section, Tail, allowed_by_folder, log_name, private_mode,
};
use model::users::FileRoot;
use safepath::limits::PAGE_MAX;
use safepath::{Entry, Kind, PathError, Root, as_user, escape};
use tokio::sync::mpsc;
use transport::limits::FILE_FRAME_MAX;
use transport::message::{FileError, FilesRequest, FilesResponse, LogStream};
use transport::{Stream, TransportError};

use super::error::FileErrorResponse;
use super::target::{locate, no_directory, open_root, parse_path, requested_path};
use crate::files::arrays::is_written_by_job;
use crate::files::given::Given;
use crate::files::log_options;
use crate::files::uploaded::{Uploaded, all_below};
use crate::head_client::credit_sender::CreditSender;
use crate::runner::Runner;

const _: () = assert!(SECTION_BYTES_MAX + (32 << 10) <= FILE_FRAME_MAX);
/// A frame that is not full is sent after this time, so that slow storage does not look dead.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Entries of the top directory that one scan keeps. Deeper levels keep fewer, since all are open.
const LISTED_MAX: usize = 100_000;
const ALL_PERMISSIONS: u32 = 0o777;

/// Collects records into frames. Its methods fail only if the head has stopped reading.
struct Writer {
    frames: mpsc::Sender<Vec<u8>>,
    frame: Vec<u8>,
    flushed_at: Instant,
    /// The file and the offset before which nothing of the current attempt is sent.
    resume: Option<(PathBuf, u64)>,
    /// Set if details are wanted: the inputs of the current attempt.
    given: Option<Given>,
    /// Set if they are to be marked: the uploads of the current attempt.
    uploaded: Option<Uploaded>,
    query: RecordQuery,
}

/// The head has stopped reading.
struct Closed;

pub(super) async fn send(
    runner: Arc<Runner>,
    request: FilesRequest,
    mut query: RecordQuery,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    if request.root != FileRoot::Attempt {
        // Only its own node knows which files a job has written.
        query.kept.clear();
    }
    stream.sender.send(&FilesResponse::Archive).await?;
    let (frames, mut queue) = mpsc::channel(1);
    let reader = tokio::task::spawn_blocking(move || {
        let mut writer = Writer::new(frames, query.clone());
        for attempt in [request.attempt].iter().chain(&query.further) {
            match writer.attempt(&runner, &request, &query, *attempt) {
                Ok(sent) => sent?,
                Err(error) if error.code == FileError::NoDirectory => {
                    writer.push(Path::new(""), RecordKind::Removed)?
                }
                Err(error) => writer.push(Path::new(""), RecordKind::Unreadable(error.message))?,
            }
            writer.push(Path::new(""), RecordKind::End)?;
            writer.resume = None;
        }
        writer.flush()
    });
    let mut sender = CreditSender::new(stream);
    while let Some(frame) = queue.recv().await {
        sender.send(frame.into()).await?;
    }
    reader
        .await
        .map(drop)
        .map_err(|panic| TransportError::Closed(panic.to_string()))
}

impl Writer {
    fn new(frames: mpsc::Sender<Vec<u8>>, query: RecordQuery) -> Writer {
        let resume = query.resume.as_ref();
        Writer {
            frames,
            frame: Vec::new(),
            flushed_at: Instant::now(),
            resume: resume.and_then(|at| Some((parse_path(&at.path)?, at.offset))),
            given: query.with_details.then(Given::default),
            uploaded: None,
            query,
        }
    }

    /// Sends one attempt, unless its directory cannot be opened.
    fn attempt(
        &mut self,
        runner: &Runner,
        request: &FilesRequest,
        query: &RecordQuery,
        attempt: AttemptId,
    ) -> Result<Result<(), Closed>, FileErrorResponse> {
        if query.is_of_presence()
            && request.root == FileRoot::Attempt
            && runner
                .options()
                .storage
                .local_dir(attempt)
                .join("work")
                .exists()
        {
            return Ok(Ok(()));
        }
        let (dir, ids) = locate(runner.options(), request, attempt)?;
        if let FileRoot::Published { folder, .. } = &request.root {
            let path = requested_path(&request.path)?;
            let volume = open_root(runner.options(), &request.root, &dir, ids)?;
            return Ok(as_user(volume.ids(), || {
                self.published(&volume, folder, &path)
            })?);
        }
        if request.root == FileRoot::Attempt {
            let arrays = &runner.options().storage.arrays;
            arrays.keep(attempt);
            if !dir.exists() && arrays.is_silent(attempt) {
                if !query.logs.is_empty() {
                    return self
                        .logs(query, false, |stream| {
                            arrays.open_log(attempt, stream).map(Some)
                        })
                        .ok_or_else(no_directory);
                }
                let path = requested_path(&request.path)?;
                if is_written_by_job(&path) {
                    return Ok(self.push(&path, RecordKind::Absent));
                }
                if query.only_written && path == Path::new("work") {
                    return Ok(self.push(&path, RecordKind::Directory));
                }
                runner.provide_dir(attempt);
            }
        }
        // Logs are opened as root, which is safe only in a directory that root owns.
        if !query.logs.is_empty() && !matches!(request.root, FileRoot::Volume { .. }) {
            let open = |stream| match log_options().read(true).open(dir.join(log_name(stream))) {
                Err(error) if error.kind() == ErrorKind::NotFound && dir.exists() => Ok(None),
                opened => opened.map(Some),
            };
            return self.logs(query, true, open).ok_or_else(no_directory);
        }
        let path = requested_path(&request.path)?;
        let root = open_root(runner.options(), &request.root, &dir, ids)?;
        if query.with_details && request.root == FileRoot::Attempt {
            self.given = Some(runner.options().storage.given(attempt, root.ids())?);
            if query.marks_uploads {
                self.uploaded = runner.options().storage.uploaded(attempt)?;
            }
        } else if query.only_written {
            let reason = "only its node knows which files the job has written, and that is down";
            return Ok(self.push(Path::new(""), RecordKind::Unreadable(reason.into())));
        }
        let work = match request.root {
            FileRoot::Volume { .. } | FileRoot::Published { .. } => Vec::new(),
            FileRoot::Attempt | FileRoot::Shared(_) => {
                runtime::names_of_work_dir(&dir.join("work")).into()
            }
        };
        Ok(as_user(root.ids(), || self.tree(&root, &path, &work))?)
    }

    /// Sends a path with all that is below it.
    fn tree(&mut self, root: &Root, path: &Path, work: &[PathBuf]) -> Result<(), Closed> {
        match root.open_file(path) {
            Ok(opened) if self.omits(path, &opened.file) => {
                self.input(path, &opened.file)?;
                self.push(path, RecordKind::Absent)
            }
            Ok(opened) => self.file(path, &opened.file, ALL_PERMISSIONS),
            Err(PathError::Directory(_)) => {
                if self.query.with_attributes
                    && let Ok(entry) = root.metadata(path)
                {
                    self.describe(|| attributes::of_entry(&entry))?;
                }
                self.mark_if_uploaded(root, path, None)?;
                self.directory(root, path, work, ALL_PERMISSIONS)
            }
            Err(PathError::Missing(_)) => self.push(path, RecordKind::Absent),
            Err(PathError::Evicted(_)) if self.query.only_written => {
                self.evicted(root, path)?;
                self.push(path, RecordKind::Absent)
            }
            Err(error) => {
                if self.query.follows_links
                    && path.starts_with("work")
                    && let Ok(entry) = root.metadata(path)
                    && let Some(target) = &entry.target
                {
                    self.describe_entry(root, path, &entry, work)?;
                    self.mark_if_uploaded(root, path, Some(target))?;
                    return self.link(path, target.as_ref(), work);
                }
                self.inaccessible(root, path, &error)
            }
        }
    }

    fn link(&mut self, path: &Path, target: &Path, work: &[PathBuf]) -> Result<(), Closed> {
        let target = relative_target(path, target, work).unwrap_or(target.into());
        self.push(
            path,
            RecordKind::Link(escape(target.as_os_str().as_bytes())),
        )
    }

    /// Sends the logs that are not empty. `None` if the directory does not exist.
    fn logs(
        &mut self,
        query: &RecordQuery,
        is_in_directory: bool,
        open: impl Fn(LogStream) -> io::Result<Option<File>>,
    ) -> Option<Result<(), Closed>> {
        let names = Vec::from_iter(query.logs.iter().map(|stream| Path::new(log_name(*stream))));
        let first = names
            .iter()
            .position(|name| self.resumed_offset(name).is_some());
        for (name, stream) in names.iter().zip(&query.logs).skip(first.unwrap_or(0)) {
            let Some(file) = open(*stream).transpose() else {
                continue;
            };
            let opened = file.and_then(|file| {
                let metadata = file.metadata()?;
                let mut section = whole(&metadata)?;
                section.offset = match (self.resumed_offset(name), query.tail) {
                    (Some(offset), _) => offset,
                    (None, Some(tail)) => start_of_tail(&file, section.size, tail)?,
                    (None, None) => 0,
                };
                Ok((file, metadata, section))
            });
            let sent = match opened {
                Ok((file, metadata, section)) if query.with_attributes && is_in_directory => self
                    .describe(|| attributes::of_file(&metadata))
                    .and_then(|()| self.sections(name, &file, section)),
                Ok((file, _, section)) if section.offset < section.size => {
                    self.sections(name, &file, section)
                }
                Ok(_) => Ok(()),
                Err(error) if error.kind() == ErrorKind::NotFound => return None,
                Err(error) => self.unreadable(name, &error),
            };
            if sent.is_err() {
                return Some(sent);
            }
        }
        Some(Ok(()))
    }

    /// The depth is limited, because `root` rejects paths with too many components.
    fn directory(
        &mut self,
        root: &Root,
        dir: &Path,
        work: &[PathBuf],
        mut allowed: u32,
    ) -> Result<(), Closed> {
        self.push(dir, RecordKind::Directory)?;
        let limit = (LISTED_MAX / dir.components().count().max(1).pow(2)).max(PAGE_MAX);
        let mut after = None;
        loop {
            let (mut page, mode) = match root.list_with_mode(dir, after.as_deref(), limit) {
                Ok(listed) => listed,
                Err(error) => return self.inaccessible(root, dir, &error),
            };
            // The node has chosen the permissions of a job directory and of its `work`.
            if work.is_empty() || dir.components().count() > 1 {
                allowed &= allowed_by_folder(mode);
            }
            for entry in &page.entries {
                let path = dir.join(&entry.name);
                if self
                    .resume
                    .as_ref()
                    .is_some_and(|(at, _)| path < *at && !at.starts_with(&path))
                {
                    continue;
                }
                if entry.kind != Kind::File {
                    self.describe_entry(root, &path, entry, work)?;
                    self.mark_if_uploaded(root, &path, entry.target.as_deref())?;
                }
                match (entry.kind, &entry.target) {
                    (Kind::Directory, _) if self.query.extent == Extent::Children => {
                        self.push(&path, RecordKind::Directory)?
                    }
                    (Kind::Directory, _) => self.directory(root, &path, work, allowed)?,
                    (_, Some(target)) => self.link(&path, target.as_ref(), work)?,
                    (_, None) => match root.open_file(&path) {
                        Ok(opened) if self.omits(&path, &opened.file) => {
                            self.input(&path, &opened.file)?
                        }
                        Ok(opened) => self.file(&path, &opened.file, allowed)?,
                        Err(error) => self.inaccessible(root, &path, &error)?,
                    },
                }
            }
            if !page.more {
                return Ok(());
            }
            // A resumed read may have skipped the whole page.
            self.flush()?;
            after = page.entries.pop().map(|last| last.name).or(after);
        }
    }

    /// Marks an uploaded link, and an uploaded directory without any result.
    fn mark_if_uploaded(
        &mut self,
        root: &Root,
        path: &Path,
        target: Option<&OsStr>,
    ) -> Result<(), Closed> {
        let is_listed = |own: &Self, path: &Path, target: Option<&OsStr>| {
            own.uploaded
                .as_ref()
                .is_some_and(|all| all.has_entry(path, target))
        };
        if !is_listed(self, path, target) {
            return Ok(());
        }
        // Else each task of an array would cost a look at all files of its upload.
        let is_untouched = self.query.only_written
            && (self.given.iter()).any(|given| given.is_only_uploaded(path));
        let is_given = |path: &Path, entry: &Entry| {
            Ok(self.keep_alive().is_ok()
                && match entry.kind == Kind::File {
                    true => match root.open_file(path) {
                        Err(PathError::Evicted(_)) => self.query.only_written,
                        opened => self.omits(path, &opened?.file),
                    },
                    false => is_listed(self, path, entry.target.as_deref()),
                })
        };
        if target.is_none() && !is_untouched && !all_below(root, path, is_given).unwrap_or(false) {
            return Ok(());
        }
        self.push(
            Path::new(""),
            RecordKind::Details(Details {
                is_uploaded: true,
                ..Details::default()
            }),
        )
    }

    /// True if only what the job has written is wanted, and this is something else.
    fn omits(&self, path: &Path, file: &File) -> bool {
        if !self.query.only_written {
            return false;
        }
        let path = PathBuf::from_iter(path.components());
        if !path.starts_with("work") {
            return [LogStream::Stdout, LogStream::Stderr]
                .iter()
                .all(|log| path != Path::new(log_name(*log)));
        }
        path == Path::new(SCRIPT_PATH)
            || self
                .given
                .as_ref()
                .zip(file.metadata().ok())
                .is_none_or(|(given, metadata)| given.contains(&path, file, &metadata))
    }

    /// Names a file that the job has not written, if that is asked for.
    fn input(&mut self, path: &Path, file: &File) -> Result<(), Closed> {
        if !self.query.names_inputs {
            return self.keep_alive();
        }
        let details = Details {
            is_input: true,
            ..Details::default()
        };
        self.describe_file(file)?;
        self.push(Path::new(""), RecordKind::Details(details))?;
        self.push(path, RecordKind::Omitted)
    }

    /// Names an input whose bytes are gone, unless inputs are left out.
    fn evicted(&mut self, root: &Root, path: &Path) -> Result<(), Closed> {
        if self.query.only_written && !self.query.names_inputs {
            return self.keep_alive();
        }
        if let Ok(entry) = root.metadata(path) {
            self.describe(|| attributes::of_entry(&entry))?;
        }
        if !self.query.only_written {
            return self.push(path, RecordKind::Evicted);
        }
        let details = Details {
            is_input: true,
            ..Details::default()
        };
        self.push(Path::new(""), RecordKind::Details(details))?;
        self.push(path, RecordKind::Omitted)
    }

    /// Sends the attributes of the next path, if they are asked for.
    fn describe(&mut self, attributes: impl FnOnce() -> Attributes) -> Result<(), Closed> {
        if self.query.with_attributes {
            self.push(Path::new(""), RecordKind::Attributes(attributes()))?;
        }
        Ok(())
    }

    fn describe_entry(
        &mut self,
        root: &Root,
        path: &Path,
        entry: &Entry,
        work: &[PathBuf],
    ) -> Result<(), Closed> {
        let mut attributes = attributes::of_entry(entry);
        if self.query.with_attributes
            && let Some((given, text)) = self.given.as_ref().zip(entry.target.as_ref())
        {
            let target = relative_target(path, text.as_ref(), work).unwrap_or(text.into());
            attributes.leads_to_input =
                !given.has_link(path, text) && given.has_target(root, path, &target);
        }
        self.describe(|| attributes)
    }

    fn describe_file(&mut self, file: &File) -> Result<(), Closed> {
        match file.metadata() {
            Ok(metadata) => self.describe(|| attributes::of_file(&metadata)),
            Err(_) => Ok(()),
        }
    }

    fn inaccessible(&mut self, root: &Root, path: &Path, error: &PathError) -> Result<(), Closed> {
        if let PathError::Evicted(_) = error {
            return self.evicted(root, path);
        }
        if let Ok(entry) = root.metadata(path) {
            self.describe(|| Attributes {
                is_denied: matches!(error, PathError::Denied(..)),
                ..attributes::of_entry(&entry)
            })?;
        }
        self.unreadable(path, error)
    }

    fn keep_alive(&mut self) -> Result<(), Closed> {
        if self.flushed_at.elapsed() > FLUSH_INTERVAL {
            self.flush()?;
        }
        Ok(())
    }

    fn file(&mut self, path: &Path, file: &File, allowed: u32) -> Result<(), Closed> {
        let metadata = match file.metadata() {
            Ok(metadata) => metadata,
            Err(error) => return self.unreadable(path, &error),
        };
        if let Some(given) = &self.given {
            let is_input = given.contains(path, file, &metadata);
            let origin = given.origin(path, file, &metadata);
            let is_earlier_upload =
                self.query.marks_uploads && origin.is_some_and(|origin| origin.is_uploaded);
            let details = Details {
                mode: private_mode(metadata.mode() & allowed),
                is_input,
                is_uploaded: is_earlier_upload
                    || path.starts_with("work")
                        && self
                            .uploaded
                            .as_ref()
                            .is_some_and(|uploaded| uploaded.has_content(file, metadata.len())),
            };
            self.describe(|| Attributes {
                origin,
                ..attributes::of_file(&metadata)
            })?;
            if details != Details::default() {
                self.push(Path::new(""), RecordKind::Details(details))?;
            }
            let is_written = !is_input && path != Path::new(SCRIPT_PATH);
            if is_written && self.query.kept.iter().any(|top| path.starts_with(top)) {
                return self.push(path, RecordKind::Omitted);
            }
        }
        match whole(&metadata) {
            Ok(section) if self.query.extent != Extent::Content => {
                self.push(path, RecordKind::File(section))
            }
            Ok(section) => {
                let offset = self.resumed_offset(path).unwrap_or(0).min(section.size);
                self.sections(path, file, Section { offset, ..section })
            }
            Err(error) => self.unreadable(path, &error),
        }
    }

    /// Sends a file from the offset of `section`, in at least one record.
    fn sections(&mut self, path: &Path, file: &File, mut section: Section) -> Result<(), Closed> {
        loop {
            let rest = usize::try_from(section.size - section.offset).unwrap_or(usize::MAX);
            section.length = rest.min(SECTION_BYTES_MAX);
            let record_start = self.begin(path, RecordKind::File(section))?;
            let start = self.frame.len();
            self.frame.resize(start + section.length, 0);
            if let Err(error) = file.read_exact_at(&mut self.frame[start..], section.offset) {
                self.frame.truncate(record_start);
                if error.kind() == ErrorKind::UnexpectedEof {
                    return self.push(
                        path,
                        RecordKind::Unreadable("it was truncated while it was read".into()),
                    );
                }
                return self.unreadable(path, &error);
            }
            section.offset += section.length as u64;
            if section.offset == section.size {
                return Ok(());
            }
        }
    }

    fn resumed_offset(&self, path: &Path) -> Option<u64> {
        self.resume
            .as_ref()
            .filter(|(at, _)| at == path)
            .map(|(_, offset)| *offset)
    }

    fn unreadable(
        &mut self,
        path: &Path,
        error: &(dyn std::error::Error + 'static),
    ) -> Result<(), Closed> {
        self.push(path, RecordKind::Unreadable(error_chain(error)))
    }

    fn push(&mut self, path: &Path, kind: RecordKind) -> Result<(), Closed> {
        self.begin(path, kind).map(drop)
    }

    /// Appends a record to a frame with room for its bytes, and returns where it starts.
    fn begin(&mut self, path: &Path, kind: RecordKind) -> Result<usize, Closed> {
        let record = Record {
            path: escape(path.as_os_str().as_bytes()),
            kind,
        };
        let mut encoded = Vec::new();
        record.encode(&mut encoded);
        self.keep_alive()?;
        if self.frame.len() + encoded.len() + record.length() > FILE_FRAME_MAX {
            self.flush()?;
        }
        let start = self.frame.len();
        self.frame.extend(encoded);
        Ok(start)
    }

    fn flush(&mut self) -> Result<(), Closed> {
        let sent = self.frames.blocking_send(std::mem::take(&mut self.frame));
        self.flushed_at = Instant::now();
        sent.map_err(|_| Closed)
    }
}

/// A job's absolute links into its working directory, which it knows by a name in `work`, would
/// lead nowhere on another computer.
fn relative_target(link: &Path, target: &Path, work: &[PathBuf]) -> Option<PathBuf> {
    let target = work.iter().find_map(|dir| target.strip_prefix(dir).ok())?;
    let mut parents = link
        .strip_prefix("work")
        .ok()?
        .ancestors()
        .skip(1)
        .enumerate();
    let (levels, rest) =
        parents.find_map(|(levels, dir)| Some((levels, target.strip_prefix(dir).ok()?)))?;
    let relative = PathBuf::from_iter(std::iter::repeat_n("..".as_ref(), levels).chain(rest));
    Some(if relative == Path::new("") {
        ".".into()
    } else {
        relative
    })
}

/// The section that begins a file, without its length.
fn whole(metadata: &Metadata) -> io::Result<Section> {
    let modified = metadata
        .modified()?
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Ok(Section {
        size: metadata.len(),
        modified_ms: u64::try_from(modified.as_millis()).unwrap_or(0),
        is_executable: metadata.mode() & 0o100 != 0,
        ..Section::default()
    })
}

/// The offset of the last lines of a file.
fn start_of_tail(file: &File, size: u64, tail: Tail) -> io::Result<u64> {
    let mut search = tail.search(size);
    while let Some(range) = search.next_block() {
        let mut block = Vec::from_iter(range.clone().map(|_| 0));
        file.read_exact_at(&mut block, range.start)?;
        search.read(&block);
    }
    Ok(search.start())
}
