//! Validation of a [`JobSpec`] by itself. Whether a node is large enough is decided by the
//! scheduler, whether the owner may submit it by `apply`.

mod attachments;
mod checkpoint;
mod execution;
mod placement;
mod staging;
mod version;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{FieldError, JobSpec, Program, field_error};
use crate::cluster::policy::Network;
use crate::jobs::array::ArraySpec;
use crate::jobs::image::Reference;
use crate::jobs::retry::Cause;
use crate::limits::{
    self, ANNOTATION_BYTES_MAX, ANNOTATIONS_MAX, ARRAY_TASKS_MAX, CONDITIONS_MAX,
    CORRESPONDING_MAX, DETACH_TIMEOUT_MAX, DETACH_TIMEOUT_MIN, ENTRY_BYTES_MAX, GANG_NODES_MAX,
    GPUS_MAX, JOB_LICENSES_MAX, MAIL_ADDRESS_BYTES_MAX, NAME_BYTES_MAX, RETRIES_MAX,
    RETRY_BACKOFF_MAX, RETRY_MEMORY_FACTOR_MAX, SELECTORS_MAX,
};
use crate::name::{is_printable_name, is_valid_name};
use crate::notifications::mail_domain;
use crate::resource::Resources;

/// Errors that are reported of the arguments, and of the variables.
const ERRORS_PER_LIST_MAX: usize = 1_024;

