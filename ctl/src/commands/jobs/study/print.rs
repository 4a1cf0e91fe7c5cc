//! Prints the plan and the state of a study.

use api_types::studies::{PlannedStep, Study, StudyPlan, TaskReason};

use crate::output::format::{self, sanitize};
use crate::output::table::{Column, ColumnPriority};

/// The reasons of one step, and the tasks of one reason, that the text has. JSON has more.
const REASONS_MAX: usize = 20;
const TASKS_MAX: usize = 5;
/// A plan that repeats less does not mention it.
const SHOWN_SECONDS_MIN: u64 = 60;

/// What runs, and why.
pub(super) fn plan(plan: &StudyPlan) -> String {
    let mut text = lines(plan, |step| match (step.to_run, step.tasks) {
        (0, _) => step.state.as_str().into(),
        (_, 1) => "runs".into(),
        (count, all) => format!("{count} of {all} run"),
    });
    if plan.repeated_seconds >= SHOWN_SECONDS_MIN {
        let time = notation::format::span(plan.repeated_seconds / 60 * 60);
        text += &format!("this repeats about {time} of finished work\n");
    }
    text
}

/// The state of each step, and why it has that.
pub(super) fn status(plan: &StudyPlan) -> String {
    lines(plan, |step| step.state.as_str().into())
}

fn lines(plan: &StudyPlan, state: fn(&PlannedStep) -> String) -> String {
    let mut rows = Vec::new();
    for step in &plan.steps {
        let mut details = details(step).into_iter();
        rows.push([
            sanitize(&step.name),
            state(step),
            details.next().unwrap_or_default(),
        ]);
        rows.extend(details.map(|detail| [String::new(), String::new(), detail]));
    }
    let removed = plan.removed_steps.iter();
    rows.extend(removed.map(|name| [sanitize(name), "removed".into(), String::new()]));
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let [names, states] = [0, 1].map(|column| width(column).unwrap_or_default());
    let line = |[name, state, detail]: &[String; 3]| {
        let line = format!("{name:names$}   {state:states$}   {}", sanitize(detail));
        format!("{}\n", line.trim_end())
    };
    rows.iter().map(line).collect()
}

fn details(step: &PlannedStep) -> Vec<String> {
    let describe = |group: &TaskReason| {
        if group.count == step.tasks {
            return group.reason.clone();
        }
        let named = &group.tasks[..group.tasks.len().min(TASKS_MAX)];
        match group.count.saturating_sub(named.len() as u64) {
            0 => format!("{}: {}", named.join(", "), group.reason),
            rest => format!("{} and {rest} more: {}", named.join(", "), group.reason),
        }
    };
    let missing = step.missing_inputs.iter();
    let mut lines = Vec::from_iter(missing.map(|path| format!("{path} does not exist")));
    lines.extend(step.reasons.iter().map(describe));
    if lines.len() > REASONS_MAX {
        let rest = lines.split_off(REASONS_MAX).len();
        lines.push(format!("and {rest} more reasons, which -o json lists"));
    }
    lines.extend(step.notes.iter().cloned());
    lines
}

fn jobs(study: &Study) -> String {
    let steps = study.steps.iter();
    let steps = steps.map(|step| format!("{}={}", sanitize(&step.name), step.job));
    Vec::from_iter(steps).join(" ")
}

pub(super) fn columns() -> [Column<Study>; 5] {
    [
        Column::left("study", ColumnPriority::Always, |study, _| {
            sanitize(&study.name)
        }),
        Column::left("version", ColumnPriority::Normal, |study: &Study, _| {
            study.version.to_string()
        }),
        Column::left("running", ColumnPriority::Always, |study: &Study, _| {
            if study.is_running { "yes" } else { "no" }.into()
        }),
        Column::left("changed", ColumnPriority::Normal, |study: &Study, view| {
            format::format_time(&study.changed_at, view)
        })
        .csv_name("changed_at"),
        Column::left("jobs", ColumnPriority::Always, |study, _| jobs(study)),
    ]
}
