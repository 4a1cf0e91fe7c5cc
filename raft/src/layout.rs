//! The stored and sent form of openraft's votes, log ids, entries and memberships.
//!
//! openraft is built without serde, so no byte depends on its version.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{BasicNode, EntryPayload};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::types::{self, Proposal};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LogId {
    term: u64,
    index: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Vote {
    term: u64,
    /// Always true. Release 0.1.0 reads the node as an `Option`, and this is its tag.
    has_node: bool,
    node: u64,
    committed: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    log_id: LogId,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    Blank,
    Normal(Proposal),
    Membership(Membership),
}

/// The last entry and the last membership of a state machine or a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct Applied {
    last: Option<LogId>,
    membership_entry: Option<LogId>,
    membership: Membership,
}

/// A valid membership, encoded as [`Members`].
struct Membership(openraft::Membership<u64, BasicNode>);

#[derive(Serialize, Deserialize)]
struct Members {
    /// One set, or two during a change.
    voters: Vec<BTreeSet<u64>>,
    /// Of voters and learners.
    addresses: BTreeMap<u64, String>,
}

impl From<types::LogId> for LogId {
    fn from(id: types::LogId) -> Self {
        LogId {
            term: id.leader_id.term,
            index: id.index,
        }
    }
}

impl From<LogId> for types::LogId {
    fn from(id: LogId) -> Self {
        Self::new(id.term.into(), id.index)
    }
}

impl From<types::Vote> for Vote {
    fn from(vote: types::Vote) -> Self {
        Vote {
            term: vote.leader_id.term,
            has_node: true,
            node: vote.leader_id.voted_for,
            committed: vote.committed,
        }
    }
}

impl From<Vote> for types::Vote {
    fn from(vote: Vote) -> Self {
        Self {
            committed: vote.committed,
            ..Self::new(vote.term, vote.node)
        }
    }
}

impl From<&types::Entry> for Entry {
    fn from(entry: &types::Entry) -> Self {
        let payload = match entry.payload.clone() {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(proposal) => Payload::Normal(proposal),
            EntryPayload::Membership(members) => Payload::Membership(Membership(members)),
        };
        Entry {
            log_id: entry.log_id.into(),
            payload,
        }
    }
}

impl From<Entry> for types::Entry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Normal(proposal) => EntryPayload::Normal(proposal),
            Payload::Membership(members) => EntryPayload::Membership(members.0),
        };
        Self {
            log_id: entry.log_id.into(),
            payload,
        }
    }
}

impl From<types::SnapshotMeta> for Applied {
    fn from(meta: types::SnapshotMeta) -> Self {
        Applied {
            last: meta.last_log_id.map(Into::into),
            membership_entry: meta.last_membership.log_id().map(Into::into),
            membership: Membership(meta.last_membership.membership().clone()),
        }
    }
}

impl From<Applied> for types::SnapshotMeta {
    fn from(applied: Applied) -> Self {
        let entry = applied.membership_entry.map(Into::into);
        Self {
            last_log_id: applied.last.map(Into::into),
            last_membership: types::StoredMembership::new(entry, applied.membership.0),
        }
    }
}

impl Serialize for Membership {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let addresses = self.0.nodes().map(|(id, node)| (*id, node.addr.clone()));
        let members = Members {
            voters: self.0.get_joint_config().clone(),
            addresses: addresses.collect(),
        };
        members.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Membership {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Members { voters, addresses } = Members::deserialize(deserializer)?;
        // A state machine has no members before its first membership entry.
        if voters.is_empty() && addresses.is_empty() {
            return Ok(Membership(openraft::Membership::default()));
        }
        if voters.iter().any(BTreeSet::is_empty) {
            return Err(D::Error::custom("a set of voters is empty"));
        }
        let nodes = addresses
            .into_iter()
            .map(|(id, addr)| (id, BasicNode { addr }));
        let members = openraft::Membership::new(voters, BTreeMap::from_iter(nodes));
        members.map(Membership).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn membership_needs_voters_with_addresses() {
        for (voters, is_valid) in [(vec![1], true), (vec![], false), (vec![2], false)] {
            let bytes = model::format::encode(&Members {
                voters: vec![BTreeSet::from_iter(voters)],
                addresses: BTreeMap::from([(1, "head-1:1".into())]),
            });
            assert_eq!(
                model::format::decode::<Membership>(&bytes).is_ok(),
                is_valid
            );
        }
    }
}
