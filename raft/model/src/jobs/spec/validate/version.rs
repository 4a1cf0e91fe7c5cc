//! What a [`JobSpec`] may contain only from a later cluster version. Heads of earlier releases
//! reject it, and all heads must decide alike.

use alloc::format;
use alloc::string::String;

use crate::jobs::execution::Entrypoint;
use crate::jobs::spec::{FieldError, JobSpec, Program, field_error};
use crate::since;

/// The limits of version 1.
const WORDS_MAX: usize = 1_024;
const INPUTS_MAX: usize = 512;
const OUTPUTS_MAX: usize = 128;
const STAGING_BYTES_MAX: usize = 128 << 10;

impl JobSpec {
    /// The first error of the spec in a cluster of this version.
    pub(crate) fn first_error(&self, version: u8) -> Option<FieldError> {
        self.validate().into_iter().next().or_else(|| {
            let (field, needed) = self.field_beyond(version)?;
            let message =
                format!("this value needs cluster version {needed}, and the cluster has {version}");
            Some(field_error(
                field,
                message,
                "ask an administrator to complete the upgrade",
            ))
        })
    }

    /// The first field with a value that needs a later version than this, and that version.
    fn field_beyond(&self, version: u8) -> Option<(&'static str, u8)> {
        if version < since::LARGE_REQUESTS
            && let Some(field) = self.field_beyond_version_1()
        {
            return Some((field, since::LARGE_REQUESTS));
        }
        let keeps_only_checkpoints = self.keep_on().is_some_and(|on| on.paths.is_empty());
        let needed = since::CHECKPOINTS_ON_VOLUMES;
        (version < needed && keeps_only_checkpoints).then_some(("keep_on", needed))
    }

    /// The first field with a value that version 1 rejects.
    fn field_beyond_version_1(&self) -> Option<&'static str> {
        let (Program::Script { args, .. } | Program::Exec(args)) = &self.program;
        let is_long = |words: &[String]| words.len() > WORDS_MAX;
        let is_script = matches!(self.program, Program::Script { .. });
        let is_host_shell = self.image.is_empty() && self.runs_shell();
        let has_new_entrypoint = match self.entrypoint() {
            Entrypoint::Default => false,
            Entrypoint::Image | Entrypoint::Disabled => is_script || is_host_shell,
            Entrypoint::Custom(words) => is_script || is_long(words),
        };
        let has_long_step = self.execution().init_steps.iter().any(|step| {
            is_long(&step.argv)
                || step.entrypoint.as_deref().is_some_and(is_long)
                || step.env.len() > WORDS_MAX
        });
        let staging = self.staging.as_deref();
        let has_many_inputs = staging.is_some_and(|staging| {
            staging.inputs.len() > INPUTS_MAX || staging.path_bytes() > STAGING_BYTES_MAX
        });
        let fields = [
            ("scratch_bytes", self.resources.scratch.0 > 0),
            ("argv", is_long(args)),
            ("env", self.env.len() > WORDS_MAX),
            ("entrypoint", has_new_entrypoint),
            ("init_steps", has_long_step),
            ("inputs", has_many_inputs),
            (
                "outputs",
                staging.is_some_and(|staging| staging.outputs.len() > OUTPUTS_MAX),
            ),
        ];
        fields
            .into_iter()
            .find_map(|(field, applies)| applies.then_some(field))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::files::published::KeepOn;
    use crate::files::staging::Staging;
    use crate::limits::{CPU_MIN, MEMORY_MIN};

    #[test]
    fn higher_limits_wait_for_the_cluster_version() {
        for (words, version, field) in
            [(1_024, 1, None), (1_025, 1, Some("argv")), (1_025, 2, None)]
        {
            let mut spec = JobSpec {
                name: "md5sum".into(),
                program: Program::Exec(vec!["a".into(); words]),
                ..JobSpec::default()
            };
            (spec.resources.cpu, spec.resources.memory) = (CPU_MIN, MEMORY_MIN);
            let error = spec.first_error(version);
            assert_eq!(error.map(|error| error.field).as_deref(), field);
        }
    }

    #[test]
    fn volume_for_checkpoints_alone_waits_for_version_5() {
        let mut staging = Staging::default();
        staging.keep_on = Some(KeepOn::default());
        let spec = JobSpec {
            staging: Some(staging.into()),
            ..JobSpec::default()
        };
        assert_eq!(spec.field_beyond(4), Some(("keep_on", 5)));
        assert_eq!(spec.field_beyond(5), None);
    }
}
