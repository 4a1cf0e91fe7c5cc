//! Converts between the state and its stored records.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter;

use super::{Map, State, entry};
use crate::cluster::certificate::Authority;
use crate::format::{FormatError, decode, encode};
use crate::jobs::Job;
use crate::jobs::spec::JobSpec;
use crate::table::{RecordKey, Table};

type Keys<'a> = Box<dyn Iterator<Item = RecordKey> + 'a>;

impl State {
    /// The record as a precondition compares it: a volume without what its nodes have found.
    pub fn compared_record(&self, key: &RecordKey) -> Option<Vec<u8>> {
        let RecordKey::Volume(name) = key else {
            return self.record(key);
        };
        let mut volume = self.volumes.get(name)?.clone();
        (volume.nodes.sharing, volume.nodes.needs_probe) = Default::default();
        Some(encode(&volume))
    }

    /// Encodes the current record; `None` if it does not exist and must be deleted from disk.
    pub fn record(&self, key: &RecordKey) -> Option<Vec<u8>> {
        match key {
            RecordKey::Meta => Some(encode(&self.meta)),
            RecordKey::Policy => Some(encode(&*self.policy)),
            RecordKey::User(name) => self.users.get(name).map(encode),
            RecordKey::Token(id) => self.tokens.get(id).map(encode),
            RecordKey::JoinToken(id) => self.join_tokens.get(id).map(encode),
            RecordKey::Volume(name) => self.volumes.get(name).map(encode),
            RecordKey::Node(id) => self.nodes.get(id).map(encode),
            RecordKey::NodeCondition(id) => self.node_conditions.get(id).map(encode),
            RecordKey::Spec(id) => self.jobs.get(id).map(|job| encode(&*job.spec)),
            RecordKey::Job(id) => self.jobs.get(id).map(encode),
            RecordKey::IdempotencyKey(user, key) => self
                .idempotency_keys
                .get(&(user.clone(), key.clone()))
                .map(encode),
            RecordKey::Project(name) => self.projects.get(name).map(encode),
            RecordKey::Queue(name) => self.queues.get(name).map(encode),
            RecordKey::UsageHistory(subject) => self.usage_histories.get(subject).map(encode),
            RecordKey::IdentityProvider(name) => self.identity_providers.get(name).map(encode),
            RecordKey::SshKey(user, key) => {
                let key = (user.clone(), key.clone());
                self.ssh_keys.get(&key).map(encode)
            }
            RecordKey::Secret(owner, name) => self.secret(owner, name).map(encode),
            RecordKey::Task(id) => self.task(*id).map(|(_, task)| encode(task)),
            RecordKey::UnsuccessfulJobs(word) => self.unsuccessful_jobs.get(word).map(encode),
            RecordKey::FinishedParent(id) => self.finished_parents.get(id).map(encode),
            RecordKey::DiskUsage(id) => self.disk_usages.get(id).map(encode),
            RecordKey::Outbox(user, to) => {
                self.outboxes.get(&(user.clone(), to.clone())).map(encode)
            }
            RecordKey::Reservation(name) => self.reservations.get(name).map(encode),
            RecordKey::Association(user, project) => self.association(user, project).map(encode),
            RecordKey::Alarm(name) => self.alarms.get(name).map(encode),
            RecordKey::Template(user, name) => self.template(user, name).map(encode),
            RecordKey::Study(user, name) => self.study(user, name).map(encode),
            RecordKey::UnneededJobs(word) => self.unneeded_jobs.get(word).map(encode),
            RecordKey::Upload(user, id) => self.uploads.get(user, *id).map(encode),
            RecordKey::Schedule(user, name) => self.schedule(user, name).map(encode),
            RecordKey::UsageProfile(user, key) => self
                .usage_profiles
                .get(&(user.clone(), key.clone()))
                .map(encode),
            RecordKey::Relatives(id) => self.relatives.get(id).map(encode),
            RecordKey::Checkpoints(owner, task) => self.task_checkpoints(owner, *task).map(encode),
            RecordKey::Kept(id) => self.kept.record(*id).map(encode),
            RecordKey::Share(owner, id) => self.shares.get(&(owner.clone(), *id)).map(encode),
            RecordKey::SetAsideJob(_) | RecordKey::SetAsideTask(_) => {
                self.set_aside.get(key).map(encode)
            }
            RecordKey::Authority => self.stored_authority().map(encode),
        }
    }

