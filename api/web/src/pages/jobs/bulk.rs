//! Actions on many jobs: the buttons of the list, the confirmation, and the outcomes.
//!
//! The confirmation fixes the IDs, so that an action never affects a job that came later.

use std::time::Duration;

use api_types::jobs::{Job, JobState};
use api_types::query::JobQuery;
use jiff::Timestamp;
use maud::{Markup, html};
use notation::format::grouped;
use notation::parse::selector::{Selector, parse_list};
use serde::Deserialize;

use super::action::{Action, Options, Outcome};
use super::filter::{Filter, state_list};
use super::{PAGE_ROWS, search};
use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::{Form, Query};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

pub(super) const PATH: &str = "/jobs/bulk";

/// Time to search for all jobs that match.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// Jobs that the confirmation lists.
const PREVIEW_ROWS_MAX: usize = 10;
/// Jobs whose outcome is listed. Unchanged jobs come first.
const OUTCOME_ROWS_MAX: usize = 500;
/// Length of a list of IDs in a command, in bytes. Any selection of rows fits.
const COMMAND_IDS_BYTES_MAX: usize = PAGE_ROWS * 21;

/// The form around the list. `rows` has a checkbox `id` for each job.
pub(super) fn form(filter: &Filter, rows: &Markup) -> Markup {
    html! {
        form #bulk .stack.stacked action=(PATH) aria-label="Change jobs" {
            (filter.hidden_fields())
            div .row.bulk-actions {
                label .checkbox.needs-script { input #select-page type="checkbox"; "This page" }
                (field::checkbox("All that match", "all", "true", false))
                @for action in Action::ALL {
                    @let (name, label, _) = action.words();
                    button .small name="action" value=(name) { (label) }
                }
            }
            (rows)
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Choice {
    action: Action,
    /// The selected jobs.
    #[serde(default)]
    id: Vec<u64>,
    /// All jobs that match, instead of the selected ones.
    #[serde(default)]
    all: bool,
}

/// The jobs that an action will be applied to.
#[derive(Default)]
struct Targets {
    ids: Vec<u64>,
    preview: Vec<Job>,
    /// Whether more jobs may match.
    is_partial: bool,
}

async fn selected(session: &Session, mut ids: Vec<u64>) -> Targets {
    ids.truncate(PAGE_ROWS);
    let first = &ids[..ids.len().min(PREVIEW_ROWS_MAX)];
    // The outcome will say what is wrong with a job that cannot be read.
    let preview = session.api.jobs(first).await.unwrap_or_default();
    Targets {
        ids,
        preview,
        is_partial: false,
    }
}

/// The selected states in which the action can change a job.
fn changeable_states(filter: &Filter, action: Action) -> Result<Vec<JobState>> {
    let mut states = filter.states()?;
    states.retain(|state| action.applies_to(*state));
    Ok(states)
}

/// The jobs that match, and that the action can change.
async fn matching(session: &Session, filter: &Filter, action: Action) -> Result<Targets> {
    let (states, mut targets) = (changeable_states(filter, action)?, Targets::default());
    if states.is_empty() {
        return Ok(targets);
    }
    let query = JobQuery {
        state: Some(state_list(states)),
        ..filter.first_page().query(session)?
    };
    let add = |job: Job| {
        targets.ids.push(job.id);
        if targets.preview.len() < PREVIEW_ROWS_MAX {
            targets.preview.push(job);
        }
    };
    let max = action.jobs_max();
    let next = search(session, query, max, SEARCH_TIME, &mut Vec::new(), add).await?;
    targets.is_partial = next.is_some();
    Ok(targets)
}

pub(super) async fn confirm(
    session: Session,
    Query(choice): Query<Choice>,
    Query(filter): Query<Filter>,
) -> Result<Page> {
    let action = choice.action;
    let targets = match choice.all {
        true => matching(&session, &filter, action).await?,
        false => selected(&session, choice.id).await,
    };
    let (name, label, done) = action.words();
    let back = html! { p { a href=(filter.url()) { "Back to the jobs" } } };
    if targets.ids.is_empty() {
        let body = html! {
            @if choice.all { p .empty { "No matching job can be " (done) "." } }
            @else { p .empty { "No job is selected." } }
            (back)
        };
        return Ok(Page::new(format!("{label} jobs"), body).command(filter.command()));
    }
    let (title, ids) = (
        format!("{label} {}", jobs(targets.ids.len())),
        ranges(&targets.ids),
    );
    let fields = html! {
        (field::hidden("action", name))
        (field::hidden("ids", &ids))
        (option_fields(action))
    };
    let target = with_query(PATH, &filter);
    let body = html! {
        div .card.bulk {
            p { (action.explanation()) }
            @if targets.is_partial {
                p .alert.warn {
                    "More jobs may match. These are the newest; repeat this for the rest, or \
                    narrow the filters."
                }
            }
            (preview(&targets))
            @match action {
                Action::Cancel | Action::Requeue => (ui::destructive_form(&target, &title, fields)),
                _ => (ui::form(&target, &title, fields)),
            }
        }
        (back)
    };
    let mut page = Page::new(title, body);
    page.commands.extend(command(
        &session,
        action,
        &ids,
        &filter,
        &Options::default(),
    ));
    Ok(page)
}

fn option_fields(action: Action) -> Markup {
    html! {
        @match action {
            Action::Cancel => (field::text("Reason", "reason").hint("Shown with the jobs.")),
            Action::Priority => {
                (field::text("Nice value", "nice").required().hint("0 (default) to 10000."))
            },
            Action::Rerun => {
                (field::hidden("key", &Timestamp::now().as_nanosecond().to_string()))
                (field::checkbox("Only the jobs and tasks that failed", "failed", "true", false))
            },
            _ => {},
        }
    }
}

fn preview(targets: &Targets) -> Markup {
    let rows = html! {
        @for job in &targets.preview {
            tr {
                td { a href={ "/jobs/" (job.id) } { (job.id) } }
                td .clip { (ui::line(&job.name)) }
                td .clip { (job.owner) }
                td { (ui::job_state(job.state)) }
            }
        }
    };
    let more = targets.ids.len() - targets.preview.len();
    html! {
        (ui::table("Jobs", &["Job", "Name", "Owner", "State"], &rows, "The jobs cannot be read."))
        @if more > 0 && !targets.preview.is_empty() { p .muted { "And " (jobs(more)) " more." } }
    }
}

#[derive(Deserialize)]
pub(super) struct Confirmed {
    action: Action,
    /// As [`ranges`] formats them.
    ids: String,
    reason: Option<String>,
    nice: Option<i64>,
    #[serde(default)]
    failed: bool,
    #[serde(default)]
    key: String,
}

pub(super) async fn perform(
    session: Session,
    Query(filter): Query<Filter>,
    Form(form): Form<Confirmed>,
) -> Result<Page> {
    let action = form.action;
    let ids = parse_ranges(&form.ids, action.jobs_max())?;
    let options = Options {
        reason: form.reason,
        nice: form.nice,
        failed: form.failed,
        key: form.key,
    };
    let mut outcomes = action.perform(&session, &ids, &options).await?;
    outcomes.sort_by_key(|outcome| outcome.is_done);
    let done = outcomes.iter().filter(|outcome| outcome.is_done).count();
    let (_, label, participle) = action.words();
    let unchanged = outcomes.len() - done;
    let tone = if unchanged == 0 {
        Tone::Good
    } else {
        Tone::Warn
    };
    let rows = html! { @for it in outcomes.iter().take(OUTCOME_ROWS_MAX) { (outcome_row(it)) } };
    let body = html! {
        p .alert.bulk.(tone.class()) role="status" {
            (jobs(done)) " " (participle)
            @if unchanged > 0 { ", " (grouped(unchanged as u64)) " unchanged" } "."
        }
        p { a href=(filter.url()) { "Back to the jobs" } }
        div .bulk { (ui::table("Outcomes", &["Job", "Outcome"], &rows, "")) }
        @if outcomes.len() > OUTCOME_ROWS_MAX {
            p .muted { "The first " (OUTCOME_ROWS_MAX) " jobs are listed, unchanged ones first." }
        }
    };
    let mut page = Page::new(format!("{label} {}", jobs(ids.len())), body);
    page.commands
        .extend(command(&session, action, &form.ids, &filter, &options));
    Ok(page)
}

fn outcome_row(outcome: &Outcome) -> Markup {
    html! {
        tr {
            td { a href={ "/jobs/" (outcome.id) } { (outcome.id) } }
            td .wrap {
                @if !outcome.is_done { (ui::badge(Tone::Warn, "unchanged")) ": " }
                (outcome.text)
                @if let Some(id) = outcome.new_job {
                    " as " a .underlined href={ "/jobs/" (id) } { "job " (id) }
                }
                @for warning in &outcome.warnings {
                    p .alert.warn { span .sentence { (warning) "." } }
                }
            }
        }
    }
}

/// The filters that select only jobs that the action changes. `None` if it changes none of them.
fn narrowed(filter: &Filter, action: Action, me: &str) -> Option<Filter> {
    let states = changeable_states(filter, action).ok();
    let mut filter = Filter {
        state: Some(state_list(states.filter(|states| !states.is_empty())?)),
        ..filter.clone()
    };
    // Jobs of other users are not rerun.
    let is_refused = action == Action::Rerun && *filter.user.get_or_insert(me.into()) != me;
    (!is_refused).then_some(filter)
}

/// The command line that does the same. Many jobs are selected by the filters.
fn command(
    session: &Session,
    action: Action,
    ids: &str,
    filter: &Filter,
    options: &Options,
) -> Option<String> {
    let mut args = vec![action.words().0.to_owned()];
    match (action, &options.reason) {
        (Action::Priority, _) => {
            let nice = options.nice.map_or("N".into(), |nice| nice.to_string());
            args = vec!["update".into(), "--nice".into(), nice];
        }
        (Action::Cancel, Some(reason)) => args.push(format!("--reason={reason}")),
        (Action::Rerun, _) if options.failed => args.push("--failed".into()),
        _ => {}
    }
    let is_short = ids.len() <= COMMAND_IDS_BYTES_MAX;
    let mut list = match is_short {
        true => vec!["ps".to_owned(), ids.to_owned()],
        false => narrowed(filter, action, session.name())?.command(),
    };
    list.extend(["-q", "-n", "0"].map(str::to_owned));
    let (list, command) = (ui::command_line(list), ui::command_line(&args));
    Some(match action {
        // It takes one job.
        Action::Rerun if ids.parse::<u64>().is_err() => format!("{list} | xargs -n 1 {command}"),
        _ if is_short => format!("{command} {ids}"),
        _ => format!("{list} | {command} @-"),
    })
}

fn jobs(count: usize) -> String {
    match count {
        1 => "1 job".into(),
        _ => format!("{} jobs", grouped(count as u64)),
    }
}

/// Formats IDs as a job selector: `1-5,9`.
fn ranges(ids: &[u64]) -> String {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    ids.dedup();
    let runs = ids.chunk_by(|one, next| next - one == 1);
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run.iter().map(u64::to_string).collect(),
    });
    runs.collect::<Vec<_>>().join(",")
}

fn parse_ranges(text: &str, max: usize) -> Result<Vec<u64>> {
    let mut ids = Vec::new();
    for selector in parse_list(text).map_err(|message| Error::invalid("ids", ui::line(&message)))? {
        let Selector::Range(first, last) = selector else {
            return Err(Error::invalid("ids", "must be job IDs"));
        };
        ids.extend((first..=last).take(max + 1));
        if ids.len() > max {
            return Err(Error::invalid("ids", format!("at most {max} jobs")).hint("select fewer"));
        }
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_select_only_jobs_that_the_action_changes() {
        let mut filter = Filter::of_state("suspended,failed");
        let args =
            |filter: &Filter, action| Some(narrowed(filter, action, "ada")?.command().join(" "));
        let resume = args(&filter, Action::Resume);
        assert_eq!(resume.as_deref(), Some("ps --state suspended"));
        let rerun = args(&filter, Action::Rerun);
        assert_eq!(rerun.as_deref(), Some("ps --state failed --user ada"));
        filter.user = Some("bob".into());
        assert_eq!(args(&filter, Action::Rerun), None);
    }

    #[test]
    fn ids_are_passed_as_a_limited_number_of_ranges() {
        let text = ranges(&[9, 3, 1, 2, 3, u64::MAX]);
        assert_eq!(text, format!("1-3,9,{}", u64::MAX));
        let ids = parse_ranges(&text, 5).ok();
        assert_eq!(ids, Some(vec![1, 2, 3, 9, u64::MAX]));
        for text in ["1-6", "1-18446744073709551615", "all", "1_2", ""] {
            assert!(parse_ranges(text, 5).is_err(), "{text}");
        }
    }
}
