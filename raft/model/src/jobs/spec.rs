//! The job spec, as submitted by the user.

mod success;
mod validate;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use primitives::Network;
pub use primitives::{Compat, PullPolicy};
use serde::{Deserialize, Serialize};

pub use self::success::is_strict_version;
use super::array::ArraySpec;
use super::dependency::{After, Dependency};
use super::execution::{Entrypoint, Execution, IMAGE_PLACEHOLDER, InitStep, InitStepResult};
use super::gang::GangNode;
use super::result::{AttemptResult, Outcome};
use super::retry::{self, Retry};
use super::signal::WarningSignal;
use super::sizing::{AutoMemory, Sizing};
use super::submitter::Submitter;
use crate::files::checkpoint::CheckpointSpec;
use crate::files::image_pin::{ImagePin, JobImages};
use crate::files::mount;
use crate::files::published::KeepOn;
use crate::files::staging::Staging;
use crate::files::upload::Attachments;
use crate::id::JobId;
use crate::limits;
use crate::nodes::gpu::GpuFilter;
use crate::notifications::NotifySpec;
use crate::resource::Resources;
use crate::scheduling::placement::PlacementSpec;
use crate::sessions::TerminalSpec;
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::secret::SecretRef;

/// The specification of a job. Only [`crate::Command::UpdateJobs`] and its [`Sizing`] change it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct JobSpec {
    /// The display name; need not be unique.
    pub name: String,
    /// Tags to filter jobs by.
    pub tags: Vec<String>,
    /// The container image reference. Empty only for the `process` runtime.
    pub image: String,
    /// When to pull the image.
    pub pull: PullPolicy,
    /// The program to run.
    pub program: Program,
    /// Environment variables in the order given. The last one of a name wins.
    pub env: Vec<(String, String)>,
    /// The resources to request from the node, which are also the job's limits.
    pub resources: Resources,
    /// The model of its GPUs, see [`crate::nodes::gpu::is_model`]; empty: any.
    pub gpu_model: String,
    /// How many licenses of each name a task uses while it is placed.
    pub licenses: BTreeMap<String, u32>,
    /// Labels, exclusive nodes, strategy and gang; `None`: the defaults.
    pub placement: Option<Arc<PlacementSpec>>,
    /// The job is stopped after running this long. `None`: no limit.
    pub time_limit: Option<Millis>,
    /// Time between SIGTERM and SIGKILL when the job is stopped.
    pub grace_period: Millis,
    /// Sent to the program some time before the time limit.
    pub warning_signal: Option<WarningSignal>,
    /// True if the task is requeued when its node goes down, once the lease of the old attempt has
    /// expired. An agent without a connection stops such attempts before that. Otherwise the task
    /// runs at most once: it stays on the node in state `unknown` until the node returns or an
    /// operator marks the job as lost. A task is also requeued after a preemption only with this.
    pub requeue: bool,
    /// Which failed attempts are retried.
    pub retry: Option<Box<Retry>>,
    /// Named volumes to mount.
    pub volumes: Vec<VolumeMount>,
    /// The project that the job is charged to.
    pub project: String,
    /// The queue that the job is submitted to.
    pub queue: String,
    /// Overrides the image's entry point. `None`: use the image's.
    pub entrypoint: Option<Vec<String>>,
    /// The container network. `None`: the default of the job policy.
    pub network: Option<Network>,
    /// Run as root inside the container.
    pub run_as_root: bool,
    /// The attempt is stopped when stdout and stderr together exceed this size.
    pub output_limit: Option<Bytes>,
    /// Secrets to mount as files.
    pub secrets: Vec<SecretRef>,
    /// TCP ports of the container to publish on the node.
    pub ports: Vec<u16>,
    /// The attempt is stopped when its job directory exceeds this size.
    pub disk_limit: Option<Bytes>,
    /// Inputs and outputs; `None` if there are none.
    pub staging: Option<Arc<Staging>>,
    /// Subtracted from the priority of the job.
    pub nice: u16,
    /// The notifications to send.
    pub notify: Option<Box<NotifySpec>>,
    /// The tasks of an array; `None` for a plain job.
    pub array: Option<Arc<ArraySpec>>,
    /// The jobs to wait for.
    pub dependency: Option<Arc<Dependency>>,
    /// No task is placed before this time.
    pub begin_at: Option<Timestamp>,
    /// The job is submitted in the held state.
    pub hold: bool,
    /// Runs the program on a terminal, to which clients attach.
    pub terminal: Option<TerminalSpec>,
    /// Whether its tasks may run in containers that have run other tasks.
    pub container_reuse: ContainerReuse,
    /// Data of the client, which the cluster stores and does not interpret.
    pub annotations: BTreeMap<String, String>,
    /// The scheduler whose environment the job expects.
    pub compat: Option<Compat>,
    /// Directory, streams, mounts and init steps; `None`: the defaults.
    pub execution: Option<Arc<Execution>>,
    /// In place of `env`, which `sbatch` fills with all variables of its user: that list, encoded,
    /// and encrypted for [`JobSpec::env_aad`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub encrypted_env: Option<Arc<[u8]>>,
    /// Its uploads and the columns of its entries; `None` if it has neither.
    #[serde(default, with = "versioned::Since::<2>")]
    pub attachments: Option<Arc<Attachments>>,
    /// What the cluster chooses for it; `None`: nothing.
    #[serde(default, with = "versioned::Since::<2>")]
    pub sizing: Option<Box<Sizing>>,
    /// What `apply` has recorded of its submitter; `None`: a user with the scope `read`.
    #[serde(default, with = "versioned::Since::<3>")]
    pub submitter: Option<Arc<Submitter>>,
    /// The cluster version at its submission, which `apply` sets; 0 before version 5. A job keeps
    /// the rules of that version across an upgrade.
    #[serde(default, with = "versioned::Since::<5>")]
    pub version: u8,
}

