//! The command line of `srun` inside a job.

use std::ffi::OsString;
use std::io;

/// Options with a value: the long name, and the short one or a space.
const WITH_VALUE: [(&str, char); 31] = [
    ("account", 'A'),
    ("chdir", 'D'),
    ("cpu-bind", ' '),
    ("cpu_bind", ' '),
    ("cpus-per-gpu", ' '),
    ("cpus-per-task", 'c'),
    ("distribution", 'm'),
    ("error", 'e'),
    ("export", ' '),
    ("gpu-bind", ' '),
    ("gpus", 'G'),
    ("gpus-per-node", ' '),
    ("gpus-per-task", ' '),
    ("gres", ' '),
    ("hint", ' '),
    ("input", 'i'),
    ("job-name", 'J'),
    ("mem", ' '),
    ("mem-bind", ' '),
    ("mem-per-cpu", ' '),
    ("mpi", ' '),
    ("nodelist", 'w'),
    ("nodes", 'N'),
    ("ntasks", 'n'),
    ("ntasks-per-node", ' '),
    ("open-mode", ' '),
    ("output", 'o'),
    ("partition", 'p'),
    ("qos", 'q'),
    ("threads-per-core", ' '),
    ("wait", 'W'),
];
/// Options without a value, or with one after `=`.
const FLAGS: [(&str, char); 9] = [
    ("exact", ' '),
    ("exclusive", ' '),
    ("kill-on-bad-exit", 'K'),
    ("label", 'l'),
    ("overcommit", 'O'),
    ("overlap", ' '),
    ("quiet", 'Q'),
    ("unbuffered", 'u'),
    ("verbose", 'v'),
];

/// A parsed command line. Options that select or bind resources have no effect: all steps share
/// those of the job.
#[derive(Debug, Default)]
pub(super) struct Options {
    /// Long names and values, in the given order. The value of a flag may be empty.
    given: Vec<(&'static str, String)>,
    /// The program and its arguments.
    pub(super) argv: Vec<OsString>,
}

impl Options {
    pub(super) fn parse(args: &[OsString]) -> io::Result<Options> {
        let (mut args, mut given) = (args.iter().peekable(), Vec::new());
        let is_option = |arg: &&OsString| arg.as_encoded_bytes().starts_with(b"-");
        while let Some(arg) = args.next_if(is_option).filter(|arg| *arg != "--") {
            let arg = arg.to_string_lossy();
            let (name, takes_value, attached) = split(&arg).ok_or_else(|| {
                io::Error::other(format!("`{arg}` is not supported inside a job: remove it"))
            })?;
            let value = match attached {
                None if takes_value => args.next().map(|it| it.to_string_lossy().into_owned()),
                attached => Some(attached.unwrap_or_default().into()),
            };
            let missing = || io::Error::other(format!("--{name} requires a value"));
            given.push((name, value.ok_or_else(missing)?));
        }
        let argv: Vec<OsString> = args.cloned().collect();
        if argv.is_empty() {
            return Err(io::Error::other("no command given: srun [OPTIONS] COMMAND"));
        }
        Ok(Options { given, argv })
    }

    /// The last value of an option.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let found = self.given.iter().rfind(|(given, _)| *given == name);
        found.map(|(_, value)| value.as_str())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value != "0")
    }

    /// The value of an option that is a positive number.
    pub(super) fn count(&self, name: &str) -> io::Result<Option<usize>> {
        let parse = |text: &str| {
            let invalid = || io::Error::other(format!("--{name}: `{text}` is not 1 or more"));
            text.parse().ok().filter(|it| *it > 0).ok_or_else(invalid)
        };
        self.get(name).map(parse).transpose()
    }
}

/// Splits `--name=value` or `-nVALUE`: the long name, whether it needs a value, and the value.
fn split(arg: &str) -> Option<(&'static str, bool, Option<&str>)> {
    let with_value = WITH_VALUE.iter().map(|option| (option, true));
    let mut known = with_value.chain(FLAGS.iter().map(|option| (option, false)));
    if let Some(long) = arg.strip_prefix("--") {
        let (long, value) = long
            .split_once('=')
            .map_or((long, None), |it| (it.0, Some(it.1)));
        let ((name, _), takes_value) = known.find(|((name, _), _)| *name == long)?;
        return Some((name, takes_value, value));
    }
    let mut chars = arg.strip_prefix('-')?.chars();
    let short = chars.next().filter(|short| *short != ' ')?;
    let ((name, _), takes_value) = known.find(|((_, known), _)| *known == short)?;
    let value = Some(chars.as_str()).filter(|value| !value.is_empty());
    // Letters after a flag would be further flags.
    let is_valid = takes_value || value.is_none_or(|value| value.parse::<u8>().is_ok());
    is_valid.then_some((name, takes_value, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> io::Result<Options> {
        Options::parse(&line.split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn options_end_at_the_program() {
        let options = parse("-n1 --cpu-bind=q -c 2 --unbuffered -K0 --ntasks 3 python -u").unwrap();
        assert_eq!(options.count("ntasks").unwrap(), Some(3));
        assert_eq!(options.get("cpus-per-task"), Some("2"));
        assert!(options.has("unbuffered") && !options.has("kill-on-bad-exit"));
        assert_eq!(options.argv, ["python", "-u"]);
        assert_eq!(parse("-l -- -x").unwrap().argv, ["-x"]);
    }

    #[test]
    fn unknown_and_incomplete_options_are_rejected() {
        for line in ["--multi-prog a", "-n", "-n 2", "-ul a", "- a"] {
            assert!(parse(line).is_err(), "{line}");
        }
        assert!(parse("-n 0 a").unwrap().count("ntasks").is_err());
    }
}
