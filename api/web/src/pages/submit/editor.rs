//! The part of the page in which the job is described.

use api_types::files::volume::Volume;
use api_types::projects::Queue;
use maud::{Markup, Render, html};
use notation::format;

use super::choices::Choices;
use super::draft::{Draft, Mode};
use super::fields::{self, Field, Kind};
use crate::session::Session;
use crate::ui::field;

/// Patterns of allowed images that the hint names.
const PATTERNS_MAX: usize = 5;
/// The project and the queue of a job that names none.
const DEFAULT: &str = "default";

const SCRIPT_EXAMPLE: &str =
    "#!/bin/sh\n#GO --image debian:12 --cpu 2 --mem 4G --time 1h\necho hello";

pub(super) async fn render(session: &Session, draft: &Draft) -> Markup {
    let script = field::text("Script", "script").value(draft.get("script"));
    match draft.mode() {
        Mode::Form => {
            let choices = &Choices::fetch(session).await;
            Editor { draft, choices }.render()
        }
        Mode::Script => html! {
            (script.rows(22).placeholder(SCRIPT_EXAMPLE)
                .hint("#GO lines before the first command hold the options of goctl submit."))
            (text(&fields::ARGS).value(draft.get("args")))
            (field::hidden("default-name", draft.get("default-name")))
        },
        Mode::File => {
            let formats = [("yaml", "YAML"), ("toml", "TOML"), ("json", "JSON")];
            html! {
                (field::text("Job file", "text").value(draft.get("text")).rows(22)
                    .hint("A job as goctl show --spec prints it. Its #GO lines are ignored."))
                div .fields { (field::select("Format", "format", formats, draft.get("format"))) }
            }
        }
    }
}

/// The form with a field for each option.
struct Editor<'a> {
    draft: &'a Draft,
    choices: &'a Choices,
}

impl Render for Editor<'_> {
    fn render(&self) -> Markup {
        let (draft, choices) = (self.draft, self.choices);
        let projects = choices.projects.iter();
        let projects = projects.map(|it| (it.name.clone(), it.name.clone()));
        let queues = choices
            .queues
            .iter()
            .map(|it| (it.name.clone(), describe(it)));
        // A command is rare, but if there is one, it belongs beside the script.
        let has_command = !draft.values(&fields::COMMAND).is_empty();
        let is_folded = |field: &&Field| !has_command || field.name != fields::COMMAND.name;
        html! {
            div .fields.wide { (self.control(&fields::NAME)) (self.image()) }
            (field::text("Script", "script").value(draft.get("script")).rows(8))
            @if draft.get("script").contains("#GO") { (self.control(&fields::NO_DIRECTIVES)) }
            @if has_command { (self.control(&fields::COMMAND)) }
            div .fields { @for field in &fields::RESOURCES { (self.control(field)) } }
            div .fields {
                (self.select(&fields::PROJECT, projects.collect()))
                (self.select(&fields::QUEUE, queues.collect()))
                (self.control(&fields::ARGS))
            }
            (self.volumes())
            (self.secrets())
            div {
                @for (heading, fields) in fields::SECTIONS {
                    @let fields = fields.iter().filter(is_folded);
                    details open[fields.clone().any(|field| !self.typed(field).is_empty())] {
                        summary { (heading) }
                        div .fields { @for field in fields { (self.control(field)) } }
                    }
                }
            }
        }
    }
}

