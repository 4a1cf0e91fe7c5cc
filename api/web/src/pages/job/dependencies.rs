//! The tab *Dependencies*: the jobs before and after a job, as a graph from left to right.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::{Job, JobPage, JobState};
use api_types::query::JobQuery;
use axum::extract::Path;
use maud::{Markup, html};

use super::{Tab, frame, job_link, load};
use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone};

/// Jobs that are shown before the job, and after it.
const JOBS_MAX: usize = 30;
/// The latest jobs of the owner that are searched for those that wait for the job.
const SEARCHED_JOBS_MAX: u32 = 300;
/// Characters of the label in a box.
const LABEL_CHARS_MAX: usize = 19;
/// Width and height of a box, in pixels.
const BOX: [usize; 2] = [168, 44];
/// Distance between the boxes of two columns and of two rows, in pixels.
const GAP: [usize; 2] = [48, 14];
/// Space around the graph, in pixels.
const MARGIN: usize = 4;

#[derive(Default)]
struct Graph {
    /// The other jobs; `None` for one that has been purged, or that the user may not see.
    jobs: BTreeMap<u64, Option<Job>>,
    /// There are more than [`JOBS_MAX`] in one direction.
    is_cut: bool,
    /// The owner has more later jobs than [`SEARCHED_JOBS_MAX`].
    is_search_partial: bool,
}

pub(super) async fn show(session: Session, Path(id): Path<String>) -> Result<Page> {
    let job = load(&session, &id).await?;
    let mut graph = Graph::default();
    graph.add_earlier(&session, &job).await?;
    graph.add_later(&session, &job).await?;
    // The boxes are whole jobs, also on the page of a task.
    let array = match job.task {
        Some(_) => Some(load(&session, &job.id.to_string()).await?),
        None => None,
    };
    let dependency = job.full_request().and_then(|it| it.dependency.as_deref());
    let content = html! {
        @if !graph.jobs.is_empty() {
            (ui::card("Graph", graph.draw(array.as_ref().unwrap_or(&job))))
        } @else if dependency.is_none() {
            p .empty { "This job waits for no other job, and none was found that waits for it." }
        }
        @if let Some(dependency) = dependency { (conditions(dependency, &graph)) }
        @if graph.is_cut {
            p .muted { "Only the nearest " (JOBS_MAX) " jobs in each direction are shown." }
        }
        @if graph.is_search_partial {
            p .muted {
                "Jobs that wait for this one were searched only among the latest "
                (SEARCHED_JOBS_MAX) " jobs of " (job.owner) "."
            }
        }
    };
    let page = frame(
        &session,
        &job,
        Tab::Dependencies,
        ui::live("graph", content),
    )
    .await;
    // The other jobs change too.
    let is_active = graph
        .jobs
        .values()
        .flatten()
        .chain(&array)
        .any(|it| !it.state.is_finished());
    let page = if is_active {
        page.stream("/live")
    } else {
        page
    };
    Ok(page.command(["show", &job.reference().to_string()]))
}

/// A dependency such as `afterok:12,after:13+5,singleton` in words.
fn conditions(dependency: &str, graph: &Graph) -> Markup {
    let condition = |text: &str| {
        let Some((kind, parent)) = text.split_once(':') else {
            return html! { "No earlier job of this name and owner may be active." };
        };
        let (id, minutes) = parent.split_once('+').unwrap_or((parent, ""));
        let (event, fact) = match kind {
            "afterok" => ("succeed", "has succeeded"),
            "afternotok" => ("finish without success", "has finished without success"),
            "afterany" => ("finish", "has finished"),
            "aftercorr" => ("succeed in the task with the same index", "has succeeded"),
            _ => ("start", "has started"),
        };
        let parent = id
            .parse()
            .ok()
            .and_then(|id: u64| graph.jobs.get(&id)?.as_ref());
        html! {
            "Job " (id.parse::<u64>().map(job_link).unwrap_or_default()) " "
            @match parent.map(|parent| obstacle(kind, parent)) {
                Some(None) => (fact),
                Some(Some((tone, text))) => { "must " (event) ": " (ui::badge(tone, text)) },
                None => { "must " (event) },
            }
            "."
            @if !minutes.is_empty() { " Then " (minutes) " minutes must pass." }
        }
    };
    let heading = if dependency.contains('?') {
        "Before it starts, one of these"
    } else {
        "Before it starts"
    };
    let items = dependency.split([',', '?']);
    let more = items.clone().count().saturating_sub(JOBS_MAX);
    let list = html! {
        ul .conditions {
            @for item in items.take(JOBS_MAX) { li { (condition(item)) } }
            @if more > 0 { li { (more) " more conditions" } }
        }
    };
    ui::card(heading, list)
}

/// Why the job that a condition names has not met it. `None` if it has.
fn obstacle(kind: &str, parent: &Job) -> Option<(Tone, &'static str)> {
    let has_succeeded = parent.state == JobState::Succeeded;
    let is_met = match kind {
        "after" if parent.started_at.is_some() => true,
        "aftercorr" if !has_succeeded => return Some((Tone::Neutral, "depends on the task")),
        _ if !parent.state.is_finished() => return Some((Tone::Warn, "not yet")),
        "afterok" => has_succeeded,
        "afternotok" if parent.state == JobState::DependencyFailed => {
            return Some((Tone::Neutral, "did not run"));
        }
        "afternotok" => !has_succeeded,
        _ => true,
    };
    (!is_met).then_some((Tone::Bad, "no longer possible"))
}

