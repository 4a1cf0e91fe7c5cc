//! Hints for options of `sbatch` that `goctl submit` does not have.

use clap::error::ErrorKind;

/// Options of `sbatch` and the hint for each.
const HINTS: [(&[&str], &str); 7] = [
    (&["-c"], "use --cpu COUNT"),
    (&["-J"], "use --name NAME or -n NAME"),
    (&["-A", "--account"], "use --project NAME"),
    (
        &["-N", "--nodes", "--ntasks", "--ntasks-per-node"],
        "jobs run on a single node: use --cpu COUNT",
    ),
    (&["-G", "--gres"], "use --gpus COUNT or --gpus COUNT:MODEL"),
    (
        &["--mem-per-cpu"],
        "use --mem SIZE, which applies to the whole job",
    ),
    (
        &["--error"],
        "output is saved automatically: use goctl logs JOB",
    ),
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
