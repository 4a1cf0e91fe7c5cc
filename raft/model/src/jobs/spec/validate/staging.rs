//! Validation of the inputs and outputs of a [`JobSpec`].

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use super::{excerpt, is_relative_subpath};
use crate::files::kept::paths_error;
use crate::files::published::KeepOn;
use crate::files::staging::rows::{names_column, names_column_outside_path};
use crate::files::staging::{Input, Location, Output, Staging};
use crate::jobs::spec::{FieldError, JobSpec, Program, field_error};
use crate::limits::{
    INPUT_CONTENT_BYTES_MAX, JOB_INPUTS_MAX, JOB_OUTPUTS_MAX, JOB_SECRETS_MAX, JOB_VOLUMES_MAX,
    PATH_BYTES_MAX, STAGING_BYTES_MAX,
};
use crate::name::is_valid_name;

/// The file in the working directory that a script is written to.
pub(super) const SCRIPT_FILE: &str = "cmd.sh";
const SOURCE_HINT: &str =
    "use https://HOST/PATH, s3+https://HOST/BUCKET/KEY?secret=NAME or VOLUME/PATH";
const PATH_HINT: &str = "use a path in the working directory, such as data/reads.fq";
const DESTINATION_HINT: &str = "use a URL or VOLUME/PATH, such as results/{job}/{task}.csv";
const KEEP_ON_HINT: &str = "use VOLUME/PATH, such as nas/study; goctl volumes lists the volumes";
const PATTERN_HINT: &str = "use wildcards below the path of the output, such as */*.bam";

/// What is wrong, and how to correct it.
type Invalid = (String, &'static str);

impl JobSpec {
    /// The first error of the inputs and outputs.
    pub(in crate::jobs::spec) fn staging_error(&self) -> Option<FieldError> {
        let staging = self.staging.as_deref()?;
        let error = |field, index, (message, hint): Invalid| {
            field_error(&format!("{field}[{index}]"), message, hint)
        };
        let (inputs, mut targets) = (staging.inputs.iter().enumerate(), BTreeSet::new());
        let inputs = inputs.filter_map(|(index, input)| {
            let invalid = self.check_input(input, &mut targets).err()?;
            Some(error("inputs", index, invalid))
        });
        let outputs = staging.outputs.iter().enumerate();
        let outputs = outputs.filter_map(|(index, output)| {
            Some(error("outputs", index, self.check_output(output).err()?))
        });
        if let Some(keep_on) = &staging.keep_on
            && let Err((message, hint)) = check_keep_on(keep_on, staging.checkpoint.is_some())
        {
            return Some(field_error("keep_on", message, hint));
        }
        size_error(staging)
            .or_else(|| inputs.chain(outputs).next())
            .or_else(|| self.checkpoint_error())
    }

    /// The first output that several ranks would copy to one place, so that only the last stays.
    pub(crate) fn output_conflict_of_ranks(&self) -> Option<FieldError> {
        if self.width() < 2 || self.placement().first_node_only {
            return None;
        }
        let outputs = &self.staging.as_deref()?.outputs;
        let index = outputs.iter().position(|it| !it.differs_by_task())?;
        let message = format!(
            "all ranks would write to `{}`; put {{task}} into the destination, or use \
             --first-node-only",
            excerpt(&outputs[index].destination)
        );
        Some(field_error(&format!("outputs[{index}]"), message, ""))
    }

    /// Adds the path of the input to `targets`.
    fn check_input<'a>(
        &self,
        input: &'a Input,
        targets: &mut BTreeSet<&'a str>,
    ) -> Result<(), Invalid> {
        let has_content = input.content.is_some();
        if !has_content && !input.empty_directory {
            let source = Location::parse(&input.source);
            let source = source.map_err(|reason| (reason.into(), SOURCE_HINT))?;
            self.check_placeholders(&input.source, source)?;
            if let Location::Volume(found) = source {
                check_path(found.path, SOURCE_HINT)?;
            }
        } else if !input.source.is_empty() || has_content == input.empty_directory {
            let message = "source, content and empty_directory exclude each other";
            return Err((message.into(), "set only one of them"));
        } else if input.path.is_empty() {
            return Err(("has neither a source nor a path".into(), PATH_HINT));
        }
        let target = input.target();
        if target.is_empty() {
            let hint = "name the file in the working directory: SOURCE:PATH";
            return Err(("the source does not end in a file name".into(), hint));
        }
        self.check_target(target, targets)
    }

    fn check_target<'a>(
        &self,
        target: &'a str,
        targets: &mut BTreeSet<&'a str>,
    ) -> Result<(), Invalid> {
        check_path(target, PATH_HINT)?;
        let is_script = target.split('/').find(|name| *name != ".") == Some(SCRIPT_FILE)
            && matches!(self.program, Program::Script { .. });
        if is_script || !targets.insert(target) {
            let message = format!("`{}` is the script or another input", excerpt(target));
            return Err((message, "choose another path: SOURCE:PATH"));
        }
        Ok(())
    }

    fn check_output(&self, output: &Output) -> Result<(), Invalid> {
        check_path(&output.path, PATH_HINT)?;
        if !output.pattern.is_empty() {
            check_path(&output.pattern, PATTERN_HINT)?;
        }
        let location = output.location();
        let location = location.map_err(|reason| (reason.into(), DESTINATION_HINT))?;
        self.check_placeholders(&output.destination, location)?;
        let target = format!("{}{}", location.path(), output.appended_name());
        if let Some(volume) = location.volume() {
            if !is_valid_name(volume) {
                let message = format!("`{}` is not in a volume", excerpt(&output.destination));
                return Err((message, DESTINATION_HINT));
            }
            // The matches of a pattern may go to the top directory of the volume.
            if !target.is_empty() {
                check_path(target.trim_end_matches('/'), DESTINATION_HINT)?;
            }
        }
        // The API compares the rows, which may be in an upload.
        let mut parts = output.destination_parts().into_iter();
        let names_row = parts.any(|text| names_column(text, self.placeholder_columns()));
        if self.task_count() > 1 && !output.differs_by_task() && !names_row {
            let message = format!("all tasks would write to `{}`", excerpt(&target));
            return Err((message, "put {task} or {row.COLUMN} into the destination"));
        }
        Ok(())
    }

    fn check_placeholders(&self, text: &str, location: Location<'_>) -> Result<(), Invalid> {
        if names_column_outside_path(text, location.path(), self.placeholder_columns()) {
            let message = "a row cannot name the volume, the host, the bucket or the query";
            return Err((message.into(), "use {row.COLUMN} only in the path"));
        }
        Ok(())
    }

    /// The columns that its inputs and outputs can name.
    pub fn placeholder_columns(&self) -> &[String] {
        match &self.staging {
            Some(staging) if staging.names_rows => &self.attachments().columns,
            Some(_) | None => &[],
        }
    }

    /// Checks the inputs of one task, after their placeholders were replaced.
    ///
    /// # Errors
    /// What is wrong with the first invalid one.
    pub fn check_task_inputs(&self, inputs: &[Input]) -> Result<(), String> {
        let mut targets = BTreeSet::new();
        for input in inputs {
            let checked = self.check_target(&input.path, &mut targets);
            checked.map_err(|(message, _)| message)?;
        }
        Ok(())
    }
}