impl JobSpec {
    /// Returns all errors in the spec; empty if it is valid.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        self.validate_names(&mut errors);
        self.validate_program(&mut errors);
        self.validate_env(&mut errors);
        self.validate_resources(&mut errors);
        self.validate_options(&mut errors);
        self.validate_secrets(&mut errors);
        self.validate_network(&mut errors);
        errors.extend(self.gpu_error());
        errors.extend(self.license_error());
        errors.extend(self.selector_error());
        errors.extend(self.node_list_error());
        errors.extend(self.node_resource_error());
        errors.extend(self.gang_error());
        errors.extend(self.retry_error());
        if let Some(what) = self.auto_memory().and(self.needs_fixed_memory()) {
            errors.push(field_error(
                "resources.memory",
                format!("auto is not possible for {what}"),
                "give a size",
            ));
        }
        if self.execution().debug && self.terminal.is_some() {
            errors.push(field_error(
                "debug",
                "not possible for a job with a terminal".into(),
                "run a shell, and start the program from it",
            ));
        }
        self.validate_notify(&mut errors);
        errors.extend(self.staging_error());
        errors.extend(self.array_error());
        errors.extend(self.attachment_error());
        errors.extend(self.dependency_error());
        errors.extend(self.terminal_error());
        errors.extend(self.execution_error());
        errors.extend(self.annotation_error());
        errors
    }

    pub(super) fn validate_names(&self, errors: &mut Vec<FieldError>) {
        if !is_printable_name(&self.name) {
            let message = format!("must be 1 to {} printable bytes", limits::NAME_BYTES_MAX);
            errors.push(field_error(
                "name",
                message,
                "choose a short name without control characters",
            ));
        }
        if self.tags.len() > limits::TAGS_MAX {
            let message = format!("{} tags, at most {}", self.tags.len(), limits::TAGS_MAX);
            errors.push(field_error("tags", message, "use fewer tags"));
        }
        for (index, tag) in self
            .tags
            .iter()
            .enumerate()
            .filter(|(_, tag)| !is_printable_name(tag))
        {
            let message = format!(
                "`{}` is not 1 to {} printable bytes",
                excerpt(tag),
                limits::NAME_BYTES_MAX
            );
            errors.push(field_error(
                &format!("tags[{index}]"),
                message,
                "use short, printable tags",
            ));
        }
        if !self.image.is_empty()
            && let Err(reason) = Reference::parse(&self.image)
        {
            let message = format!(
                "`{}` is not an image reference: {reason}",
                excerpt(&self.image)
            );
            errors.push(field_error(
                "image",
                message,
                "write it as `registry/repository:tag`",
            ));
        }
        if self.volumes.len() > limits::JOB_VOLUMES_MAX {
            let message = format!(
                "{} volumes, at most {}",
                self.volumes.len(),
                limits::JOB_VOLUMES_MAX
            );
            errors.push(field_error("volumes", message, "use fewer volumes"));
        }
        for (index, volume) in self.volumes.iter().enumerate() {
            let duplicate = self.volumes[..index]
                .iter()
                .any(|other| other.name == volume.name);
            if duplicate || !is_printable_name(&volume.name) {
                let message = format!(
                    "`{}` is a duplicate or not a valid name",
                    excerpt(&volume.name)
                );
                errors.push(field_error(
                    &format!("volumes[{index}]"),
                    message,
                    "list each volume once",
                ));
            }
        }
    }

    /// Checks project, queue, volume paths, output and disk limits, entry point and root.
    pub(super) fn validate_options(&self, errors: &mut Vec<FieldError>) {
        for (field, name) in [("project", &self.project), ("queue", &self.queue)] {
            if !name.is_empty() && !is_valid_name(name) {
                let message = format!("`{}` is not a valid name", excerpt(name));
                errors.push(field_error(field, message, "leave it out for `default`"));
            }
        }
        for (index, volume) in self.volumes.iter().enumerate() {
            if !is_relative_subpath(&volume.sub_path) {
                let message = format!(
                    "`{}` is not a relative path of at most {} bytes without `.` and `..`",
                    excerpt(&volume.sub_path),
                    limits::PATH_BYTES_MAX
                );
                let field = format!("volumes[{index}].sub_path");
                errors.push(field_error(
                    &field,
                    message,
                    "use a directory inside the volume",
                ));
            }
        }
        let lower_limits = [
            ("output_limit", self.output_limit, limits::OUTPUT_LIMIT_MIN),
            ("disk_limit", self.disk_limit, limits::DISK_LIMIT_MIN),
        ];
        for (field, max, min) in lower_limits {
            if let Some(max) = max.filter(|max| *max < min) {
                let message = format!("{max} is less than the minimum of {min}");
                errors.push(field_error(field, message, "leave it out for no limit"));
            }
        }
        let entrypoint = self.entrypoint.iter().flatten();
        if self.entrypoint.as_ref().is_some_and(Vec::is_empty)
            || entrypoint.clone().count() > limits::ARGV_MAX
            || entrypoint.clone().any(|word| !is_valid_arg(word))
        {
            let message = format!(
                "must be 1 to {} arguments of at most {} bytes without NUL",
                limits::ARGV_MAX,
                limits::ARG_BYTES_MAX
            );
            errors.push(field_error(
                "entrypoint",
                message,
                "leave it out to use the image's entry point",
            ));
        }
        let is_script = matches!(self.program, Program::Script { .. });
        if self.entrypoint.is_some() && is_script && self.image.is_empty() {
            let message = String::from("not allowed without a container");
            errors.push(field_error(
                "entrypoint",
                message,
                "set an image, or leave it out",
            ));
        }
        if self.run_as_root && self.image.is_empty() {
            let message = String::from("not allowed without a container");
            errors.push(field_error(
                "run_as_root",
                message,
                "set an image, or leave it out",
            ));
        }
    }

    fn validate_secrets(&self, errors: &mut Vec<FieldError>) {
        if self.secrets.len() > limits::JOB_SECRETS_MAX {
            let (count, max) = (self.secrets.len(), limits::JOB_SECRETS_MAX);
            let message = format!("{count} secrets, at most {max}");
            errors.push(field_error("secrets", message, "use fewer secrets"));
        }
        for (index, secret) in self.secrets.iter().enumerate() {
            let file = secret.file_name();
            let mut previous = self.secrets[..index].iter();
            let duplicate = previous.any(|other| other.file_name() == file);
            if duplicate || !is_valid_name(&secret.name) || !is_valid_name(file) {
                let message = format!(
                    "`{}` is not a valid name, or a duplicate file name",
                    excerpt(file)
                );
                errors.push(field_error(
                    &format!("secrets[{index}]"),
                    message,
                    "use letters, digits, `.`, `_`, `-`",
                ));
            }
        }
    }

    fn validate_network(&self, errors: &mut Vec<FieldError>) {
        if self.ports.len() > limits::JOB_PORTS_MAX {
            let (count, max) = (self.ports.len(), limits::JOB_PORTS_MAX);
            let message = format!("{count} ports, at most {max}");
            errors.push(field_error("ports", message, "publish fewer ports"));
        }
        for (index, port) in self.ports.iter().enumerate() {
            if *port == 0 || self.ports[..index].contains(port) {
                let message = format!("`{port}` is a duplicate or not a valid port");
                let hint = "list each port from 1 to 65535 once";
                errors.push(field_error(&format!("ports[{index}]"), message, hint));
            }
        }
        if !self.ports.is_empty() && self.network == Some(Network::None) {
            let message = String::from("not allowed with the network `none`");
            errors.push(field_error("ports", message, "use the network `bridge`"));
        }
        if !self.ports.is_empty() && self.network == Some(Network::Host) {
            let message = String::from("not allowed with the network `host`");
            let hint = "leave it out: the job listens on the ports of the node";
            errors.push(field_error("ports", message, hint));
        }
        if self.execution().web_port == Some(0) {
            errors.push(field_error(
                "web_port",
                "must be 1 to 65535".into(),
                "name the port on which the job listens",
            ));
        }
        if self.is_app() && self.network == Some(Network::Host) {
            let message = "`host` would let every user of the node into the app".into();
            errors.push(field_error(
                "network",
                message,
                "use the network `none` or `bridge`",
            ));
        }
        if self
            .execution()
            .web_port
            .is_some_and(|port| self.ports.contains(&port))
        {
            let message = "publishing the web port would let everybody into the app".into();
            errors.push(field_error(
                "ports",
                message,
                "leave it out: the heads connect you",
            ));
        }
        // Services trust user id 0 on abstract sockets, and NFS servers trust ports below 1024.
        if self.run_as_root && self.network == Some(Network::Host) {
            let message = String::from("`host` is not allowed for jobs that run as root");
            let hint = "run as your own user, or use the network `bridge`";
            errors.push(field_error("network", message, hint));
        }
        if !self.ports.is_empty() && self.image.is_empty() {
            let message = String::from("not allowed without a container");
            errors.push(field_error(
                "ports",
                message,
                "set an image, or leave it out",
            ));
        }
    }

    pub(super) fn validate_program(&self, errors: &mut Vec<FieldError>) {
        let (field, args) = match &self.program {
            Program::Script { text, args } => {
                if text.trim().is_empty() {
                    let message = String::from("the script is empty");
                    errors.push(field_error(
                        "script",
                        message,
                        "give the script a command to run",
                    ));
                }
                if text.len() > limits::SCRIPT_BYTES_MAX {
                    let (bytes, max) = (text.len(), limits::SCRIPT_BYTES_MAX);
                    let message = format!("{bytes} bytes, at most {max}");
                    let hint = "put data into a volume or the image, not into the script";
                    errors.push(field_error("script", message, hint));
                }
                let first = text.split('\n').next().unwrap_or_default();
                if first.ends_with('\r') {
                    let message = String::from("the script has Windows line endings (CR LF)");
                    let hint = "convert it to Unix line endings (dos2unix FILE)";
                    errors.push(field_error("script", message, hint));
                }
                ("args", args)
            }
            Program::Exec(argv) => {
                if argv.is_empty() && self.image.is_empty() && !self.runs_shell() {
                    let message = String::from("neither a command nor an image is given");
                    errors.push(field_error(
                        "argv",
                        message,
                        "give a command, a script or an image",
                    ));
                }
                ("argv", argv)
            }
        };
        if args.len() > limits::ARGV_MAX {
            let message = format!("{} arguments, at most {}", args.len(), limits::ARGV_MAX);
            errors.push(field_error(field, message, "pass long lists in a file"));
        }
        for (index, word) in args
            .iter()
            .enumerate()
            .filter(|(_, word)| !is_valid_arg(word))
            .take(ERRORS_PER_LIST_MAX)
        {
            let message = format!(
                "{} bytes long or contains a NUL, at most {} bytes",
                word.len(),
                limits::ARG_BYTES_MAX
            );
            errors.push(field_error(
                &format!("{field}[{index}]"),
                message,
                "shorten the argument",
            ));
        }
    }

    pub(super) fn validate_env(&self, errors: &mut Vec<FieldError>) {
        let (bytes, max) = (self.exec_bytes(), limits::EXEC_BYTES_MAX);
        if bytes > max {
            let message = format!("{bytes} bytes together with the arguments, at most {max}");
            errors.push(field_error("env", message, "pass data in a file"));
        }
        if self.env.len() > limits::ENV_MAX {
            let message = format!("{} variables, at most {}", self.env.len(), limits::ENV_MAX);
            errors.push(field_error("env", message, "pass long lists in a file"));
        }
        let errors_max = errors.len() + ERRORS_PER_LIST_MAX;
        for (name, value) in &self.env {
            if errors.len() == errors_max {
                break;
            }
            let field = format!("env.{}", excerpt(name));
            if !is_env_name(name) {
                let message = String::from("is not a variable name (letters, digits, `_`)");
                errors.push(field_error(&field, message, "rename the variable"));
            } else if name.starts_with("GODOCKER_") || name.starts_with("GO_") {
                let message = String::from("is reserved: GO_ and GODOCKER_ are set by the cluster");
                errors.push(field_error(&field, message, "use another prefix"));
            } else if !is_valid_arg(value) {
                let message = format!(
                    "must be at most {} bytes without NUL",
                    limits::ARG_BYTES_MAX
                );
                errors.push(field_error(&field, message, "shorten the value"));
            }
        }
    }

    fn validate_resources(&self, errors: &mut Vec<FieldError>) {
        let Resources { cpu, memory, .. } = self.resources;
        if cpu < limits::CPU_MIN || cpu > limits::CPU_MAX {
            let message = format!(
                "{cpu} cpu is outside {} to {}",
                limits::CPU_MIN,
                limits::CPU_MAX
            );
            errors.push(field_error(
                "resources.cpu",
                message,
                "request an amount within these limits",
            ));
        }
        if memory < limits::MEMORY_MIN || memory > limits::MEMORY_MAX {
            let message = format!(
                "{memory} is outside {} to {}",
                limits::MEMORY_MIN,
                limits::MEMORY_MAX
            );
            errors.push(field_error(
                "resources.memory",
                message,
                "request an amount within these limits",
            ));
        }
        if self
            .time_limit
            .is_some_and(|limit| limit.0 == 0 || limit > limits::TIME_LIMIT_MAX)
        {
            let days = limits::TIME_LIMIT_MAX.0 / 86_400_000;
            let message = format!("must be more than 0 and at most {days} days");
            errors.push(field_error(
                "time_limit",
                message,
                "leave it out for no limit",
            ));
        }
        if self.grace_period > limits::GRACE_PERIOD_MAX {
            let message = format!("at most {} seconds", limits::GRACE_PERIOD_MAX.0 / 1000);
            errors.push(field_error(
                "grace_period",
                message,
                "shorten the time between TERM and KILL",
            ));
        }
    }
}

