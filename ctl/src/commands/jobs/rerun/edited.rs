//! Names the local scripts whose edits a correction leaves out. The cluster cannot see them.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::UNIX_EPOCH;

use api_types::jobs::Job;
use api_types::jobs::rerun::RerunPlan;
use notation::job::Program;
use notation::rerun;

use crate::args::job::Rerun;
use crate::client::Client;
use crate::output::warn_once;
use crate::{job_request, resolve};

/// Looks at each step of a plan as it was before it. `named` is the first one.
pub(super) async fn warn(client: &Client, args: &Rerun, named: u64, plan: &RerunPlan) {
    let mut steps = BTreeSet::from_iter(plan.steps.iter().copied().chain([named]));
    for job in &plan.jobs {
        steps.remove(&job.id.unwrap_or_default());
        if !job.is_part {
            steps.insert(job.repeats);
        }
    }
    if !args.script.is_empty() {
        steps.remove(&named);
        steps.remove(&plan.jobs.first().map_or(named, |first| first.repeats));
    }
    for step in steps {
        if let Ok(job) = resolve::job(client, step.into()).await
            && let Some(warning) = warning_for(&job, args.options.has("upload"))
        {
            warn_once(&warning);
        }
    }
}

fn warning_for(job: &Job, has_new_upload: bool) -> Option<String> {
    let name = job.lineage.as_ref()?.script.as_deref()?;
    let script = job.full_request()?.script.as_deref()?;
    let file = Path::new(name).metadata().ok()?;
    let remedy = if !file.is_file() || name == "-" {
        return None;
    } else if rerun::runs_in_place(script) {
        let submitted: jiff::Timestamp = job.submitted_at.parse().ok()?;
        let modified = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        let is_newer = modified.as_millis().cast_signed() > submitted.as_millisecond().into();
        (is_newer && !has_new_upload).then(|| format!("{} --upload PATH", job.id))?
    } else {
        let loaded = job_request::load_script(name, &[], false, &mut std::io::empty(), &mut vec![]);
        let Program::Script { text, .. } = loaded.ok()? else {
            return None;
        };
        (!rerun::is_copy_of(script, &text)).then(|| format!("{} {name:.200}", job.id))?
    };
    Some(format!(
        "{name:.200} has changed, and job {} \"{}\" keeps its earlier copy; to run the new one, \
         use {} {remedy}",
        job.id,
        job.name,
        rerun::command_for_new_code(job.array.is_some())
    ))
}
