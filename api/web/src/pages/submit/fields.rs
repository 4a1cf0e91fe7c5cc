//! The fields of the form: those of the job options, and those that no option sets.

use std::sync::LazyLock;

use notation::declaration::{self, Declaration, Kind, Table, form_only};
use notation::job::options::{ARRAY, CONTAINER, JobTable, MAIN, TERMINAL};

/// How a field is shown and read.
#[derive(Clone, Copy)]
pub(super) enum Control {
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

/// The fields without an option, which [`super::draft`] converts itself.
const OTHERS: &[Declaration] = &[
    other("args", Kind::Text)
        .field(MAIN, 5, "Arguments")
        .hint("$1, $2, … in the script"),
    other("no-directives", Kind::Flag).field(
        MAIN,
        6,
        "Ignore the #GO lines of the script; only the fields apply",
    ),
    other("only-tasks", Kind::Text)
        .field(ARRAY, 2, "Only these indices")
        .or("all"),
    other("entries", Kind::List)
        .field(ARRAY, 5, "Entries")
        .hint("One task for each line, such as a sample name. The task finds it in $GO_ENTRY."),
    other("command", Kind::Lines)
        .field(CONTAINER, 5, "Command")
        .hint("Runs in place of a script, without a shell"),
    other("interactive", Kind::Flag).field(
        TERMINAL,
        1,
        "Run on a terminal; without a script, start a shell",
    ),
    other("detach-timeout", Kind::Text)
        .field(TERMINAL, 2, "End unattended after")
        .or("10m"),
    other("rows", Kind::Text)
        .field(TERMINAL, 3, "Rows")
        .or("24"),
    other("columns", Kind::Text)
        .field(TERMINAL, 4, "Columns")
        .or("80"),
];

/// All fields, in the order of the form.
pub(super) static ALL: LazyLock<Vec<&Declaration>> =
    LazyLock::new(|| declaration::form(JobTable::options().chain(OTHERS)));

const fn other(name: &'static str, kind: Kind) -> Declaration {
    form_only("", kind).field_name(name)
}

pub(super) fn control(input: &Declaration) -> Control {
    let is_flag = input.kind.flag_value().is_some();
    match input.form_kind() {
        Kind::Choice(flags) if is_flag => Control::Flags(flags),
        Kind::Choice(choices) => Control::Choice(choices),
        Kind::Lines => Control::Area,
        Kind::List if !input.is_option() => Control::Lines,
        _ if is_flag => Control::Flag,
        _ if input.is_repeatable && input.field.kind.is_none() => Control::Lines,
        _ => Control::Text,
    }
}

/// The field that sets an option, given without `--`.
pub(super) fn of_option(option: &str) -> Option<&'static Declaration> {
    ALL.iter().copied().find(|input| match control(input) {
        Control::Flags(flags) => flags.iter().any(|(flag, _)| *flag == option),
        _ => input.field.name == option,
    })
}

/// A field that the page treats specially. Panics if it is not declared.
pub(super) fn named(name: &str) -> &'static Declaration {
    of_option(name).expect("the page names only declared fields")
}
