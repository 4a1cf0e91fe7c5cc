//! What is compared of a job, as texts.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use model::JobId;
use model::jobs::attempt::{AttemptResult, Outcome};
use model::jobs::image::familiar;
use model::jobs::spec::{JobSpec, Program};

/// Variables that `sbatch` copies, and that differ between any two logins.
const SESSION_VARIABLES: [&str; 9] = [
    "_",
    "OLDPWD",
    "SHLVL",
    "TERM",
    "DISPLAY",
    "STY",
    "WINDOWID",
    "KRB5CCNAME",
    "LS_COLORS",
];
const SESSION_PREFIXES: [&str; 6] = ["SSH_", "XDG_SESSION", "DBUS_", "TMUX", "VSCODE_", "SLURM_"];

/// A job, with one attempt that stands for it. Its variables are those that the caller may see.
pub(super) struct Case {
    pub(super) id: JobId,
    pub(super) spec: JobSpec,
    pub(super) attempt: AttemptResult,
}

/// Something that can differ between jobs. Without other evidence, the first is suspected first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Subject {
    Script,
    Files,
    Image,
    ImageDigest,
    Environment,
    Variable(String),
    Volumes,
    Secrets,
    Network,
    Root,
    Entrypoint,
    Gpus,
    Command,
    Inputs,
    Entries,
    Workdir,
    Outputs,
    Memory,
    TimeLimit,
    DiskLimit,
    OutputLimit,
    Cpu,
    Queue,
    Node,
}

/// What a job does not have is missing.
pub(super) type Facts = BTreeMap<Subject, String>;

impl Case {
    pub(super) fn has_succeeded(&self) -> bool {
        self.attempt.outcome == Outcome::Succeeded
    }

    pub(super) fn facts(&self) -> Facts {
        let Case { spec, attempt, .. } = self;
        let attachments = spec.attachments();
        let (script, words) = match &spec.program {
            Program::Script { text, args } => (text.as_str(), args),
            Program::Exec(argv) => ("", argv),
        };
        let steps = spec
            .execution()
            .init_steps
            .iter()
            .flat_map(|step| &step.argv);
        let entries = spec
            .array
            .iter()
            .filter(|array| !array.entries.is_empty())
            .map(|array| {
                BuildHasherDefault::<DefaultHasher>::default()
                    .hash_one((&array.entries, &attachments.columns))
            });
        let volumes = spec.volumes.iter().map(|volume| {
            let path = format!("{}/{}", volume.name, volume.sub_path);
            format!(
                "{}{}",
                path.trim_end_matches('/'),
                if volume.read_only { ":ro" } else { "" }
            )
        });
        let mut facts = Facts::from([
            (Subject::Script, script.into()),
            (Subject::Files, list(&attachments.files)),
            (Subject::Image, familiar(&spec.image)),
            (Subject::ImageDigest, list(digest_of(attempt))),
            (Subject::Environment, list(attachments.environment)),
            (Subject::Volumes, list(volumes)),
            (
                Subject::Secrets,
                list(spec.secrets.iter().map(|secret| &secret.name)),
            ),
            (
                Subject::Network,
                list(
                    spec.network
                        .map(|network| format!("{network:?}").to_lowercase()),
                ),
            ),
            (Subject::Root, spec.run_as_root.to_string()),
            (Subject::Entrypoint, list(spec.entrypoint.iter().flatten())),
            (
                Subject::Gpus,
                format!("{} {}", spec.gpu_count(), spec.gpu_model)
                    .trim()
                    .into(),
            ),
            (Subject::Command, list(steps.chain(words))),
            (
                Subject::Inputs,
                list(
                    spec.staging
                        .iter()
                        .flat_map(|staging| &staging.inputs)
                        .map(|input| input.content.as_ref().unwrap_or(&input.source)),
                ),
            ),
            (Subject::Entries, list(entries) + &list(attachments.entries)),
            (Subject::Workdir, list(&spec.execution().paths.workdir)),
            (
                Subject::Outputs,
                list(
                    spec.staging
                        .iter()
                        .flat_map(|staging| &staging.outputs)
                        .map(|output| format!("{}:{}", output.path, output.destination)),
                ),
            ),
            (Subject::Memory, self.memory_limit().to_string()),
            (
                Subject::TimeLimit,
                list(spec.time_limit.map(|limit| format!("{} s", limit.0 / 1000))),
            ),
            (Subject::DiskLimit, list(spec.disk_limit)),
            (Subject::OutputLimit, list(spec.output_limit)),
            (Subject::Cpu, spec.resources.cpu.to_string()),
            (Subject::Queue, spec.queue.clone()),
            (
                Subject::Node,
                list(spec.array.is_none().then_some(&attempt.node_name)),
            ),
        ]);
        facts.retain(|_, value| !value.is_empty());
        for (name, value) in &spec.env {
            if spec.compat.is_none() || !is_of_session(name) {
                facts.insert(Subject::Variable(name.clone()), value.clone());
            }
        }
        facts
    }

    pub(super) fn memory_limit(&self) -> model::Bytes {
        // Without a second start, a job can run out of memory below its maximum.
        let is_oom = self.attempt.outcome == Outcome::OutOfMemory;
        self.spec
            .auto_memory()
            .filter(|auto| !(auto.no_rerun && is_oom))
            .map_or(self.attempt.memory_limit, |auto| auto.max)
    }
}

impl Subject {
    pub(super) fn code(&self) -> &'static str {
        self.into()
    }
}

/// True if a task has ended without success, and nobody has decided that.
pub(super) fn is_failure(outcome: Outcome) -> bool {
    !matches!(
        outcome,
        Outcome::Succeeded
            | Outcome::Cancelled
            | Outcome::DependencyFailed
            | Outcome::QuotaExceeded
            | Outcome::Preempted
            | Outcome::Requeued
    )
}

pub(super) fn digest_of(attempt: &AttemptResult) -> Option<&str> {
    Some(attempt.started.as_ref()?.image_digest.as_str()).filter(|digest| !digest.is_empty())
}

pub(super) fn short_digest(digest: &str) -> String {
    format!("{:.12}", digest.rsplit(':').next().unwrap_or(digest))
}

fn is_of_session(name: &str) -> bool {
    SESSION_VARIABLES.contains(&name)
        || SESSION_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
}

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(" ")
}
