//! `template set --batch`: offer the jobs of a file, with its form, as an analysis.

use std::collections::BTreeMap;
use std::path::Path;

use api_types::analyses::Analysis;
use api_types::users::login::WhoAmI;
use notation::job::file::FileFormat;
use reqwest::Method;

use crate::args::job::JobArgs;
use crate::client::{Request, percent_encode};
use crate::commands::jobs::submit::batch;
use crate::error::CliError;
use crate::job_request;
use crate::output::format;
use crate::session::Session;

pub(super) async fn offer(
    session: &Session,
    name: &str,
    file: &Path,
    projects: Vec<String>,
    args: &JobArgs,
) -> Result<(), CliError> {
    let parse = |format: FileFormat, text: &str| format.parse_analysis(text, &session.environment);
    let mut analysis = job_request::read_job_file(file, &mut std::io::stdin().lock(), parse)
        .map_err(|error| error.field("--batch").hint("see `Analyses` in the manual"))?;
    analysis.projects.extend(projects);
    let mut described = Vec::new();
    for step in &mut analysis.steps {
        described.push(std::mem::take(&mut step.request));
    }
    let jobs = batch::with_scripts(session, file, args, described)?.jobs;
    let client = session.client()?;
    let me: WhoAmI = client.request_json(&Request::get("/whoami")).await?;
    // Jobs with the same paths share one upload, for which the files are read once.
    let mut sent = BTreeMap::new();
    for (step, mut job) in analysis.steps.iter_mut().zip(jobs) {
        let paths = job.uploads.clone();
        if job.environment.is_none() {
            job.uploads = sent.get(&paths).unwrap_or(&paths).clone();
        }
        crate::upload::attach_to_template(session, &mut job).await?;
        sent.insert(paths, job.uploads.clone());
        step.request = job;
    }
    let author = percent_encode(&me.user.name);
    let name = percent_encode(name);
    let request = Request::new(Method::PUT, format!("/analyses/{author}/{name}"));
    let saved: Analysis = client.request_json(&request.body(&analysis)?).await?;
    session.output.print_one(&saved, |_| {
        let audience = if saved.projects.is_empty() {
            "only you can run it; --share PROJECT offers it to others".into()
        } else {
            format!("members of {} can run it", saved.projects.join(", "))
        };
        let name = saved.full_name();
        format::sanitize(&format!("analysis {name} saved: {audience}")) + "\n"
    })
}
