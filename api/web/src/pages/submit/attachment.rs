//! What is attached to the form: uploaded files, a sample sheet and an environment.
//!
//! Each attachment is a checkbox with its JSON as the value, so it survives every response.

use std::mem;

use api_types::files::sheet::SheetFormat;
use api_types::files::upload::{EnvironmentRequest, SoftwarePolicy, Upload};
use api_types::jobs::request::JobRequest;
use api_types::limits::JOB_UPLOADS_MAX;
use maud::{Markup, html};
use notation::format;
use notation::sheet::NO_RULES;
use serde::{Deserialize, Serialize};

use super::choices::or_empty;
use super::draft::Draft;
use crate::error::{Error, Result};
use crate::session::Session;
use crate::ui::{self, resources};

/// The name of the checkboxes.
pub(super) const FIELD: &str = "attachment";
/// How a sheet is read: the parameter of the API, its label, and a hint.
const SHEET_OPTIONS: [(&str, &str, &str); 3] = [
    ("worksheet", "Worksheet", "Its name or number"),
    (
        "header_row",
        "Row with the column names",
        "0 if there is none",
    ),
    (
        "separator",
        "Separator",
        "One character, tab, space or none",
    ),
];
/// The values of the parameter `keep`, and their labels.
const SHEET_RULES: [(&str, &str); 7] = [
    ("comments", "Read lines that begin with # as rows"),
    (
        "numbered-comments",
        "Skip lines that begin with # and a digit",
    ),
    ("headers", "Run rows that look like a header"),
    (
        "row-numbers",
        "Keep the row numbers that R or pandas has added",
    ),
    ("short-rows", "Accept rows with missing values"),
    ("total", "Run a last row that looks like a total"),
    (
        "stored-values",
        "Read numbers and dates as stored, not as shown",
    ),
];
/// Rows and columns of a sheet that the form shows.
const SHOWN_ROWS_MAX: usize = 4;
const SHOWN_COLUMNS_MAX: usize = 8;
/// Size of a sample sheet, in bytes.
pub(super) const SHEET_BYTES_MAX: usize = 4 << 20;
/// Size of a file that lists packages, in bytes.
pub(super) const PACKAGE_FILE_BYTES_MAX: usize = 2 << 20;
/// The uploads of a job, its sheet and its environment.
const ATTACHMENTS_MAX: usize = JOB_UPLOADS_MAX + 2;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Attachment {
    /// The ID of an upload.
    Files(String),
    Sheet(Sheet),
    /// The ID of an environment.
    Environment(String),
    /// Becomes an environment when the job is submitted or saved: only then is its image known.
    PackageFile {
        name: String,
        content: String,
    },
}

/// Rows, or the ID of an upload with them.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Sheet {
    pub(super) name: String,
    pub(super) columns: Vec<String>,
    pub(super) rows: Vec<Vec<String>>,
    pub(super) upload: Option<String>,
    /// The number of rows; 0 if it is unknown.
    pub(super) count: usize,
    /// The fields `array` and `only_tasks` of a copied job. In another sheet, they would select
    /// other samples.
    #[serde(default)]
    pub(super) indices: Option<String>,
    #[serde(default)]
    pub(super) only: Option<String>,
    /// How its file was read. A copied job has none.
    #[serde(default)]
    pub(super) format: Option<SheetFormat>,
}

/// Reads the attachments of a form.
pub(super) fn read(draft: &Draft) -> Result<Vec<Attachment>> {
    let values = draft.all(FIELD);
    if values.len() > ATTACHMENTS_MAX {
        let error = Error::invalid("Attachments", format!("at most {ATTACHMENTS_MAX}"));
        return Err(error.hint("leave some out, and attach one folder instead"));
    }
    let parsed = values.iter().map(|value| serde_json::from_str(value));
    let damaged = |_| Error::invalid("Attachments", "one is damaged").hint("reload the page");
    parsed.collect::<Result<_, _>>().map_err(damaged)
}

/// The attached sheet.
pub(super) fn sheet(attachments: &[Attachment]) -> Option<&Sheet> {
    attachments
        .iter()
        .rev()
        .find_map(|attachment| match attachment {
            Attachment::Sheet(sheet) => Some(sheet),
            Attachment::Files(_) | Attachment::Environment(_) | Attachment::PackageFile { .. } => {
                None
            }
        })
}

