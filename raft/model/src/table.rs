//! The tables of the state, and the encoding of their keys.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::files::upload::Digest;
use crate::id::{JobId, NodeId, TaskId};
use crate::projects::quota::QuotaSubject;
use crate::users::{TokenId, UserName};

/// Separates the parts of a key. Only the last part may contain it.
const SEPARATOR: u8 = 0;

/// Defines [`Table`] and [`RecordKey`] from rows of `Table(parts of the key) = tag, name;`. Keys
/// are in commands, so a new row has the mark of a variant: on its first part, or after its name.
macro_rules! tables {
    ($(
        #[$doc:meta] $table:ident $(#[$mark:meta])?
        $(($($(#[$part_mark:meta])? $part:ident: $ty:ty),+))? = $tag:expr, $name:expr;
    )+) => {
        /// A table of the state.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Table {
            $(#[$doc] $table,)+
        }

        /// The key of one record.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
        pub enum RecordKey {
            $(#[$doc] $(#[$mark])? $table $(($($(#[$part_mark])? $ty),+))?,)+
        }

        impl Table {
            /// All tables in load order: a job needs its spec, and a task its job.
            pub const ALL: [Table; [$($tag),+].len()] = [$(Table::$table),+];

            /// The byte that identifies the table on disk. It must never change.
            pub fn tag(self) -> u8 {
                match self {
                    $(Table::$table => $tag,)+
                }
            }

            /// The name of the table in messages and in the digest of the state.
            pub fn name(self) -> &'static str {
                match self {
                    $(Table::$table => $name,)+
                }
            }
        }

        impl RecordKey {
            /// The table of the record.
            pub fn table(&self) -> Table {
                match self {
                    $(RecordKey::$table { .. } => Table::$table,)+
                }
            }

            /// Encodes the key within its table.
            pub fn bytes(&self) -> Vec<u8> {
                match self {
                    $(RecordKey::$table $(($($part),+))? => join(&[$($($part),+)?]),)+
                }
            }

            /// Decodes what [`RecordKey::bytes`] wrote; `None` if it is malformed.
            pub fn parse(table: Table, bytes: &[u8]) -> Option<RecordKey> {
                match table {
                    $(Table::$table => {
                        $(let [$($part),+] = split(bytes)?;)?
                        Some(RecordKey::$table $(($(KeyPart::decode($part)?),+))?)
                    })+
                }
            }
        }
    };
}

tables! {
    /// A single record: cluster id and name, counters, cluster time.
    Meta = b'm', "meta";
    /// A single record: the cluster-wide policy.
    Policy = b'p', "policy";
    /// User accounts by name.
    User(name: UserName) = b'u', "user";
    /// Bearer tokens by token id.
    Token(id: TokenId) = b't', "token";
    /// Join tokens by token id.
    JoinToken(id: TokenId) = b'j', "join_token";
    /// Named volumes by name.
    Volume(name: String) = b'v', "volume";
    /// Nodes by id.
    Node(id: NodeId) = b'n', "node";
    /// Specs of unfinished jobs.
    Spec(job: JobId) = b's', "spec";
    /// Unfinished jobs.
    Job(id: JobId) = b'J', "job";
    /// Idempotency keys by user and key.
    IdempotencyKey(user: UserName, key: String) = b'k', "idempotency_key";
    /// Why nodes are not ready, by node.
    NodeCondition(node: NodeId) = b'w', "node_condition";
    /// Projects by name.
    Project(name: String) = b'P', "project";
    /// Queues by name.
    Queue(name: String) = b'Q', "queue";
    /// Daily usage of users and projects.
    UsageHistory(subject: QuotaSubject) = b'x', "usage_history";
    /// Identity providers by name.
    IdentityProvider(name: String) = b'd', "identity_provider";
    /// SSH public keys by user and fingerprint.
    SshKey(user: UserName, fingerprint: String) = b'K', "ssh_key";
    /// Encrypted secrets by owner and name.
    Secret(owner: QuotaSubject, name: String) = b'S', "secret";
    /// Unfinished tasks that have been placed.
    Task(id: TaskId) = b'T', "task";
    /// Finished jobs that did not succeed, as one bitmap for every 64 ids.
    UnsuccessfulJobs(word: u64) = b'f', "unsuccessful_jobs";
    /// Finished jobs whose start time or tasks a dependency needs.
    FinishedParent(job: JobId) = b'F', "finished_parent";
    /// Disk usage of finished attempts, by node.
    DiskUsage(node: NodeId) = b'D', "disk_usage";
    /// Undelivered notifications, by user and recipient.
    Outbox(user: UserName, recipient: String) = b'o', "outbox";
    /// Reservations by name.
    Reservation(name: String) = b'r', "reservation";
    /// Associations by user and project.
    Association(user: UserName, project: String) = b'a', "association";
    /// Active alarms by name.
    Alarm(name: String) = b'A', "alarm";
    /// Templates by user and name.
    Template(user: UserName, name: String) = b'e', "template";
    /// A single record, absent while it has its defaults: the settings of the CA.
    Authority = b'C', "authority";
    /// The unsuccessful jobs that were not needed, as one bitmap for every 64 ids.
    UnneededJobs(#[serde(with = "versioned::VariantSince::<2>")] word: u64) = b'i', "unneeded_jobs";
    /// Uploads by user and id.
    Upload(#[serde(with = "versioned::VariantSince::<2>")] user: UserName, id: Digest)
        = b'U', "upload";
    /// Schedules by user and name.
    Schedule(#[serde(with = "versioned::VariantSince::<2>")] user: UserName, name: String)
        = b'c', "schedule";
    /// Usage profiles by user and key.
    UsageProfile(#[serde(with = "versioned::VariantSince::<2>")] user: UserName, key: String)
        = b'z', "usage_profile";
    /// The repairs and consumers of jobs.
    Relatives(#[serde(with = "versioned::VariantSince::<3>")] job: JobId) = b'l', "relatives";
    /// Kept jobs.
    Kept(#[serde(with = "versioned::VariantSince::<3>")] job: JobId) = b'R', "kept";
    /// Shared jobs by owner.
    Share(#[serde(with = "versioned::VariantSince::<3>")] owner: UserName, job: JobId)
        = b'G', "share";
    /// Purged jobs that are still needed.
    SetAsideJob(#[serde(with = "versioned::VariantSince::<4>")] job: JobId)
        = b'h', "set_aside_job";
    /// Purged tasks that are still needed.
    SetAsideTask(#[serde(with = "versioned::VariantSince::<4>")] task: TaskId)
        = b'H', "set_aside_task";
    /// The checkpoints of tasks, by owner.
    Checkpoints(#[serde(with = "versioned::VariantSince::<4>")] owner: UserName, task: TaskId)
        = b'B', "checkpoints";
    /// Studies by user and name.
    Study(#[serde(with = "versioned::VariantSince::<5>")] user: UserName, name: String)
        = b'y', "study";
}

fn join(parts: &[&dyn KeyPart]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            bytes.push(SEPARATOR);
        }
        part.encode(&mut bytes);
    }
    bytes
}

fn split<const N: usize>(bytes: &[u8]) -> Option<[&[u8]; N]> {
    let parts: Vec<_> = bytes.splitn(N, |byte| *byte == SEPARATOR).collect();
    parts.try_into().ok()
}

/// One part of a key.
trait KeyPart {
    fn encode(&self, bytes: &mut Vec<u8>);

    fn decode(bytes: &[u8]) -> Option<Self>
    where
        Self: Sized;
}

impl KeyPart for String {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.as_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        String::from_utf8(bytes.to_vec()).ok()
    }
}

/// Big-endian, so that byte order is numeric order.
impl KeyPart for u64 {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(u64::from_be_bytes)
    }
}

impl KeyPart for Digest {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.0);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Digest)
    }
}

impl KeyPart for TaskId {
    fn encode(&self, bytes: &mut Vec<u8>) {
        self.job.encode(bytes);
        bytes.extend_from_slice(&self.index.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (job, index) = bytes.split_last_chunk()?;
        Some(JobId::decode(job)?.task_at(u32::from_be_bytes(*index)))
    }
}

impl KeyPart for QuotaSubject {
    fn encode(&self, bytes: &mut Vec<u8>) {
        let (kind, name) = match self {
            QuotaSubject::User(name) => (b'u', &name.0),
            QuotaSubject::Project(name) => (b'p', name),
        };
        bytes.push(kind);
        name.encode(bytes);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.strip_prefix(b"u") {
            Some(name) => KeyPart::decode(name).map(QuotaSubject::User),
            None => KeyPart::decode(bytes.strip_prefix(b"p")?).map(QuotaSubject::Project),
        }
    }
}

macro_rules! newtype_key_parts {
    ($($newtype:ident),+) => {$(
        impl KeyPart for $newtype {
            fn encode(&self, bytes: &mut Vec<u8>) {
                self.0.encode(bytes);
            }

            fn decode(bytes: &[u8]) -> Option<Self> {
                KeyPart::decode(bytes).map($newtype)
            }
        }
    )+};
}

newtype_key_parts!(JobId, NodeId, TokenId, UserName);
