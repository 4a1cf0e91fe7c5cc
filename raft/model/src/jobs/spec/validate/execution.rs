//! Validation of the directory, streams, mounts and init steps of a [`JobSpec`].

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{excerpt, is_relative_subpath};
use crate::files::mount;
use crate::jobs::execution::{InitStep, ProcessPaths, WorkMount};
use crate::jobs::spec::{FieldError, JobSpec, Program, field_error};
use crate::limits::{
    ARGV_MAX, ENV_MAX, EXEC_BYTES_MAX, INIT_STEPS_MAX, JOB_MOUNTS_MAX, PATH_BYTES_MAX,
};

impl JobSpec {
    /// The first error in how its program is executed.
    pub(in crate::jobs::spec) fn execution_error(&self) -> Option<FieldError> {
        let execution = self.execution.as_deref()?;
        let (mounts, steps) = (&execution.mounts, &execution.init_steps);
        let mount_errors = mounts.iter().enumerate().filter_map(|(index, mount)| {
            let error = mount_error(mount, &mounts[..index])?;
            Some(within("mounts", index, error))
        });
        let step_errors = steps.iter().enumerate();
        let step_errors = step_errors
            .filter_map(|(index, step)| Some(within("init_steps", index, self.step_error(step)?)));
        count_error("mounts", mounts.len(), JOB_MOUNTS_MAX)
            .or_else(|| count_error("init_steps", steps.len(), INIT_STEPS_MAX))
            .or_else(|| paths_error(&execution.paths))
            .or_else(|| self.execution_conflict())
            .or_else(|| mount_errors.chain(step_errors).next())
    }

    /// The first option that cannot be combined with the others.
    fn execution_conflict(&self) -> Option<FieldError> {
        let execution = self.execution();
        let conflict = |field, message: &str, hint| Some(field_error(field, message.into(), hint));
        if !execution.mounts.is_empty() && self.image.is_empty() && !self.attachments().is_build {
            let hint = "set an image, or leave it out";
            return conflict("mounts", "not allowed without a container", hint);
        }
        let stream = execution.paths.named().find(|(name, _)| *name != "workdir");
        if let Some((field, _)) = stream.filter(|_| self.terminal.is_some()) {
            let hint = "redirect it in the command";
            return conflict(field, "not allowed with a terminal", hint);
        }
        if execution.init_steps.is_empty() {
            return None;
        }
        if self.terminal.is_some() || !self.ports.is_empty() {
            let message = "not allowed with a terminal or published ports";
            return conflict("init_steps", message, "submit the steps as another job");
        }
        let bytes = self.exec_bytes() + execution.texts().map(String::len).sum::<usize>();
        (bytes > EXEC_BYTES_MAX).then(|| {
            let message = format!("{bytes} bytes together with the job, at most {EXEC_BYTES_MAX}");
            field_error("init_steps", message, "pass data in a file")
        })
    }

    /// Checks a step like the program of a job.
    fn step_error(&self, step: &InitStep) -> Option<FieldError> {
        let image = step.image.as_ref();
        if image.is_some_and(|image| image.is_empty() || self.image.is_empty()) {
            let message = "must not be empty, and requires that the job has an image".into();
            return Some(field_error("image", message, "set both, or leave it out"));
        }
        let as_job = || {
            let job = JobSpec {
                name: "step".into(),
                image: image.unwrap_or(&self.image).clone(),
                program: Program::Exec(step.argv.clone()),
                entrypoint: step.entrypoint.clone(),
                env: step.env.clone(),
                ..JobSpec::default()
            };
            let mut errors = Vec::new();
            job.validate_names(&mut errors);
            job.validate_program(&mut errors);
            job.validate_env(&mut errors);
            job.validate_options(&mut errors);
            errors.into_iter().next()
        };
        count_error("argv", step.argv.len(), ARGV_MAX)
            .or_else(|| count_error("env", step.env.len(), ENV_MAX))
            .or_else(as_job)
            .or_else(|| paths_error(&step.paths))
    }
}