/// Takes the attachments out of a request: the inverse of [`Attachment::apply`].
pub(super) fn take(request: &mut JobRequest) -> Vec<Attachment> {
    let mut attachments = Vec::from_iter(request.uploads.drain(..).map(Attachment::Files));
    if !request.rows.is_empty() || request.entries_upload.is_some() {
        let selected = request.array.as_deref().and_then(count_from_zero);
        let count = match request.entries_upload {
            Some(_) => selected.unwrap_or(0),
            None => request.rows.len(),
        };
        request.array.take_if(|_| selected == Some(count));
        attachments.push(Attachment::Sheet(Sheet {
            name: String::new(),
            columns: mem::take(&mut request.columns),
            rows: mem::take(&mut request.rows),
            upload: request.entries_upload.take(),
            count,
            indices: request.array.take(),
            only: request.only_tasks.take(),
            format: None,
        }));
    }
    attachments.extend(request.environment.take().map(Attachment::Environment));
    attachments
}

/// The number of indices in `0` or `0-N`.
fn count_from_zero(indices: &str) -> Option<usize> {
    if indices == "0" {
        return Some(1);
    }
    indices
        .strip_prefix("0-")?
        .parse::<usize>()
        .ok()?
        .checked_add(1)
}

/// The name and the content of the attached file that lists packages.
pub(super) fn package_file(attachments: &[Attachment]) -> Option<(&str, &str)> {
    attachments.iter().find_map(|attachment| match attachment {
        Attachment::PackageFile { name, content } => Some((&**name, &**content)),
        _ => None,
    })
}

/// Gives a job its environment, with the image. Starts its build, unless the cluster has it.
pub(super) async fn create_environment(
    session: &Session,
    (name, content): (&str, &str),
    job: &mut JobRequest,
) -> Result<()> {
    attach_environment(
        session,
        &job.environment_from(name.into(), content.into()),
        job,
    )
    .await
}

/// Like [`create_environment`], for any request.
pub(in crate::pages) async fn attach_environment(
    session: &Session,
    request: &EnvironmentRequest,
    job: &mut JobRequest,
) -> Result<()> {
    let call = session.api.post(&["environments"]).body(request);
    let upload: Upload = call.json().await?;
    job.environment = Some(upload.id);
    job.image = job.image.take().or(upload.image);
    Ok(())
}

/// The attachments, and the controls with which `assets/js/attachments.js` adds more. The
/// options for a sheet begin with `format`.
pub(super) async fn fieldset(
    session: &Session,
    attachments: &[Attachment],
    format: &SheetFormat,
) -> Markup {
    let policy: SoftwarePolicy = or_empty(session.api.get(&["policy", "software"])).await;
    let choices = [
        ("files", "Files", policy.upload_quota_bytes),
        ("folder", "Folder", policy.upload_quota_bytes),
        ("sheet", "Sample sheet", Some(SHEET_BYTES_MAX as u64)),
        (
            "environment",
            "Environment file",
            Some(PACKAGE_FILE_BYTES_MAX as u64),
        ),
    ];
    html! {
        fieldset #attachments data-uploads-max=(JOB_UPLOADS_MAX) {
            legend { "Attach from this computer" }
            div .row.needs-script {
                @for (kind, label, bytes_max) in choices {
                    label .button {
                        (label)
                        input .hidden-label type="file" data-kind=(kind) data-bytes-max=[bytes_max]
                            multiple[kind == "files"] webkitdirectory[kind == "folder"];
                    }
                }
            }
            small .needs-script {
                "Files and the content of a folder go into the working directory. A sheet runs "
                "one task for each row. An environment file, such as requirements.txt, installs "
                "packages."
            }
            (sheet_options(format))
            small .without-script { "Attaching needs JavaScript." }
            ul { @for attachment in attachments { (attachment.item(session, &[]).await) } }
            div #transfer .row hidden {
                progress aria-label="Upload" {}
                span .muted {}
                button .small type="button" { "Stop" }
            }
            div #attachment-error {}
        }
    }
}