    /// Loads one stored record. Tables must be loaded in the order of [`Table::ALL`].
    ///
    /// # Errors
    /// [`FormatError`] if the key or the record is malformed, or from a newer release.
    pub fn load(&mut self, table: Table, key: &[u8], bytes: &[u8]) -> Result<(), FormatError> {
        match RecordKey::parse(table, key).ok_or(FormatError::BadKey(table))? {
            RecordKey::Meta => self.meta = decode(bytes)?,
            RecordKey::Policy => self.policy = Arc::new(decode(bytes)?),
            RecordKey::User(name) => self.users.insert_mut(name, decode(bytes)?),
            RecordKey::Token(_) => self.put_token(decode(bytes)?),
            RecordKey::JoinToken(_) => self.put_join_token(decode(bytes)?),
            RecordKey::Volume(name) => self.volumes.insert_mut(name, decode(bytes)?),
            RecordKey::Node(_) => self.put_node(decode(bytes)?),
            RecordKey::NodeCondition(id) => self.node_conditions.insert_mut(id, decode(bytes)?),
            RecordKey::Spec(id) => {
                let spec: JobSpec = decode(bytes)?;
                self.loaded_specs.insert_mut(id, Arc::new(spec));
            }
            RecordKey::Job(id) => {
                let mut job: Job = decode(bytes)?;
                let spec = self.loaded_specs.get(&id).cloned();
                job.spec = spec.ok_or(FormatError::MissingSpec(id))?;
                self.loaded_specs.remove_mut(&id);
                self.insert_job(job);
            }
            RecordKey::IdempotencyKey(user, key) => {
                self.put_idempotency_key(user, key, decode(bytes)?)
            }
            RecordKey::Project(name) => self.projects.insert_mut(name, decode(bytes)?),
            RecordKey::Queue(name) => self.queues.insert_mut(name, decode(bytes)?),
            RecordKey::UsageHistory(subject) => {
                self.usage_histories.insert_mut(subject, decode(bytes)?)
            }
            RecordKey::IdentityProvider(name) => {
                self.identity_providers.insert_mut(name, decode(bytes)?)
            }
            RecordKey::SshKey(user, key) => {
                self.ssh_key_users.insert_mut(key.clone(), user.clone());
                self.ssh_keys.insert_mut((user, key), decode(bytes)?);
            }
            RecordKey::Secret(owner, name) => {
                self.secrets.insert_mut((owner, name), decode(bytes)?);
            }
            RecordKey::Task(id) => {
                self.job(id.job).ok_or(FormatError::MissingSpec(id.job))?;
                self.put_task(decode(bytes)?);
            }
            RecordKey::UnsuccessfulJobs(word) => {
                self.unsuccessful_jobs.insert_mut(word, decode(bytes)?)
            }
            RecordKey::FinishedParent(id) => self.finished_parents.insert_mut(id, decode(bytes)?),
            RecordKey::DiskUsage(id) => self.put_disk_usage(id, decode(bytes)?),
            RecordKey::Outbox(user, to) => self.outboxes.insert_mut((user, to), decode(bytes)?),
            RecordKey::Reservation(name) => self.reservations.insert_mut(name, decode(bytes)?),
            RecordKey::Association(user, project) => {
                entry(&mut self.associations, &user).insert_mut(project, decode(bytes)?)
            }
            RecordKey::Alarm(name) => self.alarms.insert_mut(name, decode(bytes)?),
            RecordKey::Study(user, name) => self.studies.insert_mut((user, name), decode(bytes)?),
            RecordKey::Template(user, name) => {
                self.templates.insert_mut((user, name), decode(bytes)?)
            }
            RecordKey::UnneededJobs(word) => self.unneeded_jobs.insert_mut(word, decode(bytes)?),
            RecordKey::Upload(user, id) => self.uploads.put(&user, id, decode(bytes)?),
            RecordKey::Schedule(user, name) => {
                self.schedules.insert_mut((user, name), decode(bytes)?)
            }
            RecordKey::UsageProfile(user, key) => {
                self.usage_profiles.insert_mut((user, key), decode(bytes)?)
            }
            RecordKey::Relatives(id) => self.relatives.insert_mut(id, decode(bytes)?),
            RecordKey::Checkpoints(owner, task) => {
                self.put_checkpoints(&owner, task, decode(bytes)?)
            }
            RecordKey::Kept(id) => self.kept.put(id, decode(bytes)?),
            RecordKey::Share(owner, id) => self.shares.insert_mut((owner, id), decode(bytes)?),
            RecordKey::SetAsideJob(_) | RecordKey::SetAsideTask(_) => {
                self.set_aside.put(decode(bytes)?)
            }
            RecordKey::Authority => self.authority = Arc::new(decode(bytes)?),
        }
        Ok(())
    }

