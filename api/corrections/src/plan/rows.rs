//! Describes the rows of earlier tasks and of a corrected sheet for [`study::rows::pair`].

use study::rows::{NewRow, OldRow, Pairs};

use crate::sheet_index::{Digest, SheetIndex};
use crate::{StudyJob, Task};

#[derive(PartialEq, Eq, Hash)]
enum Identity {
    Row((Digest, Digest)),
    /// That of a task without a sheet.
    Position(usize),
}

/// Finds the earlier task of each of these indices of a sheet.
pub(crate) fn pair(tasks: &[Task<'_>], new: &SheetIndex, indices: &[u32]) -> Pairs {
    let has_rows = new.row_count() > 0;
    let old_row = |(at, task): (usize, &Task<'_>)| {
        let row_in = |job: &StudyJob| {
            job.sheet
                .index
                .as_ref()?
                .exact_row(task.index)
                .map(Identity::Row)
        };
        let newest = task.newest.sheet.index.as_ref();
        OldRow {
            succeeded: if has_rows {
                task.result.and_then(row_in)
            } else {
                Some(Identity::Position(at))
            },
            newest: row_in(task.newest),
            name: newest.and_then(|sheet| sheet.sample(task.index)),
        }
    };
    let new_row = |(at, index): (usize, &u32)| NewRow {
        row: Some(
            new.exact_row(*index)
                .map_or(Identity::Position(at), Identity::Row),
        ),
        name: new.sample(*index),
    };
    let old = Vec::from_iter(tasks.iter().enumerate().map(old_row));
    study::rows::pair(
        &old,
        &Vec::from_iter(indices.iter().enumerate().map(new_row)),
    )
}
