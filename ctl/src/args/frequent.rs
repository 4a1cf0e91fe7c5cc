//! A quick parser for the commands that scripts call many times. Building the definition of all
//! commands takes longer than most requests.

use std::ffi::OsString;

use clap::{ArgMatches, Args, Command};

use super::{Global, job, jobs};

type AddArgs = fn(Command) -> Command;

const COMMANDS: [(&str, AddArgs); 7] = [
    ("submit", job::Submit::augment_args),
    ("run", job::Run::augment_args),
    ("ps", jobs::Ps::augment_args),
    ("show", jobs::Show::augment_args),
    ("logs", jobs::Logs::augment_args),
    ("wait", jobs::Wait::augment_args),
    ("slurm", job::Slurm::augment_args),
];

/// `None` for other commands, and for help and errors, whose texts need the whole definition.
pub(super) fn matches(args: &[OsString]) -> Option<ArgMatches> {
    let word = args.get(1)?;
    let (name, add_args) = COMMANDS.iter().find(|(name, _)| word == name)?;
    Global::augment_args(Command::new("goctl"))
        .args_override_self(true)
        .subcommand(add_args(Command::new(name)))
        .try_get_matches_from(args)
        .ok()
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;
    use crate::args::{Cli, command};

    #[test]
    fn result_is_that_of_the_whole_definition() {
        let read = |matches: ArgMatches| format!("{:?}", Cli::from_arg_matches(&matches).ok());
        for line in [
            "submit -q --cpu 1 --cpu 2 --env A=1 --env B=2 job.sh --cpu 3",
            "run --timeout 5s -- ls -h",
            "ps --ended -o csv -o json --columns a,b",
            "show 1_2 --utc",
            "logs -f 1 -c other",
            "wait 1 2",
            "slurm squeue -h -o %i",
        ] {
            let args = Vec::from_iter(format!("goctl {line}").split(' ').map(OsString::from));
            let whole = command().try_get_matches_from(&args).ok().map(read);
            assert!(whole.as_ref().is_some_and(|cli| cli != "None"), "{line}");
            assert_eq!(matches(&args).map(read), whole, "{line}");
        }
    }
}
