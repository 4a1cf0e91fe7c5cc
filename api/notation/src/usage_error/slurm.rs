//! Hints for options of `sbatch` that `goctl submit` does not have.

use clap::error::ErrorKind;

/// Options of `sbatch` and the hint for each.
const HINTS: [(&[&str], &str); 12] = [
    (&["-c"], "use --cpu COUNT"),
    (&["-J"], "use --name NAME or -n NAME"),
    (&["-A", "--account"], "use --project NAME"),
    (
        &["--ntasks", "--ntasks-per-node"],
        "a job has one task on each node: use --cpu COUNT, and --nodes COUNT for several nodes",
    ),
    (
        &["-w", "--nodelist", "-x", "--exclude"],
        "choose nodes by their labels: use --constraint LABEL",
    ),
    (&["--test-only"], "use goctl submit --check"),
    (
        &["--reservation"],
        "reservations apply by themselves to their users and projects: see goctl reservations",
    ),
    (&["--qos"], "use --queue NAME"),
    (&["-G", "--gres"], "use --gpus COUNT or --gpus COUNT:MODEL"),
    (
        &["--mem-per-cpu"],
        "use --mem SIZE, which applies to the whole job",
    ),
    (
        &["--error"],
        "output is saved automatically: use goctl logs JOB, or --stderr FILE for a copy",
    ),
    (&["-D", "--chdir"], "use --workdir DIR"),
];

/// The hint for a rejected option. `text` is clap's rendered error, which contains the command or
/// the value.
pub(super) fn hint(kind: ErrorKind, option: &str, text: &str) -> Option<&'static str> {
    let submits = ["Usage: goctl submit", "Usage: goctl run", "Usage: #GO"];
    match kind {
        ErrorKind::UnknownArgument if submits.iter().any(|start| text.contains(start)) => {
            let known = HINTS.iter().find(|(options, _)| options.contains(&option));
            known.map(|(_, hint)| *hint)
        }
        ErrorKind::ValueValidation if option == "--publish" => {
            Some("-p publishes a TCP port: use --queue NAME to choose a queue")
        }
        // Output formats have no dot in their names; this is a file name.
        ErrorKind::InvalidValue if option == "--format" && text.contains(".out'") => {
            Some("-o sets the output format of goctl; job output is saved: use goctl logs JOB")
        }
        // clap's kinds are non-exhaustive.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_need_no_option() {
        let hint = hint(
            ErrorKind::UnknownArgument,
            "--reservation",
            "Usage: goctl submit",
        );
        assert!(hint.is_some_and(|hint| hint.contains("apply by themselves")));
    }
}
