//! `admin import`: users, projects and finished jobs from a dump of the original GO-Docker.

mod accounts;
mod bson;
mod dump;
mod jobs;

use std::collections::BTreeSet;

use serde::Serialize;

use self::dump::Collection;
use crate::args::admin::Import;
use crate::client::Client;
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::output::print_stderr;
use crate::session::Session;

/// An import in progress.
struct Importer<'a> {
    client: &'a Client,
    /// The users that it has added, or would add in a dry run.
    new_users: BTreeSet<String>,
    report: Report,
}

/// The result of an import.
#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    users: Counts,
    projects: Counts,
    jobs: Counts,
    /// Left out; their tasks are jobs of their own.
    array_parents: u64,
    /// Left out.
    unfinished_jobs: u64,
    /// The highest job ID in the dump.
    last_id: u64,
    renumbered: Vec<Renumbered>,
}

/// Numbers of records.
#[derive(Default, Serialize)]
struct Counts {
    added: u64,
    existing: u64,
    rejected: u64,
}

/// Jobs whose IDs the cluster had already issued.
#[derive(Serialize)]
struct Renumbered {
    first: u64,
    last: u64,
    /// Added to each ID.
    offset: u64,
}

/// `goctl admin import`. Returns the exit code: 1 if records were rejected.
pub(in crate::commands) async fn run(session: &Session, args: Import) -> Result<u8, CliError> {
    let open = |collection| Collection::open(&args.dir, collection);
    let (users, projects) = (open("users")?, open("projects")?);
    if users.is_none() && projects.is_none() && open(jobs::FINISHED)?.is_none() {
        let message = format!("{} contains no dump", args.dir.display());
        let hint = "name the directory with users.bson, projects.bson and jobsover.bson";
        return Err(CliError::usage(message).hint(hint));
    }
    let mut importer = Importer {
        client: session.client()?,
        new_users: BTreeSet::new(),
        report: Report {
            dry_run: args.dry_run,
            ..Report::default()
        },
    };
    if let Some(users) = open("users")?.filter(|_| !args.force) {
        importer.check_uids(users).await?;
    }
    if let Some(users) = users {
        importer.import_users(users, args.local_users).await?;
    }
    if let Some(projects) = projects {
        importer.import_projects(projects).await?;
    }
    importer.import_jobs(&args.dir).await?;
    let report = importer.report;
    session.output.print_one(&report, |_| report.describe())?;
    let rejected = report.users.rejected + report.projects.rejected + report.jobs.rejected;
    Ok(u8::from(rejected > 0))
}

impl Counts {
    fn reject(&mut self, position: &str, reason: &str) {
        self.rejected += 1;
        print_stderr(&format!("error: {position}: {}", sanitize(reason)));
    }
}

fn warn(position: &str, text: &str) {
    print_stderr(&format!("warning: {position}: {}", sanitize(text)));
}

impl Report {
    fn describe(&self) -> String {
        let verb = if self.dry_run { "to add" } else { "added" };
        let mut lines = Vec::new();
        for (name, counts) in [
            ("users", &self.users),
            ("projects", &self.projects),
            ("jobs", &self.jobs),
        ] {
            let (added, existing, rejected) = (counts.added, counts.existing, counts.rejected);
            lines.push(format!(
                "{name}: {added} {verb}, {existing} existing, {rejected} rejected"
            ));
        }
        if self.array_parents > 0 {
            lines.push(format!(
                "parents of arrays left out: {}",
                self.array_parents
            ));
        }
        if self.unfinished_jobs > 0 {
            lines.push(format!(
                "unfinished jobs left out: {}",
                self.unfinished_jobs
            ));
        }
        for range in &self.renumbered {
            let (first, last) = (range.first, range.last);
            let (new_first, new_last) = (first + range.offset, last + range.offset);
            lines.push(format!(
                "IDs in use: jobs {first} to {last} are {new_first} to {new_last} here"
            ));
        }
        lines.push(format!("new jobs get IDs above {}\n", self.last_id));
        lines.join("\n")
    }
}
