//! The replicated state machine: [`State`], the [`Command`]s that change it, and their replies.
//!
//! [`State::apply`] is the only writer and is deterministic: heads that apply the same log hold
//! byte-identical state. The crate therefore never reads a clock, a file, a socket or an
//! environment variable. Time comes from the [`EntryMeta`] of the log entry, and ids are assigned
//! in log order.
#![no_std]

extern crate alloc;

pub mod apply;
pub mod change;
pub mod cluster;
pub mod command;
pub mod files;
pub mod format;
pub mod histogram;
pub mod history;
pub mod id;
pub mod ip_network;
pub mod jobs;
pub mod name;
pub mod nodes;
pub mod notifications;
pub mod projects;
pub mod resource;
pub mod scheduling;
pub mod sessions;
pub mod since;
pub mod state;
pub mod store;
pub mod table;
pub mod text;
pub mod users;

pub use apply::rejection_message;
pub use change::{ChangeSet, Event, EventBatch};
pub use command::{Command, Rejection, Reply};
pub use id::{
    AttemptId, ClusterId, EntryMeta, FencingToken, JobId, JobRef, LogIndex, NodeId, TaskId,
};
pub use primitives::pem;
pub use primitives::{encoding, limits, row, unit};
pub use resource::{ResourceTime, Resources};
pub use state::State;
pub use table::{RecordKey, Table};
pub use unit::{Bytes, MilliCpus, Millis, Timestamp};
pub use users::caller::{Caller, Credential};
