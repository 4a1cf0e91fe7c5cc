//! The options of `sbatch` and `srun`, from `#SBATCH` lines, variables and the command line.

use super::options::{Options, Support, Syntax, Table, refused};
use ctl::environment::Environment;
use ctl::error::CliError;

const SHARED: &Table = &[
    (
        Support::Works,
        &[
            "A account=",
            "b begin=",
            "D chdir=",
            "comment=",
            "C constraint=",
            "container-entrypoint",
            "container-image=",
            "container-mounts=",
            "container-workdir=",
            "cpus-per-gpu=",
            "c cpus-per-task=",
            "d dependency=",
            "m distribution=",
            "e error=",
            "x exclude=",
            "exclusive=?",
            "export=",
            "full-api",
            "gpu-bind=",
            "G gpus=",
            "gpus-per-node=",
            "gpus-per-task=",
            "gres=",
            "H hold",
            "i input=",
            "J job-name=",
            "L licenses=",
            "mail-type=",
            "mail-user=",
            "mem=",
            "mem-per-cpu=",
            "mem-per-gpu=",
            "mincpus=",
            "nice=?",
            "no-api",
            "allow-oom-kills",
            "no-container-entrypoint",
            "F nodefile=",
            "w nodelist=",
            "N nodes=",
            "n ntasks=",
            "ntasks-per-gpu=",
            "tasks-per-node ntasks-per-node=",
            "open-mode=",
            "o output=",
            "O overcommit",
            "p partition=",
            "prefer=",
            "q qos=",
            "Q quiet",
            "signal=",
            "test-only",
            "t time=",
            "tmp=",
            "wckey=",
        ],
    ),
    (
        Support::Ignored,
        &[
            "acctg-freq=",
            "M cluster clusters=",
            "cluster-constraint=",
            "container-mount-home",
            "contiguous",
            "S core-spec=",
            "cores-per-socket=",
            "cpu-freq=",
            "delay-boot=",
            "B extra-node-info=",
            "gpu-freq=",
            "gres-flags=",
            "hint=",
            "mcs-label=",
            "mem-bind=",
            "network=",
            "no-container-mount-home",
            "no-container-remap-root",
            "k no-kill=?",
            "ntasks-per-core=",
            "ntasks-per-socket=",
            "s oversubscribe",
            "power=",
            "priority=",
            "profile=",
            "propagate=?",
            "reboot",
            "reservation=",
            "sockets-per-node=",
            "spread-job",
            "switches=",
            "thread-spec=",
            "threads-per-core=",
            "time-min=",
            "use-min-nodes",
        ],
    ),
    (Support::Refused("use --container-image"), &["container="]),
    (Support::Refused("use --time"), &["deadline="]),
    (Support::Refused("use --gpus"), &["gpus-per-socket="]),
    (Support::Refused("log in as that user"), &["gid=", "uid="]),
    (
        Support::Refused("use goctl submit with --input and --output"),
        &["bb=", "bbf="],
    ),
];

pub(super) const SBATCH: Syntax = Syntax {
    usage: "sbatch [OPTIONS] [SCRIPT [ARGUMENT…]]",
    tables: &[
        SHARED,
        &[
            (
                Support::Works,
                &[
                    "a array=",
                    "h",
                    "ignore-pbs",
                    "no-requeue",
                    "parsable",
                    "requeue",
                    "W wait",
                    "wrap=",
                ],
            ),
            (
                Support::Ignored,
                &[
                    "batch=",
                    "get-user-env=?",
                    "kill-on-invalid-dep=",
                    "wait-all-nodes=",
                ],
            ),
            (Support::Refused("use --export"), &["export-file="]),
        ],
    ],
    runs_program: true,
};

pub(super) const SRUN: Syntax = Syntax {
    usage: "srun [OPTIONS] PROGRAM [ARGUMENT…]",
    tables: &[
        SHARED,
        &[
            (
                Support::Works,
                &[
                    "h",
                    "jobid=",
                    "K kill-on-bad-exit=?",
                    "l label",
                    "mpi=",
                    "overlap",
                    "pty",
                    "u unbuffered",
                ],
            ),
            (
                Support::Ignored,
                &[
                    "cpu_bind cpu-bind=",
                    "exact",
                    "I immediate=?",
                    "E preserve-env",
                    "W wait=",
                ],
            ),
            (
                Support::Refused("use goctl app desktop, if your site offers it"),
                &["x11=?"],
            ),
            (
                Support::Refused("run a script that does this"),
                &["multi-prog", "task-epilog=", "task-prolog="],
            ),
        ],
    ],
    runs_program: true,
};

pub(super) const SALLOC: Syntax = Syntax {
    usage: "salloc [OPTIONS] [PROGRAM [ARGUMENT…]]",
    tables: &[
        SHARED,
        &[
            (Support::Works, &["h", "no-shell"]),
            (
                Support::Ignored,
                &[
                    "bell",
                    "I immediate=?",
                    "K kill-command=?",
                    "no-bell",
                    "wait-all-nodes=",
                ],
            ),
            (
                Support::Refused("use goctl app desktop, if your site offers it"),
                &["x11=?"],
            ),
        ],
    ],
    runs_program: true,
};

