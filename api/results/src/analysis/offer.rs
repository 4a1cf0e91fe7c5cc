//! Checks what an author offers, and derives what its jobs reach.
//!
//! A run has the permissions of its user. So an option is refused unless it is listed here, and
//! [`access`] must name all that a listed one can reach.

use std::collections::BTreeSet;

use api_types::analyses::{
    Access, AnalysisRequest, Field, FieldKind, Form, SAMPLE_COLUMN, Step, VolumeUse,
};
use api_types::jobs::request::{JobRequest, Network};
use api_types::problem::FieldError;
use model::files::kept::paths_error;
use model::files::lineage::{ResultInput, title_error};
use model::files::staging::{Location, VolumePath};
use model::jobs::dependency::Parent;
use model::jobs::image::familiar;

use super::{STEPS_MAX, form, invalid, quoted};

/// The fields of a job request that a step may have, separated by white space.
const OPTIONS: &str = "
    name tags queue nice image pull script args argv entrypoint env workdir stdin stdout stderr
    append_output mounts init_steps no_api
    cpu memory_bytes auto_memory auto_time gpus gpu_model gpu_memory_bytes gpu_share_bytes
    scratch_bytes resources
    licenses time_limit_seconds grace_period_seconds signal output_limit_bytes disk_limit_bytes
    constraints preferences only_nodes excluded_nodes exclusive placement nodes first_node_only
    requeue retry retry_delay_seconds retry_memory_factor retry_memory_max_bytes
    array entries columns rows max_running max_failures checkpoint checkpoint_time_seconds
    exit_after_signal allow_oom_kills output_on_failure
    volumes network inputs outputs uploads entries_upload environment results_of keep keep_on
    allow_missing_results allow_failed_results allow_empty_results pass_on_results";
/// The fields of a form, and the columns of its samples.
const FIELDS_MAX: usize = 50;
const FIELD_NAME_BYTES_MAX: usize = 64;
const PATTERN_BYTES_MAX: usize = 200;

/// Checks an analysis whose steps name each other by position, and keeps the report.
///
/// # Errors
/// The first thing that is wrong.
pub fn admit(analysis: &mut AnalysisRequest) -> Result<(), FieldError> {
    check_form(&analysis.form)?;
    if !(1..=STEPS_MAX).contains(&analysis.steps.len()) {
        let message = format!("must be 1 to {STEPS_MAX}");
        return Err(invalid("jobs", message, "use `each_sample` for samples"));
    }
    for (position, step) in analysis.steps.iter_mut().enumerate() {
        check_step(step, position).map_err(|error| FieldError {
            field: format!("jobs[{position}].{}", error.field),
            ..error
        })?;
        step.request.no_api = true;
    }
    let has_sample_step = analysis.steps.iter().any(|step| step.each_sample);
    if has_sample_step == analysis.form.samples.is_empty() {
        let message = "needs both columns and a job with `each_sample: true`, or neither";
        return Err(invalid("form.samples", message, "add what is missing"));
    }
    let report = &analysis.form.report;
    let top = report.split('/').next().unwrap_or_default().to_owned();
    if let Some(last) = analysis.steps.last_mut() {
        if last.each_sample || last.request.is_array() {
            let hint = "add a last job that takes the results of the others with `results_of`";
            return Err(invalid("form.report", "must be that of a single job", hint));
        }
        let keep = &mut last.request.keep;
        if !keep.iter().any(|path| *path == top || path == ".") {
            keep.push(top);
        }
        // The copy names each of its paths that has no file.
        if !keep.contains(report) {
            keep.push(report.clone());
        }
    }
    Ok(())
}

/// What the jobs of an admitted analysis reach.
pub fn access(steps: &[Step]) -> Access {
    let mut images = BTreeSet::new();
    let mut volumes = BTreeSet::new();
    let mut networks = BTreeSet::new();
    let mut sees_node = false;
    for Step { request, .. } in steps {
        sees_node |= request.image.as_deref().is_none_or(str::is_empty);
        let of_steps = request.init_steps.iter().flat_map(|step| &step.image);
        images.extend(request.image.iter().chain(of_steps).map(|it| familiar(it)));
        networks.extend(request.network.filter(|own| *own != Network::None));
        volumes.extend(volume_uses(request));
    }
    Access {
        images: images.into_iter().filter(|name| !name.is_empty()).collect(),
        sees_node,
        volumes: volumes.into_iter().collect(),
        networks: networks.into_iter().collect(),
    }
}

fn volume_uses(request: &JobRequest) -> Vec<VolumeUse> {
    let mut uses = Vec::new();
    for mount in &request.volumes {
        uses.push(VolumeUse {
            volume: mount.name.clone(),
            path: mount.sub_path.clone(),
            writes: !mount.read_only,
        });
    }
    let sources = request.inputs.iter().map(|input| (&input.source, false));
    let destinations = request.outputs.iter().map(|output| &output.destination);
    let destinations = destinations.chain(&request.keep_on).map(|it| (it, true));
    for (location, writes) in sources.chain(destinations) {
        let VolumePath { volume, path } = VolumePath::split(location);
        // A placeholder can stand for anything below the folder before it.
        let path = match path.split_once('{') {
            Some((fixed, _)) => fixed.rsplit_once('/').map_or("", |(folder, _)| folder),
            None => path,
        };
        if !volume.is_empty() {
            uses.push(VolumeUse {
                volume: volume.into(),
                path: path.into(),
                writes,
            });
        }
    }
    uses
}