impl Editor<'_> {
    /// The values of a field, except those that [`Editor::volumes`] or [`Editor::secrets`] show.
    fn typed(&self, field: &Field) -> Vec<&str> {
        let mut values = self.draft.values(field);
        if field.name == fields::VOLUME.name {
            let volumes = self.choices.volumes.iter();
            let mounts: Vec<&str> = volumes.filter_map(|it| mount(it, &values)).collect();
            values.retain(|value| !mounts.contains(value));
        } else if field.name == fields::SECRET.name {
            values.retain(|value| !self.choices.secrets.contains(*value));
        }
        values
    }

    fn control(&self, field: &Field) -> Markup {
        let value = self.draft.get(field.name);
        match field.kind {
            Kind::Text if field.name == "webhook" => {
                let webhooks = self.choices.webhooks.iter().cloned();
                text(field).value(value).suggestions(webhooks).render()
            }
            Kind::Text => text(field).value(value).render(),
            Kind::Area => text(field).value(value).rows(2).render(),
            Kind::Lines => text(field)
                .value(self.typed(field).join("\n"))
                .rows(2)
                .render(),
            Kind::Flag => field::checkbox(field.label, field.name, "on", !value.is_empty()),
            Kind::Choice(options) | Kind::Flags(options) => {
                let options = [("", "Default")].iter().chain(options).copied();
                field::select(field.label, field.name, options, value)
            }
        }
    }

    fn image(&self) -> Markup {
        let allowed = &self.choices.allowed_images;
        let more = if allowed.len() > PATTERNS_MAX {
            ", …"
        } else {
            ""
        };
        let hint = match &allowed[..allowed.len().min(PATTERNS_MAX)] {
            [] => fields::IMAGE.hint.into(),
            patterns => format!("Allowed: {}{more}", patterns.join(", ")),
        };
        let image = text(&fields::IMAGE)
            .value(self.draft.get("image"))
            .hint(&hint);
        image.suggestions(self.choices.images.clone()).render()
    }

    /// A choice of a project or queue. The current value stays, even if it is not offered.
    fn select(&self, field: &Field, mut options: Vec<(String, String)>) -> Markup {
        let current = self.draft.get(field.name);
        // Without a value, a `#GO` line can set another one.
        let default = options.iter_mut().find(|(name, _)| name == DEFAULT);
        if let Some((name, _)) = default.filter(|_| current != DEFAULT) {
            name.clear();
        }
        if options.iter().all(|(name, _)| name != current) {
            options.insert(0, (current.into(), current.into()));
        }
        field::select(field.label, field.name, options, current)
    }

    fn volumes(&self) -> Markup {
        let chosen = self.draft.values(&fields::VOLUME);
        let select = |volume: &Volume| {
            let (name, current) = (&volume.name, mount(volume, &chosen).unwrap_or_default());
            let mut options = vec![
                (String::new(), "Not mounted".to_owned()),
                (format!("{name}:ro"), "Read only".into()),
            ];
            if volume.writable || current == name {
                let label = if volume.writable {
                    "Read and write"
                } else {
                    "Mounted"
                };
                options.push((name.clone(), label.into()));
            }
            let label = format!("{name} at {}", volume.mount_path);
            field::select(&label, fields::VOLUME.name, options, current)
        };
        html! {
            @if !self.choices.volumes.is_empty() {
                fieldset .volumes {
                    legend { "Volumes" }
                    div .fields { @for volume in &self.choices.volumes { (select(volume)) } }
                }
            }
        }
    }

    fn secrets(&self) -> Markup {
        let chosen = self.draft.values(&fields::SECRET);
        let checkbox =
            |name| field::checkbox(name, fields::SECRET.name, name, chosen.contains(&name));
        html! {
            @if !self.choices.secrets.is_empty() {
                fieldset {
                    legend { "Secrets, as files in /run/secrets" }
                    div .row {
                        @for name in &self.choices.secrets { (checkbox(name.as_str())) }
                    }
                }
            }
        }
    }
}

/// The first of the values that mounts the whole volume.
fn mount<'a>(volume: &Volume, values: &[&'a str]) -> Option<&'a str> {
    let mut values = values.iter().copied();
    values.find(|value| value.strip_suffix(":ro").unwrap_or(value) == volume.name)
}

fn text<'a>(field: &Field) -> field::Field<'a> {
    let mut text = field::text(field.label, field.name).autocomplete("off");
    if !field.placeholder.is_empty() {
        text = text.placeholder(field.placeholder);
    }
    if !field.hint.is_empty() {
        text = text.hint(field.hint);
    }
    text
}

fn describe(queue: &Queue) -> String {
    match queue.spec.max_time_limit_seconds {
        Some(max) => format!("{} (up to {})", queue.name, format::span(max)),
        None => queue.name.clone(),
    }
}
