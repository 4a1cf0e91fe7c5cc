//! `--only`: selects the rows of a pilot.

use std::collections::BTreeSet;

use api_types::row::sample_column;
use api_types::studies::StudyStep;

use crate::error::CliError;
use crate::output::format::sanitize;

/// Leaves only these samples in each sheet or list that has any of them.
pub(super) fn select(steps: &mut [StudyStep], samples: &[String]) -> Result<(), CliError> {
    let wanted = BTreeSet::from_iter(samples.iter().map(String::as_str));
    let mut unseen = wanted.clone();
    for step in steps {
        let request = &mut step.request;
        let column = sample_column(&request.columns);
        let of_rows = request.rows.iter().filter_map(|row| row.get(column));
        let own = Vec::from_iter(of_rows.chain(&request.entries).map(String::as_str));
        let count = own.iter().filter(|name| wanted.contains(*name)).count();
        for name in &own {
            unseen.remove(*name);
        }
        if count == 0 || count == own.len() {
            continue;
        }
        step.is_partial = true;
        request
            .rows
            .retain(|row| row.get(column).is_some_and(|name| wanted.contains(&**name)));
        request.entries.retain(|entry| wanted.contains(&**entry));
    }
    match unseen.first() {
        Some(name) => {
            let error = CliError::usage(format!("no step has the sample {}", sanitize(name)));
            Err(error
                .field("--only")
                .hint("use the names in its sheets, separated by commas"))
        }
        None => Ok(()),
    }
}
