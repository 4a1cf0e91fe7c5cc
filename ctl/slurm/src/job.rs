//! Builds the job request that the options of `sbatch` and `srun` describe, and submits it.

use std::path::{Path, PathBuf};

use api_types::jobs::JobRef;
use api_types::jobs::request::{Compat, JobRequest, SubmitResponse};
use api_types::limits::NAME_BYTES_MAX;
use jiff::SignedDuration;
use notation::parse::events;
use notation::sizing;
use reqwest::Method;

use super::context::Context;
use super::options::{Options, invalid, items, refused};

use super::row::{COMMENT_TAG, NO_INDEX, QOS_TAG, WCKEY_TAG};
use super::site::{Site, absolute};
use super::{constraint, export, nodes, partition, values};
use ctl::client::{Request, new_idempotency_key};
use ctl::commands::scheduling::{pending, why};
use ctl::error::{CliError, ErrorKind};

/// Slurm's default for `--nice` without a value.
const NICE_DEFAULT: i64 = 100;
const NO_HOST_NETWORK: &str = "warning: without the network `host`, srun works, but MPI and other \
    programs cannot connect the nodes: ask your administrators for it";
/// The annotation with the notices about a submission, one on each line.
const NOTICES_ANNOTATION: &str = "slurm.notices";
/// The annotation with the path of the script, by which scripts find their folder.
pub(super) const COMMAND_ANNOTATION: &str = "slurm.command";
/// Values of `--mail-type` for which the cluster sends no mail.
const OTHER_MAIL_TYPES: [&str; 3] = ["ARRAY_TASKS", "REQUEUE", "STAGE_OUT"];

/// Shortens a name or a tag to what the API accepts.
pub(super) fn shorten(text: &str) -> &str {
    let mut prefixes = (0..=NAME_BYTES_MAX).rev().filter_map(|end| text.get(..end));
    prefixes.next().unwrap_or_default()
}

/// A job before its submission.
pub(super) struct Draft<'a> {
    context: &'a Context<'a>,
    options: &'a Options,
    /// `salloc`, `sbatch` or `srun`.
    command: &'static str,
    pub(super) request: JobRequest,

    site: Site,
    /// The directory that relative paths begin in.
    dir: PathBuf,
}

impl<'a> Draft<'a> {
    /// A job without its program and its streams.
    pub(super) async fn new(
        context: &'a Context<'a>,
        options: &'a Options,
        (command, default_name): (&'static str, &str),
    ) -> Result<Draft<'a>, CliError> {
        let request = scheduling(context, options)?;
        let site = Site::read(context, options).await?;
        let submit_dir = submit_dir(context, &site)?;
        let mut draft = Draft {
            context,
            options,
            command,
            request,
            site,
            dir: absolute(&submit_dir, options.get("chdir").unwrap_or(".")),
        };
        let name = options.get("job-name").unwrap_or(default_name);
        draft.request.name = Some(shorten(name).into());
        draft.request.workdir = Some(match options.get("container-workdir") {
            Some(dir) => dir.into(),
            None => {
                (draft.site).require(&draft.dir, false, ("the directory", "--chdir"))?;
                text_of(&draft.dir)?
            }
        });
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let variables = [
            ("SLURM_SUBMIT_DIR", submit_dir.to_str()),
            ("SLURM_SUBMIT_HOST", Some(host.trim())),
            ("SLURM_CLUSTER_NAME", Some(context.me.cluster.as_str())),
            ("SLURM_OPEN_MODE", options.get("open-mode")),
            ("SLURM_JOB_QOS", options.get("qos")),
            ("SLURM_GPU_BIND", options.get("gpu-bind")),
            ("SLURM_JOB_DEPENDENCY", options.get("dependency")),
            ("SLURM_DISTRIBUTION", options.get("distribution")),
        ];
        for (name, value) in variables {
            (draft.request.env).extend(value.map(|value| (name.into(), value.into())));
        }
        for notice in nodes::apply(context, options, &mut draft.request).await? {
            draft.notice(&notice);
        }
        let project = draft
            .request
            .project
            .as_deref()
            .unwrap_or(context.me.user.project());
        if draft.request.nodes.is_some()
            && !draft.site.connect_nodes(&context.me.user.name, project)
        {
            draft.notice(NO_HOST_NETWORK);
        }
        if options
            .get("gpu-bind")
            .is_some_and(|kind| !kind.ends_with("none"))
        {
            draft.notice("ignored, because only --gpus-per-task binds GPUs: --gpu-bind");
        }
        if options.has("qos") && draft.site.qos_rules.is_empty() {
            draft.notice("ignored, because this site maps none to a queue: --qos");
        }
        Ok(draft)
    }

