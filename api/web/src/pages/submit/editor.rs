//! The part of the page in which the job is described.

use api_types::files::volume::Volume;
use api_types::projects::Queue;
use maud::{Markup, Render, html};
use notation::declaration::Declaration;
use notation::format;
use notation::job::options::RESOURCES;

use super::choices::Choices;
use super::draft::{Draft, Mode};
use super::fields::{self, Control, named};
use crate::session::Session;
use crate::ui::{self, field};

/// Patterns of allowed images that the hint names.
const PATTERNS_MAX: usize = 5;
/// The queue of a job that names none.
const DEFAULT: &str = "default";
/// Characters of a value in the heading of a folded section.
const VALUE_CHARS_MAX: usize = 60;

const SCRIPT_EXAMPLE: &str =
    "#!/bin/sh\n#GO --image debian:12 --cpu 2 --mem 4G --time 1h\necho hello";

pub(super) async fn render(session: &Session, draft: &Draft, attachments: &Markup) -> Markup {
    let script = field::text("Script", "script").value(draft.get("script"));
    match draft.mode() {
        Mode::Form => {
            let choices = &Choices::fetch(session).await;
            Editor {
                draft,
                choices,
                attachments,
            }
            .render()
        }
        Mode::Script => html! {
            (script.rows(22).placeholder(SCRIPT_EXAMPLE)
                .hint("#GO lines before the first command hold the options of goctl submit."))
            (attachments)
            (text(named("args")).value(draft.get("args")))
            (field::hidden("default-name", draft.get("default-name")))
        },
        Mode::File => {
            let formats = [("yaml", "YAML"), ("toml", "TOML"), ("json", "JSON")];
            html! {
                (field::text("Job file", "text").value(draft.get("text")).rows(22)
                    .hint("A job as goctl show --spec prints it. Only its keys apply."))
                @if draft.get("text").contains('#') {
                    @let ignore = &named("no-directives").field;
                    @let is_checked = !draft.get(ignore.name).is_empty();
                    (field::checkbox(ignore.label, ignore.name, "on", is_checked))
                }
                div .fields { (field::select("Format", "format", formats, draft.get("format"))) }
                (attachments)
            }
        }
    }
}

/// The form with a field for each option.
struct Editor<'a> {
    draft: &'a Draft,
    choices: &'a Choices,
    attachments: &'a Markup,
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
        let has_command = !draft.values(named("command")).is_empty();
        let is_folded = |input: &&Declaration| !has_command || input.field.name != "command";
        let resources = fields::ALL
            .iter()
            .filter(|input| input.field.section == RESOURCES);
        let mut sections: Vec<(&str, Vec<&Declaration>)> = Vec::new();
        for section in fields::ALL.chunk_by(|a, b| a.field.section == b.field.section) {
            let heading = section[0].field.section.heading;
            if !heading.is_empty() {
                let inputs = section.iter().copied().filter(is_folded);
                sections.push((heading, inputs.collect()));
            }
        }
        let places = html! {
            (self.select(named("project"), projects.collect()))
            (self.select(named("queue"), queues.collect()))
        };
        let has_places = choices.projects.len() > 1
            || choices.queues.len() > 1
            || !["", &choices.default_project].contains(&draft.get("project"))
            || !["", DEFAULT].contains(&draft.get("queue"));
        let mut folded = vec![named("args")];
        folded.extend(sections.iter().flat_map(|(_, inputs)| inputs));
        let more = html! {
            div .fields { @if !has_places { (places) } (self.control(named("args"))) }
            @for (heading, inputs) in &sections {
                @let fields = html! { div .fields { @for it in inputs { (self.control(it)) } } };
                (self.fold(heading, inputs, &fields))
            }
        };
        html! {
            div .fields.wide { (self.control(named("name"))) (self.image()) }
            (field::text("Script", "script").value(draft.get("script")).rows(12))
            @if has_directives(draft.get("script")) { (self.control(named("no-directives"))) }
            @if has_command { (self.control(named("command"))) }
            (self.attachments)
            div .fields { @for input in resources { (self.control(input)) } }
            @if has_places { div .fields { (places) } }
            (self.volumes())
            (self.secrets())
            (self.fold("More options", &folded, &more))
        }
    }
}

