//! The form of an analysis, for a new run and for a correction. `assets/js/analysis.js` keeps its
//! table of samples, and sends it.

use std::collections::BTreeMap;

use api_types::analyses::run::{ResultState, Run, RunForm, RunRequest, base_name, field_file};
use api_types::analyses::{Access, Analysis, Field, FieldKind};
use api_types::jobs::JobState;
use axum::extract::Path;
use maud::{Markup, Render, html};
use notation::analysis::describe_access;
use notation::format;
use serde_json::json;

use crate::api::path;
use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

/// What a correction offers a step that has run out of memory or time, as multiples.
const FACTORS: [u64; 3] = [2, 4, 8];

/// What differs between a new run and a correction.
struct Setting {
    action: String,
    button: &'static str,
    /// The controls above the samples, and those beside the fields.
    top: Markup,
    extra: Markup,
    /// Why each sample has failed.
    causes: BTreeMap<String, String>,
    author: String,
}

pub(super) async fn new(
    session: Session,
    Path((author, name)): Path<(String, String)>,
) -> Result<Page> {
    let analysis: Analysis = session
        .api
        .get(&["analyses", &author, &name])
        .json()
        .await?;
    let projects = analysis.projects.iter().map(|name| (name, name));
    let setting = Setting {
        action: path(&["analyses", &author, &name]),
        button: "Run",
        top: html! {
            @if let Some(text) = &analysis.form.description { p .description { (text) } }
            (field::text("Title of this run", "title").placeholder(&analysis.form.title))
        },
        extra: html! {
            @if analysis.projects.len() > 1 {
                (field::select("Project", "project", projects, &analysis.project))
            }
        },
        causes: BTreeMap::new(),
        author: format!("{}, version {:.8}", analysis.author, analysis.version),
    };
    let full_name = analysis.full_name();
    let shown = RunForm {
        request: RunRequest {
            version: analysis.version,
            project: Some(analysis.project),
            ..RunRequest::default()
        },
        form: analysis.form,
        access: analysis.access,
        earlier_files: Vec::new(),
    };
    let page = Page::new(
        &shown.form.title,
        render(&shown, &setting, analysis.projects.len()),
    );
    Ok(page
        .asset("analysis.js")
        .command(["analysis", "show", &full_name]))
}

pub(super) async fn correction(session: Session, Path(id): Path<u64>) -> Result<Page> {
    let id = id.to_string();
    let run: Run = session.api.get(&["runs", &id]).json().await?;
    let shown: RunForm = session.api.get(&["runs", &id, "form"]).json().await?;
    let mut causes = BTreeMap::new();
    for sample in &run.samples {
        let failed = sample.tasks.iter().filter(|task| task.state.is_finished());
        let mut texts = failed.filter_map(|task| task.last_line.as_ref().or(task.cause.as_ref()));
        causes.extend(
            texts
                .next()
                .map(|text| (sample.name.clone(), ui::line(text))),
        );
    }
    let setting = Setting {
        action: format!("/runs/{id}/correct"),
        button: "Run again",
        top: html! {
            @if run.state == ResultState::Running {
                p .alert.warn { "This run has not finished. Wait for its end, or stop it." }
            }
            p {
                "A file that you add replaces a sample's file of the same name. Only the samples "
                "that have failed or changed run again. Another setting repeats all of them."
            }
        },
        extra: limits(&session, &run).await?,
        causes,
        author: format!("{}, version {:.8}", run.author, run.version),
    };
    let page = Page::new(
        format!("Correct {}", run.title),
        render(&shown, &setting, 0),
    );
    Ok(page
        .asset("analysis.js")
        .command(["analysis", "correct", &id]))
}

/// Offers more of what a task has run out of.
async fn limits(session: &Session, run: &Run) -> Result<Markup> {
    let of_samples = run.samples.iter().flat_map(|sample| &sample.tasks);
    let tasks = of_samples.chain(run.steps.iter().flat_map(|step| &step.task));
    let mut selects = Vec::new();
    for state in [JobState::OutOfMemory, JobState::TimedOut] {
        let Some(task) = tasks.clone().find(|task| task.state == state) else {
            continue;
        };
        let job: api_types::jobs::Job = session.api.get(&["jobs", &task.id]).json().await?;
        let (label, name, amount, show): (_, _, _, fn(u64) -> String) = match state {
            JobState::OutOfMemory => ("Memory", "memory_bytes", job.memory_bytes, format::size),
            _ => {
                let seconds = job.time_limit_seconds.unwrap_or_default();
                ("Time limit", "time_limit_seconds", seconds, format::span)
            }
        };
        let mut options = vec![(String::new(), format!("{}, as before", show(amount)))];
        let amounts = FACTORS.map(|factor| amount.saturating_mul(factor));
        options.extend(amounts.map(|amount| (amount.to_string(), show(amount))));
        selects.push(field::select(label, name, options, &amounts[0].to_string()));
    }
    Ok(html! { @for select in selects { (select) } })
}

