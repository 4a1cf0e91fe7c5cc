//! Commands of API clients, and audit events that have no command.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::Command;
use crate::history::accounting::{Actor, AuditResult};
use crate::table::RecordKey;
use crate::users::caller::Caller;

/// See [`Command::Audited`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditedCommand {
    /// The caller. Their permissions are checked when the command is applied.
    pub caller: Caller,
    /// The IP address of the client.
    pub source_ip: String,
    /// The HTTP method and path.
    pub request: String,
    /// The record that must be unchanged, if the client set a precondition.
    pub precondition: Option<Precondition>,
    /// The command; must have a [`Command::permission`].
    pub command: Box<Command>,
    /// What the proposing head has seen it change. Heads of all releases must store the same text.
    #[serde(default, with = "versioned::Since::<5>")]
    pub details: crate::history::accounting::AuditDetails,
}

/// Optimistic concurrency control: the record as the client has read it. If it has changed, the
/// command is rejected, because it would overwrite a change that the client has not seen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Precondition {
    /// The key of the record.
    pub key: RecordKey,
    /// The encoded record, see [`crate::State::record`]; `None` if it did not exist.
    pub record: Option<Vec<u8>>,
}

/// An action on a node that is not a command of the log, for the audit log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditedAction {
    /// Who sent the request.
    pub actor: Actor,
    /// The request.
    pub request: String,
    /// The result.
    pub result: AuditResult,
}
