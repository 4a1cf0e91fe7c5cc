//! How the program of a job is executed: its directory and streams, mounts of the working
//! directory, and the steps that run before it.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
pub use primitives::ExitAfterSignal;
use serde::{Deserialize, Serialize};

use crate::files::staging::{TASK_PLACEHOLDER, expand};
use crate::id::TaskId;
use crate::unit::{Bytes, Timestamp};

/// Replaced by the name of the node.
const NODE_PLACEHOLDER: &str = "{node}";
/// Replaced by [`TaskId::number`] in an array, else by the id of the job.
const NUMBER_PLACEHOLDER: &str = "{number}";

/// As the entry point or the directory of a program: that of its image.
pub const IMAGE_PLACEHOLDER: &str = "{image}";

/// What [`super::spec::JobSpec::entrypoint`] means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Entrypoint<'a> {
    /// That of the image precedes a command, but no script, shell or session.
    Default,
    /// That of the image precedes all of them.
    Image,
    /// There is none. Written as one empty word, as in Docker.
    Disabled,
    /// These words precede the command or script.
    Custom(&'a [String]),
}

/// The options of a job that say how its program is executed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Execution {
    /// The directory and the streams of the program.
    pub paths: ProcessPaths,
    /// The files for standard output and error are not truncated, neither by steps.
    pub append_output: bool,
    /// Parts of the working directory that also appear at other paths, in every step.
    pub mounts: Vec<WorkMount>,
    /// Run in this order before the program.
    pub init_steps: Vec<InitStep>,
    /// Whether all tasks of an array have the same file for standard output, and for standard
    /// error. Set by [`Execution::expand`].
    #[serde(skip)]
    pub shared_streams: [bool; 2],
    /// The job cannot call the API through its node.
    #[serde(default, with = "versioned::Since::<2>")]
    pub no_api: bool,
    /// The port on which the job serves HTTP to its owner.
    #[serde(default, with = "versioned::Since::<2>")]
    pub web_port: Option<u16>,
    /// If the program fails, its container is kept for [`crate::limits::DEBUG_TIME`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub debug: bool,
    /// The job is not confined, whatever the policy.
    #[serde(default, with = "versioned::Since::<3>")]
    pub full_api: bool,
    /// The program may succeed although one of its processes was killed for lack of memory.
    #[serde(default, with = "versioned::Since::<5>")]
    pub allow_oom_kills: bool,
    /// The outputs of an unsuccessful attempt replace existing files too.
    #[serde(default, with = "versioned::Since::<5>")]
    pub output_on_failure: bool,
    /// What exit code 0 means after the warning signal; `None`: a success.
    #[serde(default, with = "versioned::Since::<5>")]
    pub exit_after_signal: Option<ExitAfterSignal>,
}

/// The directory and the streams of a program: paths as it sees them, with placeholders.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ProcessPaths {
    /// Where it starts; `None`: in the working directory of the job.
    pub workdir: Option<String>,
    /// The file that it reads.
    pub stdin: Option<String>,
    /// The file that gets its standard output.
    pub stdout: Option<String>,
    /// The file that gets its standard error.
    pub stderr: Option<String>,
}

/// A directory or file of the working directory that also appears at another path.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WorkMount {
    /// The relative path in the working directory, with placeholders.
    pub path: String,
    /// The absolute path in the container.
    pub target: String,
}

/// A program that runs in a container of its own before that of the job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InitStep {
    /// The image reference; `None`: that of the job.
    pub image: Option<String>,
    /// The argument vector. Empty: the image's default command.
    pub argv: Vec<String>,
    /// Overrides the image's entry point.
    pub entrypoint: Option<Vec<String>>,
    /// Environment variables. Those of the job do not apply.
    pub env: Vec<(String, String)>,
    /// Its directory and streams.
    pub paths: ProcessPaths,
    /// The attempt continues if the step fails.
    pub ignore_error: bool,
}

/// An init step that has ended, as its node saw it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InitStepResult {
    /// When it started.
    pub started_at: Timestamp,
    /// When it ended.
    pub finished_at: Timestamp,
    /// The exit code, if it is known.
    pub exit_code: Option<i32>,
    /// The size of the attempt's standard output at its end.
    pub stdout_end: Bytes,
    /// The size of the attempt's standard error at its end.
    pub stderr_end: Bytes,
}

