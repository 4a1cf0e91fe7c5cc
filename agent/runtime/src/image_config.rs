//! How the configuration of an image applies to the program of a job, with every engine.

use std::path::{Path, PathBuf};

use agent_core::runtime_error::RuntimeError;
use model::jobs::execution::{Entrypoint, IMAGE_PLACEHOLDER};
use model::jobs::spec::{JobSpec, Program};
use nix::sys::signal::Signal;
use shim::launch::Launch;

/// Path of the script in the container.
const SCRIPT: &str = "/mnt/go-docker/cmd.sh";
/// Exit code of a container without a program, as for `docker run`.
const NO_PROGRAM: i32 = 127;
/// Programs whose first operand is a file that they run, without their version numbers.
const INTERPRETERS: [&str; 10] = [
    "sh", "bash", "python", "Rscript", "perl", "ruby", "node", "julia", "java", "php",
];
/// Words of a command that are examined for the names of files.
const EXAMINED_WORDS_MAX: usize = 64;
/// The first real-time signal, as Docker numbers it.
const SIGRTMIN: i32 = 34;

/// What an image says about its program. Empty values are not set.
#[derive(Clone, Copy, Default)]
pub(crate) struct ImageConfig<'a> {
    pub(crate) entrypoint: &'a [String],
    pub(crate) cmd: &'a [String],
    pub(crate) workdir: &'a str,
    pub(crate) stop_signal: &'a str,
}

impl<'a> ImageConfig<'a> {
    /// The program and its arguments; empty if neither the job nor the image has any.
    pub(crate) fn command(self, spec: &JobSpec) -> Vec<String> {
        [self.used_words(spec), own_words(spec)].concat()
    }

    /// Like [`ImageConfig::command`], but an empty one is an error unless the job runs the shell.
    pub(crate) fn program(self, spec: &JobSpec) -> Result<Vec<String>, RuntimeError> {
        let argv = self.command(spec);
        if argv.is_empty() && !spec.runs_shell() {
            return Err(RuntimeError::StartFailed {
                reason: "no command: neither the job nor its image has one".into(),
                code: NO_PROGRAM,
            });
        }
        Ok(argv)
    }

    /// Sets what the shim must know of the image.
    pub(crate) fn configure(self, spec: &JobSpec, launch: &mut Launch) {
        let has_entrypoint = matches!(spec.entrypoint(), Entrypoint::Custom(_))
            || !ImageConfig { cmd: &[], ..self }.used_words(spec).is_empty();
        if has_entrypoint && spec.attachments().build.is_some() {
            let program = self.command(spec).into_iter().next();
            launch
                .env
                .extend(program.map(|name| (shim::ENTRYPOINT_VARIABLE.into(), name)));
        }
        let settings = &mut launch.image;
        if spec.entrypoint() == Entrypoint::Image {
            settings.entrypoint = self.entrypoint.to_vec();
            if let Some(program) = settings
                .entrypoint
                .first_mut()
                .filter(|name| name.contains('/'))
            {
                *program = Path::new("/")
                    .join(self.workdir)
                    .join(&program)
                    .display()
                    .to_string();
            }
        }
        // Scripts are written for the cluster, and expect SIGTERM.
        if matches!(spec.program, Program::Exec(_)) && !spec.runs_shell() && spec.compat.is_none() {
            settings.stop_signal = signal_number(self.stop_signal);
        }
        settings.workdir = Path::new("/").join(self.workdir);
        match (spec.execution().paths.workdir.as_deref(), &mut launch.paths) {
            (Some(IMAGE_PLACEHOLDER), Some(paths)) if !self.workdir.is_empty() => {
                paths.workdir = Some(settings.workdir.clone());
            }
            (None | Some(IMAGE_PLACEHOLDER), _) => settings.needed_files = self.needed_files(spec),
            (Some(_), _) => {}
        }
    }

