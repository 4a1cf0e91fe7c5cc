//! Records: how a node sends the logs or files of many attempts in one stream.
//!
//! A frame holds whole records. Each is an encoded [`Record`], followed by its bytes. Frames have
//! no version, so records grow only by new kinds.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use primitives::{FileKind, LogStream};
use serde::{Deserialize, Serialize};

use crate::id::{AttemptId, JobId};

/// Bytes of a file in one record. The rest of a frame has room for the longest escaped path.
pub const SECTION_BYTES_MAX: usize = 224 << 10;
/// The kept path that stands for the whole working directory.
pub const WHOLE_DIRECTORY: &str = ".";
/// The path of the script of a job.
pub const SCRIPT_PATH: &str = "work/cmd.sh";
/// Bytes that are searched for line ends at once.
const TAIL_BLOCK_BYTES: u64 = 16 << 10;

/// What to read, for one attempt after the other.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RecordQuery {
    /// The attempts after that of the request.
    pub further: Vec<AttemptId>,
    /// The logs to read. Without any, the path of the request is read with all that is below it.
    pub logs: Vec<LogStream>,
    /// Only the end of each log.
    pub tail: Option<Tail>,
    /// Where to continue in the first attempt.
    pub resume: Option<Position>,
    /// Asks for [`RecordKind::Details`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub with_details: bool,
    /// Leaves out the script of the job, and the files with [`Details::is_input`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub only_written: bool,
    /// How much of the path is sent.
    #[serde(default, with = "versioned::Since::<3>")]
    pub extent: Extent,
    /// Asks for [`Details::is_uploaded`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub marks_uploads: bool,
    /// Asks for [`RecordKind::Attributes`], and for records of empty logs.
    #[serde(default, with = "versioned::Since::<4>")]
    pub with_attributes: bool,
    /// Sends what `only_written` leaves out as [`RecordKind::Omitted`].
    #[serde(default, with = "versioned::Since::<4>")]
    pub names_inputs: bool,
    /// The paths in which written files are sent as [`RecordKind::Omitted`].
    #[serde(default, with = "versioned::Since::<4>")]
    pub kept: Vec<String>,
    /// Sends the requested path as [`RecordKind::Link`] if it is one, for a head that follows it.
    #[serde(default, with = "versioned::Since::<4>")]
    pub follows_links: bool,
}

impl RecordQuery {
    /// Asks for no byte of a log, which fails only if the node lacks the attempt.
    pub fn of_presence() -> RecordQuery {
        RecordQuery {
            logs: [LogStream::Stdout].into(),
            tail: Some(Tail { lines: 0, bytes: 0 }),
            ..RecordQuery::default()
        }
    }

    /// True if an attempt that exists gets no record.
    pub fn is_of_presence(&self) -> bool {
        self.tail.is_some_and(|tail| tail.bytes == 0)
            && !self.logs.is_empty()
            && !self.with_attributes
    }
}

/// See [`RecordQuery::extent`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Extent {
    /// All files below it, with their bytes.
    #[default]
    Content,
    /// One record without bytes for each of them.
    Names,
    /// The same, without what is in its subdirectories.
    Children,
}

/// The end of a log, within both limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Tail {
    /// The number of lines.
    pub lines: u64,
    /// The number of bytes.
    pub bytes: u64,
}

/// A byte of a file. Files are sent depth first, by the bytes of their names.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Position {
    /// The path of the file, as in its records.
    pub path: String,
    /// The offset in it.
    pub offset: u64,
}

/// One item of the stream.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The path below the directory of the attempt or volume, escaped.
    pub path: String,
    /// What is there.
    pub kind: RecordKind,
}