fn is_valid_arg(text: &str) -> bool {
    text.len() <= limits::ARG_BYTES_MAX && !text.contains('\0')
}

fn is_env_name(text: &str) -> bool {
    let first = text
        .bytes()
        .next()
        .is_some_and(|b| b.is_ascii_alphabetic() || b == b'_');
    let rest = text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    first && rest && text.len() <= limits::NAME_BYTES_MAX
}

/// Truncates user input and removes control characters, so that it is safe to print in an error.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(40).collect()
}

/// True if the path cannot leave the directory that it is joined to.
pub(super) fn is_relative_subpath(path: &str) -> bool {
    let is_normal = |part: &str| !part.is_empty() && part != "." && part != "..";
    path.is_empty()
        || path.len() <= limits::PATH_BYTES_MAX
            && path.split('/').all(is_normal)
            && !path.chars().any(char::is_control)
}

impl JobSpec {
    /// The keys and values of the annotations.
    pub(super) fn annotation_texts(&self) -> impl Iterator<Item = &String> {
        let annotations = self.annotations.iter();
        annotations.flat_map(|(key, value)| [key, value])
    }

    pub(super) fn annotation_error(&self) -> Option<FieldError> {
        let count = self.annotations.len();
        let bytes: usize = self.annotation_texts().map(String::len).sum();
        let invalid_key = || self.annotations.keys().find(|key| !is_printable_name(key));
        let (message, hint) = if count > ANNOTATIONS_MAX {
            let message = format!("{count} annotations, at most {ANNOTATIONS_MAX}");
            (message, "use fewer annotations")
        } else if bytes > ANNOTATION_BYTES_MAX {
            let message = format!("{bytes} bytes together, at most {ANNOTATION_BYTES_MAX}");
            (message, "put large data into a volume")
        } else {
            let key = excerpt(invalid_key()?);
            let message = format!("the key `{key}` is not 1 to {NAME_BYTES_MAX} printable bytes");
            (message, "use a short key without control characters")
        };
        Some(field_error("annotations", message, hint))
    }
}