impl Graph {
    /// Reads each generation of parents in one request.
    async fn add_earlier(&mut self, session: &Session, job: &Job) -> Result<()> {
        let mut next = BTreeSet::from_iter(before(job).copied());
        while !next.is_empty() {
            let room = JOBS_MAX.saturating_sub(self.jobs.len());
            self.is_cut |= next.len() > room;
            let ids = Vec::from_iter(std::mem::take(&mut next).into_iter().take(room));
            self.jobs.extend(ids.iter().map(|id| (*id, None)));
            for parent in session.api.jobs(&ids).await? {
                next.extend(before(&parent).filter(|id| !self.jobs.contains_key(id)));
                self.jobs.insert(parent.id, Some(parent));
            }
        }
        Ok(())
    }

    async fn add_later(&mut self, session: &Session, job: &Job) -> Result<()> {
        let query = JobQuery {
            user: Some(job.owner.clone()),
            // A member of a project sees the jobs of another only in that project.
            project: (job.owner != session.name()).then(|| job.project.clone()),
            since: Some(job.submitted_at.clone()),
            include_finished: Some(true),
            limit: Some(SEARCHED_JOBS_MAX),
            ..JobQuery::default()
        };
        let mut page: JobPage = session.api.get(&["jobs"]).query(&query).json().await?;
        self.is_search_partial = page.next_cursor.is_some();
        // A job has a higher ID than those that it waits for.
        page.items.sort_by_key(|job| job.id);
        let mut found = BTreeSet::from([job.id]);
        for later in page.items {
            if !before(&later).any(|parent| found.contains(parent)) {
                continue;
            }
            if found.len() > JOBS_MAX {
                self.is_cut = true;
                break;
            }
            found.insert(later.id);
            self.jobs.insert(later.id, Some(later));
        }
        Ok(())
    }

    /// Puts each job one column after the last of its parents.
    fn draw(&self, current: &Job) -> Markup {
        let mut jobs: BTreeMap<_, _> = self
            .jobs
            .iter()
            .map(|(id, it)| (*id, it.as_ref()))
            .collect();
        jobs.insert(current.id, Some(current));
        let (mut places, mut rows) = (BTreeMap::<u64, [usize; 2]>::new(), BTreeMap::new());
        let mut edges = Vec::new();
        for (id, job) in &jobs {
            let parents = job.iter().flat_map(|job| before(job));
            let parents: BTreeSet<_> = parents.filter_map(|it| places.get(it)).copied().collect();
            let column = parents.iter().map(|[it, _]| it + 1).max().unwrap_or(0);
            let row = rows.entry(column).or_insert(0);
            edges.extend(parents.iter().map(|parent| edge(*parent, [column, *row])));
            places.insert(*id, [column, *row]);
            *row += 1;
        }
        let [width, height] = corner([rows.len(), rows.values().copied().max().unwrap_or(0)]);
        html! {
            div .graph {
                svg width=(width - GAP[0] + MARGIN) height=(height) {
                    path .edges d=(edges.concat()) {}
                    @for ((id, job), place) in jobs.iter().zip(places.values()) {
                        (job_box(*id, *job, *place, *id == current.id))
                    }
                }
            }
        }
    }
}

/// The jobs for which a job waits, and those whose results it takes.
fn before(job: &Job) -> impl Iterator<Item = &u64> {
    job.parents.iter().chain(&job.producers)
}

/// The upper left corner of the box in a column and row.
fn corner(place: [usize; 2]) -> [usize; 2] {
    [0, 1].map(|axis| MARGIN + place[axis] * (BOX[axis] + GAP[axis]))
}

/// An arrow, as the data of a path.
fn edge(from: [usize; 2], to: [usize; 2]) -> String {
    let ([x1, y1], [x2, y2]) = (corner(from), corner(to));
    let (x1, y1, y2) = (x1 + BOX[0], y1 + BOX[1] / 2, y2 + BOX[1] / 2);
    let (bend, half) = (x2 - GAP[0], GAP[0] / 2);
    // It passes other columns between two rows, not behind their boxes.
    let lane = y1 + BOX[1].midpoint(GAP[1]);
    let (detour, y) = match bend > x1 {
        true => (
            format!(
                "C{0} {y1} {0} {lane} {1} {lane}H{bend}",
                x1 + half,
                x1 + GAP[0]
            ),
            lane,
        ),
        false => (String::new(), y1),
    };
    format!(
        "M{x1} {y1}{detour}C{0} {y} {0} {y2} {x2} {y2}m-6 -4l6 4l-6 4",
        bend + half
    )
}

fn job_box(id: u64, job: Option<&Job>, place: [usize; 2], is_current: bool) -> Markup {
    let [x, y] = corner(place);
    let label = format!("{id} {}", job.map_or("", |job| &job.name));
    let tone = job.map_or(Tone::Neutral, |job| Tone::of(job.state));
    let state = job.map_or("no longer known", |job| job.state.as_str());
    html! {
        a .(tone.class()) href=[job.map(|_| format!("/jobs/{id}/dependencies"))]
            aria-current=[is_current.then_some("true")] {
            title { (label) }
            rect x=(x) y=(y) width=(BOX[0]) height=(BOX[1]) rx="6" {}
            text x=(x + 10) y=(y + 18) { (ui::clip(&label, LABEL_CHARS_MAX)) }
            text .state x=(x + 10) y=(y + 35) { (state.replace('_', " ")) }
        }
    }
}
