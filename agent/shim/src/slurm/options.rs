//! The command line of `srun` inside a job.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

/// Options with a value: the long name, and the short one or a space.
const WITH_VALUE: &[(&str, char)] = &[
    ("accel-bind", ' '),
    ("account", 'A'),
    ("chdir", 'D'),
    ("comment", ' '),
    ("constraint", 'C'),
    ("cores-per-socket", ' '),
    ("cpu-bind", ' '),
    ("cpu-freq", ' '),
    ("cpu_bind", ' '),
    ("cpus-per-gpu", ' '),
    ("cpus-per-task", 'c'),
    ("distribution", 'm'),
    ("epilog", ' '),
    ("error", 'e'),
    ("exclude", 'x'),
    ("export", ' '),
    ("gpu-bind", ' '),
    ("gpu-freq", ' '),
    ("gpus", 'G'),
    ("gpus-per-node", ' '),
    ("gpus-per-task", ' '),
    ("gres", ' '),
    ("gres-flags", ' '),
    ("hint", ' '),
    ("input", 'i'),
    ("job-name", 'J'),
    ("jobid", ' '),
    ("mem", ' '),
    ("mem-bind", ' '),
    ("mem-per-cpu", ' '),
    ("mem-per-gpu", ' '),
    ("mincpus", ' '),
    ("mpi", ' '),
    ("network", ' '),
    ("nodelist", 'w'),
    ("nodes", 'N'),
    ("ntasks", 'n'),
    ("ntasks-per-core", ' '),
    ("ntasks-per-node", ' '),
    ("ntasks-per-socket", ' '),
    ("open-mode", ' '),
    ("output", 'o'),
    ("partition", 'p'),
    ("prolog", ' '),
    ("qos", 'q'),
    ("relative", 'r'),
    ("reservation", ' '),
    ("sockets-per-node", ' '),
    ("threads-per-core", ' '),
    ("time", 't'),
    ("tmp", ' '),
    ("wait", 'W'),
];
/// Options without a value, or with one after `=`.
const FLAGS: &[(&str, char)] = &[
    ("exact", ' '),
    ("exclusive", ' '),
    ("kill-on-bad-exit", 'K'),
    ("label", 'l'),
    ("no-kill", 'k'),
    ("overcommit", 'O'),
    ("overlap", ' '),
    ("oversubscribe", 's'),
    ("preserve-env", 'E'),
    ("propagate", ' '),
    ("pty", ' '),
    ("quiet", 'Q'),
    ("unbuffered", 'u'),
    ("verbose", 'v'),
    ("whole", ' '),
];
/// More nodes than a job can have.
const NAMES_MAX: usize = 10_000;

/// A parsed command line. Options that bind CPUs have no effect: all steps share those of the job.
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
            for (name, takes_value, attached) in split(&arg).ok_or_else(|| unsupported(&arg))? {
                let value = match attached {
                    None if takes_value => args.next().map(|it| it.to_string_lossy().into_owned()),
                    attached => Some(attached.unwrap_or_default().into()),
                };
                let missing = || io::Error::other(format!("--{name} requires a value"));
                given.push((name, value.ok_or_else(missing)?));
            }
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

    /// The last of these options, and its value.
    pub(super) fn last_of(&self, names: &[&str]) -> Option<(&'static str, &str)> {
        let found = self.given.iter().rfind(|(given, _)| names.contains(given));
        found.map(|(name, value)| (*name, value.as_str()))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value != "0")
    }

    /// The value of an option that is a positive number.
    pub(super) fn count(&self, name: &str) -> io::Result<Option<usize>> {
        self.parsed(name, "1 or more", |text| {
            text.parse().ok().filter(|count| *count > 0)
        })
    }

    pub(super) fn number(&self, name: &str) -> io::Result<Option<usize>> {
        self.parsed(name, "a number", |text| text.parse().ok())
    }

    /// The value of `--nodes`. Of a range, as many as are available.
    pub(super) fn nodes(&self, available: usize) -> io::Result<Option<usize>> {
        self.parsed("nodes", "1 or more", |text| {
            let (min, max) = text.split_once('-').unwrap_or((text, text));
            Some(
                available
                    .min(max.parse().ok()?)
                    .max(min.parse().ok().filter(|min| *min > 0)?),
            )
        })
    }

    /// The number at the end of `2`, `a100:2` or, in `--gres`, of `gpu:a100:2`.
    pub(super) fn gpus(&self, name: &str) -> io::Result<Option<usize>> {
        self.parsed(name, "a number of GPUs", |text| {
            let item = text
                .split(',')
                .find(|item| name != "gres" || item.split([':', '/']).any(|part| part == "gpu"));
            let count = item.unwrap_or("0").rsplit(':').next()?.parse().ok();
            count.or((name == "gres").then_some(1))
        })
    }

    /// The value of `--time`, which Slurm rounds up to minutes.
    pub(super) fn time_limit(&self) -> io::Result<Option<Duration>> {
        let seconds = self.parsed("time", "MINUTES, M:S, H:M:S or D-H:M:S", |text| {
            if ["infinite", "unlimited"].contains(&&*text.to_ascii_lowercase()) {
                return Some(0);
            }
            let parts = Vec::from_iter(text.split(['-', ':']));
            let units: &[u64] = match (text.contains('-'), parts.len()) {
                (true, ..=4) => &[86_400, 3_600, 60, 1],
                (false, 3) => &[3_600, 60, 1],
                (false, ..=2) => &[60, 1],
                _ => return None,
            };
            parts
                .iter()
                .zip(units)
                .map(|(part, unit)| Some(u64::from(part.parse::<u32>().ok()?) * unit))
                .sum()
        })?;
        Ok(seconds
            .filter(|seconds| *seconds > 0)
            .map(|seconds| Duration::from_secs(seconds.next_multiple_of(60))))
    }

    /// The names in a list such as `node[01-03,07],gpu1`.
    pub(super) fn node_names(&self, name: &str) -> io::Result<Vec<String>> {
        Ok(self
            .parsed(name, "a list of nodes", expand)?
            .unwrap_or_default())
    }

    fn parsed<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> io::Result<Option<T>> {
        self.get(name)
            .map(|text| {
                parse(text).ok_or_else(|| {
                    io::Error::other(format!("--{name}: `{text}` is not {expected}"))
                })
            })
            .transpose()
    }
}