/// The program of a job: a script or an argument vector.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Program {
    /// A script that is written to the job directory and executed with these arguments. Without a
    /// `#!` line it is run by `/bin/sh`.
    Script {
        /// The text of the script.
        text: String,
        /// The arguments of the script.
        args: Vec<String>,
    },
    /// The argument vector, executed without a shell. Empty: the image's default command.
    Exec(Vec<String>),
}

impl Default for Program {
    fn default() -> Self {
        Program::Exec(Vec::new())
    }
}

/// Which tasks may run one after the other in the same container.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ContainerReuse {
    /// The tasks of one array. A single job gets a container of its own.
    #[default]
    Default,
    /// None: each attempt gets a new container.
    Fresh,
    /// The tasks of one array, and equal jobs of one user and project that also have this option.
    Warm,
}

/// A named volume to mount.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeMount {
    /// The name of the volume.
    pub name: String,
    /// Mounts the volume read-only even if it is writable.
    pub read_only: bool,
    /// A relative path inside the volume; empty: the whole volume.
    pub sub_path: String,
}

/// A validation error of one field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FieldError {
    /// The path of the field in the spec: `resources.memory`, `env[3]`.
    pub field: String,
    /// What is wrong, including the limit.
    pub message: String,
    /// How to correct it.
    pub hint: String,
}

fn field_error(field: &str, message: String, hint: &str) -> FieldError {
    FieldError {
        field: field.into(),
        message,
        hint: hint.into(),
    }
}