fn within(list: &str, index: usize, error: FieldError) -> FieldError {
    let field = format!("{list}[{index}].{}", error.field);
    FieldError { field, ..error }
}

fn count_error(field: &str, count: usize, max: usize) -> Option<FieldError> {
    let message = || format!("{count} entries, at most {max}");
    (count > max).then(|| field_error(field, message(), "use fewer"))
}

fn paths_error(paths: &ProcessPaths) -> Option<FieldError> {
    let (field, path) = paths.named().find(|(_, path)| {
        path.is_empty() || path.len() > PATH_BYTES_MAX || path.contains(char::is_control)
    })?;
    let path = excerpt(path);
    let message = format!("`{path}` is not a path of 1 to {PATH_BYTES_MAX} printable bytes");
    Some(field_error(field, message, "use a path in the container"))
}

fn mount_error(mount: &WorkMount, previous: &[WorkMount]) -> Option<FieldError> {
    let WorkMount { path, target } = mount;
    if path.is_empty() || !is_relative_subpath(path) {
        let message = format!(
            "`{}` is not a relative path of at most {PATH_BYTES_MAX} bytes without `.`, `..` and \
             a trailing `/`",
            excerpt(path)
        );
        let hint = "use a path in the working directory, such as data";
        return Some(field_error("path", message, hint));
    }
    if let Some(reason) = mount::invalid_work_target(target) {
        let message = format!("`{}` {reason}", excerpt(target));
        return Some(field_error("target", message, "use a path such as /work"));
    }
    let mut others = previous.iter().map(|other| &other.target);
    let other = others.find(|other| mount::overlaps(other, target))?;
    let message = format!("`{}` overlaps with `{}`", excerpt(target), excerpt(other));
    Some(field_error("target", message, "mount only the outer one"))
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;
    use alloc::vec;

    use super::*;
    use crate::jobs::execution::Execution;

    fn invalid_field(mounts: &[(&str, &str)], init_steps: Vec<InitStep>) -> Option<String> {
        let mount = |(path, target): &(&str, &str)| WorkMount {
            path: (*path).into(),
            target: (*target).into(),
        };
        let execution = Execution {
            mounts: mounts.iter().map(mount).collect(),
            init_steps,
            ..Execution::default()
        };
        let spec = JobSpec {
            image: "debian".into(),
            execution: Some(Arc::new(execution)),
            ..JobSpec::default()
        };
        spec.execution_error().map(|error| error.field)
    }

    #[test]
    fn targets_are_apart_from_system_paths_and_each_other() {
        let field = |mounts: &[(&str, &str)]| invalid_field(mounts, Vec::new());
        let valid = [("a", "/tmp"), ("a/b", "/tmp2/x"), ("c", "/etc/tool.conf")];
        assert_eq!(field(&valid), None);
        for target in ["/", "x", "/proc/1", "/mnt", "/run", "/etc", "/etc/hosts"] {
            let found = field(&[("a", target)]);
            assert_eq!(found.as_deref(), Some("mounts[0].target"), "{target}");
        }
        let nested = field(&[("a", "/work/x"), ("b", "//work/")]);
        assert_eq!(nested.as_deref(), Some("mounts[1].target"));
        assert_eq!(field(&[("../a", "/a")]).as_deref(), Some("mounts[0].path"));
    }

    #[test]
    fn steps_are_checked_like_jobs() {
        let reserved = InitStep {
            env: vec![("GO_CPUS".into(), "9".into())],
            ..InitStep::default()
        };
        let found = invalid_field(&[], vec![InitStep::default(), reserved]);
        assert_eq!(found.as_deref(), Some("init_steps[1].env.GO_CPUS"));
        let found = invalid_field(&[], vec![InitStep::default(); INIT_STEPS_MAX + 1]);
        assert_eq!(found.as_deref(), Some("init_steps"));
    }
}
