//! Reads the files of attempts. Lists, single files, archives, downloads, consumers and new copies
//! all get them from [`Reader`], which merges the volume, the kept copy and what the node has.

mod archive;
mod content;
mod file;
mod follower;
mod guest;
mod list;
mod merge;
mod packing;
mod reader;
mod selection;
mod streams;
mod volume;

use std::time::Duration;

use model::files::record::RecordQuery;
use model::users::{FileRoot, UserName};
use model::{AttemptId, NodeId};

pub use self::archive::Archive;
pub use self::file::KeptFile;
pub use self::follower::Follower;
pub use self::list::Listing;
pub use self::packing::Packing;
pub use self::reader::Reader;
use crate::error::ReadError;
use crate::node::FileRef;

/// How long a read waits for the store of a copy before it also tries the node.
const PATIENCE: Duration = Duration::from_secs(2);

/// What to read of each attempt.
#[derive(Clone)]
pub struct Request {
    /// The user against whose limits on the nodes it counts.
    pub requester: UserName,
    /// The owner of the jobs.
    pub owner: UserName,
    /// The path below the directory of each attempt, escaped.
    pub path: String,
    /// How much of it.
    pub query: RecordQuery,
    /// Who gets it.
    pub audience: Audience,
}

/// See [`Request::audience`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Audience {
    /// Somebody who may see all files.
    User,
    /// Somebody who gets only what the job has written, and nothing with the content of an upload.
    Guest,
    /// A job that takes results, and needs only the names of the inputs among them.
    Consumer,
    /// A new copy, which must not lack anything that the earlier one has.
    Copier,
}

/// An attempt, and the node that has run it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attempt {
    /// The attempt.
    pub id: AttemptId,
    /// Its node.
    pub node: NodeId,
    /// True if it has results on a volume, and these are wanted.
    pub is_published: bool,
}

/// The response to a request for one path of one attempt.
pub enum Answer<T> {
    /// The copy has a part in it.
    Found(T),
    /// The copy adds nothing, so the node's own response is the answer. If the node or the
    /// directory is gone, this error says more.
    AskNode(Option<ReadError>),
}

impl Request {
    /// False if it needs neither the inputs of the job nor their names.
    fn wants_inputs(&self) -> bool {
        self.query.names_inputs || !self.query.only_written && self.audience == Audience::User
    }

    fn file_of(&self, attempt: Attempt) -> FileRef {
        FileRef {
            requester: self.requester.clone(),
            attempt: attempt.id,
            node: attempt.node,
            owner: self.owner.clone(),
            path: self.path.clone(),
            root: FileRoot::Attempt,
            is_published: attempt.is_published,
        }
    }
}