impl JobSpec {
    /// All fields that decide whether and when a job can start. A new start condition must add its
    /// field here, or different jobs would share a [`crate::scheduling::class::JobClass`]. Numbers
    /// come first: they differ more often than names and are cheaper to compare.
    pub fn scheduling_key(&self) -> impl Ord + '_ {
        let resources = (
            self.resources.cpu,
            self.resources.memory,
            self.disk_limit,
            self.resources.scratch,
        );
        let times = (
            self.time_limit,
            self.grace_period,
            self.max_teardown_time(),
            self.estimated_runtime(),
        );
        let subjects = (&self.project, &self.queue);
        let images = (
            &self.image,
            self.step_images().collect::<Vec<_>>(),
            self.images().save_as.is_some(),
        );
        let permissions = (images, self.network, self.run_as_root, &self.ports);
        let volumes = self.volumes.iter().map(|volume| &volume.name);
        let staging = self.staging.as_deref();
        let staging = staging.map(|staging| (staging.volumes(), staging.has_urls()));
        (
            resources,
            (self.resources.gpus, &self.gpu_model, &self.licenses),
            times,
            self.nice,
            subjects,
            permissions,
            volumes.collect::<Vec<_>>(),
            (staging, &self.attachments().lineage().volumes),
            self.placement(),
            self.attachments().is_build,
        )
    }

    /// True if the job has a terminal and names no program. It runs the shell of its image, without
    /// the image's default command.
    pub fn runs_shell(&self) -> bool {
        let has_no_command = matches!(&self.program, Program::Exec(argv) if argv.is_empty());
        let has_no_program = !matches!(self.entrypoint(), Entrypoint::Custom(_));
        self.terminal.is_some() && has_no_command && has_no_program
    }

    /// Its uploads and the columns of its entries.
    pub fn attachments(&self) -> &Attachments {
        self.attachments.as_deref().unwrap_or(Attachments::NONE)
    }

    /// What its image references stand for.
    pub fn images(&self) -> &JobImages {
        self.attachments().images()
    }

    /// The same, to change it.
    pub fn images_mut(&mut self) -> &mut JobImages {
        Arc::make_mut(self.attachments.get_or_insert_default())
            .images
            .get_or_insert_default()
    }

    /// The pin of [`JobSpec::image`].
    pub fn image_pin(&self) -> Option<ImagePin> {
        self.images().pins.get(&self.image).copied()
    }

    /// The image references of all its steps.
    pub fn references(&self) -> impl Iterator<Item = &String> {
        self.step_images().chain([&self.image])
    }

    /// Its placement options.
    pub fn placement(&self) -> &PlacementSpec {
        self.placement.as_deref().unwrap_or(PlacementSpec::DEFAULT)
    }

    /// True if it may call the API as its owner. A build runs code that its owner has not chosen.
    pub fn may_call_api(&self) -> bool {
        !self.execution().no_api && !self.attachments().is_build
    }

    /// True if it has a web port.
    pub fn is_app(&self) -> bool {
        self.execution().web_port.is_some()
    }

    /// True if the task with this index runs no program, and only waits for steps.
    pub fn only_waits(&self, index: u32) -> bool {
        index > 0 && self.placement().first_node_only
    }

    /// The spec of such a task: without what belongs to the program.
    pub fn for_waiting_task(&self) -> JobSpec {
        let inputs = self
            .staging
            .as_ref()
            .filter(|staging| !staging.inputs.is_empty());
        JobSpec {
            terminal: None,
            warning_signal: None,
            program: if self.runs_shell() {
                Program::Exec(["sh".into()].into())
            } else {
                self.program.clone()
            },
            staging: inputs.map(|staging| Arc::new(staging.only_inputs())),
            execution: Some(Arc::new(Execution {
                paths: Default::default(),
                init_steps: Vec::new(),
                ..self.execution().clone()
            })),
            ..self.clone()
        }
    }

    /// The memory that it takes of a shared GPU.
    pub fn gpu_share(&self) -> Option<Bytes> {
        Some(self.placement().gpu_share).filter(|share| share.0 > 0)
    }

    /// The number of GPUs that a task sees, also if it has only a share.
    pub fn gpu_count(&self) -> u32 {
        self.resources.rounded_gpus()
    }

    /// Which GPUs it accepts.
    pub fn gpu_filter(&self) -> GpuFilter<'_> {
        GpuFilter {
            model: &self.gpu_model,
            memory: self.placement().gpu_memory.max(self.placement().gpu_share),
        }
    }

    /// How many tasks must start together: those of a gang, otherwise one.
    pub fn width(&self) -> u32 {
        self.placement().nodes.unwrap_or(1)
    }

    /// How long an attempt can keep its resources; `None` without a time limit.
    pub fn max_runtime(&self) -> Option<Millis> {
        Some(self.time_limit?.plus(self.max_teardown_time()))
    }

    /// See [`Sizing::runtime`]; `None` also if the time limit is shorter.
    pub fn estimated_runtime(&self) -> Option<Millis> {
        self.sizing
            .as_ref()?
            .runtime
            .filter(|time| self.time_limit.is_none_or(|limit| *time < limit))
    }

    /// The runtime that backfill plans with.
    pub fn planned_runtime(&self) -> Option<Millis> {
        self.estimated_runtime().or_else(|| self.max_runtime())
    }

    /// Like [`JobSpec::latest_end`], for [`JobSpec::planned_runtime`].
    pub fn planned_end(&self, start: Timestamp) -> Timestamp {
        self.planned_runtime()
            .map_or(Timestamp::MAX, |runtime| start.plus(runtime))
    }

    /// See [`Sizing::memory`].
    pub fn auto_memory(&self) -> Option<AutoMemory> {
        self.sizing.as_ref()?.memory
    }

    /// True if a task runs again when its automatic memory cannot grow in place.
    pub fn reruns_for_memory(&self) -> bool {
        self.auto_memory().is_some_and(|auto| !auto.no_rerun)
    }

    /// The memory that its program is told.
    pub fn announced_memory(&self) -> Bytes {
        self.auto_memory()
            .map_or(self.resources.memory, |auto| auto.initial)
    }

    /// What every task on a node has at least. Automatic memory may have been less at its start.
    pub fn least_resources(&self) -> Resources {
        Resources {
            memory: self
                .auto_memory()
                .map_or(self.resources.memory, |_| Bytes(0)),
            ..self.resources
        }
    }

    /// Why its memory cannot be automatic. Completes "not possible for".
    pub fn needs_fixed_memory(&self) -> Option<&'static str> {
        let obstacles = [
            (self.placement().nodes.is_some(), "a job on several nodes"),
            (self.placement().exclusive, "a job with a whole node"),
            (
                self.terminal.is_some() || self.is_app(),
                "an interactive job",
            ),
            (
                self.retry
                    .as_ref()
                    .is_some_and(|retry| retry.memory.is_some()),
                "a job with --retry-mem",
            ),
        ];
        obstacles
            .into_iter()
            .find_map(|(applies, what)| applies.then_some(what))
    }

    /// When an attempt that starts at `start` has ended; [`Timestamp::MAX`] without a time limit.
    pub fn latest_end(&self, start: Timestamp) -> Timestamp {
        let runtime = self.max_runtime();
        runtime.map_or(Timestamp::MAX, |runtime| start.plus(runtime))
    }

    /// How long an attempt can keep its resources after its time limit: for its grace period, and
    /// to copy its outputs and its checkpoint.
    pub fn max_teardown_time(&self) -> Millis {
        let mut time = self.grace_period;
        if self.staging.as_ref().is_some_and(|it| it.has_outputs()) {
            time = time.plus(limits::OUTPUT_TIMEOUT_MIN);
        }
        self.checkpoint()
            .map_or(time, |own| time.plus(own.copy_time))
    }

    /// The grace period after a [`crate::jobs::control::Stop`]. A requeue has the same limit as a
    /// preemption, which it could otherwise delay.
    pub fn stop_grace_period(&self) -> Millis {
        self.grace_period.min(limits::STOP_GRACE_PERIOD_MAX)
    }

    /// How long an attempt can keep its resources after a [`crate::jobs::control::Stop`].
    pub fn max_stop_time(&self) -> Millis {
        let for_outputs = self.max_teardown_time().minus(self.grace_period);
        self.stop_grace_period().plus(for_outputs)
    }

    /// The names of the volumes that are mounted or have inputs or outputs.
    pub fn volume_names(&self) -> BTreeSet<String> {
        self.volume_uses().map(|(name, _)| name.into()).collect()
    }

    /// What it keeps on a volume.
    pub fn keep_on(&self) -> Option<&KeepOn> {
        self.staging.as_ref()?.keep_on.as_ref()
    }

    /// What each of its attempts leaves to the next.
    pub fn checkpoint(&self) -> Option<&CheckpointSpec> {
        self.staging.as_ref()?.checkpoint.as_ref()
    }

    /// True if it runs a task with this index.
    pub fn has_task(&self, index: u32) -> bool {
        self.array
            .as_ref()
            .map_or(index == 0, |array| array.tasks().contains(index))
    }

    /// The associated data of [`JobSpec::encrypted_env`].
    pub fn env_aad(owner: &crate::users::UserName) -> String {
        alloc::format!("environment of {owner}")
    }

    /// Bytes of arguments and environment, which the kernel limits at exec.
    pub fn exec_bytes(&self) -> usize {
        let args = match &self.program {
            Program::Script { args, .. } => args,
            Program::Exec(argv) => argv,
        };
        let argv = args.iter().chain(self.entrypoint.iter().flatten());
        let env = self
            .env
            .iter()
            .map(|(name, value)| name.len() + value.len());
        argv.map(String::len).sum::<usize>() + env.sum::<usize>()
    }

    /// Estimated memory of the spec: all user-supplied text, an overhead for each string, and the
    /// most that its array, dependency and retries can take. Never much less than the encoded size.
    pub fn heap_bytes(&self) -> usize {
        let (script, args) = match &self.program {
            Program::Script { text, args } => (Some(text), args),
            Program::Exec(argv) => (None, argv),
        };
        let names = [&self.name, &self.image, &self.project, &self.queue];
        let env = self.env.iter().flat_map(|(name, value)| [name, value]);
        let volumes = self.volumes.iter();
        let volumes = volumes.flat_map(|volume| [&volume.name, &volume.sub_path]);
        let secrets = self.secrets.iter();
        let secrets = secrets.flat_map(|secret| [&secret.name, &secret.file]);
        let strings = names
            .into_iter()
            .chain(&self.tags)
            .chain(script)
            .chain(args);
        let strings = strings.chain(self.entrypoint.iter().flatten());
        let strings = strings.chain(self.licenses.keys().chain(self.annotation_texts()));
        let strings = strings.chain(self.placement().texts());
        let strings = strings.chain(&self.attachments().columns);
        let strings = strings.chain(self.attachments().lineage().texts());
        let strings = strings.chain(self.images().pins.keys().chain(&self.images().save_as));
        let strings = strings.chain(self.execution().texts());
        let strings = strings.chain(Some(&self.gpu_model).filter(|model| !model.is_empty()));
        let strings = strings.chain(env).chain(volumes).chain(secrets);
        let strings = strings.chain(self.array.iter().flat_map(|array| &array.entries));
        let recipients = self
            .notify
            .iter()
            .flat_map(|it| [&it.mail_user, &it.webhook]);
        let strings = strings.chain(recipients.flatten());
        let strings = strings.chain(self.staging.iter().flat_map(|staging| staging.texts()));
        let text: usize = strings
            .map(|text| text.len() + limits::STRING_OVERHEAD_BYTES)
            .sum();
        // The ranges of an `aftercorr` parent stay in the state after its end.
        let arrays = 1 + self
            .dependency
            .as_deref()
            .map_or(0, Dependency::corresponding_count);
        let ranges = self.array.as_deref().map_or(0, ArraySpec::range_bytes_max);
        let steps = self.main_step() * size_of::<InitStep>();
        let text = text + size_of_val(self.attachments().files.as_slice());
        let planned = self.attachments().lineage().planned.as_ref();
        let text = text + planned.map_or(0, |planned| planned.heap_bytes());
        let text = text + self.encrypted_env.as_deref().map_or(0, <[u8]>::len);
        text + steps + arrays * ranges + self.condition_count() * limits::CONDITION_BYTES
    }

    /// What an unfinished job counts against [`limits::ACTIVE_SPEC_BYTES_MAX`].
    pub fn reserved_bytes(&self) -> usize {
        let host = size_of::<GangNode>() + limits::NAME_BYTES_MAX + limits::ADDR_BYTES_MAX;
        let hosts = self.placement().nodes.unwrap_or_default() as usize * host;
        self.heap_bytes() + self.retry_bytes() + hosts
    }

    /// Memory for the failed attempts of requeued tasks.
    fn retry_bytes(&self) -> usize {
        let tasks = usize::try_from(self.task_count()).unwrap_or(usize::MAX);
        let retries = self
            .retry
            .as_ref()
            .map_or(0, |retry| retry.count.min(limits::RETRIES_MAX) as usize)
            + self.auto_memory().map_or(0, |_| limits::MEMORY_RERUNS_MAX);
        let attempt = limits::RETRY_BYTES + self.main_step() * size_of::<InitStepResult>();
        tasks.min(limits::REQUEUED_TASKS_MAX) * retries * attempt
    }

    /// How long a task waits after the attempt `last`; `None` if it is not retried.
    pub fn backoff(&self, earlier: &[AttemptResult], last: &AttemptResult) -> Option<Millis> {
        if last.outcome == Outcome::Preempted {
            let preempted = earlier
                .iter()
                .filter(|result| result.outcome == last.outcome);
            // Before version 3, all attempts count.
            let count = if last.record.is_some() {
                preempted.count() + 1
            } else {
                last.number as usize
            };
            let is_requeued = self.requeue && count < limits::PREEMPTED_ATTEMPTS_MAX as usize;
            return is_requeued.then_some(Millis(0));
        }
        if !self.reruns_for_memory() {
            return retry::backoff(self.requeue, self.retry.as_deref(), earlier, last);
        }
        // Running out of automatic memory has a count of its own.
        let (reruns, others): (Vec<_>, Vec<_>) = earlier
            .iter()
            .cloned()
            .partition(|result| result.outcome == Outcome::OutOfMemory);
        if last.outcome == Outcome::OutOfMemory {
            return (reruns.len() < limits::MEMORY_RERUNS_MAX).then_some(Millis(0));
        }
        retry::backoff(self.requeue, self.retry.as_deref(), &others, last)
    }

    /// Number of tasks.
    pub fn task_count(&self) -> u64 {
        self.array.as_ref().map_or(1, |array| array.tasks().len())
    }

    /// Number of conditions in the dependency.
    pub fn condition_count(&self) -> usize {
        self.dependency
            .as_ref()
            .map_or(0, |dependency| dependency.conditions.len())
    }

    /// The parents in the dependency, with their conditions.
    pub fn parents(&self) -> impl Iterator<Item = (JobId, After)> {
        self.dependency
            .iter()
            .flat_map(|dependency| dependency.parents())
    }

    /// The spec without what only heads need, which may be large.
    pub fn for_task(self: &Arc<JobSpec>) -> Arc<JobSpec> {
        if self.array.is_none() && self.dependency.is_none() && self.annotations.is_empty() {
            return self.clone();
        }
        let mut attachments = self.attachments.clone();
        if self.attachments().lineage().planned.is_some()
            && let Some(attachments) = &mut attachments
            && let Some(lineage) = &mut Arc::make_mut(attachments).lineage
        {
            lineage.planned = None;
        }
        Arc::new(JobSpec {
            attachments,
            array: None,
            dependency: None,
            annotations: BTreeMap::new(),
            ..JobSpec::clone(self)
        })
    }
}

