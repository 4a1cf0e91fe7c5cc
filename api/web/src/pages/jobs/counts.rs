//! Numbers of jobs: by state above the list, and by group in place of it.

use api_types::jobs::JobState;
use api_types::jobs::overview::{CountBy, JobCount, JobCounts};
use api_types::query::JobQuery;
use maud::{Markup, html};
use notation::format::grouped;

use super::filter::{Filter, UNSUCCESSFUL, includes};
use crate::error::Result;
use crate::session::Session;
use crate::ui::{self, Tone};

/// Finished jobs that are read for the numbers by state. Every update of a page reads them.
const COUNTED_FINISHED_MAX: u32 = 200;

/// The states that have a number, and whether it is shown if it is 0.
const STATES: [(&str, JobState, bool); 10] = [
    ("running", JobState::Running, true),
    ("starting", JobState::Starting, false),
    ("stopping", JobState::Stopping, false),
    ("suspended", JobState::Suspended, false),
    ("unknown", JobState::Unknown, false),
    ("pending", JobState::Pending, true),
    ("held", JobState::Held, false),
    ("succeeded", JobState::Succeeded, true),
    (UNSUCCESSFUL, JobState::Failed, true),
    ("cancelled", JobState::Cancelled, true),
];

/// The number of jobs in a state or a set of states.
fn total<'a>(groups: impl IntoIterator<Item = &'a JobCount>, name: &str) -> u64 {
    let states = groups.into_iter().flat_map(|group| &group.states);
    let states = states.filter(|count| includes(name, count.state));
    states.map(|count| count.jobs).sum()
}

/// Links to the jobs in each state, with their number. The state of the filter is ignored.
pub(crate) async fn by_state(session: &Session, filter: &Filter) -> Result<Markup> {
    let any = Filter {
        state: None,
        ..filter.first_page()
    };
    let query = JobQuery {
        limit: Some(COUNTED_FINISHED_MAX),
        ..any.query(session)?
    };
    let call = session.api.get(&["job-counts", "state"]).query(&query);
    let counts: JobCounts = call.json().await?;
    let link = |(name, state, is_permanent): (&str, JobState, bool)| {
        let is_current = filter.state.as_deref() == Some(name);
        let count = total(&counts.items, name);
        let is_partial = match state.is_finished() {
            true => counts.partial_finished,
            false => counts.partial_active,
        };
        // A second click selects all states again.
        let target = Filter {
            state: (!is_current).then(|| name.into()),
            ..any.clone()
        };
        html! {
            @if count > 0 || is_permanent || is_current {
                a href=(target.url()) aria-current=[is_current.then_some("true")] {
                    (ui::badge(Tone::of(state), name)) " "
                    @match (count, is_partial) {
                        (_, false) => strong { (grouped(count)) },
                        (0, true) => strong title="None among the latest jobs" { "…" },
                        (_, true) => strong title="Among the latest jobs" { (grouped(count)) "+" },
                    }
                }
            }
        }
    };
    Ok(html! { nav .state-counts aria-label="States" { @for it in STATES { (link(it)) } } })
}

/// A table of groups. Each number links to its jobs.
pub(super) async fn by_group(session: &Session, filter: &Filter, by: CountBy) -> Result<Markup> {
    let query = filter.first_page().query(session)?;
    let call = session.api.get(&["job-counts", by.as_str()]).query(&query);
    let counts: JobCounts = call.json().await?;
    let names = STATES.into_iter().map(|(name, ..)| name);
    let names = names.filter(|name| by != CountBy::State && total(&counts.items, name) > 0);
    let names: Vec<&str> = names.collect();
    let rows = html! {
        @for group in &counts.items {
            @let jobs = filter.narrowed(by, &group.group);
            tr {
                th .clip scope="row" { (ui::line(&group.group)) }
                td .number { a href=(jobs.url()) { (grouped(group.jobs)) } }
                @for name in &names {
                    @let count = total([group], name);
                    td .number {
                        @if count > 0 {
                            a href=(jobs.narrowed(CountBy::State, name).url()) { (grouped(count)) }
                        }
                    }
                }
            }
        }
    };
    let headings = [capitalized(by.as_str()), "#Jobs".into()].into_iter();
    let headings = headings.chain(names.iter().map(|name| format!("#{}", capitalized(name))));
    let headings: Vec<String> = headings.collect();
    let headings: Vec<&str> = headings.iter().map(String::as_str).collect();
    Ok(html! {
        (ui::table("Groups of jobs", &headings, &rows, "No job matches."))
        @for note in notation::counts::notes(&counts) { p .muted.sentence { (note) "." } }
    })
}

fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(letters).collect()
}
