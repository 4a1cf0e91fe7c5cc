//! The replicated state machine: [`State`], the [`Command`]s that change it, and their replies.
//!
//! [`State::apply`] is the only writer and is deterministic: heads that apply the same log hold
//! byte-identical state. The crate therefore never reads a clock, a file, a socket or an
//! environment variable. Time comes from the [`EntryMeta`] of the log entry, and ids are assigned
//! in log order.
#![no_std]

extern crate alloc;

pub mod account;
pub mod accounting;
pub mod alarm;
pub mod allocation;
pub mod apply;
pub mod array;
pub mod assignment;
pub mod association;
pub mod attempt;
pub mod blocked;
pub mod caller;
pub mod certificate;
pub mod change;
pub mod class;
pub mod command;
pub mod control;
pub mod decay;
pub mod dependency;
pub mod disk_usage;
pub mod execution;
pub mod format;
pub mod gang;
pub mod gpu;
pub mod histogram;
pub mod history;
pub mod id;
pub mod idle;
pub mod image;
pub mod import;
pub mod index_set;
pub mod ip_network;
pub mod job;
pub mod label;
pub mod mount;
pub mod name;
pub mod node;
pub mod notification;
pub mod permission;
pub mod placement;
pub mod policy;
pub mod port;
pub mod project;
pub mod query;
pub mod quota;
pub mod quota_usage;
pub mod recovery;
pub mod reservation;
pub mod resource;
pub mod results;
pub mod retry;
pub mod scheduler_policy;
pub mod secret;
pub mod signal;
pub mod spec;
pub mod staging;
pub mod state;
pub mod store;
pub mod table;
pub mod task;
pub mod template;
pub mod terminal;
pub mod text;
pub mod usage_series;

pub use caller::{Caller, Credential};
pub use change::{ChangeSet, Event, EventBatch};
pub use command::{Command, Rejection, Reply};
pub use id::{
    AttemptId, ClusterId, EntryMeta, FencingToken, JobId, JobRef, LogIndex, NodeId, TaskId,
};
pub use primitives::{limits, unit};
pub use resource::{ResourceTime, Resources};
pub use state::State;
pub use table::{RecordKey, Table};
pub use unit::{Bytes, MilliCpus, Millis, Timestamp};
