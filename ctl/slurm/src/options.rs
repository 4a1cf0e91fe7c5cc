//! Parses command lines as `getopt_long` does, by tables of options.
//!
//! A table entry lists the names of one option: `"J job-name="`. One letter is a short option. The
//! last name identifies the option; `=` after it means that a value is required, `=?` that one may
//! be attached.

use std::fmt::Write;

use ctl::error::CliError;

/// What happens to an option of Slurm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Support {
    /// It works, or asks for what happens anyway.
    Works,
    /// It has no meaning here. The command says so and continues.
    Ignored,
    /// Ignoring it could change a result. The text is the remedy.
    Refused(&'static str),
}

/// Options of one command, grouped by their support.
pub(super) type Table = [(Support, &'static [&'static str])];

/// Options of all commands.
const COMMON: &Table = &[(Support::Works, &["usage help", "V version", "v verbose"])];

/// The command line of one command.
pub(super) struct Syntax {
    /// Name and arguments, for `--help`.
    pub(super) usage: &'static str,
    pub(super) tables: &'static [&'static Table],
    /// True if the first argument ends the options, because it is a program.
    pub(super) runs_program: bool,
}

#[derive(Clone, Copy)]
struct Entry {
    text: &'static str,
    support: Support,
}

impl Entry {
    fn names(self) -> impl Iterator<Item = &'static str> {
        self.text.trim_end_matches(['=', '?']).split(' ')
    }

    fn name(self) -> &'static str {
        self.names().last().unwrap_or_default()
    }
}

/// A parsed command line.
#[derive(Clone, Debug, Default)]
pub(super) struct Options {
    /// Names and values in the order of increasing precedence. The value of a flag is empty.
    given: Vec<(&'static str, String)>,
    ignored: Vec<&'static str>,
    /// The arguments that are not options.
    pub(super) args: Vec<String>,
}

impl Syntax {
    fn entries(&self) -> impl Iterator<Item = Entry> {
        let groups = self.tables.iter().copied().chain([COMMON]).flatten();
        groups.flat_map(|&(support, texts)| texts.iter().map(move |&text| Entry { text, support }))
    }

    /// Finds a long option by its name, or by a prefix that no other has.
    fn long(&self, name: &str) -> Result<Entry, CliError> {
        let find = |is_match: &dyn Fn(&str) -> bool| -> Vec<Entry> {
            let is_long_match = |long: &str| long.len() > 1 && is_match(long);
            let entries = self.entries();
            (entries.filter(|entry| entry.names().any(is_long_match))).collect()
        };
        let exact = find(&|long| long == name);
        match (&exact[..], &find(&|long| long.starts_with(name))[..]) {
            ([entry, ..], _) | ([], [entry]) => Ok(*entry),
            ([], []) => Err(unknown(&format!("--{name}"))),
            ([], _) => Err(CliError::usage(format!("option --{name} is ambiguous"))),
        }
    }

    fn short(&self, letter: &str) -> Result<Entry, CliError> {
        let found = self.entries().find(|it| it.names().any(|it| it == letter));
        found.ok_or_else(|| unknown(&format!("-{letter}")))
    }

    pub(super) fn parse(&self, words: &[String]) -> Result<Options, CliError> {
        let (mut options, mut words) = (Options::default(), words.iter());
        while let Some(word) = words.next() {
            if word == "--" {
                break;
            } else if let Some(long) = word.strip_prefix("--") {
                let (name, value) = match long.split_once('=') {
                    Some((name, value)) => (name, Some(value)),
                    None => (long, None),
                };
                let entry = self.long(name)?;
                if value.is_some() && !entry.text.contains('=') {
                    return Err(CliError::usage(format!("option --{name} takes no value")));
                }
                options.add(entry, value, &mut words)?;
            } else if let Some(mut rest) = word.strip_prefix('-').filter(|it| !it.is_empty()) {
                while let Some(letter) = rest.chars().next() {
                    let (letter, after) = rest.split_at(letter.len_utf8());
                    let entry = self.short(letter)?;
                    let has_value = entry.text.contains('=') && !after.is_empty();
                    options.add(entry, has_value.then_some(after), &mut words)?;
                    rest = if has_value { "" } else { after };
                }
            } else {
                options.args.push(word.clone());
                if self.runs_program {
                    break;
                }
            }
        }
        options.args.extend(words.cloned());
        Ok(options)
    }