impl Editor<'_> {
    /// A folded section, whose heading names the values of its `inputs`. It is open only if one of
    /// them is too long for that: a copied job has values in several, most of them defaults.
    fn fold(&self, heading: &str, inputs: &[&Declaration], content: &Markup) -> Markup {
        let (mut settings, mut is_open) = (Vec::new(), false);
        for input in inputs {
            if let Some(value) = self.value_in_words(input) {
                is_open |= value.chars().count() > VALUE_CHARS_MAX;
                let value = ui::clip(&value, VALUE_CHARS_MAX);
                settings.push(format!("{}: {value}", input.field.label));
            }
        }
        html! {
            details open[is_open] {
                summary {
                    (heading)
                    @if !settings.is_empty() { span .values { (settings.join(" · ")) } }
                }
                (content)
            }
        }
    }

    /// `None` if the field is empty.
    fn value_in_words(&self, input: &Declaration) -> Option<String> {
        let values = self.typed(input);
        let first = *values.first()?;
        Some(match fields::control(input) {
            Control::Flag => "yes".into(),
            Control::Choice(options) | Control::Flags(options) => {
                let chosen = options.iter().find(|(value, _)| *value == first);
                chosen.map_or(first, |(_, label)| label).into()
            }
            Control::Text | Control::Area | Control::Lines => values.join(", "),
        })
    }

    /// The values of a field, except those that [`Editor::volumes`] or [`Editor::secrets`] show.
    fn typed(&self, input: &Declaration) -> Vec<&str> {
        let mut values = self.draft.values(input);
        if input.field.name == "volume" {
            let volumes = self.choices.volumes.iter();
            let mounts: Vec<&str> = volumes.filter_map(|it| mount(it, &values)).collect();
            values.retain(|value| !mounts.contains(value));
        } else if input.field.name == "secret" {
            values.retain(|value| !self.choices.secrets.contains(*value));
        }
        values
    }

    fn control(&self, input: &Declaration) -> Markup {
        let value = self.draft.get(input.field.name);
        match fields::control(input) {
            Control::Text if input.field.name == "webhook" => {
                let webhooks = self.choices.webhooks.iter().cloned();
                text(input).value(value).suggestions(webhooks).render()
            }
            Control::Text => text(input).value(value).render(),
            Control::Area => text(input).value(value).rows(2).render(),
            Control::Lines => text(input)
                .value(self.typed(input).join("\n"))
                .rows(2)
                .render(),
            Control::Flag => {
                field::checkbox(input.field.label, input.field.name, "on", !value.is_empty())
            }
            Control::Choice(options) | Control::Flags(options) => {
                let options = [("", "Default")].iter().chain(options).copied();
                field::select(input.field.label, input.field.name, options, value)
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
            [] => named("image").field.hint.into(),
            patterns => format!("Allowed: {}{more}", patterns.join(", ")),
        };
        let image = text(named("image"))
            .value(self.draft.get("image"))
            .hint(&hint);
        image.suggestions(self.choices.images.clone()).render()
    }

    /// A choice of a project or queue. The current value stays, even if it is not offered.
    fn select(&self, input: &Declaration, mut options: Vec<(String, String)>) -> Markup {
        let current = self.draft.get(input.field.name);
        let implied = if input.field.name == "project" {
            &self.choices.default_project
        } else {
            DEFAULT
        };
        // Without a value, a `#GO` line can set another one.
        let default = options.iter_mut().find(|(name, _)| name == implied);
        if let Some((name, _)) = default.filter(|_| current != implied) {
            name.clear();
        }
        if options.iter().all(|(name, _)| name != current) {
            options.insert(0, (current.into(), current.into()));
        }
        field::select(input.field.label, input.field.name, options, current)
    }

    fn volumes(&self) -> Markup {
        let chosen = self.draft.values(named("volume"));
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
            field::select(&label, "volume", options, current)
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
        let chosen = self.draft.values(named("secret"));
        let checkbox = |name| field::checkbox(name, "secret", name, chosen.contains(&name));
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

fn text<'a>(input: &Declaration) -> field::Field<'a> {
    let mut text = field::text(input.field.label, input.field.name).autocomplete("off");
    if let Some(meaning) = input.field.if_empty.filter(|meaning| !meaning.is_empty()) {
        text = text.placeholder(meaning);
    }
    if !input.field.hint.is_empty() {
        text = text.hint(input.field.hint);
    }
    text
}

fn describe(queue: &Queue) -> String {
    match queue.spec.max_time_limit_seconds {
        Some(max) => format!("{} (up to {})", queue.name, format::span(max)),
        None => queue.name.clone(),
    }
}

/// True if it matters whether the option lines of a script are ignored.
fn has_directives(script: &str) -> bool {
    script.contains("#GO") || notation::job::directive::check(script).is_err()
}