impl JobSpec {
    pub(super) fn gpu_error(&self) -> Option<FieldError> {
        let (count, share) = (self.gpu_count(), self.gpu_share());
        let is_alone = count == 1 && self.width() == 1 && !self.placement().exclusive;
        if self.resources.gpu_parts != u32::from(share.is_some()) || share.is_some() && !is_alone {
            let message = "is a part of one GPU, on one node that other jobs may use".into();
            return Some(field_error(
                "gpu_share_bytes",
                message,
                "for whole GPUs, remove it with --gpu-share 0",
            ));
        }
        if share.is_some_and(|share| !(64 << 20..=4 << 40).contains(&share.0)) {
            return Some(field_error(
                "gpu_share_bytes",
                "must be from 64M to 4T".into(),
                "write it with a unit, as in 6G",
            ));
        }
        if count > GPUS_MAX {
            let message = format!("{count} GPUs, at most {GPUS_MAX}");
            return Some(field_error("gpus", message, "request fewer GPUs"));
        }
        let is_valid = self.gpu_model.is_empty() || count > 0 && is_valid_name(&self.gpu_model);
        (!is_valid).then(|| {
            let message = format!("requires a GPU, and a name of at most {NAME_BYTES_MAX} bytes");
            field_error("gpu_model", message, "`goctl nodes NODE` shows the models")
        })
    }

