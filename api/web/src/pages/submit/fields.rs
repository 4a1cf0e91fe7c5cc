//! The fields of the form. Most have the name of the option of `goctl submit` that they set.

use self::Kind::{Area, Choice, Flag, Flags, Lines, Text};

/// How a field is shown and read.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// One line.
    Text,
    /// One value that may have several lines.
    Area,
    /// A value on each line that is not blank.
    Lines,
    /// A checkbox.
    Flag,
    /// One of these values, or none. Each has a label.
    Choice(&'static [(&'static str, &'static str)]),
    /// One of these flags, or none. Each has a label.
    Flags(&'static [(&'static str, &'static str)]),
}

pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) kind: Kind,
    /// The default or an example, shown in the empty field.
    pub(super) placeholder: &'static str,
    pub(super) hint: &'static str,
    /// Whether `goctl submit` has the option `--name`.
    pub(super) is_option: bool,
}

const fn option(name: &'static str, label: &'static str, kind: Kind) -> Field {
    Field {
        name,
        label,
        kind,
        placeholder: "",
        hint: "",
        is_option: true,
    }
}

const fn other(name: &'static str, label: &'static str, kind: Kind) -> Field {
    Field {
        is_option: false,
        ..option(name, label, kind)
    }
}

impl Field {
    const fn default(mut self, placeholder: &'static str) -> Field {
        self.placeholder = placeholder;
        self
    }

    const fn hint(self, hint: &'static str) -> Field {
        Field { hint, ..self }
    }
}

pub(super) const NAME: Field = option("name", "Name", Text).default("from the script");
pub(super) const IMAGE: Field = option("image", "Image", Text).hint("For example debian:12");
pub(super) const PROJECT: Field = option("project", "Project", Text);
pub(super) const QUEUE: Field = option("queue", "Queue", Text);
pub(super) const ARGS: Field = other("args", "Arguments", Text).hint("$1, $2, … in the script");
pub(super) const NO_DIRECTIVES: Field = other(
    "no-directives",
    "Ignore the #GO lines of the script; only the fields apply",
    Flag,
);
pub(super) const COMMAND: Field =
    other("command", "Command", Area).hint("Runs in place of a script, without a shell");
pub(super) const ENTRIES: Field = other("entries", "Entries", Lines)
    .hint("One task for each line, such as a sample name. The task finds it in $GO_ENTRY.");
pub(super) const VOLUME: Field = option("volume", "Directories of volumes", Lines)
    .hint("Mounted in place of the whole volume; one per line: NAME/SUB/PATH[:ro]");
pub(super) const SECRET: Field = option("secret", "Other secrets", Lines)
    .hint("Files in /run/secrets; one per line: NAME or NAME=FILE");

/// Always in view, below the script.
pub(super) const RESOURCES: [Field; 4] = [
    option("cpu", "CPUs", Text).default("1"),
    option("mem", "Memory", Text).default("the queue's, or 1G"),
    option("time", "Time limit", Text).hint("For example 90m or 2h"),
    option("gpus", "GPUs", Text).hint("For example 1 or 2:a100"),
];

const ARRAY: &[Field] = &[
    option("array", "Indices", Text).hint("0-99 or 1,4,7; see $GO_TASK_ID"),
    other("only-tasks", "Only these indices", Text).default("all"),
    option("max-running", "Tasks at once", Text).default("no limit"),
    option("max-failures", "Cancel after failures", Text).default("never"),
    ENTRIES,
];

const FILES: &[Field] = &[
    option("input", "Inputs", Lines)
        .hint("Fetched before the start; one per line: https://HOST/PATH or VOLUME/PATH"),
    option("output", "Outputs", Lines).hint("Copied at the end; one per line: PATH:VOLUME/PATH"),
    VOLUME,
    option("output-limit", "Log size limit", Text).hint("For example 100M"),
    option("disk-limit", "Directory size limit", Text).hint("For example 10G"),
];

const ENVIRONMENT: &[Field] = &[
    option("env", "Variables", Lines).hint("One per line: NAME=VALUE, without quotes"),
    SECRET,
    option("tag", "Tags", Lines).hint("One per line, to find the job later"),
];

const START: &[Field] = &[
    option("dependency", "After other jobs", Text).hint("afterok:12:13 or afterany:12"),
    option("begin", "Not before", Text).hint("+2h or 2026-11-01T12:00"),
    option("nice", "Lower the priority by", Text).hint("0 to 10000 points"),
    option("hold", "Hold until I release it", Flag),
];

