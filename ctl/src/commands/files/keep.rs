//! `keep`: store the results of jobs beyond their nodes, list them, and remove them.

use std::path::Path;

use api_types::files::kept::{KeepRequest, KeptJob, KeptList, KeptQuery, KeptState};
use api_types::files::storage::LossQuery;
use api_types::jobs::request::JobRequest;
use api_types::jobs::{Job, JobRef, JobState};
use notation::kept::describe;
use reqwest::Method;

use crate::args::files::Keep;
use crate::client::{Client, Request};
use crate::commands::jobs::wait::or_interrupt;
use crate::error::{CliError, ErrorKind};
use crate::limits::{POLL_INTERVAL_MAX, POLL_INTERVAL_MIN};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{format, print_stderr};
use crate::session::Session;
use crate::{losses, resolve};

/// `goctl keep`.
///
/// # Errors
/// Returns an error unless all that was named of a finished job is stored.
pub async fn run(session: &Session, args: Keep) -> Result<(), CliError> {
    let client = session.client()?;
    let Some(job) = &args.job else {
        return list(session, args.user).await;
    };
    let id = resolve::one(client, job).await?;
    if args.remove_checkpoints {
        let request = Request::new(Method::DELETE, format!("/jobs/{id}/checkpoints"));
        client.execute(&request).await?;
        session
            .output
            .status(&format!("job {id} can no longer be resumed"));
        return Ok(());
    }
    if args.remove_inputs {
        return remove_inputs(session, id, args.yes).await;
    }
    if args.remove {
        confirm_removal(session, id, &args).await?;
    }
    if args.remove && args.paths.is_empty() {
        let query = LossQuery {
            lose_results: args.lose_results.then_some(true),
        };
        let request = Request::new(Method::DELETE, format!("/jobs/{id}/kept"));
        client.execute(&request.query(&query)?).await?;
        session
            .output
            .status(&format!("job {id} and its repairs are no longer kept"));
        let job = resolve::job(client, id).await.ok();
        if job.is_some_and(|job| job.spec.is_some_and(|spec| spec.keep_on.is_some())) {
            print_stderr("its files stay on their volume, where its guests can still read them");
        }
        return Ok(());
    }
    let mut settled = Vec::new();
    let wanted = KeepRequest {
        paths: args.paths.clone(),
        remove: args.remove,
        lose_results: args.lose_results,
        title: None,
    };
    for kept in send(client, id, &wanted).await?.items {
        settled.push(until_settled(client, kept.job).await?);
    }
    session.output.list(&settled, &columns())?;
    if !args.remove
        && let Ok(job) = resolve::job(client, id).await
        && let Some(request) = job.full_request()
    {
        let paths = if args.paths.is_empty() {
            &[".".into()][..]
        } else {
            &args.paths
        };
        warn_of_taken_results(request, paths);
        let is_unsuccessful = job.state.is_finished() && job.state != JobState::Succeeded;
        let is_repaired = settled.iter().any(|kept| kept.repairs.is_some());
        if request.keep_on.is_some() && is_unsuccessful && !is_repaired && args.paths.is_empty() {
            let paths = format::sanitize(&request.keep.join(", "));
            let message = format!("{paths} is kept only for the tasks that have succeeded");
            return Err(CliError::failed(message).hint(
                "a job with --results-of, --allow-failed-results and --pass-on-results can keep \
                 the files of the others",
            ));
        }
    }
    check(&settled, if args.remove { &[] } else { &args.paths })
}

/// Warns if a job takes results into these kept paths, and does not pass them on.
pub(in crate::commands) fn warn_of_taken_results(request: &JobRequest, paths: &[String]) {
    let is_in_kept = |input: &&String| {
        let to = Path::new(".").join(input.splitn(3, ':').last().unwrap_or_default());
        let mut kept = paths.iter().map(|path| Path::new(".").join(path));
        kept.any(|path| path.starts_with(&to) || to.starts_with(&path))
    };
    if !request.pass_on_results
        && let Some(input) = request.results_of.iter().find(is_in_kept)
    {
        crate::output::warn_once(&format!(
            "the kept copy leaves out the files of {} that the job does not change; \
             a job with --pass-on-results keeps them",
            format::sanitize(input)
        ));
    }
}

async fn confirm_removal(session: &Session, mut id: JobRef, args: &Keep) -> Result<(), CliError> {
    // A path is removed from the original and from all its repairs, whichever is named.
    while !args.paths.is_empty()
        && let Ok(job) = resolve::job(session.client()?, id).await
        && let Some(original) = job.lineage.and_then(|lineage| lineage.repairs)
    {
        id = original.into();
    }
    let mut lost = losses::read(session, Request::get(format!("/jobs/{id}/losses"))).await?;
    let copies = lost.items.iter().filter(|loss| !loss.waiting);
    let copies = Vec::from_iter(copies.map(|loss| loss.job.to_string()));
    if copies.is_empty() {
        lost.items.clear();
    }
    let mut what = "results".to_owned();
    if !args.paths.is_empty() {
        what = format::sanitize(&args.paths.join(", "));
        lost.items.retain(|loss| loss.waiting);
        for job in copies {
            print_stderr(&format!(
                "job {job} loses its kept {what}, unless another kept path has it; \
                 that may be the last copy"
            ));
        }
    }
    lost.items.retain(|loss| !loss.waiting || args.lose_results);
    losses::print(&lost);
    losses::confirm(
        session,
        &format!("Delete the kept {what} of job {id}?"),
        args.yes,
    )
}