fn check_step(step: &Step, position: usize) -> Result<(), FieldError> {
    let request = &step.request;
    let fields = serde_json::json!(request);
    let mut names = fields.as_object().into_iter().flat_map(|set| set.keys());
    if let Some(name) = names.find(|name| !is_listed(name)) {
        let hint = match name.as_str() {
            "dependency" => "use `results_of`, so that a correction knows what is outdated",
            "project" => "a run is charged to the project with which the analysis is shared",
            _ => "remove it: a run acts for its user, and has only what its form shows",
        };
        return Err(invalid(name, "is not allowed in an analysis", hint));
    }
    if step.each_sample && (request.is_array() || !request.columns.is_empty()) {
        let message = "excludes other tasks, rows and nodes";
        return Err(invalid("each_sample", message, "remove those"));
    }
    for text in &request.results_of {
        let producer = text.parse::<ResultInput>().map(|input| input.job);
        if !matches!(producer, Ok(Parent::BatchIndex(at)) if (at as usize) < position) {
            let message = format!("{} is no earlier job of this analysis", quoted(text));
            return Err(invalid("results_of", message, "use the name of one"));
        }
    }
    let sources = request.inputs.iter().map(|it| ("inputs", &it.source));
    let destinations = request.outputs.iter();
    let destinations = destinations.map(|it| ("outputs", &it.destination));
    for (field, location) in sources.chain(destinations) {
        let is_url = Location::parse(location).is_ok_and(|found| found.volume().is_none());
        if is_url || location.contains("://") {
            let hint = "use a volume, or upload the file with the analysis";
            return Err(invalid(field, "an analysis can have no URL", hint));
        }
    }
    Ok(())
}

fn is_listed(option: &str) -> bool {
    OPTIONS.split_whitespace().any(|listed| listed == option)
}

/// Checks a form.
///
/// # Errors
/// The first thing that is wrong.
pub fn check_form(form: &Form) -> Result<(), FieldError> {
    if form.title.trim().is_empty() {
        return Err(invalid("form.title", "is empty", "name the analysis"));
    }
    if let Some(message) = title_error(&form.title) {
        return Err(invalid("form.title", message, "use `description`"));
    }
    if form.report == "." || paths_error(std::slice::from_ref(&form.report)).is_some() {
        let message = "is no file in the working directory";
        let hint = "name what the last job writes, such as report/index.html";
        return Err(invalid("form.report", message, hint));
    }
    let mut names = BTreeSet::from([SAMPLE_COLUMN.to_owned()]);
    for (list, fields) in [("fields", &form.fields), ("samples", &form.samples)] {
        check_fields(fields).map_err(|error| FieldError {
            field: format!("form.{list}{}", error.field),
            ..error
        })?;
        for field in fields {
            if !names.insert(field.name.to_lowercase()) {
                let hint = "choose another name; every table begins with the column `sample`";
                let place = format!("form.{list}.{}", field.name);
                return Err(invalid(place, "is a name that the form has already", hint));
            }
        }
    }
    Ok(())
}

/// Checks the fields or the columns of a form.
///
/// # Errors
/// The first thing that is wrong. Its place is empty, or a dot and a name.
pub fn check_fields(fields: &[Field]) -> Result<(), FieldError> {
    if fields.len() > FIELDS_MAX {
        let message = format!("has more than {FIELDS_MAX} entries");
        return Err(invalid("", message, "take the rest in a file"));
    }
    for field in fields {
        if let Some((message, hint)) = field_problem(field) {
            return Err(invalid(format!(".{:.64}", field.name), message, hint));
        }
    }
    Ok(())
}

fn field_problem(field: &Field) -> Option<(String, &'static str)> {
    let name = &field.name;
    if name.len() > FIELD_NAME_BYTES_MAX
        || name.starts_with('_')
        || !notation::sheet::is_plain_variable(name)
    {
        let hint = "use letters, digits and `_`, and no name that programs read, such as PATH";
        return Some(("cannot be the name of a variable".into(), hint));
    }
    let misplaced = [
        ("choices", !field.choices.is_empty(), FieldKind::Choice),
        ("min", field.min.is_some(), FieldKind::Number),
        ("max", field.max.is_some(), FieldKind::Number),
        ("pattern", field.pattern.is_some(), FieldKind::File),
    ];
    for (key, is_set, kind) in misplaced {
        if is_set && field.kind != kind {
            return Some((format!("its type has no `{key}`"), "correct the `type`"));
        }
    }
    let is_choice =
        |text: &String| !text.is_empty() && text.trim() == text && !text.contains(char::is_control);
    if field.kind == FieldKind::Choice
        && (field.choices.is_empty() || !field.choices.iter().all(is_choice))
    {
        return Some(("needs `choices`".into(), "list them, each as one line"));
    }
    if let Some(pattern) = &field.pattern
        && (pattern.trim().is_empty()
            || pattern.len() > PATTERN_BYTES_MAX
            || pattern.contains(['?', '[', '{', ',', '/']))
    {
        let hint = "use `*`, and spaces between patterns: \"*.fastq.gz *.fq.gz\"";
        return Some(("its `pattern` is not valid".into(), hint));
    }
    if field.min.zip(field.max).is_some_and(|(min, max)| min > max) {
        return Some(("its `min` is above its `max`".into(), "correct one"));
    }
    let default = field.default.as_deref()?;
    if field.optional {
        let hint = "remove one of them: an empty value gets the default";
        return Some(("has both `optional` and a `default`".into(), hint));
    }
    if field.kind == FieldKind::File {
        let hint = "make it `optional`, and let the script use a file of the upload";
        return Some(("a file has no `default`".into(), hint));
    }
    let problem = form::plain_value(field, default).err()?;
    Some((format!("its default {}", problem.message), "correct it"))
}
