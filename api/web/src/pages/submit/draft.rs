//! What a user has typed, which may be invalid, and its conversion from and to a job request.
//!
//! The fields become options of `goctl submit`, and [`notation::job`] does the rest.

use std::collections::BTreeMap;
use std::path::Path;

use api_types::jobs::request::JobRequest;
use api_types::sessions::terminal::JobTerminal;
use jiff::tz::TimeZone;
use notation::declaration::Declaration;
use notation::job::file::{self, FileFormat};
use notation::job::options::{JobOptions, LineParser};
use notation::job::write::{self, Options};
use notation::job::{Program, RemoteClient, build_request, directive, name_of_script, option_of};
use notation::usage_error::UsageError;
use notation::{format, parse};

use super::fields::{self, Control, named};
use crate::error::{Error, Result};
use crate::form::parse_field;

/// Values of options in one form. Merging them takes quadratic time.
const OPTIONS_MAX: usize = 4_096;

/// How the job is described.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    /// A script and a field for each option.
    Form,
    /// A script with `#GO` lines.
    Script,
    /// A job file, which can describe every job.
    File,
}

impl Mode {
    pub(super) const ALL: [Mode; 3] = [Mode::Form, Mode::Script, Mode::File];

    pub(super) fn name(self) -> &'static str {
        match self {
            Mode::Form => "form",
            Mode::Script => "script",
            Mode::File => "file",
        }
    }

    pub(super) fn from_name(name: &str) -> Option<Mode> {
        Mode::ALL.into_iter().find(|mode| mode.name() == name)
    }
}

/// The values of the form by name.
#[derive(Clone, Default, Debug)]
pub(super) struct Draft(BTreeMap<String, Vec<String>>);

impl Draft {
    pub(super) fn add(&mut self, name: &str, value: impl Into<String>) {
        self.0.entry(name.into()).or_default().push(value.into());
    }

    pub(super) fn set(&mut self, name: &str, value: impl Into<String>) {
        self.0.insert(name.into(), vec![value.into()]);
    }

    /// The value of a field; empty if it has none.
    pub(super) fn get(&self, name: &str) -> &str {
        let first = self.0.get(name).and_then(|values| values.first());
        first.map_or("", String::as_str)
    }