    /// The part of the command that comes from the image.
    fn used_words(self, spec: &JobSpec) -> Vec<String> {
        let entrypoint: &'a [String] = match (spec.entrypoint(), &spec.program) {
            (Entrypoint::Custom(_), _) => return Vec::new(),
            (Entrypoint::Disabled, _) | (Entrypoint::Default, Program::Script { .. }) => &[],
            (Entrypoint::Default | Entrypoint::Image, _) => self.entrypoint,
        };
        match &spec.program {
            Program::Exec(argv) if argv.is_empty() => [entrypoint, self.cmd].concat(),
            Program::Exec(_) | Program::Script { .. } => entrypoint.to_vec(),
        }
    }

    /// The relative paths without which the command probably fails. Of the user's words, only the
    /// program and its script count: others may name results, which belong in the job directory.
    fn needed_files(self, spec: &JobSpec) -> Vec<PathBuf> {
        let of_image = self.used_words(spec);
        let words = of_image
            .iter()
            .flat_map(|word| word.split([' ', ';', '"', '\'']));
        let words: Vec<&str> = words.take(EXAMINED_WORDS_MAX).collect();
        let is_default = own_words(spec).is_empty();
        let named = words
            .iter()
            .filter(|word| is_default && word.contains(['.', '/']));
        let mut files: Vec<PathBuf> = named.map(PathBuf::from).collect();
        // The command of the image may be a line for a shell.
        let starts = (1..words.len()).filter(|start| ["-c", "exec"].contains(&words[start - 1]));
        files.extend(starts.flat_map(|start| executed_files(&words[start..])));
        for command in [own_words(spec), self.command(spec)] {
            let words = command.iter().take(EXAMINED_WORDS_MAX).map(String::as_str);
            files.extend(executed_files(&words.collect::<Vec<_>>()));
        }
        files.retain(|file| file.is_relative());
        files
    }
}

/// The part of the command that comes from the job.
fn own_words(spec: &JobSpec) -> Vec<String> {
    let mut words = match spec.entrypoint() {
        Entrypoint::Custom(words) => words.to_vec(),
        Entrypoint::Default | Entrypoint::Image | Entrypoint::Disabled => Vec::new(),
    };
    let (Program::Script { args, .. } | Program::Exec(args)) = &spec.program;
    if let Program::Script { text, .. } = &spec.program {
        words.extend((!text.starts_with("#!")).then(|| "/bin/sh".to_owned()));
        words.push(SCRIPT.into());
    }
    words.extend_from_slice(args);
    words
}

/// The files that a command runs.
fn executed_files(command: &[&str]) -> Vec<PathBuf> {
    let [program, args @ ..] = command else {
        return Vec::new();
    };
    let name = program.rsplit('/').next().unwrap_or_default();
    let name = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    let operand = args.iter().find(|word| !word.starts_with('-'));
    let mut files = match (name, operand) {
        ("npm" | "yarn", Some(&("start" | "run" | "test"))) => vec!["package.json".into()],
        (_, Some(operand)) if INTERPRETERS.contains(&name) => vec![operand.into()],
        _ => Vec::new(),
    };
    files.extend(program.contains('/').then(|| program.into()));
    files
}

/// Parses `SIGINT`, `int`, `2` or `SIGRTMIN+3`.
fn signal_number(text: &str) -> Option<i32> {
    let text = text.to_ascii_uppercase();
    let name = text.trim_start_matches("SIG");
    let number = |text: &str| text.parse::<u8>().ok().map(i32::from);
    if let Some(offset) = name.strip_prefix("RTMIN+") {
        return Some(SIGRTMIN + number(offset)?);
    }
    let named = format!("SIG{name}").parse::<Signal>().ok();
    named
        .map(|signal| signal as i32)
        .or(number(name))
        .filter(|number| *number > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_signals_are_read_as_docker_reads_them() {
        let numbers = ["SIGINT", "quit", "10", "SIGRTMIN+3", "", "0"].map(signal_number);
        assert_eq!(numbers, [Some(2), Some(3), Some(10), Some(37), None, None]);
    }
}