/// These fields are not sent with the form. `assets/js/sheet.js` joins the rules in `keep`.
fn sheet_options(format: &SheetFormat) -> Markup {
    let header_row = format.header_row.map(|row| row.to_string());
    let values = [&format.worksheet, &header_row, &format.separator];
    let kept = Vec::from_iter(format.kept().filter(|rule| *rule != NO_RULES));
    let has_options = values.iter().any(|value| value.is_some()) || !kept.is_empty();
    html! {
        details #sheet-options .needs-script open[has_options] {
            summary { "Sheet options" }
            div .form {
                small { "They apply to the next sheet that you attach. Most sheets need none." }
                div .fields { @for ((key, label, hint), value) in SHEET_OPTIONS.iter().zip(values) {
                    div .field {
                        label {
                            span { (label) }
                            input type="text" data-key=(key) value=[value] placeholder="automatic";
                        }
                        // Messages name the option of `goctl`.
                        small { (hint) br; "(--" (key.replace('_', "-")) ")" }
                    }
                } }
                div { @for (rule, label) in SHEET_RULES {
                    div { label .checkbox {
                        input type="checkbox" value="" data-rule=(rule)
                            checked[kept.contains(&rule)];
                        span { (label) " " small { "(--sheet-keep " (rule) ")" } }
                    } }
                } }
                input type="hidden" data-key="keep" value=(kept.join(","));
            }
        }
    }
}

impl Attachment {
    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(super) fn apply(&self, request: &mut JobRequest) {
        match self {
            Attachment::Files(id) => request.uploads.push(id.clone()),
            Attachment::Sheet(sheet) => {
                request.columns.clone_from(&sheet.columns);
                request.rows.clone_from(&sheet.rows);
                request.entries_upload.clone_from(&sheet.upload);
                request.array = request.array.take().or(sheet.indices.clone());
                request.only_tasks = request.only_tasks.take().or(sheet.only.clone());
                if sheet.upload.is_some() && sheet.count > 0 {
                    request
                        .array
                        .get_or_insert(format!("0-{}", sheet.count - 1));
                }
            }
            Attachment::Environment(id) => request.environment = Some(id.clone()),
            Attachment::PackageFile { .. } => request.environment = None,
        }
    }

    /// An item of the list, with notes on how its file was read.
    pub(super) async fn item(&self, session: &Session, notes: &[String]) -> Markup {
        let (kind, text) = match self {
            Attachment::Files(id) => ("files", stored(session, id).await),
            Attachment::Sheet(sheet) => ("sheet", sheet.summary()),
            Attachment::Environment(id) => ("environment", stored(session, id).await),
            Attachment::PackageFile { name, .. } => {
                let text = html! { strong { (ui::line(name)) } " is installed before the job" };
                ("environment", text)
            }
        };
        html! {
            li data-kind=(kind) {
                label .checkbox {
                    input type="checkbox" name=(FIELD) value=(self.encode()) checked;
                    span { (text) }
                }
                @if let Attachment::Sheet(sheet) = self { (sheet.table()) }
                @for note in notes { small .sentence { (note) } }
            }
        }
    }
}

impl Sheet {
    /// Its first rows, so that a wrong header or separator is seen. Empty if they are uploaded.
    fn table(&self) -> Markup {
        if self.rows.is_empty() || self.columns.is_empty() {
            return html! {};
        }
        let names = self.columns.iter().take(SHOWN_COLUMNS_MAX);
        let names = Vec::from_iter(names.map(|name| ui::line(name)));
        let rows = html! {
            @for row in self.rows.iter().take(SHOWN_ROWS_MAX) { tr {
                @for cell in row.iter().take(SHOWN_COLUMNS_MAX) { td .clip { (ui::line(cell)) } }
            } }
        };
        let columns = Vec::from_iter(names.iter().map(String::as_str));
        html! {
            (ui::table("First rows of the sheet", &columns, &rows, ""))
            @if self.rows.len() > SHOWN_ROWS_MAX {
                small { "The first " (SHOWN_ROWS_MAX) " rows are shown." }
            }
        }
    }

    fn summary(&self) -> Markup {
        let variables = Vec::from_iter(self.columns.iter().map(|name| format!("${name:.64}")));
        html! {
            strong { @if self.name.is_empty() { "Sample sheet" } @else { (ui::line(&self.name)) } }
            @match self.count {
                0 => {},
                1 => " 1 row",
                count => { " " (format::grouped(count as u64)) " rows" },
            }
            @if !variables.is_empty() { " with " code { (resources::names(&variables)) } }
            @if let Some(tasks) = self.only.as_ref().or(self.indices.as_ref()) {
                ", of which only the tasks " (ui::line(tasks)) " run"
            }
        }
    }
}

async fn stored(session: &Session, id: &str) -> Markup {
    ui::upload::summary(id, &session.api.get(&["uploads", id]).json().await)
}
