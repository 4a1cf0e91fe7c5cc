//! Sends the records of a published folder: what its list has, as far as the volume agrees.

use std::path::{Path, PathBuf};

use model::files::published::{PublishedEntry, PublishedFile, PublishedFolder, PublishedKind};
use model::files::record::{
    Attributes, Details, Extent, RecordKind, SECTION_BYTES_MAX, Section, allowed_by_folder,
    private_mode,
};
use safepath::{Kind, PathError, Root, escape};
use transport::message::FileKind;

use super::{Closed, Writer};
use crate::files::published::{PublishedFiles, Refusal, path_of};

impl Writer {
    /// Sends a path in the directory of the attempt, with all that is below it.
    pub(super) fn published(
        &mut self,
        volume: &Root,
        folder: &PublishedFolder,
        top: &Path,
    ) -> Result<(), Closed> {
        let top = &PathBuf::from_iter(top.components());
        let files = match PublishedFiles::open(volume, folder) {
            Ok(files) => files,
            Err(refusal) => return self.refuse(top.as_path().max("work".as_ref()), refusal),
        };
        let mut refused = None;
        let mut is_absent = true;
        for entry in files.below(top) {
            let path = path_of(entry);
            if refused.is_some_and(|folder| path.starts_with(folder)) || !self.wants(entry, top) {
                continue;
            }
            is_absent = false;
            if let Err(refusal) = self.published_entry(&files, entry, top)? {
                refused = Some(path);
                self.refuse(path, refusal)?;
            }
        }
        if is_absent {
            self.push(top, RecordKind::Absent)?;
        }
        Ok(())
    }

    fn wants(&self, entry: &PublishedEntry, top: &Path) -> bool {
        let query = &self.query;
        if entry.kind == PublishedKind::Input && query.only_written && !query.names_inputs {
            return false;
        }
        let path = path_of(entry);
        let is_too_deep = query.extent == Extent::Children && path.parent() != Some(top);
        let is_sent = (self.resume.iter()).any(|(at, _)| path < at && !at.starts_with(path));
        path == top || !is_too_deep && !is_sent
    }

    fn published_entry(
        &mut self,
        files: &PublishedFiles,
        entry: &PublishedEntry,
        top: &Path,
    ) -> Result<Result<(), Refusal>, Closed> {
        let path = path_of(entry);
        let kind = match &entry.kind {
            PublishedKind::File(file) => return self.published_file(files, entry, file),
            PublishedKind::Directory => RecordKind::Directory,
            PublishedKind::Link(_) if path == top && !self.query.follows_links => {
                RecordKind::Unreadable(format!("`{}` is a symbolic link", escape(&entry.path)))
            }
            PublishedKind::Link(text) => RecordKind::Link(escape(text)),
            PublishedKind::Special => {
                let error = PathError::NotFile {
                    path: escape(&entry.path),
                    kind: Kind::Other,
                };
                RecordKind::Unreadable(error.to_string())
            }
            PublishedKind::Input => {
                let details = Details {
                    is_input: true,
                    ..Details::default()
                };
                self.push(Path::new(""), RecordKind::Details(details))?;
                return self.push(path, RecordKind::Omitted).map(Ok);
            }
        };
        if let Err(refusal) = files.check(entry) {
            return Ok(Err(refusal));
        }
        self.describe(|| attributes(files, entry))?;
        self.push(path, kind).map(Ok)
    }

    fn published_file(
        &mut self,
        files: &PublishedFiles,
        entry: &PublishedEntry,
        file: &PublishedFile,
    ) -> Result<Result<(), Refusal>, Closed> {
        let path = path_of(entry);
        let mut section = Section {
            offset: self.resumed_offset(path).unwrap_or(0).min(file.size),
            length: 0,
            size: file.size,
            modified_ms: entry.modified_ms,
            is_executable: entry.mode & 0o100 != 0,
        };
        // Otherwise the digests show a change while the file is sent.
        if self.query.extent != Extent::Content
            && let Err(refusal) = files.check(entry)
        {
            return Ok(Err(refusal));
        }
        let mut content = match files.read(entry, file, section.offset) {
            Ok(content) => content,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let details = Details {
            mode: private_mode(mode_within_folders(files, entry)),
            is_input: false,
            is_uploaded: file.is_uploaded && self.query.marks_uploads,
        };
        self.describe(|| attributes(files, entry))?;
        self.push(Path::new(""), RecordKind::Details(details))?;
        if self.query.extent != Extent::Content {
            return self.push(path, RecordKind::File(section)).map(Ok);
        }
        loop {
            let bytes = match content.next(SECTION_BYTES_MAX) {
                Ok(bytes) => bytes,
                Err(refusal) => return Ok(Err(refusal)),
            };
            section.length = bytes.len();
            self.begin(path, RecordKind::File(section))?;
            self.frame.extend_from_slice(&bytes);
            section.offset += bytes.len() as u64;
            if section.offset == section.size {
                return Ok(Ok(()));
            }
        }
    }

    fn refuse(&mut self, path: &Path, refusal: Refusal) -> Result<(), Closed> {
        match refusal {
            Refusal::Changed(message) => self.push(path, RecordKind::Changed(message)),
            Refusal::Denied(message) => {
                self.describe(|| Attributes {
                    is_denied: true,
                    ..Attributes::default()
                })?;
                self.push(path, RecordKind::Unreadable(message))
            }
            // Without a path, it is a failure of this node, and the head asks another.
            Refusal::Failed(message) => self.push(Path::new(""), RecordKind::Unreadable(message)),
        }
    }
}

/// The permissions of a file, without those that the job has withheld by its folders.
fn mode_within_folders(files: &PublishedFiles, entry: &PublishedEntry) -> u32 {
    let mut mode = entry.mode;
    for folder in path_of(entry).ancestors().skip(1) {
        if folder.components().count() > 1
            && let Some(folder) = files.below(folder).first()
        {
            mode &= allowed_by_folder(folder.mode);
        }
    }
    mode
}

fn attributes(files: &PublishedFiles, entry: &PublishedEntry) -> Attributes {
    let mut attributes = Attributes {
        kind: FileKind::Directory,
        modified_ms: entry.modified_ms,
        mode: entry.mode,
        uid: files.root.ids().uid(),
        gid: files.root.ids().gid(),
        ..Attributes::default()
    };
    match &entry.kind {
        PublishedKind::File(file) => {
            let start = file.digest.0.first_chunk().copied();
            attributes.kind = FileKind::File;
            attributes.size = file.size;
            attributes.version = u64::from_be_bytes(start.unwrap_or_default());
            attributes.origin = file.origin;
        }
        PublishedKind::Link(text) => {
            attributes.kind = FileKind::Link;
            attributes.target = Some(escape(text));
        }
        PublishedKind::Directory | PublishedKind::Input => {}
        PublishedKind::Special => attributes.kind = FileKind::Other,
    }
    attributes
}
