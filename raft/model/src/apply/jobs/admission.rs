//! Admission of submitted jobs: access to project, queue, volumes, secrets and image, and pending
//! limits. Also fills in defaults, which are fixed from then on.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use crate::apply::{ApplyContext, forbidden, invalid, limit_exceeded, not_found};
use crate::command::{ObjectKind, Rejection};
use crate::jobs::array::ArraySpec;
use crate::jobs::image;
use crate::jobs::spec::JobSpec;
use crate::limits::{CLASSES_PER_USER_MAX, QUEUE_GRACE_PERIOD_MIN};
use crate::projects::{DEFAULT, Queue};
use crate::scheduling::class::JobClass;
use crate::since;
use crate::unit::{Bytes, Millis};
use crate::users::UserName;
use crate::users::secret::{SecretKind, SecretRef};

/// Number of tasks in one submission, in total and by project and queue.
#[derive(Default)]
pub(in crate::apply) struct SubmissionCounts {
    total: u64,
    projects: BTreeMap<String, u64>,
    queues: BTreeMap<String, u64>,
}

impl SubmissionCounts {
    pub(in crate::apply) fn add(&mut self, spec: &JobSpec) {
        let tasks = spec.task_count();
        self.total += tasks;
        count(&mut self.projects, &spec.project, tasks);
        count(&mut self.queues, &spec.queue, tasks);
    }
}

fn count(map: &mut BTreeMap<String, u64>, name: &String, tasks: u64) {
    match map.get_mut(name) {
        Some(number) => *number += tasks,
        None => {
            map.insert(name.clone(), tasks);
        }
    }
}

impl ApplyContext<'_> {
    /// Checks one job and fills in its defaults.
    pub(in crate::apply) fn admit(
        &self,
        by: &UserName,
        spec: &mut JobSpec,
    ) -> Result<(), Rejection> {
        for name in [&mut spec.project, &mut spec.queue] {
            if name.is_empty() {
                *name = DEFAULT.into();
            }
        }
        if let Some(nodes) = spec.placement().nodes {
            spec.array = Some(Arc::new(ArraySpec::of_gang(nodes)));
        }
        self.check_project(by, spec)?;
        self.check_queue(by, spec)?;
        spec.set_version(self.state.meta.version);
        check_warning_signal(spec, self.state.has(since::EARLY_WARNINGS))?;
        self.resolve_container(by, spec)?;
        self.resolve_images(by, spec)?;
        self.resolve_attachments(by, spec)?;
        self.check_recipients(by, spec)?;
        self.state.check_staging(by, spec)?;
        self.state.check_volume_homes(spec)?;
        if let Some(staging) = spec.staging.as_mut().map(Arc::make_mut) {
            let names = staging.secret_names().into_iter();
            let secrets = names.map(|name| SecretRef {
                name: name.into(),
                ..SecretRef::default()
            });
            staging.secrets = secrets.collect();
            self.resolve_secrets(by, &spec.project, &mut staging.secrets)?;
        }
        self.resolve_secrets(by, &spec.project, &mut spec.secrets)
    }

    pub(in crate::apply) fn check_project(
        &self,
        by: &UserName,
        spec: &JobSpec,
    ) -> Result<(), Rejection> {
        let project = self.state.member_project(by, &spec.project);
        let project = project.ok_or_else(|| not_found(ObjectKind::Project, &spec.project))?;
        if project.closed {
            return Err(forbidden(format!("project {} is closed", project.name)));
        }
        Ok(())
    }

    pub(in crate::apply) fn check_queue(
        &self,
        by: &UserName,
        spec: &mut JobSpec,
    ) -> Result<(), Rejection> {
        let queue = self.accessible_queue(by, spec)?;
        if !queue.enabled {
            return Err(forbidden(format!(
                "queue {} accepts no new jobs",
                queue.name
            )));
        }
        spec.time_limit = spec.time_limit.or(queue.effective_default_time_limit());
        check_queue_limits(queue, spec)
    }

    pub(in crate::apply) fn accessible_queue(
        &self,
        by: &UserName,
        spec: &JobSpec,
    ) -> Result<&Queue, Rejection> {
        let queue = self.state.queue(&spec.queue);
        let queue = queue.filter(|queue| queue.access.allows(by, &spec.project));
        queue.ok_or_else(|| not_found(ObjectKind::Queue, &spec.queue))
    }

    fn resolve_container(&self, by: &UserName, spec: &mut JobSpec) -> Result<(), Rejection> {
        let policy = &self.state.policy.jobs;
        spec.image = image::normalize(&spec.image);
        if let Some(execution) = &mut spec.execution {
            let steps = Arc::make_mut(execution).init_steps.iter_mut();
            for image in steps.flat_map(|step| &mut step.image) {
                *image = image::normalize(image);
            }
        }
        spec.network = spec.network.or(Some(policy.default_network(spec)));
        spec.output_limit = min_limit(spec.output_limit, policy.output_limit);
        spec.disk_limit = min_limit(spec.disk_limit, policy.disk_limit);
        self.state.check_container(by, spec)?;
        self.state.check_volumes(by, spec)
    }

    fn resolve_secrets(
        &self,
        by: &UserName,
        project: &str,
        secrets: &mut [SecretRef],
    ) -> Result<(), Rejection> {
        for secret_ref in secrets {
            let secret = self.state.resolve_secret(by, project, &secret_ref.name);
            let secret = secret.ok_or_else(|| not_found(ObjectKind::Secret, &secret_ref.name))?;
            if secret.kind != SecretKind::File {
                let what = format!(
                    "secret {} is for a registry or a webhook, and not available to jobs",
                    secret.name
                );
                return Err(forbidden(what));
            }
            secret_ref.owner = Some(secret.owner.clone());
        }
        Ok(())
    }

    /// Enforces [`CLASSES_PER_USER_MAX`] for new jobs with these specs.
    pub(in crate::apply) fn check_class_limit(
        &self,
        by: &UserName,
        specs: &[JobSpec],
    ) -> Result<(), Rejection> {
        let index = self.state.user_indexes.get(by);
        let known = index.map(|it| it.classes.clone()).unwrap_or_default();
        if known.size() + specs.len() <= CLASSES_PER_USER_MAX {
            return Ok(());
        }
        let distinct: BTreeMap<_, _> = specs.iter().map(|it| (it.scheduling_key(), it)).collect();
        let classes = distinct.into_values().map(|spec| JobClass {
            owner: by.clone(),
            spec: Arc::new(spec.clone()),
        });
        let new = classes.filter(|class| !known.contains_key(class)).count();
        let name = format!(
            "different requests (resources, time limit, image, queue) in unfinished jobs of {by}"
        );
        match known.size() + new <= CLASSES_PER_USER_MAX {
            true => Ok(()),
            false => Err(limit_exceeded(&name, CLASSES_PER_USER_MAX)),
        }
    }

    /// Checks the limits of pending jobs for a submission.
    pub(in crate::apply) fn check_pending_limits(
        &self,
        by: &UserName,
        counts: &SubmissionCounts,
    ) -> Result<(), Rejection> {
        let pending = self.state.user_usage(by).pending;
        let max = self.state.quota_of(by).pending;
        check_limit(&format!("pending jobs of {by}"), pending, counts.total, max)?;
        for (name, added) in &counts.projects {
            let pending = self.state.project_usage(name).pending;
            let max = self.state.project(name).and_then(|p| p.quota.pending);
            check_limit(
                &format!("pending jobs of project {name}"),
                pending,
                *added,
                max,
            )?;
        }
        for (name, added) in &counts.queues {
            let pending = self.state.queue_usage(by, name).pending;
            let max = self.state.queue(name).and_then(|q| q.max_pending_per_user);
            check_limit(
                &format!("pending jobs of {by} in queue {name}"),
                pending,
                *added,
                max,
            )?;
        }
        Ok(())
    }
}