impl Execution {
    /// The options of a job that has set none.
    pub const DEFAULT: &Execution = &Execution {
        paths: ProcessPaths {
            workdir: None,
            stdin: None,
            stdout: None,
            stderr: None,
        },
        append_output: false,
        mounts: Vec::new(),
        init_steps: Vec::new(),
        shared_streams: [false; 2],
        no_api: false,
        web_port: None,
        debug: false,
        full_api: false,
        allow_oom_kills: false,
        output_on_failure: false,
        exit_after_signal: None,
    };

    /// All texts that the user supplied.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        let mounts = self.mounts.iter().flat_map(|it| [&it.path, &it.target]);
        let steps = self.init_steps.iter().flat_map(InitStep::texts);
        self.paths.texts().chain(mounts).chain(steps)
    }

    /// Replaces the placeholders in the paths of the program and of the mounts.
    pub fn expand(&mut self, task: TaskId, is_array: bool, node: &str) {
        let is_shared = |path: &String| is_array && self.paths.is_same_in_all_tasks(path);
        let outputs = [&self.paths.stdout, &self.paths.stderr];
        self.shared_streams = outputs.map(|path| path.as_ref().is_some_and(is_shared));
        let number = if is_array { task.number() } else { task.job.0 };
        let number = number.to_string();
        let further = [(NUMBER_PLACEHOLDER, &*number), (NODE_PLACEHOLDER, node)];
        let ProcessPaths {
            workdir,
            stdin,
            stdout,
            stderr,
        } = &mut self.paths;
        let mounts = self.mounts.iter_mut().map(|mount| &mut mount.path);
        let paths = [workdir, stdin, stdout, stderr].into_iter().flatten();
        for path in paths.chain(mounts) {
            *path = expand(path, task, &further);
        }
    }
}

impl ProcessPaths {
    /// The paths that are set, with the names of their fields.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let all = [
            ("workdir", &self.workdir),
            ("stdin", &self.stdin),
            ("stdout", &self.stdout),
            ("stderr", &self.stderr),
        ];
        (all.into_iter()).filter_map(|(name, path)| Some((name, path.as_ref()?)))
    }

    fn is_same_in_all_tasks(&self, path: &str) -> bool {
        let workdir = self.workdir.as_deref().filter(|_| !path.starts_with('/'));
        let path = [workdir.unwrap_or_default(), path].concat();
        path.starts_with('/')
            && !path.contains(TASK_PLACEHOLDER)
            && !path.contains(NUMBER_PLACEHOLDER)
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        self.named().map(|(_, path)| path)
    }
}

impl InitStep {
    fn texts(&self) -> impl Iterator<Item = &String> {
        let argv = self.argv.iter().chain(self.entrypoint.iter().flatten());
        let env = self.env.iter().flat_map(|(name, value)| [name, value]);
        let texts = self.image.iter().chain(argv).chain(env);
        texts.chain(self.paths.texts())
    }
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;
    use alloc::vec;

    use super::*;
    use crate::JobId;
    use crate::jobs::spec::JobSpec;

    #[test]
    fn placeholders_name_the_task() {
        let expanded = |is_array| {
            let mut execution = Execution::default();
            execution.paths.stdout = Some("{job}/{task}/{node}/{number}".into());
            execution.expand(JobId(12).task_at(3), is_array, "n1");
            execution.paths.stdout.unwrap_or_default()
        };
        assert_eq!(expanded(true), "12/3/n1/120000000003");
        assert_eq!(expanded(false), "12/3/n1/12");
    }

    #[test]
    fn step_inherits_only_the_image() {
        let step = |image: Option<&str>| InitStep {
            image: image.map(Into::into),
            ..InitStep::default()
        };
        let mut execution = Execution {
            init_steps: vec![step(Some("first")), step(None)],
            ..Execution::default()
        };
        execution.paths.stdout = Some("out".into());
        let spec = JobSpec {
            image: "main".into(),
            env: vec![("A".into(), "1".into())],
            execution: Some(Arc::new(execution)),
            ..JobSpec::default()
        };
        assert_eq!(spec.up_to_step(0).image, "first");
        let second = spec.up_to_step(1);
        assert_eq!((second.image.as_str(), second.main_step()), ("main", 1));
        assert!(second.env.is_empty() && second.execution().paths.stdout.is_none());
        assert_eq!(spec.up_to_step(2), spec);
    }
}