    pub(super) fn license_error(&self) -> Option<FieldError> {
        if self.licenses.len() > JOB_LICENSES_MAX {
            let message = format!("{} names, at most {JOB_LICENSES_MAX}", self.licenses.len());
            return Some(field_error("licenses", message, "request fewer licenses"));
        }
        let is_invalid = |(name, count): (&_, &u32)| *count == 0 || !is_valid_name(name);
        let licenses = self.licenses.iter();
        let mut licenses = licenses.map(|(name, count)| (name.as_str(), count));
        licenses.any(is_invalid).then(|| {
            let message = "each needs a valid name and a count of at least 1".into();
            field_error("licenses", message, "use letters, digits, `.`, `_`, `-`")
        })
    }
}

impl JobSpec {
    pub(super) fn validate_notify(&self, errors: &mut Vec<FieldError>) {
        let Some(notify) = &self.notify else {
            return;
        };
        if (notify.mail_user.as_deref()).is_some_and(|text| mail_domain(text).is_none()) {
            let message = format!("must be one address of at most {MAIL_ADDRESS_BYTES_MAX} bytes");
            let hint = "use for example ada@example.org";
            errors.push(field_error("mail_user", message, hint));
        }
        if (notify.webhook.as_deref()).is_some_and(|name| !is_valid_name(name)) {
            let message = format!("must be the name of a secret, at most {NAME_BYTES_MAX} bytes");
            let hint = "store URL and key with `goctl secret set NAME --webhook URL`";
            errors.push(field_error("webhook", message, hint));
        }
    }
}

