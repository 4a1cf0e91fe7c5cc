//! The address of the job list: its filters, its columns, and the form that changes them.

use api_types::jobs::JobState;
use api_types::jobs::overview::CountBy;
use api_types::query::JobQuery;
use api_types::users::Role;
use jiff::Timestamp;
use maud::{Markup, html};
use notation::{outcome, parse};
use serde::{Deserialize, Serialize};

use super::columns::{self, Column};
use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::parse_field;
use crate::session::Session;
use crate::ui::field;

/// A value of `state` that stands for all states of jobs that have not finished.
pub(crate) const ACTIVE: &str = "active";
/// A value of `state` that stands for all final states.
pub(crate) const FINISHED: &str = "finished";
/// A value of `state` that stands for all final states except `succeeded` and `cancelled`.
pub(crate) const UNSUCCESSFUL: &str = "unsuccessful";

/// The parameters of `/jobs`. The filters are named like the options of `goctl ps`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    /// Names of states or of sets of them, separated by commas. Default: all jobs.
    pub(crate) state: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) all_users: Option<bool>,
    pub(crate) project: Option<String>,
    pub(crate) queue: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) tag: Option<String>,
    pub(crate) image: Option<String>,
    pub(crate) node: Option<String>,
    pub(crate) since: Option<String>,
    pub(crate) until: Option<String>,
    #[serde(rename = "where")]
    pub(crate) conditions: Option<String>,
    pub(crate) group: Option<CountBy>,
    /// Empty for the default ones.
    pub(crate) columns: Vec<String>,
    pub(crate) cursor: Option<String>,
}

/// Whether `name`, a state or a set of states, includes a state.
pub(crate) fn includes(name: &str, state: JobState) -> bool {
    match name {
        ACTIVE => !state.is_finished(),
        FINISHED => state.is_finished(),
        UNSUCCESSFUL => outcome::has_failed(state),
        _ => name == state.as_str(),
    }
}

/// Formats states as the API and `goctl ps --state` take them.
pub(crate) fn state_list(states: impl IntoIterator<Item = JobState>) -> String {
    let names: Vec<&str> = states.into_iter().map(JobState::as_str).collect();
    names.join(",")
}

impl Filter {
    /// The user's own jobs in a state or a set of states.
    pub(crate) fn of_state(name: &str) -> Filter {
        Filter {
            state: Some(name.into()),
            ..Filter::default()
        }
    }

    /// The address of the list.
    pub(crate) fn url(&self) -> String {
        with_query("/jobs", self)
    }

    /// The same filters, from the first page on.
    pub(super) fn first_page(&self) -> Filter {
        Filter {
            cursor: None,
            ..self.clone()
        }
    }

    /// The list of the jobs in one group.
    pub(super) fn narrowed(&self, by: CountBy, group: &str) -> Filter {
        let mut filter = self.first_page();
        filter.group = None;
        *match by {
            CountBy::State => &mut filter.state,
            CountBy::User => &mut filter.user,
            CountBy::Project => &mut filter.project,
            CountBy::Queue => &mut filter.queue,
            CountBy::Name => &mut filter.name,
            CountBy::Tag => &mut filter.tag,
        } = Some(group.into());
        filter
    }

    /// The selected states.
    pub(crate) fn states(&self) -> Result<Vec<JobState>> {
        let Some(names) = &self.state else {
            return Ok(JobState::ALL.into());
        };
        let names = names.split(',').map(str::trim);
        for name in names.clone() {
            if ![ACTIVE, FINISHED, UNSUCCESSFUL].contains(&name)
                && JobState::from_name(name).is_none()
            {
                let error = Error::invalid("state", format!("`{name:.40}` is not a job state"));
                return Err(error.hint("choose one from the list"));
            }
        }
        let is_named = |state: &JobState| names.clone().any(|name| includes(name, *state));
        Ok(JobState::ALL.into_iter().filter(is_named).collect())
    }

    /// Whether jobs of other users may be among the selected ones.
    pub(super) fn has_several_owners(&self) -> bool {
        self.user.is_none() && (self.all_users == Some(true) || self.project.is_some())
    }

    /// The query of `GET /api/v1/jobs`. Times such as `-6h` are resolved.
    pub(crate) fn query(&self, session: &Session) -> Result<JobQuery> {
        let time = |field, text: &Option<String>| {
            let parser = |text: &str| parse::parse_time(text, Timestamp::now(), &session.zone);
            parse_field(field, text.as_deref(), parser).map(|at| at.map(|at| at.to_string()))
        };
        let states = self.states()?;
        Ok(JobQuery {
            merge_repairs: None,
            ids: None,
            state: self.state.is_some().then(|| state_list(states)),
            user: self.user.clone(),
            all_users: self.all_users.filter(|_| self.user.is_none()),
            project: self.project.clone(),
            queue: self.queue.clone(),
            image: self.image.clone(),
            include_finished: Some(true),
            tag: self.tag.clone(),
            name: self.name.clone(),
            node: self.node.clone(),
            since: time("since", &self.since)?,
            until: time("until", &self.until)?,
            conditions: self.conditions.clone(),
            limit: None,
            cursor: self.cursor.clone(),
        })
    }