    /// Tells the user on a terminal, and in the job.
    pub(super) fn notice(&mut self, text: &str) {
        record_notice(&mut self.request, text);
        if self.options.has("quiet") {
            return;
        }
        if self.options.has("test-only") {
            // No job will have it.
            ctl::output::print_stderr(&format!("{}: {text}", self.command));
        } else {
            super::print_notice(self.command, text);
        }
    }

    /// The absolute path for the value of `--input`, `--output` or `--error`. Mounts its volume.
    pub(super) fn file(&mut self, option: &str, path: &str) -> Result<String, CliError> {
        let path = absolute(&self.dir, path);
        let names = ("the file", &*format!("--{option}"));
        self.site.require(&path, option != "input", names)?;
        // No error: an earlier job may create it. Names with placeholders are not known yet.
        let is_known = |dir: &&Path| !dir.to_string_lossy().contains(['{', '%']);
        let is_missing = |dir: &&Path| dir.try_exists().is_ok_and(|exists| !exists);
        if let Some(dir) = path.parent().filter(is_known).filter(is_missing) {
            let dir = dir.display();
            self.notice(&format!(
                "warning: --{option} needs {dir}, which does not exist"
            ));
        }
        text_of(&path)
    }

    /// The complete request.
    pub(super) async fn finish(mut self) -> Result<JobRequest, CliError> {
        let container = export::Container {
            has_own_image: self.options.get("container-image").is_some(),
            can_write: &|path| self.site.can_write(Path::new(path)),
        };
        let list = self.options.get("export").unwrap_or("ALL");
        let own = &self.context.session.environment.variables;
        let mut variables = export::variables(list, own, &container)?;
        let named = export::names(list);
        if let Some(implied) = self.request.env.get_mut(super::resources::IMPLIED) {
            let is_set = |name: &str| {
                named.iter().any(|own| own == name)
                    || self.command == "srun" && name == "SLURM_NTASKS"
            };
            *implied = Vec::from_iter(implied.split(' ').filter(|name| !is_set(name))).join(" ");
        }
        if container.has_own_image {
            // Only the node knows the variables of the image.
            variables.insert("SLURM_OVERRIDES_IMAGE".into(), named.join(" "));
        }
        variables.append(&mut self.request.env);
        self.request.env = variables;
        let items: Vec<&str> = list.split(',').collect();
        for (name, _) in std::env::vars_os().filter(|(_, value)| value.to_str().is_none()) {
            let name = name.to_string_lossy();
            if items.contains(&"ALL") || items.contains(&&*name) {
                self.notice(&format!("{name} is not copied, because it is not UTF-8"));
            }
        }
        self.site.apply(&mut self.request);
        let queues = partition::candidates(self.options, &self.site.qos_rules)?;
        let (queue, notices) = partition::choose(self.context, &queues, &self.request).await?;
        self.request.queue = queue;
        for notice in notices {
            self.notice(&notice);
        }
        if let Some(signal) = self.options.get("signal") {
            self.request.signal = Some(signal.into());
        }
        Ok(self.request)
    }
}

/// The current directory. By the name that the shell has for it, if only that is in a volume.
fn submit_dir(context: &Context<'_>, site: &Site) -> Result<PathBuf, CliError> {
    let dir = std::env::current_dir()?;
    let logical = context.session.environment.get("PWD").map(PathBuf::from);
    let logical = logical.filter(|it| it.canonicalize().is_ok_and(|it| it == dir));
    let logical = logical.filter(|logical| site.has(logical) && !site.has(&dir));
    Ok(logical.unwrap_or(dir))
}

fn text_of(path: &Path) -> Result<String, CliError> {
    let text = path.to_str().map(String::from);
    text.ok_or_else(|| CliError::usage(format!("{} is not UTF-8", path.display())))
}