/// A warning signal that is due at the start would kill the program before it can handle it.
/// Slurm accepts it, so nodes of version 3 send it after [`crate::limits::EARLY_WARNING_DELAY`].
pub(in crate::apply) fn check_warning_signal(
    spec: &JobSpec,
    may_be_early: bool,
) -> Result<(), Rejection> {
    if spec.has_ambiguous_exit() {
        let message = "with a checkpoint, say what exit code 0 means after this signal: add \
            `--exit-after-signal saved` if the program saves its state and exits, or \
            `--exit-after-signal done` if it exits with 0 only when its work is finished";
        return Err(invalid("signal", message));
    }
    match spec.warning_signal {
        _ if may_be_early && spec.compat == Some(crate::jobs::spec::Compat::Slurm) => Ok(()),
        Some(warning) if spec.time_limit.is_none_or(|limit| limit <= warning.before) => {
            let seconds = warning.before.0 / 1000;
            let message = format!("requires a time limit (--time) of more than {seconds} s");
            Err(invalid("signal", message))
        }
        Some(_) | None => Ok(()),
    }
}

/// The lower of the requested limit and the maximum, if set.
fn min_limit(requested: Option<Bytes>, max: Option<Bytes>) -> Option<Bytes> {
    match (requested, max) {
        (Some(requested), Some(max)) => Some(requested.min(max)),
        (requested, max) => requested.or(max),
    }
}

pub(in crate::apply) fn check_limit(
    name: &str,
    pending: u64,
    added: u64,
    max: Option<u32>,
) -> Result<(), Rejection> {
    match max {
        Some(max) if pending + added > u64::from(max) => Err(Rejection::LimitExceeded {
            name: name.into(),
            limit: u64::from(max),
        }),
        Some(_) | None => Ok(()),
    }
}

/// Checks the limits of a queue.
pub(in crate::apply) fn check_queue_limits(queue: &Queue, spec: &JobSpec) -> Result<(), Rejection> {
    let exceeded = |field: &str, requested: String, max: String| {
        let name = &queue.name;
        Err(Rejection::QuotaExceeded {
            field: field.into(),
            message: format!("{requested} exceeds the limit of queue {name}: at most {max}"),
        })
    };
    let seconds = |length: Millis| format!("{} s", length.0.div_ceil(1000));
    if let Some((requested, max)) = spec.time_limit.zip(queue.max_time_limit)
        && requested > max
    {
        let requested = format!("a time limit of {}", seconds(requested));
        return exceeded("time_limit", requested, seconds(max));
    }
    // A job that ignores SIGTERM runs for its grace period too.
    let grace_max = queue
        .max_time_limit
        .map(|max| Millis(max.0 / 10).max(QUEUE_GRACE_PERIOD_MIN));
    if let Some(max) = grace_max.filter(|max| spec.grace_period > *max) {
        return exceeded("grace_period", seconds(spec.grace_period), seconds(max));
    }
    if let Some(max) = queue
        .max_running_per_user
        .filter(|max| spec.width() > (*max).max(1))
    {
        return exceeded("nodes", format!("{}", spec.width()), format!("{max}"));
    }
    let requested = spec.resources;
    if let Some(max) = queue.max_cpu.filter(|max| requested.cpu > *max) {
        return exceeded(
            "resources.cpu",
            format!("{}", requested.cpu),
            format!("{max}"),
        );
    }
    if let Some(max) = queue.max_memory.filter(|max| requested.memory > *max) {
        return exceeded(
            "resources.memory",
            format!("{}", requested.memory),
            format!("{max}"),
        );
    }
    Ok(())
}