const NOTIFICATIONS: &[Field] = &[
    option("notify", "Notify at", Text)
        .hint("With commas: begin, end, fail, time50, time80, time90, idle"),
    option("mail-user", "Mail to", Text).default("my account's address"),
    option("webhook", "Webhook", Text).hint("The name of its secret"),
];

const REQUEUE: Kind = Flags(&[("requeue", "Requeue it"), ("no-requeue", "Do not")]);

const FAILURES: &[Field] = &[
    option("retry", "Retries", Text).hint("3, or with causes: 3:oom,exit=75"),
    option("retry-delay", "First retry after", Text).default("10s"),
    option("retry-mem", "Multiply memory by", Text).hint("If it ran out, for example 2x"),
    option("retry-mem-max", "Up to", Text).hint("For example 64G"),
    option("requeue", "If its node fails", REQUEUE),
    option("signal", "Warning signal", Text).hint("Before the time limit: USR1@60"),
    option("grace", "Time to stop", Text).default("30s"),
];

const PLACEMENT: Kind = Choice(&[("pack", "The fullest"), ("spread", "The emptiest")]);

const NODES: &[Field] = &[
    option("nodes", "Number of nodes", Text).default("1"),
    option("placement", "Node to choose", PLACEMENT),
    option("license", "Licenses", Lines).hint("One per line: matlab or matlab:2"),
    option("constraint", "Required labels", Lines).hint("One per line: ssd, !ssd, arch=arm64"),
    option("prefer", "Preferred labels", Lines).hint("One per line"),
    option(
        "exclusive",
        "Use whole nodes, and be charged for them",
        Flag,
    ),
];

const PULL: Kind = Choice(&[
    ("missing", "If missing"),
    ("always", "Always"),
    ("never", "Never"),
]);
const NETWORK: Kind = Choice(&[("none", "None"), ("bridge", "Bridge"), ("host", "Host")]);
const REUSE: Kind = Flags(&[("fresh", "Always new"), ("warm", "Reuse for equal jobs")]);

const CONTAINER: &[Field] = &[
    option("pull", "Pull the image", PULL),
    option("network", "Network", NETWORK),
    option("reuse", "Container", REUSE),
    option("entrypoint", "Entry point", Text).default("that of the image"),
    COMMAND,
    option("workdir", "Start in", Text).default("the working directory"),
    option("stdin", "Read input from", Text).hint("A file in the container"),
    option("stdout", "Copy output to", Text).hint("For example out-{task}.txt"),
    option("stderr", "Copy errors to", Text).hint("May be the same file"),
    option("append-output", "Append to these files", Flag),
    option("publish", "Published ports", Lines).hint("One TCP port per line"),
    option("root", "Run as root", Flag),
];

const TERMINAL: &[Field] = &[
    other(
        "interactive",
        "Run on a terminal; without a script, start a shell",
        Flag,
    ),
    other("detach-timeout", "End unattended after", Text).default("10m"),
    other("rows", "Rows", Text).default("24"),
    other("columns", "Columns", Text).default("80"),
];

/// The fields that are folded away while they are empty, with their headings.
pub(super) const SECTIONS: [(&str, &[Field]); 9] = [
    ("Array of tasks", ARRAY),
    ("Inputs and outputs", FILES),
    ("Environment and tags", ENVIRONMENT),
    ("Dependencies and start", START),
    ("Notifications", NOTIFICATIONS),
    ("Retries and stopping", FAILURES),
    ("Nodes and licenses", NODES),
    ("Container", CONTAINER),
    ("Interactive", TERMINAL),
];

pub(super) fn all() -> impl Iterator<Item = &'static Field> {
    let folded = SECTIONS.into_iter().flat_map(|(_, fields)| fields);
    let in_view = [&NAME, &IMAGE, &PROJECT, &QUEUE, &ARGS, &NO_DIRECTIVES];
    in_view.into_iter().chain(&RESOURCES).chain(folded)
}

/// The field that sets an option, given without `--`.
pub(super) fn of_option(option: &str) -> Option<&'static Field> {
    all().find(|field| match field.kind {
        Flags(flags) => flags.iter().any(|(flag, _)| *flag == option),
        _ => field.name == option,
    })
}