impl JobSpec {
    pub(super) fn selector_error(&self) -> Option<FieldError> {
        let placement = self.placement.as_ref()?;
        let lists = [
            ("constraints", &placement.required),
            ("preferences", &placement.preferred),
        ];
        lists.into_iter().find_map(|(field, selectors)| {
            let message = match selectors.len() {
                ..=SELECTORS_MAX => selectors.iter().find_map(|selector| selector.error())?,
                count => format!("{count} labels, at most {SELECTORS_MAX}"),
            };
            Some(field_error(
                field,
                message,
                "`goctl nodes` shows the labels",
            ))
        })
    }

    pub(super) fn gang_error(&self) -> Option<FieldError> {
        let nodes = self.placement().nodes?;
        let is_other_array = |array: &ArraySpec| *array != ArraySpec::of_gang(nodes);
        let (message, hint) = if !(1..=GANG_NODES_MAX).contains(&nodes) {
            (format!("must be 1 to {GANG_NODES_MAX}"), "use an array")
        } else if self.array.as_deref().is_some_and(is_other_array) {
            let message = "cannot be combined with an array or its options".into();
            (message, "submit one job for each element")
        } else if self.retry.as_ref().is_some_and(|it| it.memory.is_some()) {
            let message = "cannot be combined with memory that grows in retries".into();
            (message, "request enough memory from the start")
        } else if (self.dependency.iter()).any(|it| it.corresponding_count() > 0) {
            let message = "cannot be combined with aftercorr, which releases single tasks".into();
            (message, "use afterok")
        } else {
            return None;
        };
        Some(field_error("nodes", message, hint))
    }
}

impl JobSpec {
    pub(super) fn retry_error(&self) -> Option<FieldError> {
        let retry = self.retry.as_ref()?;
        if !(1..=RETRIES_MAX).contains(&retry.count) || retry.causes.is_empty() {
            let message = format!("{} retries; must be 1 to {RETRIES_MAX}", retry.count);
            return Some(field_error("retry", message, "leave it out for no retries"));
        }
        if retry.causes.contains(&Cause::Node) && !self.requeue {
            let message = "the cause `node` requires that the job may be requeued".into();
            let hint = "allow the requeue, or name other causes, for example 3:oom,exit";
            return Some(field_error("retry", message, hint));
        }
        if retry.delay.0 < 1_000 || retry.delay > RETRY_BACKOFF_MAX {
            let message = format!("must be 1 to {} seconds", RETRY_BACKOFF_MAX.0 / 1_000);
            let hint = "use a time within these limits";
            return Some(field_error("retry_delay_seconds", message, hint));
        }
        let growth = retry.memory?;
        if !retry.causes.contains(&Cause::Oom) {
            let message = "requires retries with the cause `oom`".into();
            let hint = "name that cause, for example 3:oom";
            return Some(field_error("retry_memory_factor", message, hint));
        }
        if growth.percent <= 100 || growth.percent > 100 * RETRY_MEMORY_FACTOR_MAX {
            let message = format!("must be more than 1 and at most {RETRY_MEMORY_FACTOR_MAX}");
            let hint = "use for example 1.5 or 2";
            return Some(field_error("retry_memory_factor", message, hint));
        }
        let memory = self.resources.memory;
        growth.max.filter(|max| *max < memory).map(|max| {
            let message = format!("{max} is less than the memory of the job, {memory}");
            field_error("retry_memory_max_bytes", message, "use a larger size")
        })
    }
}

impl JobSpec {
    /// Checks that this job can depend on another with `aftercorr`.
    ///
    /// # Errors
    /// If the two are not arrays with the same indices, or the parent omits a task of this job.
    pub fn check_corresponds(&self, parent: &JobSpec) -> Result<(), String> {
        let arrays = self.array.as_ref().zip(parent.array.as_ref());
        let (array, parent) = arrays
            .filter(|(array, parent)| array.indices == parent.indices)
            .ok_or("aftercorr requires two arrays with the same ranges and step")?;
        match array.tasks().difference(parent.tasks()).bounds() {
            Some((index, _)) => Err(format!(
                "aftercorr: the other array does not run task {index}"
            )),
            None => Ok(()),
        }
    }