fn render(shown: &RunForm, setting: &Setting, project_count: usize) -> Markup {
    let form = &shown.form;
    let data = json!({
        "samples": form.samples,
        "request": shown.request,
        "earlierFiles": shown.earlier_files,
        "causes": setting.causes,
    });
    let project = if project_count < 2 {
        shown.request.project.as_deref()
    } else {
        None
    };
    html! {
        noscript { p .alert.warn { "This form needs JavaScript." } }
        form #analysis .analysis data-action=(setting.action) data-form=(data) novalidate {
            div .stack {
                section .card aria-label="Run" { (setting.top) }
                @if !form.samples.is_empty() { (ui::card("Samples", samples(&form.samples))) }
            }
            div .stack {
                @if !form.fields.is_empty() || !setting.extra.0.is_empty() {
                    (ui::card("Settings", html! {
                        @for (index, own) in form.fields.iter().enumerate() {
                            (control(index, own, shown.request.values.get(&own.name)))
                        }
                        (setting.extra)
                    }))
                }
                (ui::card("It runs as you", about(&setting.author, project, &shown.access)))
                div #outcome .stack {}
                div #transfer .row hidden {
                    progress aria-label="Progress" {}
                    span role="status" {}
                    button .small type="button" { "Cancel" }
                }
                div { button #start .primary.needs-script { (setting.button) } }
            }
        }
    }
}

fn about(author: &str, project: Option<&str>, access: &Access) -> Markup {
    let own = [
        ("Author", author.render()),
        ("Project", project.unwrap_or_default().render()),
    ];
    let reached = describe_access(access).map(|(label, text)| (label, text.render()));
    ui::facts(own.into_iter().chain(reached))
}

fn samples(columns: &[Field]) -> Markup {
    let with_files = Vec::from_iter(columns.iter().filter(|it| it.kind == FieldKind::File));
    let mut patterns = Vec::from_iter(with_files.iter().filter_map(|it| it.pattern.as_deref()));
    patterns.dedup();
    html! {
        div #drop-zone .drop-zone {
            @if !with_files.is_empty() {
                p { "Drop your files here" @if !patterns.is_empty() { ": " (patterns.join(" ")) } }
            }
            div .row {
                @if !with_files.is_empty() {
                    button type="button" data-choose="sample-files" { "Choose files" }
                    button #pick-samples type="button" { "Pick from a volume" }
                }
                button type="button" data-choose="sheet" { "Attach a sheet" }
                button #add-row type="button" { "Add a row" }
            }
            input #sample-files type="file" multiple hidden aria-label="Files of the samples";
            input #sheet type="file" hidden aria-label="Sample sheet";
        }
        div #notes .stack role="status" {}
        div #samples .table.stacked.samples role="group" aria-label="Samples" tabindex="0" hidden {
            table {
                thead { tr {
                    th scope="col" { "Sample" }
                    @for column in columns {
                        th scope="col" title=[&column.help] {
                            (column.label()) @if column.optional { " (optional)" }
                        }
                    }
                    th scope="col" { span .hidden-label { "Remove" } }
                } }
                tbody {}
            }
        }
        p #sample-count .muted {}
        @for column in columns {
            @if let Some(help) = &column.help { small { (column.label()) ": " (help) } }
        }
    }
}

fn control(index: usize, own: &Field, given: Option<&String>) -> Markup {
    let value = given.or(own.default.as_ref()).map_or("", String::as_str);
    let name = format!("value.{}", own.name);
    let optional = if own.optional { " (optional)" } else { "" };
    let label = format!("{}{optional}", own.label());
    let control = match own.kind {
        FieldKind::Flag => {
            let is_set = ["true", "yes", "on", "1"].contains(&&*value.to_ascii_lowercase());
            field::checkbox(own.label(), &name, "true", is_set)
        }
        FieldKind::Choice => {
            let choices = own.choices.iter().map(String::as_str);
            let none = own.default.is_none().then_some("");
            let options = none.into_iter().chain(choices).map(|it| (it, it));
            field::select(&label, &name, options, value)
        }
        FieldKind::Text | FieldKind::Number => field::text(&label, &name).value(value).render(),
        FieldKind::File => html! {
            @let is_uploaded = field_file(&own.name, value) == value;
            (field::text(&label, &name).value(if is_uploaded { base_name(value) } else { value })
                .placeholder(own.pattern.as_deref().unwrap_or_default()))
            div .row {
                button .small type="button" data-choose={ "file-" (index) }
                    aria-label={ "Choose a file for " (own.label()) } { "Choose a file" }
                button .small type="button" data-pick=(name)
                    aria-label={ "Pick from a volume for " (own.label()) } { "Pick from a volume" }
                input id={ "file-" (index) } type="file" hidden data-field=(name)
                    aria-label={ "File for " (own.label()) };
            }
        },
    };
    html! { div .field { (control) @if let Some(help) = &own.help { small { (help) } } } }
}