fn expand(list: &str) -> Option<Vec<String>> {
    let mut in_brackets = false;
    let items = list.split(|next| {
        in_brackets = (in_brackets || next == '[') && next != ']';
        next == ',' && !in_brackets
    });
    let mut names = Vec::new();
    for item in items {
        let Some((prefix, rest)) = item.split_once('[') else {
            names.push(item.into());
            continue;
        };
        let (ranges, suffix) = rest.split_once(']')?;
        for range in ranges.split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let width = first.len();
            names.extend(
                (first.parse::<u32>().ok()?..=last.parse().ok()?)
                    .take(NAMES_MAX)
                    .map(|number| format!("{prefix}{number:0width$}{suffix}")),
            );
        }
    }
    Some(names)
}

fn unsupported(arg: &str) -> io::Error {
    let remedy = if arg.starts_with("--container") {
        "give it to sbatch, because steps run in the container of their job"
    } else {
        "remove it"
    };
    io::Error::other(format!("`{arg}` is not supported inside a job: {remedy}"))
}

/// Splits `--name=value` or `-ulnVALUE`: each long name, whether it needs a value, and the value.
fn split(arg: &str) -> Option<Vec<(&'static str, bool, Option<&str>)>> {
    let known = || {
        WITH_VALUE
            .iter()
            .map(|option| (*option, true))
            .chain(FLAGS.iter().map(|option| (*option, false)))
    };
    if let Some(long) = arg.strip_prefix("--") {
        let (long, value) = long
            .split_once('=')
            .map_or((long, None), |it| (it.0, Some(it.1)));
        let long = if long == "tasks-per-node" {
            "ntasks-per-node"
        } else {
            long
        };
        let mut longer = known().filter(|((name, _), _)| name.starts_with(long));
        let abbreviated = longer.next().filter(|_| longer.next().is_none());
        let ((name, _), takes_value) = known()
            .find(|((name, _), _)| *name == long)
            .or(abbreviated)?;
        return Some(vec![(name, takes_value, value)]);
    }
    let mut letters = arg.strip_prefix('-')?.chars();
    let mut options = Vec::new();
    loop {
        let short = letters.next().filter(|short| *short != ' ')?;
        let ((name, _), takes_value) = known().find(|((_, known), _)| *known == short)?;
        let rest = Some(letters.as_str()).filter(|rest| !rest.is_empty());
        let is_last = takes_value || rest.is_none_or(|rest| rest.parse::<u8>().is_ok());
        options.push((name, takes_value, rest.filter(|_| is_last)));
        if is_last {
            return Some(options);
        }
    }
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
        for line in ["--multi-prog a", "-n", "-n 2", "-uZ a", "- a"] {
            assert!(parse(line).is_err(), "{line}");
        }
        assert!(parse("-n 0 a").unwrap().count("ntasks").is_err());
    }
}