    /// The text of `--help`: the options that work.
    pub(super) fn help(&self) -> String {
        let mut text = format!("Usage: {}\n\nOptions, as in Slurm:\n", self.usage);
        for entry in self.entries().filter(|it| it.support == Support::Works) {
            let dashed = |name: &str| match name.len() {
                1 => format!("-{name}"),
                _ => format!("--{name}"),
            };
            let names: Vec<String> = entry.names().map(dashed).collect();
            let value = match entry.text.split_once('=') {
                Some((_, "?")) => "[=VALUE]",
                Some(_) => "=VALUE",
                None => "",
            };
            let _ = writeln!(text, "  {}{value}", names.join(", "));
        }
        text + "\nThis command belongs to GO-Docker. See \"Slurm's commands\" in its handbook.\n"
    }
}

fn unknown(option: &str) -> CliError {
    CliError::usage(format!("unrecognized option {option}")).hint("see --help")
}

impl Options {
    fn add(
        &mut self,
        entry: Entry,
        attached: Option<&str>,
        words: &mut std::slice::Iter<'_, String>,
    ) -> Result<(), CliError> {
        let name = entry.name();
        let missing = || CliError::usage(format!("option --{name} requires a value"));
        let value = match attached {
            None if entry.text.ends_with('=') => words.next().ok_or_else(missing)?.as_str(),
            attached => attached.unwrap_or_default(),
        };
        match entry.support {
            Support::Works => self.given.push((name, value.into())),
            Support::Ignored => self.ignored.push(name),
            Support::Refused(remedy) => return Err(refused(&format!("--{name}"), remedy)),
        }
        Ok(())
    }

    /// Adds options that take precedence, with their arguments.
    pub(super) fn append(&mut self, later: Options) {
        self.given.extend(later.given);
        self.ignored.extend(later.ignored);
        self.args = later.args;
    }

    /// The last of several options that replace each other, with its value.
    pub(super) fn last_of(&self, names: &[&str]) -> Option<(&'static str, &str)> {
        let found = self.given.iter().rfind(|(name, _)| names.contains(name));
        found.map(|(name, value)| (*name, value.as_str()))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.last_of(&[name]).is_some()
    }

    /// The last value of an option, unless it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let value = self.last_of(&[name]).map(|(_, value)| value);
        value.filter(|value| !value.is_empty())
    }

    /// Parses the last value of an option. The error of `parse` is an example of a valid value.
    pub(super) fn parsed<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, &'static str>,
    ) -> Result<Option<T>, CliError> {
        let parse = |text| parse(text).map_err(|example| invalid(name, text, example));
        self.get(name).map(parse).transpose()
    }

    /// The comma-separated items of all values of an option.
    pub(super) fn list(&self, name: &str) -> Vec<&str> {
        let given = self.given.iter().filter(|(given, _)| *given == name);
        given.flat_map(|(_, value)| items(value)).collect()
    }

    /// One line that names the ignored options, if there are any.
    pub(super) fn notice(&self) -> Option<String> {
        let mut names: Vec<String> = self.ignored.iter().map(|it| format!("--{it}")).collect();
        names.sort();
        names.dedup();
        let names = names.join(", ");
        (!names.is_empty()).then(|| format!("ignored, without meaning in GO-Docker: {names}"))
    }
}

/// Splits a list at the commas outside of brackets. Omits empty items.
pub(super) fn items(list: &str) -> Vec<&str> {
    let mut in_brackets = false;
    let items = list.split(|c| {
        in_brackets = (in_brackets || c == '[') && c != ']';
        c == ',' && !in_brackets
    });
    items.map(str::trim).filter(|it| !it.is_empty()).collect()
}

/// The error for an invalid value of an option.
pub(super) fn invalid(name: &str, value: &str, example: &str) -> CliError {
    CliError::usage(format!("invalid --{name}: `{value}`")).hint(format!("use {example}"))
}

/// The error for something that Slurm does and this cluster does not.
pub(super) fn refused(what: &str, remedy: &str) -> CliError {
    CliError::usage(format!("{what} is not supported by GO-Docker")).hint(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNTAX: Syntax = Syntax {
        usage: "test",
        tables: &[&[
            (Support::Works, &["n noheader", "j jobs=", "nice=?"]),
            (Support::Ignored, &["q qos="]),
            (Support::Refused("omit it"), &["uid="]),
        ]],
        runs_program: false,
    };

    fn parse(line: &str) -> Result<Options, String> {
        let words: Vec<String> = line.split(' ').map(String::from).collect();
        SYNTAX.parse(&words).map_err(|error| error.message)
    }

    #[test]
    fn values_are_attached_or_follow() {
        let options = parse("-nj 1 a -j2,3_[4,5] --job 6 --jobs=7 --nice b -- -n").unwrap();
        assert_eq!(options.list("jobs"), ["1", "2", "3_[4,5]", "6", "7"]);
        assert!(options.has("noheader") && options.has("nice"));
        assert_eq!(options.args, ["a", "b", "-n"]);
    }

    #[test]
    fn ignored_option_is_named_once() {
        let notice = parse("-q a --qos=b").unwrap().notice().unwrap();
        assert!(notice.ends_with("GO-Docker: --qos"), "{notice}");
    }

    #[test]
    fn errors_name_the_option() {
        for (line, message) in [
            ("--n", "option --n is ambiguous"),
            ("-é", "unrecognized option -é"),
            ("-j", "option --jobs requires a value"),
            ("--noheader=1", "option --noheader takes no value"),
            ("--uid 0", "--uid is not supported by GO-Docker"),
        ] {
            assert_eq!(parse(line).unwrap_err(), message);
        }
    }
}
