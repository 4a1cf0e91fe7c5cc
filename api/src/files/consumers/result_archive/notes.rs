//! What a consumer is told about the results that it gets.

use std::path::Path;

use model::JobId;

use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Tasks or files that one message names.
pub(super) const NAMED_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Notes {
    /// The files that the producer has got and not changed.
    pub(super) inputs: Names,
    /// Pipes, sockets and devices.
    pub(super) special: Names,
    /// The tasks whose files are taken although they have not succeeded.
    pub(super) unsuccessful: Names,
    /// The tasks of which no file is taken.
    pub(super) empty: Names,
}

/// The first names of a list, and the number of the others.
#[derive(Default)]
pub(super) struct Names {
    first: Vec<String>,
    more: u64,
}

impl Notes {
    /// A guest learns no names of inputs, but that the path may have had earlier results.
    pub(super) async fn new(
        caller: &Caller,
        snapshot: &Snapshot,
        producer: JobId,
        path: &str,
    ) -> Result<Notes, Error> {
        let record = caller.find_results(snapshot, producer.into()).await?;
        let lineage = record.spec().attachments().lineage();
        let overlaps =
            |to: &str| Path::new(to).starts_with(path) || Path::new(path).starts_with(to);
        let mut notes = Notes::default();
        if record.is_for_guest
            && !lineage.passes_on
            && lineage.inputs.iter().any(|input| overlaps(&input.to))
        {
            notes.inputs.add("any results of earlier jobs");
        }
        Ok(notes)
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let lists = [
            (
                "left out as unchanged inputs of that job (see --pass-on-results)",
                &self.inputs,
            ),
            ("left out as pipes, sockets or devices", &self.special),
            ("taken although unsuccessful", &self.unsuccessful),
            ("without files", &self.empty),
        ];
        let mut lines = Vec::new();
        for (what, Names { first, more }) in lists {
            if *more > 0 {
                lines.push(format!("{what}: {} and {more} more", first.join(", ")));
            } else if !first.is_empty() {
                lines.push(format!("{what}: {}", first.join(", ")));
            }
        }
        lines
    }
}

impl Names {
    pub(super) fn add(&mut self, name: &str) {
        if self.first.len() < NAMED_MAX {
            let name = name.strip_prefix("work/").unwrap_or(name);
            self.first.push(format!("{name:.200}"));
        } else {
            self.more += 1;
        }
    }
}