    /// The filters that take a text, except the state.
    fn texts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let texts = [
            ("name", &self.name),
            ("user", &self.user),
            ("project", &self.project),
            ("queue", &self.queue),
            ("tag", &self.tag),
            ("image", &self.image),
            ("node", &self.node),
            ("since", &self.since),
            ("until", &self.until),
            ("where", &self.conditions),
        ];
        (texts.into_iter()).filter_map(|(name, text)| Some((name, text.as_deref()?)))
    }

    /// Whether it leaves out any job of the user.
    pub(super) fn is_narrow(&self) -> bool {
        self.state.is_some() || self.texts().next().is_some()
    }

    /// The arguments of the `goctl ps` that selects the same jobs.
    pub(crate) fn command(&self) -> Vec<String> {
        let mut args = vec!["ps".to_owned()];
        match (self.state.as_deref(), self.states()) {
            (None, _) | (_, Err(_)) => args.push("--all".into()),
            (Some(ACTIVE), _) => {}
            (Some(FINISHED), _) => args.push("--finished".into()),
            (Some(_), Ok(states)) => args.extend(["--state".into(), state_list(states)]),
        }
        if self.all_users == Some(true) && self.user.is_none() {
            args.push("--all-users".into());
        }
        for (name, text) in self.texts() {
            match text.starts_with('-') {
                true => args.push(format!("--{name}={text}")),
                false => args.extend([format!("--{name}"), text.into()]),
            }
        }
        args
    }

    /// Fields that pass the filters on to another page.
    pub(super) fn hidden_fields(&self) -> Markup {
        html! {
            @for (name, text) in self.texts() { (field::hidden(name, text)) }
            @if let Some(state) = &self.state { (field::hidden("state", state)) }
            @if self.all_users == Some(true) { (field::hidden("all_users", "true")) }
            @for column in &self.columns { (field::hidden("columns", column)) }
        }
    }

    fn is_chosen(&self, column: &Column) -> bool {
        if self.columns.is_empty() {
            return columns::DEFAULT.contains(&column.name);
        }
        self.columns.iter().any(|name| name == column.name)
    }

    /// The chosen columns, and those that the filters need.
    pub(super) fn shown_columns(&self) -> Vec<&'static Column> {
        let is_needed = |column: &Column| match column.name {
            "owner" => self.has_several_owners(),
            "result" => self.conditions.is_some(),
            _ => false,
        };
        let is_shown = |column: &&Column| self.is_chosen(column) || is_needed(column);
        columns::ALL.iter().filter(is_shown).collect()
    }

    /// The form that changes the filters, the grouping and the columns.
    pub(super) fn form(&self, session: &Session) -> Markup {
        let text = |label, name, value: &Option<String>| {
            field::text(label, name).value(value.clone().unwrap_or_default())
        };
        let groups = CountBy::ALL.map(|by| (by.as_str(), by.as_str()));
        let groups = [("", "nothing")].into_iter().chain(groups);
        let group = self.group.map_or("", CountBy::as_str);
        let is_all_users = self.all_users == Some(true);
        let choice = |column: &Column| {
            let is_chosen = self.is_chosen(column);
            field::checkbox(column.label(), "columns", column.name, is_chosen)
        };
        let has_more = self
            .texts()
            .any(|(name, _)| !["name", "tag"].contains(&name));
        html! {
            form .job-filters action="/jobs" role="search" aria-label="Filters" {
                div .fields {
                    (text("Name contains", "name", &self.name))
                    (text("Tag", "tag", &self.tag))
                    (self.state_field())
                    (field::select("Group by", "group", groups, group))
                }
                div .row {
                    @if session.has_role(Role::Operator) {
                        (field::checkbox("All users", "all_users", "true", is_all_users))
                    }
                    button .primary { "Show" }
                    @if self.is_narrow() { a .button href="/jobs" { "Clear" } }
                }
                details open[has_more] {
                    summary { "More filters and columns" }
                    div .fields {
                        (text("User", "user", &self.user))
                        (text("Project", "project", &self.project))
                        (text("Queue", "queue", &self.queue))
                        (text("Image", "image", &self.image))
                        (text("Runs on node", "node", &self.node))
                        (text("Since", "since", &self.since).placeholder("-6h"))
                        (text("Until", "until", &self.until).placeholder("2026-11-01"))
                        (text("Result", "where", &self.conditions).placeholder("result.auc>0.9"))
                    }
                    fieldset .row {
                        legend { "Columns" }
                        @for column in &columns::ALL { (choice(column)) }
                    }
                }
            }
        }
    }

    fn state_field(&self) -> Markup {
        let selected = self.state.as_deref().unwrap_or_default();
        let mut names = vec![ACTIVE, FINISHED, UNSUCCESSFUL];
        names.extend(JobState::ALL.map(JobState::as_str));
        // A list of states can only come from the address.
        if !selected.is_empty() && !names.contains(&selected) {
            names.push(selected);
        }
        let options = (names.into_iter()).map(|name| (name.to_owned(), name.replace('_', " ")));
        let any = (String::new(), "any".to_owned());
        field::select("State", "state", [any].into_iter().chain(options), selected)
    }
}
