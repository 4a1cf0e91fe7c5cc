//! Checks the guarantees of the cluster against a reference state machine.
//!
//! The oracle gets every applied entry, every response to a client, and the heads' states at many
//! entries, including each installed snapshot. It defers checks that depend on entries it has not
//! seen yet; [`Oracle::end`] runs the rest.

use std::collections::BTreeMap;

use model::{Command, EntryMeta, LogIndex, Reply, State, Timestamp};
use openraft::EntryPayload;

use crate::Role;
use crate::codec;
use crate::node::state_digest;
use crate::types::Entry;

type Digest = [u8; 32];

/// A response that a client received.
struct ClientResponse {
    index: u64,
    command: Command,
    reply: Reply,
}

/// A committed entry.
struct Committed {
    bytes: Vec<u8>,
    /// The command with its reply, if the entry has one.
    outcome: Option<(Command, Reply)>,
}

#[derive(Default)]
pub(super) struct Oracle {
    committed: BTreeMap<u64, Committed>,
    /// Entries seen before an earlier one.
    early: BTreeMap<u64, Entry>,
    state: State,
    /// The reference state after each entry; the copies share their unchanged parts.
    states: BTreeMap<u64, State>,
    digests: BTreeMap<u64, Digest>,
    /// Digests to compare once their entry is committed: index, head, digest.
    deferred: Vec<(u64, u64, Digest)>,
    leaders: BTreeMap<u64, u64>,
    acknowledged: Vec<ClientResponse>,
    last_acknowledged: u64,
    violations: Vec<String>,
}

impl Oracle {
    pub(super) fn violated(&mut self, what: String) {
        self.violations.push(what);
    }

    /// Takes the violations found since the last call.
    pub(super) fn violations(&mut self) -> Vec<String> {
        std::mem::take(&mut self.violations)
    }

    /// Records a head's role; a term must not have two leaders.
    pub(super) fn role(&mut self, node: u64, term: u64, role: Role) {
        if role == Role::Leader {
            let leader = *self.leaders.entry(term).or_insert(node);
            if leader != node {
                self.violated(format!(
                    "heads {leader} and {node} are both leader of term {term}"
                ));
            }
        }
    }

    /// Number of terms with a leader.
    pub(super) fn leaders(&self) -> usize {
        self.leaders.len()
    }

    /// Records entries that a head has applied.
    pub(super) fn applied(&mut self, node: u64, entries: Vec<Entry>) {
        for entry in entries {
            let index = entry.log_id.index;
            let bytes = codec::encode_entry(b"", &entry);
            if let Some(known) = self.committed.get(&index) {
                if known.bytes != bytes {
                    self.violated(format!(
                        "head {node} has a different entry {index}: {entry}"
                    ));
                }
                continue;
            }
            match self.early.get(&index) {
                Some(known) if codec::encode_entry(b"", known) != bytes => {
                    self.violated(format!(
                        "head {node} has a different entry {index}: {entry}"
                    ));
                }
                Some(_) => {}
                None => drop(self.early.insert(index, entry)),
            }
        }
        while let Some(entry) = self.early.remove(&self.next()) {
            self.commit(entry);
        }
        let ready = |(index, ..): &(u64, u64, Digest)| self.committed.contains_key(index);
        let deferred = std::mem::take(&mut self.deferred);
        let (now, later): (Vec<_>, Vec<_>) = deferred.into_iter().partition(ready);
        self.deferred = later;
        for (index, node, digest) in now {
            self.state_at(node, index, digest);
        }
    }

    /// The index of the first entry that no head has applied.
    pub(super) fn next(&self) -> u64 {
        self.committed.len() as u64
    }

