//! Submits jobs.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use rpds::RedBlackTreeMapSync;

use super::admission::SubmissionCounts;
use crate::apply::{ApplyContext, forbidden, invalid, limit_exceeded};
use crate::change::Event;
use crate::command::{Rejection, Reply, SubmitJobs};
use crate::id::JobId;
use crate::jobs::Job;
use crate::jobs::array::Array;
use crate::jobs::confinement::refusal;
use crate::jobs::index_set::IndexSet;
use crate::jobs::spec::JobSpec;
use crate::jobs::submitter::Submitter;
use crate::limits;
use crate::scheduling::blocked::BlockedReason;
use crate::since;
use crate::state::IdempotencyRecord;
use crate::table::RecordKey;
use crate::unit::Timestamp;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(in crate::apply) fn submit_jobs(
        &mut self,
        mut submit: SubmitJobs,
    ) -> Result<Reply, Rejection> {
        self.user(&submit.by)?;
        if let Some(replayed) = self.replay(&submit)? {
            return Ok(replayed);
        }
        self.check_study(&submit)?;
        if submit.specs.is_empty() {
            let change = submit.study.ok_or(invalid("jobs", "must not be empty"))?;
            self.change_study(&submit.by, *change);
            return Ok(Reply::Done);
        }
        if submit.specs.len() > limits::SUBMIT_BATCH_MAX {
            return Err(limit_exceeded(
                "jobs in one submission",
                limits::SUBMIT_BATCH_MAX,
            ));
        }
        self.check_active_jobs_limit(&submit.by, submit.specs.len())?;
        let spec_bytes = submit.specs.iter().map(JobSpec::reserved_bytes).sum();
        self.check_spec_bytes_limit(&submit.by, spec_bytes)?;
        let mut counts = SubmissionCounts::default();
        let submitter = Submitter::record(self.submitting_job(), self.caller_lacks_read());
        for spec in &mut submit.specs {
            let version = self.state.meta().version;
            let conflict = || {
                spec.output_conflict_of_ranks()
                    .filter(|_| version >= since::STRICT_SUCCESS)
            };
            if let Some(error) = spec.first_error(version).or_else(conflict) {
                return Err(invalid(&error.field, error.message));
            }
            self.state.limit_auto_memory(&submit.by, spec);
            self.admit_within_caller(&submit.by, spec)?;
            // A schedule has no caller, and sets this itself.
            if self.caller.is_some() {
                spec.submitter.clone_from(&submitter);
            }
            self.check_satisfiable(&submit.by, spec)?;
            self.state.size_new_job(&submit.by, spec);
            counts.add(spec);
        }
        self.check_pending_limits(&submit.by, &counts)?;
        self.check_class_limit(&submit.by, &submit.specs)?;
        for spec in &submit.specs {
            self.check_checkpoint(&submit.by, spec)?;
        }
        self.resolve_lineages(&submit.by, &mut submit.specs)?;
        self.resolve_parents(&mut submit)?;
        if let Some(change) = submit.study.take() {
            self.change_study(&submit.by, *change);
        }
        Ok(self.create_jobs(submit))
    }

    /// Admits a job. If a confined job submits it, it must reach nothing that this one lacks.
    fn admit_within_caller(&self, by: &UserName, spec: &mut JobSpec) -> Result<(), Rejection> {
        let parent = self.submitting_job();
        let Some(parent) = parent.filter(|job| self.state.is_confined(&job.spec)) else {
            return self.admit(by, spec);
        };
        self.state.narrow_defaults(parent, spec);
        self.admit(by, spec)?;
        let checked = self.state.check_within(parent, spec);
        checked.map_err(|what| forbidden(refusal(parent.id, &what)))
    }

    /// Enforces a user's share of the limit of unfinished jobs.
    fn check_active_jobs_limit(&self, by: &UserName, count: usize) -> Result<(), Rejection> {
        let owned = self.state.active_jobs_of(by);
        let others = self.state.active_jobs() - owned;
        let max = limits::per_user_limit(limits::ACTIVE_JOBS_MAX, others);
        if owned + count <= max {
            return Ok(());
        }
        Err(Rejection::LimitExceeded {
            name: format!("unfinished jobs of {by} (half of the capacity that others do not use)"),
            limit: max as u64,
        })
    }

    /// Enforces a user's share of the memory for specs of unfinished jobs.
    pub(in crate::apply) fn check_spec_bytes_limit(
        &self,
        by: &UserName,
        added: usize,
    ) -> Result<(), Rejection> {
        let owned = self.state.spec_bytes_of(by);
        let others = self.state.spec_bytes - owned;
        let max = limits::per_user_limit(limits::ACTIVE_SPEC_BYTES_MAX, others);
        if owned + added <= max {
            return Ok(());
        }
        let what = "bytes of script, argv, env, array and dependency in unfinished jobs";
        Err(Rejection::LimitExceeded {
            name: format!("{what} of {by} (half of the capacity that others do not use)"),
            limit: max as u64,
        })
    }

    /// Rejects a job that exceeds a quota by itself, because it would be pending forever.
    pub(in crate::apply) fn check_satisfiable(
        &self,
        by: &UserName,
        spec: &JobSpec,
    ) -> Result<(), Rejection> {
        let Some((field, reason)) = self.state.exceeds_alone(by, spec, spec.resources) else {
            return Ok(());
        };
        let (field, message) = (field.into(), reason.to_string());
        Err(match reason {
            BlockedReason::Quota { .. } => Rejection::QuotaExceeded { field, message },
            BlockedReason::TimeLimitRequired(_)
            | BlockedReason::License { .. }
            | BlockedReason::QueueStopped(_)
            | BlockedReason::QueueRunning { .. }
            | BlockedReason::Denied(_) => Rejection::Invalid { field, message },
        })
    }

    fn replay(&self, submit: &SubmitJobs) -> Result<Option<Reply>, Rejection> {
        let Some(key) = &submit.key else {
            return Ok(None);
        };
        if key.key.is_empty() || key.key.len() > limits::NAME_BYTES_MAX || key.key.contains('\0') {
            return Err(invalid(
                "idempotency_key",
                "must be 1 to 128 bytes without NUL",
            ));
        }
        let Some(previous) = self.state.idempotency_record(&submit.by, &key.key) else {
            return Ok(None);
        };
        if previous.digest != key.digest {
            let what = "the idempotency key was used for another request".to_string();
            return Err(Rejection::Conflict { what });
        }
        let (first, count) = (previous.first, previous.count);
        Ok(Some(Reply::Submitted {
            first,
            count,
            replayed: true,
        }))
    }

    fn create_jobs(&mut self, submit: SubmitJobs) -> Reply {
        let (now, first) = (self.now(), JobId(self.state.meta.next_job));
        let count = u32::try_from(submit.specs.len()).unwrap_or(u32::MAX);
        self.state.meta.next_job += u64::from(count);
        self.mark_dirty(RecordKey::Meta);
        let mut waiting = Vec::new();
        let mut inherited = Vec::new();
        let mut shared_spec: Arc<JobSpec> = Arc::default();
        for (id, spec) in (first.0..).zip(submit.specs) {
            self.take_over_checkpoints(&submit.by, JobId(id), &spec);
            // Jobs of a batch often have equal specs, which they then share.
            if *shared_spec != spec {
                shared_spec = Arc::new(spec);
            }
            self.mark_dirty(RecordKey::Spec(JobId(id)));
            self.mark_dirty(RecordKey::Job(JobId(id)));
            self.record_lineage(JobId(id), &submit.by, &shared_spec);
            let job = new_job(JobId(id), &submit.by, &shared_spec, now);
            waiting.extend(job.wait.as_ref().map(|_| job.id));
            if job
                .array
                .as_ref()
                .is_some_and(|array| array.unfinished == 0)
            {
                inherited.push(job.id);
            }
            self.state.insert_job(job);
        }
        if let Some(key) = submit.key {
            let record = IdempotencyRecord {
                at: now,
                first,
                count,
                digest: key.digest,
            };
            self.mark_dirty(RecordKey::IdempotencyKey(
                submit.by.clone(),
                key.key.clone(),
            ));
            self.state
                .put_idempotency_key(submit.by.clone(), key.key, record);
            self.evict_keys(&submit.by);
        }
        self.emit(Event::JobsSubmitted {
            owner: submit.by,
            first,
            count,
        });
        for (id, parent) in submit.finished_parents {
            self.keep_parent(id, || parent);
        }
        for id in inherited {
            self.on_tasks_finished(id);
        }
        self.evaluate_jobs(&waiting);
        Reply::Submitted {
            first,
            count,
            replayed: false,
        }
    }

    /// Evicts the oldest idempotency keys of a user who has too many. Keys of other users remain.
    fn evict_keys(&mut self, user: &UserName) {
        for _ in 0..limits::IDEMPOTENCY_KEYS_EVICTED {
            let Some((_, key)) = self.state.surplus_idempotency_key(user).cloned() else {
                return;
            };
            self.state.remove_idempotency_key(user, &key);
            self.mark_dirty(RecordKey::IdempotencyKey(user.clone(), key));
        }
    }
}