/// See [`Record::kind`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecordKind {
    /// A section of a file.
    File(Section),
    /// A directory. Its contents follow.
    Directory,
    /// A symbolic link with this target.
    Link(String),
    /// The requested path does not exist.
    Absent,
    /// The node no longer has the directory of the attempt.
    Removed,
    /// The path cannot be read, for this reason.
    Unreadable(String),
    /// The end of one attempt.
    End,
    /// Precedes a file, link or directory if it differs from the default, and is asked for.
    Details(#[serde(with = "versioned::VariantSince::<3>")] Details),
    /// Precedes the first record of a path, if it is asked for.
    Attributes(#[serde(with = "versioned::VariantSince::<4>")] Attributes),
    /// A file whose bytes are not wanted.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    Omitted,
    /// An input whose bytes the node has removed to free space.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    Evicted,
    /// A published path that is no longer as its job has left it, with a message that names it.
    Changed(#[serde(with = "versioned::VariantSince::<4>")] String),
}

/// What the file system says about a path.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Attributes {
    /// Its type.
    pub kind: FileKind,
    /// Its size.
    pub size: u64,
    /// When it was modified, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Its permissions, with the set-id and sticky bits.
    pub mode: u32,
    /// The user ID of its owner.
    pub uid: u32,
    /// Its group ID.
    pub gid: u32,
    /// The target of a link, as the job has written it.
    pub target: Option<String>,
    /// For a file: a number that changes with its content.
    pub version: u64,
    /// True if the user of the job may not read it.
    pub is_denied: bool,
    /// Set for a result of an earlier job that this one passes on.
    pub origin: Option<Origin>,
    /// True for a link that the job has made to a file which it has got and not changed.
    pub leads_to_input: bool,
}

/// The task that has written a file which later jobs pass on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// Its job.
    pub job: JobId,
    /// Its index, if that job is an array.
    pub index: Option<u32>,
    /// True if the file has the content of an upload of any job on its way.
    pub is_uploaded: bool,
}

/// More about a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Details {
    /// Its permissions, unless everybody may read it.
    pub mode: Option<u32>,
    /// True if the task has got it with an upload or from an earlier job, and has not changed it.
    pub is_input: bool,
    /// True for a file with the content of an uploaded one, for an uploaded link, and for an
    /// uploaded directory without any result. Guests get none of these.
    pub is_uploaded: bool,
}

/// Consecutive bytes of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Section {
    /// The offset of the first byte.
    pub offset: u64,
    /// The number of bytes that follow the record.
    pub length: usize,
    /// The size of the file when it was opened.
    pub size: u64,
    /// When it was modified, in milliseconds since 1970.
    pub modified_ms: u64,
    /// True if its owner may execute it.
    pub is_executable: bool,
}

/// Looks for the start of a [`Tail`], a block at a time from the end of the log.
pub struct TailSearch {
    /// The bytes that are not searched yet.
    rest: Range<u64>,
    lines: u64,
}

impl Tail {
    /// Begins the search in a log of this size. A line end at the very end begins no line.
    pub fn search(self, size: u64) -> TailSearch {
        let first = if self.lines == 0 {
            size
        } else {
            size.saturating_sub(self.bytes)
        };
        TailSearch {
            rest: first..size.saturating_sub(1),
            lines: self.lines,
        }
    }
}

impl TailSearch {
    /// The bytes that [`TailSearch::read`] needs next; `None` once the start is known.
    pub fn next_block(&self) -> Option<Range<u64>> {
        let Range { start, end } = self.rest;
        (start < end).then(|| start.max(end.saturating_sub(TAIL_BLOCK_BYTES))..end)
    }

    /// Searches that block.
    pub fn read(&mut self, block: &[u8]) {
        self.rest.end -= block.len() as u64;
        for (index, _) in block
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, byte)| **byte == b'\n')
        {
            self.lines -= 1;
            if self.lines == 0 {
                self.rest.start = self.rest.end + index as u64 + 1;
                return;
            }
        }
    }

    /// The offset of the last lines.
    pub fn start(&self) -> u64 {
        self.rest.start
    }
}

impl Record {
    /// Appends the record to a frame.
    pub fn encode(&self, frame: &mut Vec<u8>) {
        versioned::encode(self, frame);
    }

    /// Decodes the record at the start of a frame, and returns the length of its encoding too.
    /// `None` if it is malformed or its bytes are missing.
    pub fn decode(frame: &[u8]) -> Option<(Record, usize)> {
        let (record, rest) = versioned::decode_prefix::<Record>(versioned::NEWEST, frame).ok()?;
        (record.length() <= rest.len()).then_some((record, frame.len() - rest.len()))
    }

    /// The number of bytes that follow it.
    pub fn length(&self) -> usize {
        if let RecordKind::File(section) = self.kind {
            section.length
        } else {
            0
        }
    }
}

/// The name of a log in the directory of an attempt.
pub fn log_name(stream: LogStream) -> &'static str {
    match stream {
        LogStream::Stdout => "stdout.log",
        LogStream::Stderr => "stderr.log",
    }
}

/// The permissions that a copy of a file may have, if it lies in a folder with these. It must not
/// be open to those whom the job has kept out of the folder.
pub fn allowed_by_folder(mode: u32) -> u32 {
    0o700 | ((mode & 0o011) * 0o7)
}

/// The [`Details::mode`] of a file with these permissions.
pub fn private_mode(mode: u32) -> Option<u32> {
    (mode & 0o004 == 0).then_some(mode & 0o777)
}
