//! Validation of a [`JobSpec`] by itself. Whether a node is large enough is decided by the
//! scheduler, whether the owner may submit it by `apply`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{FieldError, JobSpec, Program, field_error};
use crate::image::Reference;
use crate::limits;
use crate::name::{is_printable_name, is_valid_name};
use crate::policy::Network;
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
        errors.extend(self.gang_error());
        errors.extend(self.retry_error());
        self.validate_notify(&mut errors);
        errors.extend(self.staging_error());
        errors.extend(self.array_error());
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