    fn commit(&mut self, entry: Entry) {
        let index = entry.log_id.index;
        let bytes = codec::encode_entry(b"", &entry);
        let before = self.state.now();
        let outcome = match entry.payload {
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
            EntryPayload::Normal(proposal) => {
                let command = proposal.decode().unwrap();
                let at = EntryMeta {
                    index: LogIndex(index),
                    time: Timestamp(proposal.time),
                };
                let (reply, _) = self.state.apply(at, command.clone());
                Some((command, reply))
            }
        };
        if self.state.now() < before {
            self.violated(format!("the cluster time went back at entry {index}"));
        }
        self.states.insert(index, self.state.clone());
        self.committed.insert(index, Committed { bytes, outcome });
    }

    /// Compares a head's state after an entry with the reference state.
    pub(super) fn state_at(&mut self, node: u64, index: u64, digest: Digest) {
        let Some(state) = self.states.get(&index) else {
            self.deferred.push((index, node, digest));
            return;
        };
        let expected = self.digests.entry(index);
        if *expected.or_insert_with(|| state_digest(state)) != digest {
            self.violated(format!(
                "head {node} has a different state at entry {index}"
            ));
        }
    }

    /// The last entry acknowledged to a client.
    pub(super) fn last_acknowledged(&self) -> u64 {
        self.last_acknowledged
    }

    /// Records a response to a client. `floor` is the last entry that was acknowledged to any
    /// client before the command was sent.
    pub(super) fn acknowledged(&mut self, index: u64, command: Command, reply: Reply, floor: u64) {
        if index <= floor {
            self.violated(format!(
                "the command of entry {index} was sent after entry {floor} was acknowledged"
            ));
        }
        self.last_acknowledged = self.last_acknowledged.max(index);
        self.acknowledged.push(ClientResponse {
            index,
            command,
            reply,
        });
    }

    /// Number of responses that clients received.
    pub(super) fn response_count(&self) -> usize {
        self.acknowledged.len()
    }

    /// Checks a linearizable read, with the same `floor` as in [`Oracle::acknowledged`].
    pub(super) fn read(&mut self, index: u64, state: &State, at: u64, floor: u64) {
        if index < floor || at < index {
            self.violated(format!(
                "stale read at entry {at} with read index {index}: \
                 entry {floor} was acknowledged before"
            ));
        }
        self.state_at(0, at, state_digest(state));
    }

    /// Runs the deferred checks once all heads have applied all entries.
    pub(super) fn end(&mut self) {
        if !self.deferred.is_empty() || !self.early.is_empty() {
            let (states, entries) = (self.deferred.len(), self.early.len());
            self.violated(format!(
                "{states} states and {entries} entries are after a gap in the log"
            ));
        }
        for acknowledged in std::mem::take(&mut self.acknowledged) {
            let found = self.committed.get(&acknowledged.index);
            let outcome = found.and_then(|found| found.outcome.as_ref());
            if outcome != Some(&(acknowledged.command.clone(), acknowledged.reply.clone())) {
                self.violated(format!(
                    "entry {}: a client got {:?} for {:?}, the log has {outcome:?}",
                    acknowledged.index, acknowledged.reply, acknowledged.command
                ));
            }
        }
        self.check_idempotency_keys();
    }

    /// Checks that each idempotency key belongs to exactly one job.
    fn check_idempotency_keys(&mut self) {
        let mut jobs = BTreeMap::new();
        let mut violations = Vec::new();
        for (index, entry) in &self.committed {
            let Some((
                Command::SubmitJobs(submit),
                Reply::Submitted {
                    first, replayed, ..
                },
            )) = &entry.outcome
            else {
                continue;
            };
            let key = submit.key.as_ref().map(|key| key.key.clone());
            let (known, fresh) = match jobs.get(&key) {
                Some(known) => (*known, false),
                None => (*first, true),
            };
            jobs.insert(key.clone(), known);
            if known != *first || fresh == *replayed {
                violations.push(format!(
                    "entry {index}: key {key:?} belongs to jobs {known} and {first}"
                ));
            }
        }
        self.violations.append(&mut violations);
    }
}