    /// All values of a field that is repeated.
    pub(super) fn all(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    pub(super) fn mode(&self) -> Mode {
        Mode::from_name(self.get("mode")).unwrap_or(Mode::Form)
    }

    /// The values of a field that are not blank.
    pub(super) fn values(&self, input: &Declaration) -> Vec<&str> {
        let is_list = matches!(fields::control(input), Control::Lines);
        let keeps_spaces = matches!(input.field.name, "env" | "entries");
        let sent = self.0.get(input.field.name).into_iter().flatten();
        sent.flat_map(|text| text.split(move |c| is_list && c == '\n'))
            .filter(|value| !value.trim().is_empty())
            .map(|value| if keeps_spaces { value } else { value.trim() })
            .collect()
    }

    /// The draft of an uploaded script or job file.
    pub(super) fn of_upload(file_name: &str, text: String) -> Draft {
        let (mut draft, path) = (Draft::default(), Path::new(file_name));
        if let Some(format) = FileFormat::of(path) {
            return Draft::of_file(format, text);
        }
        draft.set("mode", Mode::Script.name());
        draft.set("script", text);
        draft.set("default-name", name_of_script(path).unwrap_or_default());
        draft
    }

    /// The draft of a request in this mode, or as a job file if that mode would lose something.
    pub(super) fn of(request: &JobRequest, mode: Mode) -> Draft {
        let draft = match mode {
            Mode::Form => Draft::of_fields(request),
            Mode::Script => Draft::of_script(request),
            Mode::File => None,
        };
        draft.unwrap_or_else(|| {
            let (format, text) = file::write(request);
            let mut draft = Draft::of_file(format, text);
            draft.ignore_applied_lines(request);
            draft
        })
    }

    /// The option lines in the script of a request have been applied, and perhaps overridden.
    fn ignore_applied_lines(&mut self, request: &JobRequest) {
        if request
            .script
            .as_deref()
            .is_some_and(directive::has_options)
        {
            self.set("no-directives", "on");
        }
    }

    fn of_file(format: FileFormat, text: String) -> Draft {
        let mut draft = Draft::default();
        draft.set("mode", Mode::File.name());
        draft.set("format", format.extension());
        draft.set("text", text);
        draft
    }

    fn of_script(request: &JobRequest) -> Option<Draft> {
        let mut draft = Draft::default();
        draft.set("mode", Mode::Script.name());
        draft.set("script", write::script(request)?);
        draft.set("args", write::join(&request.args));
        let is_same = draft.words(named("args")).ok()? == request.args;
        (is_same && draft.survives_browser()).then_some(draft)
    }

    fn of_fields(request: &JobRequest) -> Option<Draft> {
        let mut draft = Draft::default();
        for (option, value) in Options::of(request).0 {
            let input = fields::of_option(option)?;
            draft.add(input.field.name, value.unwrap_or_else(|| option.into()));
        }
        draft.set("script", request.script.as_deref().unwrap_or_default());
        draft.ignore_applied_lines(request);
        draft.set("args", write::join(&request.args));
        draft.set("command", write::join(&request.argv));
        draft.set("entries", request.entries.join("\n"));
        draft.set("only-tasks", format::or_empty(request.only_tasks.as_ref()));
        if let Some(terminal) = request.terminal {
            let timeout = terminal.detach_timeout_seconds.map(format::span);
            draft.set("interactive", "on");
            draft.set("detach-timeout", format::or_empty(timeout));
            draft.set("rows", format::or_empty(terminal.rows));
            draft.set("columns", format::or_empty(terminal.columns));
        }
        let is_same = draft.request(&TimeZone::UTC).ok()? == *request;
        (is_same && draft.survives_browser()).then_some(draft)
    }

    /// Whether a browser would send the values back as they are.
    fn survives_browser(&self) -> bool {
        let mut inputs = fields::ALL
            .iter()
            .filter(|input| matches!(fields::control(input), Control::Text));
        let mut values = self.0.values().flatten();
        values.all(|value| write::is_plain(value))
            && !inputs.any(|input| self.get(input.field.name).contains('\n'))
    }

    /// Builds the request, without the attachments. Times without an offset are in `zone`.
    pub(super) fn request(&self, zone: &TimeZone) -> Result<JobRequest> {
        let client = RemoteClient(zone.clone());
        let build = |program, options: JobOptions| {
            let directives = self.get("no-directives").is_empty();
            Ok::<_, Error>(build_request(program, &options, directives, &client)?)
        };
        match self.mode() {
            Mode::Script => build(self.program()?, JobOptions::default()),
            Mode::File => {
                let format = FileFormat::from_extension(self.get("format"));
                let format = format.unwrap_or(FileFormat::Yaml);
                let request = format.parse_untrusted(self.get("text"), &client);
                let request = request.map_err(|what| Error::invalid("job file", what))?;
                build(Program::Description(request.into()), JobOptions::default())
            }
            Mode::Form => {
                let request = build(self.program()?, self.options()?)?;
                let entries = self.values(named("entries"));
                let only_tasks = Some(self.get("only-tasks").trim()).filter(|it| !it.is_empty());
                Ok(JobRequest {
                    entries: entries.into_iter().map(String::from).collect(),
                    only_tasks: only_tasks.map(String::from),
                    terminal: self.terminal()?,
                    ..request
                })
            }
        }
    }

    fn program(&self) -> Result<Program> {
        let args = self.words(named("args"))?;
        let argv = self.words(named("command"))?;
        let text = self.get("script");
        match (text.trim().is_empty(), argv.is_empty()) {
            (true, _) if args.is_empty() => Ok(Program::Argv(argv)),
            (true, _) => Err(Error::invalid(
                "Arguments",
                "there is no script to receive them",
            )),
            (false, false) => {
                Err(Error::invalid("Command", "the job has a script too")
                    .hint("remove one of them"))
            }
            (false, true) => Ok(Program::Script {
                origin: "script".into(),
                name: Some(self.get("default-name").to_owned()).filter(|name| !name.is_empty()),
                text: text.into(),
                args,
            }),
        }
    }

    /// The value of a field, split as by a shell.
    fn words(&self, input: &Declaration) -> Result<Vec<String>> {
        let words = shlex::split(self.get(input.field.name));
        words.ok_or_else(|| Error::invalid(input.field.label, "a quote is not closed"))
    }

    fn options(&self) -> Result<JobOptions> {
        // `--time 2` means seconds, which no one expects of a form.
        let time = Some(self.get("time")).filter(|time| time.trim().parse::<f64>().is_ok());
        parse_field("Time limit", time, parse::seconds_with_unit)?;
        let mut words = Vec::new();
        for input in fields::ALL.iter().filter(|input| input.is_option()) {
            words.extend(self.values(input).into_iter().map(|value| {
                match fields::control(input) {
                    Control::Flag => format!("--{}", input.field.name),
                    Control::Flags(_) => format!("--{value}"),
                    _ => format!("--{}={value}", input.field.name),
                }
            }));
        }
        // The parser splits licenses at commas.
        let licenses = words.iter().filter(|word| word.starts_with("--license="));
        let commas = licenses.flat_map(|word| word.matches(',')).count();
        if words.len() + commas > OPTIONS_MAX {
            let message = format!("the form has more than {OPTIONS_MAX} values");
            return Err(UsageError::new(message).hint("shorten its lists").into());
        }
        LineParser::default().parse(&words).map_err(|error| {
            // `invalid value '1x' for '--cpu <COUNT>': …`
            let reason = error.message.split_once(">': ").map(|(_, reason)| reason);
            match error.field.as_deref().and_then(label).zip(reason) {
                Some((label, reason)) => Error::invalid(&label, reason),
                None => error.into(),
            }
        })
    }

    fn terminal(&self) -> Result<Option<JobTerminal>> {
        let size = |text: &str| text.parse().map_err(|_| "use a number".to_owned());
        let timeout = Some(self.get("detach-timeout"));
        let terminal = JobTerminal {
            rows: parse_field("Rows", Some(self.get("rows")), size)?,
            columns: parse_field("Columns", Some(self.get("columns")), size)?,
            detach_timeout_seconds: parse_field("Interactive", timeout, parse::positive_seconds)?,
        };
        Ok((!self.get("interactive").is_empty()).then_some(terminal))
    }

    /// Replaces the fields of a job request in an error of the API with what the user sees.
    pub(super) fn name_fields(&self, mut error: Error) -> Error {
        let problem = &mut error.0;
        for invalid in &mut problem.errors {
            let option = option_of(&invalid.field);
            let name = match self.mode() {
                Mode::Form => label(&option).unwrap_or(option),
                Mode::Script => option,
                Mode::File => continue,
            };
            let rest = problem.detail.strip_prefix(&invalid.field);
            if let Some(rest) = rest.filter(|rest| rest.starts_with(':')) {
                problem.detail = format!("{name}{rest}");
            }
            invalid.field = name;
        }
        error
    }
}

/// The label for an option such as `--mem` or `--env HOME`.
fn label(option: &str) -> Option<String> {
    let option = option.strip_prefix("--")?;
    let (name, part) = option.split_at(option.find(' ').unwrap_or(option.len()));
    Some(format!("{}{part}", fields::of_option(name)?.field.label))
}

impl From<UsageError> for Error {
    fn from(usage: UsageError) -> Error {
        let mut error = Error::bad_request(usage.message);
        error.0.hint = usage.hint;
        error
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use notation::declaration::Table;
    use notation::job::options::JobTable;
    use serde_json::json;

    use super::*;

    #[test]
    fn every_job_option_has_a_field() {
        // The field `entries` and the attachments replace the files.
        let others = [
            "no-exclusive",
            "each-line",
            "from-json",
            "each-row",
            "worksheet",
            "header-row",
            "separator",
            "sheet-keep",
            "upload",
            "environment",
        ];
        for option in JobTable::options().map(|option| option.name) {
            let has_field = fields::of_option(option).is_some();
            assert_ne!(has_field, others.contains(&option), "{option}");
        }
    }

    #[test]
    fn what_the_form_would_change_opens_as_a_job_file() {
        for (fields, mode) in [
            (
                json!({"argv": ["sh", "-c", "a\n'b'"], "terminal": {}}),
                Mode::Form,
            ),
            (
                json!({"script": "#GO -e HOME\n", "entries": [" a"]}),
                Mode::Form,
            ),
            (json!({"script": "a\rb"}), Mode::File),
            (json!({"script": "#GO --tag a\na\rb"}), Mode::File),
            (json!({"script": "a", "args": ["b\nc"]}), Mode::File),
            (json!({"env": {"A": "1\nB=2"}}), Mode::File),
            (json!({"entries": ["a", ""]}), Mode::File),
        ] {
            let request = serde_json::from_value(fields).unwrap();
            let draft = Draft::of(&request, Mode::Form);
            assert_eq!(draft.mode(), mode, "{request:?}");
            assert_eq!(draft.request(&TimeZone::UTC).unwrap(), request);
        }
    }

    #[test]
    fn typed_job_file_must_repeat_the_options_of_its_script() {
        let draft = Draft::of_file(FileFormat::Yaml, r##"script: "#GO -a 1-3""##.into());
        let error = draft.request(&TimeZone::UTC).unwrap_err();
        assert!(error.0.detail.contains("--array would be ignored"));
    }
}