impl JobSpec {
    /// How its program is executed.
    pub fn execution(&self) -> &Execution {
        self.execution.as_deref().unwrap_or(Execution::DEFAULT)
    }

    /// What precedes its program.
    pub fn entrypoint(&self) -> Entrypoint<'_> {
        match self.entrypoint.as_deref() {
            None => Entrypoint::Default,
            Some([word]) if word.is_empty() => Entrypoint::Disabled,
            Some([word]) if word == IMAGE_PLACEHOLDER => Entrypoint::Image,
            Some(words) => Entrypoint::Custom(words),
        }
    }

    /// The index of its program among its steps: the number of its init steps.
    pub fn main_step(&self) -> usize {
        self.execution().init_steps.len()
    }

    /// The images that its init steps name.
    pub fn step_images(&self) -> impl Iterator<Item = &String> {
        self.execution().init_steps.iter().flat_map(|it| &it.image)
    }

    /// The image of the step with this index; after the init steps, that of the job.
    pub fn image_of_step(&self, index: usize) -> &str {
        let step = self.execution().init_steps.get(index);
        let image = step.and_then(|step| step.image.as_deref());
        image.unwrap_or(&self.image)
    }

    /// The target of a mount that overlaps with the mount path of a volume. Links in one of them
    /// could lead the engine to mount the other somewhere else.
    pub fn target_overlapping(&self, mount_path: &str) -> Option<&str> {
        let mut targets = self.execution().mounts.iter().map(|it| it.target.as_str());
        targets.find(|target| mount::overlaps(target, mount_path))
    }

    /// The same job if it ended with the step that has this index, which becomes its program.
    pub fn up_to_step(&self, index: usize) -> JobSpec {
        let mut execution = self.execution().clone();
        let Some(step) = execution.init_steps.get(index).cloned() else {
            return self.clone();
        };
        execution.init_steps.truncate(index);
        execution.paths = step.paths;
        execution.debug &= !step.ignore_error;
        JobSpec {
            image: self.image_of_step(index).into(),
            program: Program::Exec(step.argv),
            entrypoint: step.entrypoint,
            env: step.env,
            encrypted_env: None,
            container_reuse: ContainerReuse::Fresh,
            execution: Some(Arc::new(execution)),
            ..self.clone()
        }
    }
}
