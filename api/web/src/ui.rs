//! Components that pages share. Their styles are in `assets/css/base.css`.

pub(crate) mod chart;
pub(crate) mod disk;
pub(crate) mod field;
pub(crate) mod pager;
pub(crate) mod quota;
pub(crate) mod resources;
pub(crate) mod upload;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use api_types::jobs::JobState;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use maud::{Markup, Render, html};
use notation::format;

/// Length of a text in a table or list, in characters.
const LINE_CHARS_MAX: usize = 128;

/// The colour of a badge or bar. Badges also differ in shape.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Neutral,
    Active,
    Good,
    Warn,
    Bad,
}

impl Tone {
    /// The CSS class, which sets the variable `--tone`.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Tone::Neutral => "neutral",
            Tone::Active => "active",
            Tone::Good => "good",
            Tone::Warn => "warn",
            Tone::Bad => "bad",
        }
    }

    pub(crate) fn of(state: JobState) -> Tone {
        match state {
            JobState::Running | JobState::Starting => Tone::Active,
            JobState::Succeeded => Tone::Good,
            JobState::Cancelled | JobState::Requeued => Tone::Neutral,
            _ if state.is_finished() => Tone::Bad,
            _ => Tone::Warn,
        }
    }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Markup {
    html! { span .badge.(tone.class()) { (text) } }
}

pub(crate) fn job_state(state: JobState) -> Markup {
    badge(Tone::of(state), &state.as_str().replace('_', " "))
}

/// A part of a page that is updated in place; see [`crate::live`]. Focus, checked boxes and open
/// dialogs in it are preserved. `id` is unique on the page. Live parts must not be nested.
pub(crate) fn live(id: &str, content: impl Render) -> Markup {
    html! { div id=(id) data-live { (content) } }
}

/// A live update keeps the values of fields. These get new ones, while their dialog is closed.
pub(crate) fn replaceable(fields: &Markup) -> Markup {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&fields.0);
    html! { div .form id={ "fields-" (hash) } { (fields) } }
}

/// Cuts a text after this many characters.
pub(crate) fn clip(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into(),
    }
}

/// A text that a user has written, as a short line for a table or list.
pub(crate) fn line(text: &str) -> String {
    format::sanitize(&clip(text, LINE_CHARS_MAX))
}

/// A box with a heading.
pub(crate) fn card(heading: &str, content: impl Render) -> Markup {
    html! { section .card { h2 { (heading) } (content) } }
}

/// A table that scrolls sideways on narrow screens. `rows` are `tr` elements; without any, it shows
/// `empty`. A column whose name starts with `#` has numbers, and so have its `td.number` cells.
pub(crate) fn table(label: &str, columns: &[&str], rows: &Markup, empty: &str) -> Markup {
    if rows.0.is_empty() {
        return html! { p .empty { (empty) } };
    }
    html! {
        div .table role="group" aria-label=(label) tabindex="0" {
            table {
                caption .hidden-label { (label) }
                thead { tr {
                    @for column in columns {
                        th scope="col" .number[column.starts_with('#')] {
                            (column.trim_start_matches('#'))
                        }
                    }
                } }
                tbody { (rows) }
            }
        }
    }
}

/// A [`table`] whose rows become blocks on a phone. Each row has a `th` as its heading, and each
/// cell that needs the name of its column has it in `data-label`.
pub(crate) fn records(label: &str, columns: &[&str], rows: &Markup, empty: &str) -> Markup {
    html! { div .stacked.records { (table(label, columns, rows, empty)) } }
}

/// Names and values. Empty values are left out.
pub(crate) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, Markup)>) -> Markup {
    html! {
        dl .facts {
            @for (name, value) in facts {
                @if !value.0.is_empty() { div { dt { (name) } dd { (value) } } }
            }
        }
    }
}

/// Links to the views of an object: label and address of each, and the label of the current one.
pub(crate) fn tabs(label: &str, tabs: &[(&str, String)], current: &str) -> Markup {
    html! {
        nav .tabs aria-label=(label) {
            @for (name, url) in tabs {
                a href=(url) aria-current=[(*name == current).then_some("page")] { (name) }
            }
        }
    }
}

/// A bar that shows how much of `total` is used, with `text` beside it.
pub(crate) fn meter(label: &str, used: f64, total: f64, text: &str) -> Markup {
    html! {
        span .meter {
            meter aria-label=(label) value=(used) max=(total) {}
            span { (text) }
        }
    }
}