/// The fields that say when, where and for whom the job runs.
fn scheduling(context: &Context<'_>, options: &Options) -> Result<JobRequest, CliError> {
    let text = |name| options.get(name).map(String::from);
    let labels = |name| {
        options
            .parsed(name, constraint::labels)
            .map(Option::unwrap_or_default)
    };
    let tags = [
        ("comment", COMMENT_TAG),
        ("wckey", WCKEY_TAG),
        ("qos", QOS_TAG),
    ]
    .into_iter();
    let tags = tags.filter_map(|(name, prefix)| Some(format!("{prefix}{}", options.get(name)?)));
    let tags = tags.map(|tag| shorten(&tag.replace(char::is_control, " ")).to_owned());
    let nice = options.parsed("nice", |it| it.parse().map_err(|_| "a whole number"))?;

    let requeue = options.last_of(&["requeue", "no-requeue"]);
    let mut request = JobRequest {
        compat: Some(Compat::Slurm),
        tags: tags.collect(),
        project: text("account").map(|name| name.replace('@', ".")),

        constraints: labels("constraint")?,
        preferences: labels("prefer")?,
        exclusive: options.has("exclusive"),
        time_limit_seconds: options
            .parsed("time", |text| {
                sizing::split(text).1.map_or(Ok(None), values::time_limit)
            })?
            .flatten(),
        auto_time: options
            .get("time")
            .is_some_and(|text| sizing::split(text).0),
        auto_memory: options
            .last_of(&["mem", "mem-per-cpu", "mem-per-gpu"])
            .is_some_and(|(_, text)| sizing::split(text).0),
        requeue: requeue.map(|(name, _)| name == "requeue"),
        nice: nice.or(options.has("nice").then_some(NICE_DEFAULT)),
        array: text("array").map(|list| list.replace(['[', ']'], "")),
        dependency: text("dependency"),
        begin_at: options.parsed("begin", |text| begin(context, text))?,
        hold: options.has("hold"),
        no_api: options.has("no-api"),
        allow_oom_kills: options.has("allow-oom-kills"),
        full_api: options.has("full-api"),
        append_output: options.parsed("open-mode", appends)?.unwrap_or(false),
        ..JobRequest::default()
    };
    for license in items(options.get("licenses").unwrap_or_default()) {
        let (name, count) = license.split_once([':', '*']).unwrap_or((license, "1"));
        let count = values::count(count).map_err(|it| invalid("licenses", license, it))?;
        request.licenses.insert(name.into(), count);
    }
    let mut types = options.list("mail-type");
    types.retain(|name| !OTHER_MAIL_TYPES.contains(&name.to_uppercase().as_str()));
    if !types.is_empty() {
        let events = events(&types.join(",").to_uppercase().replace("START", "BEGIN"))
            .map_err(CliError::usage)?;
        request.mail_user = text("mail-user").filter(|_| !events.is_empty());
        request.notify = Some(events);
    }
    Ok(request)
}

fn appends(mode: &str) -> Result<bool, &'static str> {
    let is_known = ["append", "truncate"].iter().any(|it| it.starts_with(mode));
    (is_known.then(|| mode.starts_with('a'))).ok_or("append or truncate")
}