/// Options that a variable sets, by the name after `SBATCH_`. Those without `=` are flags.
const VARIABLES: [(&str, &str); 30] = [
    ("ACCOUNT", "--account="),
    ("ALLOW_OOM_KILLS", "--allow-oom-kills"),
    ("ARRAY_INX", "--array="),
    ("CONSTRAINT", "--constraint="),
    ("CONTAINER_IMAGE", "--container-image="),
    ("CONTAINER_MOUNTS", "--container-mounts="),
    ("CPUS_PER_GPU", "--cpus-per-gpu="),
    ("ERROR", "--error="),
    ("EXCLUSIVE", "--exclusive"),
    ("EXPORT", "--export="),
    ("GPUS", "--gpus="),
    ("GPUS_PER_NODE", "--gpus-per-node="),
    ("GPUS_PER_TASK", "--gpus-per-task="),
    ("GRES", "--gres="),
    ("INPUT", "--input="),
    ("JOB_NAME", "--job-name="),
    ("MEM_PER_CPU", "--mem-per-cpu="),
    ("MEM_PER_GPU", "--mem-per-gpu="),
    ("MEM_PER_NODE", "--mem="),
    ("NO_API", "--no-api"),
    ("NO_REQUEUE", "--no-requeue"),
    ("OPEN_MODE", "--open-mode="),
    ("OUTPUT", "--output="),
    ("PARTITION", "--partition="),
    ("QOS", "--qos="),
    ("REQUEUE", "--requeue"),
    ("SIGNAL", "--signal="),
    ("TIMELIMIT", "--time="),
    ("WAIT", "--wait"),
    ("WCKEY", "--wckey="),
];
/// The variables that `srun` reads, by the name after `SLURM_`.
const SRUN_VARIABLES: [&str; 4] = ["ACCOUNT", "CONSTRAINT", "PARTITION", "TIMELIMIT"];

/// The options of the `SBATCH_` variables.
pub(super) fn of_sbatch_variables(environment: &Environment) -> Result<Options, CliError> {
    SBATCH.parse(&words(|name| environment.get(&format!("SBATCH_{name}"))))
}

/// The options of the `SLURM_` variables.
pub(super) fn of_srun_variables(environment: &Environment) -> Result<Options, CliError> {
    SRUN.parse(&words(|name| {
        let value = environment.get(&format!("SLURM_{name}"));
        value.filter(|_| SRUN_VARIABLES.contains(&name))
    }))
}

fn words<'a>(variable: impl Fn(&str) -> Option<&'a str>) -> Vec<String> {
    let words = VARIABLES.iter().filter_map(|(name, option)| {
        let value = variable(name)?;
        match option.ends_with('=') {
            true => Some(format!("{option}{value}")),
            false => (!["0", "no"].contains(&value)).then(|| (*option).into()),
        }
    });
    words.collect()
}

/// The options of the `#SBATCH` lines before the first command of a script.
pub(super) fn of_script(script: &str) -> Result<Options, CliError> {
    let mut options = Options::default();
    for (index, line) in script
        .lines()
        .take_while(|line| is_header(line))
        .enumerate()
    {
        let rest = line.strip_prefix("#SBATCH");
        let Some(rest) = rest.filter(|rest| rest.starts_with(char::is_whitespace)) else {
            continue;
        };
        options.append(of_line(rest).map_err(|mut error| {
            error.message = format!("line {} of the script: {}", index + 1, error.message);
            if let Some(found) = notation::job::typography::suspect(line) {
                error.hint = Some(format!("the line has {found}"));
            }
            error
        })?);
    }
    Ok(options)
}

/// Refuses the directives of PBS and LSF, which Slurm would apply.
pub(super) fn check_no_pbs(script: &str) -> Result<(), CliError> {
    let header = script.lines().take_while(|line| is_header(line));
    let mut words = header.filter_map(|line| line.split_once([' ', '\t']));
    match words.find(|(word, _)| ["#PBS", "#BSUB"].contains(word)) {
        Some((word, _)) => Err(refused(word, "use #SBATCH lines, and pass --ignore-pbs")),
        None => Ok(()),
    }
}

fn is_header(line: &str) -> bool {
    matches!(line.trim_start().chars().next(), None | Some('#'))
}

/// Outside of quotes, `#` begins a comment also within a word. In the name of an image it stays.
fn without_comment(text: &str) -> &str {
    let (mut quote, mut is_escaped) = (None, false);
    for (at, next) in text.char_indices() {
        match next {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' | '\'' if quote.is_none() => quote = Some(next),
            _ if quote == Some(next) => quote = None,
            '#' if quote.is_none() && !text[..at].contains("--container-image") => {
                return &text[..at];
            }
            _ => {}
        }
    }
    text
}

fn of_line(text: &str) -> Result<Options, CliError> {
    let words = shlex::split(without_comment(text))
        .ok_or_else(|| CliError::usage("a quote is not closed"))?;
    let options = SBATCH.parse(&words)?;
    match options.args.first().map(String::as_str) {
        None => Ok(options),
        Some(word @ ("hetjob" | "packjob")) => Err(refused(word, "submit separate jobs")),
        Some(word) => Err(CliError::usage(format!("`{word}` is not an option"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directives_end_at_the_first_command() {
        let script = "#!/bin/sh\n#SBATCH -J 'a b' -c2 # -c 3\n\n##SBATCH -c 4\n #SBATCH -c 5\n\
            #SBATCH --export=\ntrue\n#SBATCH -c 6\n";
        let options = of_script(script).unwrap();
        assert_eq!(options.get("job-name"), Some("a b"));
        assert_eq!(options.get("cpus-per-task"), Some("2"));
    }

    #[test]
    fn error_names_the_line() {
        let error = of_script("#!/bin/sh\n#SBATCH -J a b\n").unwrap_err();
        assert_eq!(error.message, "line 2 of the script: `b` is not an option");
    }

    #[test]
    fn every_variable_names_an_option() {
        let options = SBATCH.parse(&words(|_| Some("1"))).unwrap();
        assert!(options.has("wait") && options.get("time") == Some("1"));
    }
}