/// A time of the API relative to now, such as `3m ago`. The browser keeps it current.
pub(crate) fn ago(text: &str) -> Markup {
    let relative = text
        .parse()
        .map(|at| format::relative(at, Timestamp::now()));
    html! { time datetime=(text) title=(text) data-ago { (relative.unwrap_or_default()) } }
}

/// A time of the API to the second.
pub(crate) fn time(text: &str, zone: &TimeZone) -> Markup {
    let zoned = text
        .parse()
        .map(|at: Timestamp| at.to_zoned_datetime(zone.clone()));
    let local = zoned.map(|zoned| zoned.strftime("%Y-%m-%d %H:%M:%S %Z").to_string());
    html! { time datetime=(text) { (local.unwrap_or_default()) } }
}

/// A duration in its two largest units, such as `4m 16s`, which cannot be read as a time of day.
pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h {}m", seconds / 3_600, seconds / 60 % 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds / 3_600 % 24),
    }
}

/// The time between two times of the API. Without `to`, the browser keeps counting.
pub(crate) fn elapsed(from: &str, to: Option<&str>) -> Markup {
    let seconds = format::seconds_between(from, to, Timestamp::now()).unwrap_or(0);
    html! { span data-since=[to.is_none().then_some(from)] { (duration(seconds)) } }
}

/// For how long a job has run, without suspensions. The clock goes on while it runs.
pub(crate) fn run_time(job: &api_types::jobs::Job) -> Option<Markup> {
    let life = notation::life::Life::of_job(job, Timestamp::now())?;
    if job.state != api_types::jobs::JobState::Running {
        return Some(html! { (duration(life.ran().as_secs())) });
    }
    let from = life.span.start.checked_add(life.suspended()).ok()?;
    Some(elapsed(&from.to_string(), None))
}

/// A `goctl` command with its arguments quoted for a shell.
pub(crate) fn command_line<S: AsRef<str>>(args: impl IntoIterator<Item = S>) -> String {
    let mut line = String::from("goctl");
    for arg in args {
        let arg = format::sanitize(arg.as_ref());
        line.push(' ');
        line.push_str(&shlex::try_quote(&arg).unwrap_or_default());
    }
    line
}

/// Text with a button that copies it.
pub(crate) fn copyable(text: &str) -> Markup {
    html! {
        div .copyable {
            code { (text) }
            button .small.needs-script type="button" data-copy { "Copy" }
        }
    }
}

/// A form that changes something, with a button labelled `submit`. Errors are shown in it.
pub(crate) fn form(action: &str, submit: &str, fields: impl Render) -> Markup {
    post(
        action,
        html! { (fields) div { button .primary { (submit) } } },
    )
}

/// A [`form`] for something that cannot be undone.
pub(crate) fn destructive_form(action: &str, submit: &str, fields: impl Render) -> Markup {
    post(
        action,
        html! { (fields) div { button .danger { (submit) } } },
    )
}

/// A [`form`] that brings its own buttons.
pub(crate) fn post(action: &str, content: impl Render) -> Markup {
    html! {
        form .form method="post" action=(action) hx-post=(action) hx-sync="this:drop"
            hx-target="find .form-error" {
            (content)
            div .form-error {}
        }
    }
}

/// A button that opens a dialog, also without JavaScript. `id` is unique on the page.
pub(crate) fn dialog(id: &str, button: &str, heading: &str, content: impl Render) -> Markup {
    html! {
        button type="button" popovertarget=(id) aria-haspopup="dialog" { (button) }
        div .dialog id=(id) popover role="dialog" aria-label=(heading) {
            div .row.spread {
                h2 { (heading) }
                button .small type="button" popovertarget=(id) popovertargetaction="hide" {
                    "Close"
                }
            }
            (content)
        }
    }
}

/// A button `verb` that asks before it sends an empty form to `action`. The question is
/// `verb what?`.
pub(crate) fn confirmation(action: &str, verb: &str, what: &str, consequence: Markup) -> Markup {
    let form = destructive_form(action, verb, consequence);
    dialog(action, verb, &format!("{verb} {what}?"), form)
}

/// A new credential, which cannot be shown again, and a link back to `done`.
pub(crate) fn shown_once(credential: &str, about: &Markup, done: &str) -> Markup {
    html! {
        div .card {
            p { strong { "Copy it now: it cannot be shown again. " } (about) }
            (copyable(credential))
            p { a .button href=(done) { "Done" } }
        }
    }
}