    pub(super) fn array_error(&self) -> Option<FieldError> {
        let array = self.array.as_ref()?;
        let (count, entries) = (array.indices.len(), &array.entries);
        if !(1..=ARRAY_TASKS_MAX).contains(&count) {
            let message = format!("{count} tasks; must be 1 to {ARRAY_TASKS_MAX}");
            return Some(field_error("array", message, "submit several arrays"));
        }
        if array.tasks().is_empty() || array.indices.intersection(array.tasks()) != *array.tasks() {
            let message = "must select tasks of the array".into();
            return Some(field_error(
                "only_tasks",
                message,
                "use indices of the array",
            ));
        }
        let (_, max) = array.indices.bounds()?;
        if !entries.is_empty() && max as usize >= entries.len() {
            let message = format!(
                "task {max} has no entry: they are numbered 0 to {}",
                entries.len() - 1
            );
            return Some(field_error(
                "array",
                message,
                "omit it to run one task per entry",
            ));
        }
        let index = entries
            .iter()
            .position(|entry| entry.len() > ENTRY_BYTES_MAX || entry.contains('\0'))?;
        let message = format!("must be at most {ENTRY_BYTES_MAX} bytes without NUL");
        let hint = "put the data into a file, and use its name as the entry";
        Some(field_error(&format!("entries[{index}]"), message, hint))
    }

    pub(super) fn dependency_error(&self) -> Option<FieldError> {
        let dependency = self.dependency.as_ref()?;
        let (count, corresponding) = (
            dependency.conditions.len(),
            dependency.corresponding_count(),
        );
        let (message, hint) = if !(1..=CONDITIONS_MAX).contains(&count) {
            let message = format!("{count} conditions; must be 1 to {CONDITIONS_MAX}");
            (message, "use for example afterok:12")
        } else if corresponding > CORRESPONDING_MAX {
            let message = format!("at most {CORRESPONDING_MAX} conditions can be aftercorr");
            (message, "use afterok for the others")
        } else if corresponding > 0 && self.array.is_none() {
            ("only an array can use aftercorr".into(), "use afterok")
        } else if corresponding > 0 && dependency.any {
            ("aftercorr cannot be combined with `?`".into(), "use `,`")
        } else {
            return None;
        };
        Some(field_error("dependency", message, hint))
    }
}

impl JobSpec {
    /// The first error in its terminal.
    pub(super) fn terminal_error(&self) -> Option<FieldError> {
        let terminal = self.terminal?;
        if terminal.rows == 0 || terminal.columns == 0 {
            let message = "must have at least one row and one column".into();
            return Some(field_error("terminal", message, "leave the size out"));
        }
        if !(DETACH_TIMEOUT_MIN..=DETACH_TIMEOUT_MAX).contains(&terminal.detach_timeout) {
            let (min, max) = (DETACH_TIMEOUT_MIN.0 / 1000, DETACH_TIMEOUT_MAX.0 / 1000);
            let message = format!("must be {min} to {max} seconds");
            let hint = "submit work that runs longer without a client as a batch job";
            return Some(field_error("terminal.detach_timeout", message, hint));
        }
        let has_tasks = self.array.is_some() || self.placement().nodes.is_some();
        (has_tasks && !self.placement().first_node_only).then(|| {
            let message = "not allowed for an array or a job on several nodes".into();
            let hint = "submit it without a terminal, and enter a task with `goctl exec`";
            field_error("terminal", message, hint)
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn error(annotations: impl IntoIterator<Item = (String, String)>) -> Option<String> {
        let spec = JobSpec {
            annotations: annotations.into_iter().collect(),
            ..JobSpec::default()
        };
        spec.annotation_error().map(|error| error.message)
    }

    #[test]
    fn count_size_and_keys_are_limited() {
        let many = |count: usize| (0..count).map(|key| (key.to_string(), String::new()));
        assert_eq!(error(many(ANNOTATIONS_MAX)), None);
        assert!(error(many(ANNOTATIONS_MAX + 1)).is_some());
        let large = |bytes: usize| [("k".into(), "v".repeat(bytes - 1))];
        assert_eq!(error(large(ANNOTATION_BYTES_MAX)), None);
        assert!(error(large(ANNOTATION_BYTES_MAX + 1)).is_some());
        assert!(error([("a\nb".into(), String::new())]).is_some());
    }
}