async fn remove_inputs(session: &Session, id: JobRef, yes: bool) -> Result<(), CliError> {
    losses::confirm(
        session,
        &format!("Give up the inputs of job {id}, which a rerun needs?"),
        yes,
    )?;
    let request = Request::new(Method::DELETE, format!("/jobs/{id}/kept/inputs"));
    session.client()?.execute(&request).await?;
    session.output.status(&format!(
        "the results of job {id} stay; its inputs now expire, or make room for new uploads"
    ));
    Ok(())
}

/// Asks the cluster to keep paths of a job and of its repairs, or no longer.
pub(in crate::commands) async fn request(
    client: &Client,
    id: JobRef,
    paths: &[String],
    remove: bool,
) -> Result<KeptList, CliError> {
    let wanted = KeepRequest {
        paths: paths.into(),
        remove,
        ..KeepRequest::default()
    };
    send(client, id, &wanted).await
}

async fn send(client: &Client, id: JobRef, wanted: &KeepRequest) -> Result<KeptList, CliError> {
    let request = Request::new(Method::POST, format!("/jobs/{id}/kept")).body(wanted)?;
    client.request_json(&request.idempotent().slow()).await
}

/// Waits until the paths of `--keep` of a finished job are stored. Fails if they are not.
pub(in crate::commands) async fn confirm(session: &Session, job: &Job) -> Result<(), CliError> {
    if job.lineage.iter().all(|lineage| lineage.kept.is_none()) {
        return Ok(());
    }
    let kept = until_settled(session.client()?, job.id).await?;
    check(
        std::slice::from_ref(&kept),
        job.full_request().map_or(&[], |request| &request.keep),
    )?;
    session
        .output
        .status(&format!("kept {}", format::sanitize(&describe(&kept))));
    Ok(())
}

/// Waits for the copy of a job, but not for the job.
async fn until_settled(client: &Client, id: u64) -> Result<KeptJob, CliError> {
    let poll = async {
        let started = tokio::time::Instant::now();
        loop {
            let job: Job = client
                .request_json_retrying(&Request::get(format!("/jobs/{id}")))
                .await?;
            let kept = job
                .lineage
                .and_then(|lineage| lineage.kept)
                .ok_or_else(|| CliError::failed(format!("job {id} is no longer kept")))?;
            if kept.state != KeptState::Pending || !job.state.is_finished() {
                return Ok(kept);
            }
            tokio::time::sleep((started.elapsed() / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX))
                .await;
        }
    };
    let interrupted = || {
        CliError::new(
            ErrorKind::Interrupted,
            format!("the cluster goes on copying job {id}"),
        )
        .hint("goctl keep shows when it is done")
    };
    Box::pin(or_interrupt(client.with_timeout(poll), interrupted)).await
}

/// Fails if one of the jobs lacks something, or none has a file at one of the paths.
fn check(jobs: &[KeptJob], paths: &[String]) -> Result<(), CliError> {
    if let Some(problem) = jobs.iter().find_map(problem) {
        return Err(CliError::failed(problem).hint("goctl keep --remove JOB PATH withdraws a path"));
    }
    let plain = paths
        .iter()
        .map(|path| path.trim_end_matches('/').trim_start_matches("./"));
    let mut empty = plain.filter(|path| {
        *path != "."
            && jobs
                .iter()
                .all(|job| job.empty_paths.iter().any(|empty| empty == path))
    });
    empty.next().map_or(Ok(()), |path| {
        Err(CliError::new(
            ErrorKind::NotFound,
            format!("nothing is kept at {path}, because the job has written no file there"),
        )
        .hint("name the path as for --download, without work/; --remove JOB PATH withdraws it"))
    })
}

fn problem(kept: &KeptJob) -> Option<String> {
    let extent = if kept.kept_at.is_some() {
        "only partly"
    } else {
        "not yet"
    };
    Some(format!(
        "job {} is {extent} kept: {}",
        kept.job,
        format::sanitize(kept.message.as_ref()?)
    ))
}

async fn list(session: &Session, user: Option<String>) -> Result<(), CliError> {
    let list: KeptList = session
        .client()?
        .request_json(&Request::get("/kept").query(&KeptQuery { user })?)
        .await?;
    session.output.list(&list.items, &columns())?;
    for problem in list.items.iter().filter_map(problem) {
        print_stderr(&format!("warning: {problem}"));
    }
    session.output.status(&format!(
        "{} of {} used",
        format::size(list.usage_bytes),
        format::size(list.quota_bytes)
    ));
    Ok(())
}

fn columns() -> [Column<KeptJob>; 6] {
    [
        Column::right("job", ColumnPriority::Always, |kept, _| {
            kept.job.to_string()
        }),
        Column::left("name", ColumnPriority::Normal, |kept, _| {
            format::sanitize(&kept.name)
        }),
        Column::left("state", ColumnPriority::Always, |kept, _| {
            <&str>::from(kept.state).into()
        }),
        Column::right("files", ColumnPriority::Normal, |kept, _| {
            let on_volume = kept.on_volume.as_ref().map_or(0, |on| on.files);
            (kept.files + on_volume).to_string()
        }),
        Column::right("size", ColumnPriority::Always, |kept: &KeptJob, _| {
            format::size(kept.size_bytes)
        })
        .csv("size_bytes", |kept, _| kept.size_bytes.to_string()),
        Column::left("paths", ColumnPriority::Always, |kept, _| {
            let mut paths = kept.paths.join(", ");
            if let Some(on) = &kept.on_volume {
                let named = on.paths.join(", ");
                paths += &if on.files == 0 && kept.state != KeptState::Pending {
                    format!(" (nothing of {named} is on the volume)")
                } else {
                    format!(" ({named} in {})", on.folder)
                };
            }
            format::sanitize(&paths)
        }),
    ]
}
