//! The typed records in which nodes and copies deliver the files of an attempt.

use api_types::files::record::{FileRecord, FileRecordKind};
use bytes::Bytes;
use model::files::kept::index::{Entry, EntryKind, Omission};
use model::files::record::{Attributes, Details, Origin, Section};

/// How nodes of all releases end the reason for which they cannot read a special file. Copies of
/// version 3 know such a file only by this text.
const SPECIAL_REASON: &str = "is not a regular file but a pipe, a socket or a device";
/// Why a node has only the placeholder of an input.
pub(crate) const EVICTION_CAUSE: &str = "the job had not changed it";

/// A path, or a section of a file. Items come depth first, by the bytes of their names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    /// The path below the directory of the attempt, escaped.
    pub path: String,
    /// What is there.
    pub kind: Kind,
    /// Later sections of a file have only [`Details::is_uploaded`].
    pub details: Details,
    /// For the first item of a path, if they were asked for and are known.
    pub attributes: Option<Attributes>,
    /// The bytes of a section.
    pub content: Bytes,
}

/// See [`Item::kind`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A section of a file.
    File(Section),
    /// A directory. Its contents follow.
    Directory,
    /// A symbolic link with this target.
    Link(String),
    /// The requested path does not exist.
    Absent,
    /// Its node cannot read it, or could not when it was kept.
    Unreadable(String),
    /// The copy does not have it. The text says why its node does not deliver it either.
    NotKept(Omission, String),
    /// The copy or the volume should have it, and no intact bytes can be found.
    Damaged(String),
}

impl Item {
    /// An item without details and bytes.
    pub fn new(path: impl Into<String>, kind: Kind) -> Item {
        Item {
            path: path.into(),
            kind,
            details: Details::default(),
            attributes: None,
            content: Bytes::new(),
        }
    }

    /// True if a further section of its file must follow.
    pub fn is_continued(&self) -> bool {
        let Kind::File(section) = self.kind else {
            return false;
        };
        section.length > 0 && section.offset.saturating_add(section.length as u64) < section.size
    }

    /// True for the first item of something that the task has got and not changed.
    pub fn is_input(&self) -> bool {
        self.details.is_input
            || matches!(self.kind, Kind::NotKept(omission, _) if omission.is_input())
    }

    /// See [`Attributes::leads_to_input`].
    pub fn leads_to_input(&self) -> bool {
        (self.attributes.as_ref()).is_some_and(|attributes| attributes.leads_to_input)
    }

    /// True if its node has only a placeholder, also where a link of the job leads to that.
    pub fn is_evicted(&self) -> bool {
        matches!(&self.kind, Kind::NotKept(_, cause) if cause == EVICTION_CAUSE)
    }

    /// True for a pipe, a socket or a device, which has no content to miss.
    pub fn is_special(&self) -> bool {
        matches!(&self.kind, Kind::Unreadable(reason) if reason.ends_with(SPECIAL_REASON))
    }

    /// When a file or a directory was modified, if that is known.
    pub fn modified_ms(&self) -> Option<u64> {
        match self.kind {
            Kind::File(section) => Some(section.modified_ms),
            Kind::Directory => Some(self.attributes.as_ref()?.modified_ms),
            _ => None,
        }
    }

    /// Set for a file that its task has passed on, if attributes were asked for.
    pub fn origin(&self) -> Option<Origin> {
        self.attributes.as_ref()?.origin
    }

    /// The permissions of a copy of it.
    pub fn mode(&self) -> u32 {
        let usual = match self.kind {
            Kind::Directory => 0o755,
            Kind::File(section) if section.is_executable => 0o755,
            _ => 0o644,
        };
        self.details.mode.unwrap_or(usual)
    }

    /// Why it is not delivered.
    pub fn problem(&self) -> Option<String> {
        match &self.kind {
            Kind::File(_) | Kind::Directory | Kind::Link(_) | Kind::Absent => None,
            Kind::Unreadable(reason) | Kind::Damaged(reason) => Some(reason.clone()),
            Kind::NotKept(omission, cause) => Some(format!("{} ({cause})", describe(*omission))),
        }
    }

    /// Its path with its [problem](Item::problem).
    pub fn complaint(&self) -> Option<String> {
        let problem = self.problem()?;
        let path = if self.path.is_empty() {
            "."
        } else {
            &self.path
        };
        Some(match self.kind {
            Kind::Unreadable(_) => problem,
            _ => format!("{path}: {problem}"),
        })
    }

    /// Its form in the REST API.
    pub fn to_record(&self) -> FileRecord {
        let mut record = FileRecord {
            path: self.path.clone(),
            message: self.complaint(),
            special: self.is_special(),
            modified_ms: self.modified_ms().unwrap_or(0),
            written_by: self.origin().map(|origin| match origin.index {
                Some(index) => format!("{}_{index}", origin.job),
                None => origin.job.to_string(),
            }),
            ..FileRecord::default()
        };
        record.kind = match &self.kind {
            Kind::File(section) => {
                record.offset = section.offset;
                record.length = section.length;
                record.size_bytes = section.size;
                record.executable = section.is_executable;
                record.mode = self.details.mode;
                record.input = self.details.is_input;
                FileRecordKind::File
            }
            Kind::Directory => FileRecordKind::Directory,
            Kind::Link(target) => {
                record.target = Some(target.clone());
                FileRecordKind::Link
            }
            Kind::Absent => FileRecordKind::Absent,
            Kind::NotKept(omission, _) => {
                record.input = omission.is_input();
                FileRecordKind::Unavailable
            }
            Kind::Unreadable(_) | Kind::Damaged(_) => FileRecordKind::Unavailable,
        };
        record
    }

    /// The item for an entry of a copy, without bytes. `cause` says why its node is of no help.
    pub fn of_entry(entry: Entry, cause: &str) -> Item {
        let mut details = Details {
            is_uploaded: entry.is_uploaded,
            ..Details::default()
        };
        let kind = match entry.kind {
            EntryKind::File(file) => {
                details.mode = file.mode;
                Kind::File(Section {
                    size: file.size,
                    modified_ms: file.modified_ms,
                    is_executable: file.is_executable,
                    ..Section::default()
                })
            }
            EntryKind::Directory => Kind::Directory,
            EntryKind::Link(target) => Kind::Link(target),
            EntryKind::Unreadable(reason) => Kind::Unreadable(reason),
            EntryKind::NotKept(omission) => Kind::NotKept(omission, cause.into()),
        };
        Item {
            details,
            attributes: entry.attributes,
            ..Item::new(entry.path, kind)
        }
    }
}

fn describe(omission: Omission) -> &'static str {
    match omission {
        Omission::Script => "the script is kept only in the record of the job",
        Omission::Input => "this input is not among the kept results",
        Omission::FirstInput => {
            "this input, and any after it in its folder, are not among the kept results"
        }
        Omission::InputsBelow => "any inputs in it are not among the kept results",
        Omission::Evicted => "its node has removed this input to free space",
        Omission::Other => "it was not kept",
        Omission::OthersBelow => "whatever it has besides the kept paths is not available",
    }
}
