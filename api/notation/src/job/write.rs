//! Writes a job request as options and as a script: the inverse of [`build_request`].

use api_types::jobs::request::JobRequest;
use jiff::tz::TimeZone;

use super::options::{JobOptions, JobTable, LineParser};
use super::{Program, RemoteClient, build_request, directive};
use crate::declaration::{Syntax, Table, json};
pub use crate::format::shell_line as join;

/// Most options of a command line. The time to parse it again grows with their square.
const LINE_OPTIONS_MAX: usize = 1_000;

/// Options by their long names, without `--`, with their values; `None` for a flag.
#[derive(Default)]
pub struct Options(pub Vec<(&'static str, Option<String>)>);

impl Options {
    /// The options that set the fields of a request. The program, the entries, `only_tasks` and the
    /// terminal have none. Some values cannot be written, such as the tag `none`: to be sure, parse
    /// the result.
    pub fn of(job: &JobRequest) -> Options {
        let object = serde_json::json!(job);
        let mut options = Vec::new();
        for option in JobTable::options() {
            let value = json::get(&object, option.path);
            if let Some(flag_value) = option.kind.flag_value() {
                options.extend((*value == flag_value).then_some((option.name, None)));
                continue;
            }
            let texts = match option.writer {
                Some(write) => write(job),
                None if value.is_null() || matches!(option.syntax, Syntax::File) => continue,
                None if option.is_repeatable => option.kind.write_items(value),
                None => vec![option.kind.write_items(value).join(",")],
            };
            options.extend(texts.into_iter().map(|text| (option.name, Some(text))));
        }
        Options(options)
    }
}

/// Writes a request as a script whose `#GO` lines replace those of its own script. With
/// `request.args`, `goctl submit` turns it into the same request, but for these lines.
///
/// Returns `None` if no script can do that, for example for a value with a newline.
pub fn script(request: &JobRequest) -> Option<String> {
    let body = directive::remove(request.script.as_deref().unwrap_or_default());
    let (first_line, code) = match body.split_once('\n') {
        Some((first, _)) if first.starts_with("#!") => body.split_at(first.len() + 1),
        Some(_) | None => ("", &*body),
    };
    let mut text = first_line.to_owned();
    for option in Options::of(request).0 {
        text.push_str(&format!("#GO {}\n", join(&words(option))));
    }
    text.push_str(code);
    let program = Program::Script {
        origin: String::new(),
        name: None,
        text: text.clone(),
        args: request.args.clone(),
    };
    let client = RemoteClient(TimeZone::UTC);
    let mut parsed = build_request(program, &JobOptions::default(), true, &client).ok()?;
    parsed.script.clone_from(&request.script);
    (is_plain(&text) && parsed == *request).then_some(text)
}

/// Writes a request without a script as the arguments of `goctl submit`, quoted for a shell.
///
/// Returns `None` if no arguments give the same request.
pub fn command_line(request: &JobRequest) -> Option<String> {
    let options = Options::of(request).0.into_iter();
    if options.len() > LINE_OPTIONS_MAX {
        return None;
    }
    let mut line: Vec<String> = options.flat_map(words).collect();
    let options = LineParser::default().parse(&line).ok()?;
    let program = Program::Argv(request.argv.clone());
    let client = RemoteClient(TimeZone::UTC);
    let parsed = build_request(program, &options, false, &client).ok()?;
    line.extend((!request.argv.is_empty()).then(|| "--".into()));
    line.extend(request.argv.iter().cloned());
    (line.iter().all(|word| is_plain(word)) && parsed == *request).then(|| join(&line))
}

/// Whether a text survives being shown on a page or a terminal, and copied from there.
pub fn is_plain(text: &str) -> bool {
    !text.contains(|c: char| c.is_ascii_control() && !matches!(c, '\n' | '\t'))
}

fn words((name, value): (&str, Option<String>)) -> Vec<String> {
    match value {
        Some(value) if value.starts_with('-') => vec![format!("--{name}={value}")],
        value => [format!("--{name}")].into_iter().chain(value).collect(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use serde_json::json;

    use super::*;
    use crate::job::file::{self, FileFormat};

    const EVERY_OPTION: &str = "#!/bin/sh
#GO -n a -i b:1 --pull never --cpu 0.125 --mem 1025K --gpus 2:a100 -L x:2 -C '!ssd' --prefer r=1
#GO --exclusive --placement pack -N 2 --time 90061 --grace 0 --signal USR1@60 --no-requeue --fresh
#GO --retry 3:oom --retry-delay 5 --retry-mem 1.5x --retry-mem-max 1T -e A= -v d/s:ro --tag=-t
#GO --project p --queue q --network host --root --output-limit 7B --secret s=f -p 80 --nice -1
#GO --disk-limit 1G --input https://h/1:2: --output a:d/b --notify end,time50 --mail-user a@b
#GO --webhook w -a 1-9%2 --max-running 1 --max-failures 2 -d afterok:1 --begin +1h --hold
#GO --workdir /w --stdin i --stdout o --stderr e --append-output --upload u --environment e.yml
true
";

    fn request(fields: serde_json::Value) -> JobRequest {
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn every_option_is_written() {
        let program = Program::Script {
            origin: String::new(),
            name: None,
            text: EVERY_OPTION.into(),
            args: Vec::new(),
        };
        let client = RemoteClient(TimeZone::UTC);
        let mut job = build_request(program, &JobOptions::default(), true, &client).unwrap();
        job.requeue = Some(true);
        let text = script(&job).unwrap();
        assert!(text.starts_with("#!/bin/sh\n#GO --name a\n") && text.ends_with("\ntrue\n"));
        let mut written = JobRequest::default();
        let line: Vec<String> = Options::of(&job).0.into_iter().flat_map(words).collect();
        let options = LineParser::default().parse(&line).unwrap();
        options.apply(&mut written, &client).unwrap();
        written.script = Some(EVERY_OPTION.into());
        assert_eq!(written, job);
        for option in JobTable::options() {
            // A delay is not stored at the path of `--begin`.
            let is_set = option.name == "begin" || !json::get(&json!(job), option.path).is_null();
            let is_alternative = ["no-requeue", "no-exclusive", "warm"].contains(&option.name);
            assert_eq!(
                options.has(option.name),
                is_set && !is_alternative,
                "{}",
                option.name
            );
        }
    }

    #[test]
    fn job_with_too_many_options_has_no_command_line() {
        for (count, has_line) in [(LINE_OPTIONS_MAX, true), (LINE_OPTIONS_MAX + 1, false)] {
            let tags = Vec::from_iter((0..count).map(|number| format!("t{number}")));
            let job = request(json!({"argv": ["true"], "tags": tags}));
            assert_eq!(command_line(&job).is_some(), has_line);
        }
    }

    #[test]
    fn values_cannot_leave_their_line() {
        for value in [
            "a b",
            "'\"\\",
            "$(x) `y` !z # c",
            "--root",
            " é\u{a0}",
            "\t",
        ] {
            let job = request(json!({"script": "true\n", "name": value, "env": {"A": value}}));
            assert_eq!(script(&job).unwrap().lines().count(), 3, "{value}");
        }
        for value in ["a\nrm x", "a\n#GO --root", "a\rb", "\0", "\x1b\x7f", "none"] {
            let job = request(json!({"script": "true\n", "tags": [value]}));
            assert_eq!(script(&job), None, "{value}");
            let (format, text) = file::write(&job);
            assert_eq!(
                FileFormat::parse_job(format, &text, &RemoteClient(TimeZone::UTC)),
                Ok(job)
            );
        }
    }
}