fn check_keep_on(keep_on: &KeepOn, has_checkpoint: bool) -> Result<(), Invalid> {
    if keep_on.volume.is_empty() {
        return Err(("must begin with the name of a volume".into(), KEEP_ON_HINT));
    }
    if !is_valid_name(&keep_on.volume) || keep_on.folder.contains(char::is_control) {
        let message = format!("`{}` is not in a volume", excerpt(&keep_on.destination()));
        return Err((message, KEEP_ON_HINT));
    }
    if !keep_on.folder.is_empty() {
        check_path(&keep_on.folder, KEEP_ON_HINT)?;
    }
    if keep_on.folder.contains(['{', '}']) {
        let hint = "name one folder; each job and each sample gets its own below that";
        return Err(("the path cannot have placeholders".into(), hint));
    }
    if keep_on.paths.is_empty() && has_checkpoint {
        return Ok(());
    }
    if keep_on.paths.is_empty() {
        return Err(("the job keeps no path".into(), "add --keep PATH"));
    }
    match paths_error(&keep_on.paths) {
        Some(message) => Err((message, "give --keep a file or folder, as for --download")),
        None => Ok(()),
    }
}

fn size_error(staging: &Staging) -> Option<FieldError> {
    let list = match staging.inputs.is_empty() {
        true => "outputs",
        false => "inputs",
    };
    let exceeds = |field, count: usize, max, what| {
        let hint = "use fewer, for example a whole directory or an archive";
        (count > max).then(|| field_error(field, format!("{count} {what}, at most {max}"), hint))
    };
    let content: usize = staging.contents().map(String::len).sum();
    let bytes = staging.path_bytes();
    let secrets = || staging.secret_names().len();
    exceeds("inputs", staging.inputs.len(), JOB_INPUTS_MAX, "inputs")
        .or_else(|| exceeds("outputs", staging.outputs.len(), JOB_OUTPUTS_MAX, "outputs"))
        .or_else(|| exceeds(list, bytes, STAGING_BYTES_MAX, "bytes of URLs and paths"))
        .or_else(|| exceeds(list, content, INPUT_CONTENT_BYTES_MAX, "bytes of content"))
        .or_else(|| exceeds(list, staging.volumes().len(), JOB_VOLUMES_MAX, "volumes"))
        .or_else(|| exceeds(list, secrets(), JOB_SECRETS_MAX, "secrets"))
}

fn check_path(path: &str, hint: &'static str) -> Result<(), Invalid> {
    if !path.is_empty() && is_relative_subpath(path) {
        return Ok(());
    }
    let message = format!(
        "`{}` is not a relative path of at most {PATH_BYTES_MAX} bytes without `.`, `..` and a \
         trailing `/`",
        excerpt(path)
    );
    Err((message, hint))
}
