//! The page. It is one form, so that every button sends, and gets back, all that has been typed.

use api_types::jobs::template::{Template, TemplateList};
use maud::{Markup, html};

use super::attachment::{self, Attachment};
use super::choices::or_empty;
use super::draft::{Draft, Mode};
use super::editor;
use crate::api::with_query;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

pub(super) const ENCODING: &str = "multipart/form-data";

/// `message` is the result of the last button.
pub(super) async fn page(
    session: &Session,
    draft: &Draft,
    attachments: &[Attachment],
    message: Markup,
    equivalent: Markup,
) -> Page {
    let attachments = attachment::fieldset(session, attachments, &Default::default()).await;
    let editor = editor::render(session, draft, &attachments).await;
    let templates: TemplateList = or_empty(session.api.get(&["templates"])).await;
    let body = html! {
        (message)
        form .submit method="post" action="/submit" enctype=(ENCODING)
            hx-post="/submit" hx-sync="this:drop" hx-target="find .form-error" {
            // Enter in a field presses the first button, which must not submit a job.
            button hidden name="action" value="check" { "Check" }
            (field::hidden("key", draft.get("key")))
            (field::hidden("mode", draft.mode().name()))
            section .card aria-label="Job" { (tabs(draft.mode())) (editor) }
            div .stack {
                section .card.submit-bar aria-label="Check and submit" { (buttons(draft)) }
                (ui::card("Templates", list(&templates.items)))
                div .card { details {
                    summary { "The same with goctl" }
                    div #equivalent .stack { (equivalent) }
                } }
                (ui::card("From a file", upload()))
            }
        }
    };
    Page::new("Submit", body)
        .asset("submit.js")
        .asset("attachments.js")
        .asset("sheet.js")
}

fn tabs(current: Mode) -> Markup {
    html! {
        div .segments role="group" aria-label="Describe the job as" {
            @for (mode, label) in Mode::ALL.into_iter().zip(["Form", "Script", "Job file"]) {
                @let is_pressed = (mode == current).to_string();
                button name="action" value=(mode.name()) aria-pressed=(is_pressed) { (label) }
            }
        }
    }
}

fn buttons(draft: &Draft) -> Markup {
    let name = field::text("Template name", "template").value(draft.get("template"));
    let name = name.hint("Letters, digits, . _ and -. A template of this name is replaced.");
    html! {
        div #verdict aria-live="polite" hx-post="/submit/check" hx-sync="this:queue last"
            hx-trigger="load, input from:'closest form' delay:400ms" {}
        div .row {
            button .primary name="action" value="submit" { "Submit" }
            button .without-script name="action" value="check" { "Check" }
            (ui::dialog("save", "Save as template", "Save as template", html! {
                (name.autocomplete("off"))
                div { button .primary name="action" value="save" { "Save" } }
            }))
        }
        div .form-error {}
    }
}

fn list(templates: &[Template]) -> Markup {
    let rows = html! {
        @for (index, Template { name, changed_at, .. }) in templates.iter().enumerate() {
            @let (id, heading) = (format!("delete-{index}"), format!("Remove {name}"));
            tr {
                td .wrap { a href=(with_query("/submit", &[("template", name)])) { (name) } }
                td .muted { (ui::ago(changed_at)) }
                td .number {
                    (ui::dialog(&id, "Remove", &heading, html! {
                        p { "This cannot be undone. Jobs are not affected." }
                        div { button .danger name="delete" value=(name) { "Remove template" } }
                    }))
                }
            }
        }
    };
    let empty = "None yet. Save a job that you run often.";
    ui::table("Templates", &["Name", "Saved", "#Action"], &rows, empty)
}

/// The file must be the last field of the form: see [`super::posted::Posted::upload_error`].
fn upload() -> Markup {
    html! {
        div .field {
            label { span .hidden-label { "Script or job file" } input type="file" name="upload"; }
            small { "A script, or a job file in YAML, TOML or JSON. It replaces the form." }
        }
        div .without-script { button name="action" value="open" { "Open" } }
    }
}
