//! Writes a job request as options and as a script: the inverse of [`build_request`].

use api_types::files::staging::Input;
use api_types::jobs::request::{ContainerReuse, JobRequest, SecretRef, VolumeMount};
use jiff::tz::TimeZone;
use serde::Serialize;

use super::options::{JobOptions, LineParser};
use super::{Program, RemoteClient, build_request, directive};
use crate::format::exact_size;

/// Options by their long names, without `--`, with their values; `None` for a flag.
#[derive(Default)]
pub struct Options(pub Vec<(&'static str, Option<String>)>);

impl Options {
    /// The options that set the fields of a request. The program, the entries, `only_tasks` and the
    /// terminal have none. Some values cannot be written, such as the tag `none`: to be sure, parse
    /// the result.
    pub fn of(job: &JobRequest) -> Options {
        let mut options = Options::default();
        options.add("name", &job.name);
        options.add("image", &job.image);
        options.add("project", &job.project);
        options.add("queue", &job.queue);
        options.add_resources(job);
        options.add_container(job);
        options.add_scheduling(job);
        options.add("retry", &job.retry);
        options.add("retry-delay", job.retry_delay_seconds.map(duration));
        options.add("retry-mem", job.retry_memory_factor);
        options.add("retry-mem-max", job.retry_memory_max_bytes.map(exact_size));
        options.flag("requeue", job.requeue == Some(true));
        options.flag("no-requeue", job.requeue == Some(false));
        let events = job.notify.as_ref().map(|events| match &events[..] {
            [] => "none".into(),
            events => Vec::from_iter(events.iter().map(|event| event.as_str())).join(","),
        });
        options.add("notify", events);
        options.add("mail-user", &job.mail_user);
        options.add("webhook", &job.webhook);
        options.add("tag", &job.tags);
        options
    }

    fn add_resources(&mut self, job: &JobRequest) {
        self.add("cpu", job.cpu);
        self.add("mem", job.memory_bytes.map(exact_size));
        let model = job.gpu_model.as_ref().map(|model| format!(":{model}"));
        let model = model.unwrap_or_default();
        self.add("gpus", job.gpus.map(|count| format!("{count}{model}")));
        let licenses = job.licenses.iter();
        self.add("license", licenses.map(|(name, n)| format!("{name}:{n}")));
        self.add("time", job.time_limit_seconds.map(duration));
        self.add("grace", job.grace_period_seconds.map(duration));
        self.add("signal", &job.signal);
        self.add("output-limit", job.output_limit_bytes.map(exact_size));
        self.add("disk-limit", job.disk_limit_bytes.map(exact_size));
    }

    fn add_container(&mut self, job: &JobRequest) {
        self.add("pull", job.pull.map(variant));
        self.add("entrypoint", job.entrypoint.as_deref().map(join));
        self.add("workdir", &job.workdir);
        self.add("stdin", &job.stdin);
        self.add("stdout", &job.stdout);
        self.add("stderr", &job.stderr);
        self.flag("append-output", job.append_output);
        let variables = job.env.iter();
        self.add("env", variables.map(|(name, it)| format!("{name}={it}")));
        self.add("volume", job.volumes.iter().map(volume));
        self.add("secret", job.secrets.iter().map(secret));
        self.add("input", job.inputs.iter().map(input));
        let outputs = job.outputs.iter();
        let outputs = outputs.map(|it| format!("{}:{}", it.path, it.destination));
        self.add("output", outputs);
        self.add("network", job.network.map(variant));
        self.add("publish", &job.ports);
        self.flag("root", job.run_as_root);
        self.flag("fresh", job.container_reuse == Some(ContainerReuse::Fresh));
        self.flag("warm", job.container_reuse == Some(ContainerReuse::Warm));
    }

    fn add_scheduling(&mut self, job: &JobRequest) {
        self.add("constraint", &job.constraints);
        self.add("prefer", &job.preferences);
        self.flag("exclusive", job.exclusive);
        self.add("placement", job.placement.map(variant));
        self.add("nodes", job.nodes);
        self.add("array", &job.array);
        self.add("max-running", job.max_running);
        self.add("max-failures", job.max_failures);
        self.add("dependency", &job.dependency);
        self.add("begin", &job.begin_at);
        let delay = job.begin_delay_seconds.map(duration);
        self.add("begin", delay.map(|delay| format!("+{delay}")));
        self.add("nice", job.nice);
        self.flag("hold", job.hold);
    }

    fn add(&mut self, name: &'static str, values: impl IntoIterator<Item: ToString>) {
        let values = values.into_iter();
        self.0.extend(values.map(|it| (name, Some(it.to_string()))));
    }

    fn flag(&mut self, name: &'static str, is_set: bool) {
        self.0.extend(is_set.then_some((name, None)));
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
    let mut parsed = build_request(program, JobOptions::default(), true, &client).ok()?;
    parsed.script.clone_from(&request.script);
    (is_plain(&text) && parsed == *request).then_some(text)
}

/// Writes a request without a script as the arguments of `goctl submit`, quoted for a shell.
///
/// Returns `None` if no arguments give the same request.
pub fn command_line(request: &JobRequest) -> Option<String> {
    let options = Options::of(request).0.into_iter();
    let mut line: Vec<String> = options.flat_map(words).collect();
    let options = LineParser::default().parse(&line).ok()?;
    let (program, client) = (request.argv.clone(), RemoteClient(TimeZone::UTC));
    let parsed = build_request(Program::Argv(program), options, false, &client).ok()?;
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

/// Joins words to a line that a shell splits into the same words. Empty if one contains NUL.
pub fn join(words: &[String]) -> String {
    let is_literal = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
    let quote = |word: &String| match !word.is_empty() && word.chars().all(is_literal) {
        true => Some(word.clone()),
        false => shlex::try_quote(word).ok().map(String::from),
    };
    let words: Option<Vec<String>> = words.iter().map(quote).collect();
    words.unwrap_or_default().join(" ")
}

fn duration(seconds: u64) -> String {
    match seconds {
        0 => "0".into(),
        _ => crate::format::span(seconds),
    }
}

/// The name of a variant in JSON, which is also its name as a value of an option.
fn variant(value: impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().unwrap_or_default().into()
}

fn volume(mount: &VolumeMount) -> String {
    let slash = if mount.sub_path.is_empty() { "" } else { "/" };
    let mode = if mount.read_only { ":ro" } else { "" };
    format!("{}{slash}{}{mode}", mount.name, mount.sub_path)
}

fn secret(secret: &SecretRef) -> String {
    match secret.file.as_str() {
        "" => secret.name.clone(),
        file => format!("{}={file}", secret.name),
    }
}

fn input(input: &Input) -> String {
    let is_same = |parsed: Input| parsed == *input;
    match crate::parse::staging::input(&input.source).is_ok_and(is_same) {
        true => input.source.clone(),
        false => format!("{}:{}", input.source, input.path),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use clap::CommandFactory;
    use serde_json::json;

    use super::*;
    use crate::job::file::{self, FileFormat};
    use crate::job::options::DirectiveLine;

    const EVERY_OPTION: &str = "#!/bin/sh
#GO -n a -i b:1 --pull never --cpu 0.125 --mem 1025K --gpus 2:a100 -L x:2 -C '!ssd' --prefer r=1
#GO --exclusive --placement pack -N 2 --time 90061 --grace 0 --signal USR1@60 --no-requeue --fresh
#GO --retry 3:oom --retry-delay 5 --retry-mem 1.5x --retry-mem-max 1T -e A= -v d/s:ro --tag=-t
#GO --project p --queue q --network host --root --output-limit 7B --secret s=f -p 80 --nice -1
#GO --disk-limit 1G --input https://h/1:2: --output a:d/b --notify end,time50 --mail-user a@b
#GO --webhook w -a 1-9%2 --max-running 1 --max-failures 2 -d afterok:1 --begin +1h --hold
#GO --workdir /w --stdin i --stdout o --stderr e --append-output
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
        let mut job = build_request(program, JobOptions::default(), true, &client).unwrap();
        job.requeue = Some(true);
        let text = script(&job).unwrap();
        assert!(text.starts_with("#!/bin/sh\n#GO --name a\n") && text.ends_with("\ntrue\n"));
        let others = "no-requeue no-exclusive warm entrypoint each-line from-json";
        for option in DirectiveLine::command().get_arguments() {
            let name = option.get_long().unwrap();
            let is_written = Options::of(&job).0.iter().any(|(it, _)| *it == name);
            assert_ne!(is_written, others.split(' ').any(|it| it == name), "{name}");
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
