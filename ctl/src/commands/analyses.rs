//! `analysis`: run the analyses that colleagues offer.

mod form;
mod status;

use api_types::analyses::run::{RunForm, RunRequest};
use api_types::analyses::{Analysis, AnalysisList};
use notation::analysis::{describe_access, describe_field};
use reqwest::Method;

pub(super) use self::form::Filling;
use crate::args::analysis::{AnalysisAction, FormArgs};
use crate::client::{Request, percent_encode};
use crate::error::{CliError, ErrorKind};
use crate::output::format::{self, sanitize};
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl analysis …`. Returns the exit code.
pub(super) async fn run(session: &Session, action: Option<AnalysisAction>) -> Result<u8, CliError> {
    let client = session.client()?;
    match action.unwrap_or(AnalysisAction::List) {
        AnalysisAction::List => {
            let list: AnalysisList = client.request_json(&Request::get("/analyses")).await?;
            if list.is_truncated {
                let more = "there are more: name one as AUTHOR/NAME";
                session.output.status(more);
            }
            session.output.list(&list.items, &columns())?;
        }
        AnalysisAction::Show { analysis } => {
            let analysis = find(session, &analysis).await?;
            session
                .output
                .print_one(&analysis, |_| describe(&analysis))?;
        }
        AnalysisAction::Run {
            analysis,
            title,
            project,
            if_version,
            form,
        } => {
            let analysis = find(session, &analysis).await?;
            let request = RunRequest {
                version: if_version.unwrap_or(analysis.version.clone()),
                title,
                project,
                ..RunRequest::default()
            };
            return Box::pin(start(session, analysis, request, &form)).await;
        }
        AnalysisAction::Status { run, wait } => return status::show(session, run, wait).await,
        AnalysisAction::Correct {
            run,
            mem,
            time,
            form,
        } => {
            let request = Request::get(format!("/runs/{run}/form"));
            let mut earlier: RunForm = client.request_json(&request).await?;
            earlier.request.memory_bytes = mem;
            earlier.request.time_limit_seconds = time;
            let filling = Filling::new(session, earlier, format!("/runs/{run}/corrections"));
            return Box::pin(filling.submit(&form)).await;
        }
        AnalysisAction::Cancel { run } => {
            let request = Request::new(Method::POST, format!("/runs/{run}/cancel")).idempotent();
            client.execute(&request).await?;
            let done = format!("run {run} is cancelled, unless it had finished");
            session.output.status(&done);
        }
        AnalysisAction::Delete { run, inputs, yes } => {
            let (what, path) = if inputs {
                ("the uploaded files and the software", "/inputs")
            } else {
                ("the report and the results", "")
            };
            session.confirm(&format!("stop keeping {what} of run {run}?"), yes)?;
            let request = Request::new(Method::DELETE, format!("/runs/{run}{path}"));
            client.execute(&request).await?;
            session.output.status(&format!(
                "{what} of run {run} are no longer kept, and will expire"
            ));
        }
        AnalysisAction::Withdraw { analysis } => {
            let path = match analysis.split_once('/') {
                Some((author, name)) => path(author, name),
                None => find(session, &analysis)
                    .await
                    .map(|found| path(&found.author, &found.name))?,
            };
            client.execute(&Request::new(Method::DELETE, path)).await?;
            let done = format!("analysis {} withdrawn\n", sanitize(&analysis));
            session.output.stdout(&done)?;
        }
    }
    Ok(0)
}

async fn start(
    session: &Session,
    analysis: Analysis,
    request: RunRequest,
    args: &FormArgs,
) -> Result<u8, CliError> {
    let project = request.project.as_ref().unwrap_or(&analysis.project);
    let name = analysis.full_name();
    let version = &analysis.version;
    let heading = format!("{name}, version {version}, runs as you in project {project}");
    session.output.status(&sanitize(&heading));
    for (label, text) in describe_access(&analysis.access) {
        session
            .output
            .status(&sanitize(&format!("  {label}: {text}")));
    }
    let path = path(&analysis.author, &analysis.name) + "/runs";
    let form = RunForm {
        form: analysis.form,
        request,
        ..RunForm::default()
    };
    Filling::new(session, form, path).submit(args).await
}

/// Finds `AUTHOR/NAME`, or the only analysis with a name.
async fn find(session: &Session, name: &str) -> Result<Analysis, CliError> {
    let client = session.client()?;
    if let Some((author, name)) = name.split_once('/') {
        return client.request_json(&Request::get(path(author, name))).await;
    }
    let mut list: AnalysisList = client.request_json(&Request::get("/analyses")).await?;
    list.items.retain(|analysis| analysis.name == name);
    let name = sanitize(name);
    if list.items.len() > 1 || list.is_truncated {
        let names = Vec::from_iter(list.items.iter().map(Analysis::full_name)).join(", ");
        let message = format!("several people may offer an analysis {name}");
        return Err(CliError::usage(message).hint(format!("use AUTHOR/NAME: {names}")));
    }
    list.items.pop().ok_or_else(|| {
        let message = format!("no analysis {name} is offered to you");
        CliError::new(ErrorKind::NotFound, message).hint("goctl analysis lists those that are")
    })
}

fn path(author: &str, name: &str) -> String {
    let author = percent_encode(author);
    let name = percent_encode(name);
    format!("/analyses/{author}/{name}")
}

fn describe(analysis: &Analysis) -> String {
    let form = &analysis.form;
    let mut lines = vec![form.title.clone()];
    let description = form.description.iter().flat_map(|text| text.lines());
    lines.extend(description.map(String::from));
    lines.push(String::new());
    let own = [
        ("Author", analysis.author.clone()),
        ("Version", analysis.version.clone()),
        ("Project", analysis.project.clone()),
        ("Steps", analysis.steps.join(", ")),
    ];
    for (label, text) in own.into_iter().chain(describe_access(&analysis.access)) {
        lines.push(format!("{label:<8} {text}"));
    }
    let lists = [
        ("Fields, for --set:", &form.fields),
        ("Columns, after `sample`:", &form.samples),
    ];
    for (heading, fields) in lists.into_iter().filter(|(_, all)| !all.is_empty()) {
        lines.extend([String::new(), heading.into()]);
        for field in fields {
            let label = field.label.iter().chain(&field.help);
            let label = String::from_iter(label.map(|text| format!("  {text}")));
            let kind = describe_field(field);
            lines.push(format!("  {} ({kind}){label}", field.name));
        }
    }
    lines.iter().map(|line| sanitize(line) + "\n").collect()
}

fn columns() -> [Column<Analysis>; 3] {
    [
        Column::left("analysis", ColumnPriority::Always, |it: &Analysis, _| {
            sanitize(&it.full_name())
        }),
        Column::left("changed", ColumnPriority::Normal, |it, view| {
            format::format_time(&it.changed_at, view)
        }),
        Column::left("title", ColumnPriority::Always, |it, _| {
            sanitize(&it.form.title)
        }),
    ]
}
