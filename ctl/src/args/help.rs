//! The short help of the commands that users meet first, and the groups of the full help.

use std::ffi::OsString;

use clap::Command;

const SHORT: &str = include_str!("help/goctl.txt");
const SHORT_RUN: &str = concat!(include_str!("help/run.txt"), include_str!("help/job.txt"));
const SHORT_SUBMIT: &str = concat!(
    include_str!("help/submit.txt"),
    include_str!("help/job.txt")
);

/// The subcommands as `goctl help` groups them.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Jobs",
        &[
            "submit", "run", "ps", "show", "why", "logs", "files", "wait", "watch", "cancel",
            "hold", "release", "suspend", "resume", "requeue", "update", "rerun", "template",
            "study", "analysis", "schedule", "uploads", "origin", "keep", "results", "share",
        ],
    ),
    (
        "Inside a job",
        &["app", "shell", "exec", "attach", "port-forward", "cp"],
    ),
    (
        "Projects and limits",
        &[
            "projects",
            "project",
            "queues",
            "queue",
            "quota",
            "usage",
            "fairshare",
            "eff",
        ],
    ),
    (
        "Cluster",
        &[
            "overview",
            "top",
            "nodes",
            "reservations",
            "licenses",
            "volumes",
            "images",
            "events",
            "admin",
        ],
    ),
    (
        "Account",
        &[
            "login",
            "logout",
            "whoami",
            "open",
            "can-i",
            "passwd",
            "token",
            "key",
            "ssh-config",
            "ssh-proxy",
            "secret",
            "context",
            "config",
        ],
    ),
    (
        "Other",
        &["slurm", "simulate", "completions", "man", "version", "help"],
    ),
];

/// Exit codes and environment variables, a stable interface for scripts.
pub(super) const EXIT_CODES: &str = "Exit codes:
  0    success
  1    any other failure; can-i: not allowed
  2    invalid command line, #GO line or job file
  3    not found
  4    not logged in, or the token has expired
  5    permission denied, or a limit is reached
  7    no head responds, or the cluster has no quorum
  8    --timeout exceeded
  9    conflict, for example an idempotency key already used for another job
  10   wait for several jobs: at least one did not succeed
  130  interrupted; jobs keep running
run, submit --wait and wait for a single job exit with the exit code of the job: 128+N if signal N
killed it, 124 if it reached its time limit, 126 or 127 if it could not be started. For these
commands 125 means that goctl or the cluster failed, not the job (set GOCTL_EXIT_ERROR to use
another number); 2, 8 and 130 keep their meaning. The same holds for shell, attach and exec; exec
exits with 255 if its session is lost.

Environment: GOCTL_CONFIG sets the path of the configuration file, GOCTL_CONTEXT the context.
GOCTL_SERVER (comma-separated URLs of heads), GOCTL_TOKEN and GOCTL_CA_FILE override the context.
GOCTL_FORMAT sets the output format; NO_COLOR and CLICOLOR_FORCE control colours.";

/// Lists the subcommands in groups.
pub(super) fn with_groups(command: Command) -> Command {
    let mut groups = String::new();
    for (title, names) in GROUPS {
        groups.push_str(&format!("{title}:\n"));
        for name in names {
            let about = command
                .find_subcommand(name)
                .and_then(|sub| sub.get_about());
            let about = about.map_or("Show help for a command".into(), ToString::to_string);
            groups.push_str(&format!("  {name:<12} {about}\n"));
        }
        groups.push('\n');
    }
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{groups}Options:\n{{options}}\n\n\
         Run `goctl help COMMAND` for details; `goctl --help` also lists the exit codes.\n\
         {{after-help}}"
    ))
}

/// The short help, if `-h` is why clap has answered this command line with help.
pub(super) fn short(command: Command, args: &[OsString]) -> Option<clap::Error> {
    args.iter()
        .find(|word| *word == "-h" || *word == "--help")
        .filter(|word| *word == "-h")?;
    command
        .override_help(SHORT)
        .mut_subcommand("run", |run| run.override_help(SHORT_RUN))
        .mut_subcommand("submit", |submit| submit.override_help(SHORT_SUBMIT))
        .try_get_matches_from(args)
        .err()
}

#[cfg(test)]
mod tests {
    use super::GROUPS;

    #[test]
    fn help_groups_list_every_command_once() {
        let mut command = crate::args::command();
        command.build();
        let known = command
            .get_subcommands()
            .filter(|sub| sub.get_name() != "python")
            .map(|sub| sub.get_name().to_owned());
        let mut known: Vec<String> = known.collect();
        let mut shown: Vec<&str> = GROUPS
            .iter()
            .flat_map(|(_, names)| *names)
            .copied()
            .collect();
        known.sort();
        shown.sort_unstable();
        assert_eq!(known, shown);
    }
}