    /// The keys of all records, table by table in key order: the contents of a full snapshot.
    pub fn records(&self) -> impl Iterator<Item = RecordKey> {
        Table::ALL.into_iter().flat_map(|table| self.keys(table))
    }

    fn stored_authority(&self) -> Option<&Authority> {
        Some(&*self.authority).filter(|authority| **authority != Authority::default())
    }

    /// The keys of one table, in order.
    fn keys(&self, table: Table) -> Keys<'_> {
        match table {
            Table::Meta => Box::new(iter::once(RecordKey::Meta)),
            Table::Policy => Box::new(iter::once(RecordKey::Policy)),
            Table::User => keys(&self.users, RecordKey::User),
            Table::Token => keys(&self.tokens, RecordKey::Token),
            Table::JoinToken => keys(&self.join_tokens, RecordKey::JoinToken),
            Table::Volume => keys(&self.volumes, RecordKey::Volume),
            Table::Node => keys(&self.nodes, RecordKey::Node),
            Table::Spec => keys(&self.jobs, RecordKey::Spec),
            Table::Job => keys(&self.jobs, RecordKey::Job),
            Table::IdempotencyKey => keys(&self.idempotency_keys, |(user, key)| {
                RecordKey::IdempotencyKey(user, key)
            }),
            Table::NodeCondition => keys(&self.node_conditions, RecordKey::NodeCondition),
            Table::Project => keys(&self.projects, RecordKey::Project),
            Table::Queue => keys(&self.queues, RecordKey::Queue),
            Table::UsageHistory => keys(&self.usage_histories, RecordKey::UsageHistory),
            Table::IdentityProvider => keys(&self.identity_providers, RecordKey::IdentityProvider),
            Table::SshKey => keys(&self.ssh_keys, |(user, fingerprint)| {
                RecordKey::SshKey(user, fingerprint)
            }),
            Table::Secret => keys(&self.secrets, |(owner, name)| {
                RecordKey::Secret(owner, name)
            }),
            Table::Task => Box::new(self.tasks().map(|(_, task)| RecordKey::Task(task.id))),
            Table::UnsuccessfulJobs => keys(&self.unsuccessful_jobs, RecordKey::UnsuccessfulJobs),
            Table::FinishedParent => keys(&self.finished_parents, RecordKey::FinishedParent),
            Table::DiskUsage => keys(&self.disk_usages, RecordKey::DiskUsage),
            Table::Outbox => keys(&self.outboxes, |(user, to)| RecordKey::Outbox(user, to)),
            Table::Reservation => keys(&self.reservations, RecordKey::Reservation),
            Table::Association => {
                Box::new(self.associations.iter().flat_map(|(user, projects)| {
                    let projects = projects.keys().cloned();
                    projects.map(|project| RecordKey::Association(user.clone(), project))
                }))
            }
            Table::Alarm => keys(&self.alarms, RecordKey::Alarm),
            Table::Template => keys(&self.templates, |(user, name)| {
                RecordKey::Template(user, name)
            }),
            Table::Study => keys(&self.studies, |(user, name)| RecordKey::Study(user, name)),
            Table::UnneededJobs => keys(&self.unneeded_jobs, RecordKey::UnneededJobs),
            Table::Upload => Box::new(
                self.uploads
                    .all()
                    .map(|(user, id, _)| RecordKey::Upload(user.clone(), id)),
            ),
            Table::Schedule => keys(&self.schedules, |(user, name)| {
                RecordKey::Schedule(user, name)
            }),
            Table::UsageProfile => keys(&self.usage_profiles, |(user, key)| {
                RecordKey::UsageProfile(user, key)
            }),
            Table::Relatives => keys(&self.relatives, RecordKey::Relatives),
            Table::Checkpoints => Box::new(
                self.all_checkpoints()
                    .map(|(owner, task, _)| RecordKey::Checkpoints(owner.clone(), task)),
            ),
            Table::Kept => keys(&self.kept.by_id, RecordKey::Kept),
            Table::Share => keys(&self.shares, |(owner, id)| RecordKey::Share(owner, id)),
            Table::SetAsideJob | Table::SetAsideTask => {
                let keys = self.set_aside.keys();
                Box::new(keys.filter(move |key| key.table() == table).cloned())
            }
            Table::Authority => {
                Box::new((self.stored_authority().into_iter()).map(|_| RecordKey::Authority))
            }
        }
    }
}

fn keys<K: Ord + Clone, V>(map: &Map<K, V>, to_key: fn(K) -> RecordKey) -> Keys<'_> {
    Box::new(map.keys().cloned().map(to_key))
}