/// A time of day that has passed is tomorrow's.
fn begin(context: &Context<'_>, text: &str) -> Result<String, &'static str> {
    let at = values::time(text, &context.now)?;
    let is_time_of_day =
        ["midnight", "noon"].contains(&text) || text.contains(':') && !text.contains(['-', '/']);
    let tomorrow = at.checked_add(SignedDuration::from_hours(24)).ok();
    let tomorrow = tomorrow.filter(|_| is_time_of_day && at < context.now.timestamp());
    Ok(tomorrow.unwrap_or(at).to_string())
}

/// Converts a file name pattern of `sbatch` to a path with the placeholders of the API.
pub(super) fn expand_pattern(
    pattern: &str,
    (name, user): (&str, &str),
    is_array: bool,
) -> Result<String, CliError> {
    /// Slurm pads numbers to at most this width.
    const PADDING_MAX: usize = 10;
    if pattern.contains('\\') {
        return Ok(pattern.replace('\\', ""));
    }
    let (mut path, mut rest) = (String::new(), pattern);
    while let Some((text, after)) = rest.split_once('%') {
        let (digits, after) = after.split_at(after.bytes().take_while(u8::is_ascii_digit).count());
        let (width, mut chars) = (digits.parse().unwrap_or(0).min(PADDING_MAX), after.chars());
        path += text;
        path += &match chars.next() {
            Some('j' | 'J' | 'A' | 'a') if width > 1 => {
                let remedy = "omit the width, or redirect the output in the script";
                return Err(refused(&format!("padding in {pattern}"), remedy));
            }
            Some('j' | 'J') => "{number}".into(),
            Some('A') => "{job}".into(),
            Some('a') if is_array => "{task}".into(),
            Some('a') => NO_INDEX.to_string(),
            Some('N') => "{node}".into(),
            Some('n' | 't') => "0".repeat(width.max(1)),
            Some('s') => "batch".into(),
            Some('u') => user.into(),
            Some('x') => name.into(),
            Some('%') | None => "%".into(),
            Some(other) => format!("%{digits}{other}"),
        };
        rest = chars.as_str();
    }
    Ok(path + rest)
}

/// `--test-only`: prints when the job would start.
pub(super) async fn check(context: &Context<'_>, request: JobRequest) -> Result<u8, CliError> {
    let explanation = partition::explain(context, request).await?;
    why::print_check(context.session, &explanation).map(|()| 0)
}

/// Submits a job. As in Slurm, mail that cannot be sent is no error, and a job that can never start
/// is one.
pub(super) async fn submit(context: &Context<'_>, request: JobRequest) -> Result<JobRef, CliError> {
    Ok(submit_with_response(context, request).await?.id.into())
}

/// Like [`submit`], with all that the head has responded.
pub(super) async fn submit_with_response(
    context: &Context<'_>,
    mut request: JobRequest,
) -> Result<SubmitResponse, CliError> {
    let submitted = match post(context, &request).await {
        Err(error) if request.notify.is_some() && is_rejection(&error) => {
            (request.notify, request.mail_user) = (None, None);
            let notice = format!("no mail is sent: {}", error.message);
            record_notice(&mut request, &notice);
            let submitted = post(context, &request).await?;
            super::print_notice("warning", &notice);
            submitted
        }
        result => result?,
    };
    match pending::cancel_if_unsatisfiable(context.client, submitted.id.into()).await {
        Some(error) if request.image.is_none() => Err(error.hint(
            "see sinfo; if an image is required, use --container-image or ask your administrators",
        )),
        Some(error) => Err(error),
        None => Ok(submitted),
    }
}

fn record_notice(request: &mut JobRequest, text: &str) {
    let notices = request.annotations.entry(NOTICES_ANNOTATION.into());
    notices.or_default().push_str(&format!("{text}\n"));
}

fn is_rejection(error: &CliError) -> bool {
    matches!(error.kind, ErrorKind::Forbidden | ErrorKind::Usage)
}

async fn post(context: &Context<'_>, request: &JobRequest) -> Result<SubmitResponse, CliError> {
    let post = Request::new(Method::POST, "/jobs").body(request)?;
    let post = post.idempotency_key(&new_idempotency_key()?);
    match context.client.request_json::<SubmitResponse>(&post).await {
        Err(error) if error.kind == ErrorKind::Unreachable => {
            Err(error.hint("the job may have been submitted: see squeue"))
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_become_placeholders() {
        let expand = |pattern, is_array| expand_pattern(pattern, ("n%j", "ada"), is_array).ok();
        for (pattern, is_array, expected) in [
            ("%x-%u-%j_%3t.%N", false, "n%j-ada-{number}_000.{node}"),
            ("%A_%a.%J", true, "{job}_{task}.{number}"),
            ("%a 100%% %z %", false, "4294967294 100% %z %"),
            ("\\%j", false, "%j"),
        ] {
            assert_eq!(expand(pattern, is_array).as_deref(), Some(expected));
        }
        assert_eq!(expand("%4a", true), None);
    }

    #[test]
    fn names_are_cut_between_characters() {
        assert_eq!(shorten(&"€".repeat(50)).len(), 126);
        assert_eq!(shorten("short"), "short");
    }
}