/// Creates a job. With parts, a dependency or a begin time, it waits until that is evaluated.
fn new_job(id: JobId, owner: &UserName, spec: &Arc<JobSpec>, now: Timestamp) -> Job {
    let has_parts = spec.attachments().lineage().parts(id).next().is_some();
    let waits = has_parts || spec.dependency.is_some() || spec.begin_at.is_some();
    let array = spec.array.as_ref().map(|array| {
        let mut all = array.tasks().clone();
        if let Some(planned) = &spec.attachments().lineage().planned {
            all = all.difference(&planned.inherited_tasks());
        }
        let unfinished = all.len();
        let none = IndexSet::default();
        let (waiting, eligible) = if waits { (all, none) } else { (none, all) };
        Box::new(Array {
            unfinished,
            waiting,
            eligible,
            max_running: array.max_running,
            ..Array::default()
        })
    });
    Job {
        id,
        owner: owner.clone(),
        submitted_at: now,
        eligible_at: now,
        spec: Arc::clone(spec),
        cancel: None,
        held_by: spec.hold.then(|| Box::new(owner.clone())),
        set_by: Default::default(),
        wait: waits.then(Box::default),
        time_notified: 0,
        idle_notified: false,
        array,
        tasks: RedBlackTreeMapSync::default(),
        placed_count: 0,
        control_totals: None,
        extra_resources: None,
        aged_since: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use alloc::vec;

    use super::*;
    use crate::cluster::policy::Timeouts;
    use crate::command::{Command, InitCluster};
    use crate::id::{ClusterId, EntryMeta, LogIndex};
    use crate::jobs::spec::Program;
    use crate::nodes::NodeInfo;
    use crate::resource::Resources;
    use crate::state::State;
    use crate::unit::{Bytes, MilliCpus};

    fn apply(state: &mut State, index: u64, command: Command) -> Reply {
        let at = EntryMeta {
            index: LogIndex(index),
            time: Timestamp(index),
        };
        state.apply(at, command).0
    }

    fn spec() -> JobSpec {
        JobSpec {
            name: "small".into(),
            image: "busybox".into(),
            program: Program::Exec(vec!["true".into()]),
            resources: Resources {
                cpu: MilliCpus(1_000),
                memory: Bytes::mebi(64),
                gpus: 0,
                ..Resources::default()
            },
            ..JobSpec::default()
        }
    }

    fn submit(state: &mut State, index: u64, specs: Vec<JobSpec>) -> Reply {
        let submit = SubmitJobs {
            by: "root".into(),
            key: None,
            specs,
            finished_parents: Default::default(),
            study: None,
        };
        apply(state, index, Command::SubmitJobs(submit))
    }

    fn initialized() -> State {
        let mut state = State::default();
        let init = InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: NodeInfo::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Timeouts::default(),
        };
        apply(&mut state, 1, Command::InitCluster(init));
        state
    }

    #[test]
    fn user_at_the_limit_of_classes_can_submit_only_known_requests() {
        let with_nice = |nice| JobSpec { nice, ..spec() };
        let (mut state, specs) = (initialized(), (1..).map(with_nice));
        let all = submit(
            &mut state,
            2,
            specs.take(limits::CLASSES_PER_USER_MAX).collect(),
        );
        let known = submit(&mut state, 3, vec![with_nice(7); 2]);
        let is_accepted = |reply: &Reply| matches!(reply, Reply::Submitted { .. });
        assert!(
            is_accepted(&all) && is_accepted(&known),
            "{all:?} {known:?}"
        );
        assert!(!is_accepted(&submit(&mut state, 4, vec![with_nice(0)])));
        state.remove_job(JobId(1));
        assert!(is_accepted(&submit(&mut state, 5, vec![with_nice(0)])));
    }

    /// The large jobs share one spec, which counts for each of them.
    #[test]
    fn specs_of_one_user_take_at_most_half_of_their_memory() {
        let mut state = initialized();
        let large = Arc::new(JobSpec {
            env: vec![("DATA".into(), "x".repeat(1 << 20))],
            ..JobSpec::default()
        });
        let ids = 1_000..1_000 + (limits::ACTIVE_SPEC_BYTES_MAX as u64 >> 21);
        for id in ids.clone() {
            state.insert_job(Job {
                id: JobId(id),
                owner: "root".into(),
                spec: Arc::clone(&large),
                ..Job::default()
            });
        }
        let rejected = submit(&mut state, 2, vec![spec()]);
        assert!(
            matches!(
                &rejected,
                Reply::Rejected(Rejection::LimitExceeded { name, .. }) if name.contains("env")
            ),
            "{rejected:?}"
        );
        state.remove_job(JobId(ids.start));
        let accepted = submit(&mut state, 3, vec![spec()]);
        assert!(matches!(accepted, Reply::Submitted { .. }), "{accepted:?}");
        for id in ids {
            state.remove_job(JobId(id));
        }
        assert_eq!(state.spec_bytes, state.spec_bytes_of(&"root".into()));
        assert!(state.spec_bytes < 1_000);
    }
}
