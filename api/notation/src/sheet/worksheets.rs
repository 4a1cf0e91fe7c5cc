//! Chooses the worksheet of a workbook.

use std::fmt::Display;
use std::io::Cursor;

use calamine::{Data, DataRef, Reader, SheetType, SheetVisible, Xlsx};

use super::{Budget, Grid, NOTED_RANGES_MAX, SAVE_AS};
use crate::usage_error::UsageError;

/// The cells of each worksheet that are compared.
const PROBE_CELLS_MAX: usize = 200;

pub(super) type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

/// Returns the `wanted` one, or else the first visible one with values. Notes the others.
pub(super) fn choose(
    workbook: &mut Workbook<'_>,
    wanted: Option<&str>,
    visible_max: usize,
    grid: &mut Grid,
    budget: &mut Budget,
) -> Result<Option<String>, UsageError> {
    let mut sheets = workbook.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    let all = list(sheets.iter().map(|sheet| &sheet.name));
    let refusal = |cause: String| {
        UsageError::new(cause).hint(crate::format::sanitize(&format!(
            "choose one with --worksheet: {all}"
        )))
    };
    if let Some(wanted) = wanted {
        let named = sheets.iter().find(|sheet| sheet.name == wanted);
        let found = named.or_else(|| sheets.get(wanted.parse::<usize>().ok()?.checked_sub(1)?));
        let found = found.ok_or_else(|| refusal(format!("it has no worksheet `{wanted:.40}`")))?;
        return Ok(Some(found.name.clone()));
    }
    let (visible, hidden): (Vec<_>, Vec<_>) = sheets
        .iter()
        .partition(|sheet| sheet.visible == SheetVisible::Visible);
    if visible.len() > visible_max {
        return Err(refusal(format!("it has {} worksheets", visible.len())));
    }
    let mut filled = Vec::new();
    for sheet in visible {
        filled.extend(first_row(workbook, &sheet.name, budget)?.map(|row| (&sheet.name, row)));
    }
    let Some(((name, own), others)) = filled.split_first() else {
        return Ok(None);
    };
    // The table may go on there, or follow a page of instructions.
    let has_samples = own.iter().any(|cell| super::evidence::is_sample_name(cell));
    let competes =
        |row: &Vec<String>| row == own || own.len() == 1 || row.len() > own.len() && !has_samples;
    if let Some((other, _)) = others.iter().find(|(_, row)| competes(row)) {
        return Err(refusal(format!(
            "the worksheets `{name:.40}` and `{other:.40}` could both have the samples"
        )));
    }
    let read = format!("read the worksheet `{name:.40}`, and skipped");
    if !others.is_empty() {
        let others = list(others.iter().map(|(name, _)| *name));
        grid.warnings
            .push(format!("{read} {others}; --worksheet chooses another"));
    }
    if !hidden.is_empty() {
        grid.notes.push(format!(
            "{read} the hidden {}",
            list(hidden.iter().map(|sheet| &sheet.name))
        ));
    }
    Ok(Some((*name).clone()))
}

/// The values of the first row that has several, or else one value.
fn first_row(
    workbook: &mut Workbook<'_>,
    name: &str,
    budget: &mut Budget,
) -> Result<Option<Vec<String>>, UsageError> {
    let mut cells = workbook.worksheet_cells_reader(name).map_err(damaged)?;
    let mut values = Vec::new();
    while values.len() < PROBE_CELLS_MAX
        && let Some(cell) = cells.next_cell().map_err(damaged)?
    {
        if *cell.get_value() != DataRef::Empty {
            let text = Data::from(cell.get_value().clone()).to_string();
            budget.charge(1, text.len())?;
            values.extend((!text.trim().is_empty()).then_some((cell.get_position().0, text)));
        }
    }
    let row = values
        .chunk_by(|left, right| left.0 == right.0)
        .find(|row| row.len() > 1);
    Ok(row
        .or(values.get(..1))
        .map(|row| row.iter().map(|(_, text)| text.clone()).collect()))
}

fn list<'a>(names: impl Iterator<Item = &'a String>) -> String {
    Vec::from_iter(
        names
            .take(NOTED_RANGES_MAX)
            .map(|name| format!("`{name:.40}`")),
    )
    .join(", ")
}

pub(super) fn damaged(error: impl Display) -> UsageError {
    UsageError::new(format!(
        "it is damaged, or not xlsx ({:.100})",
        error.to_string()
    ))
    .hint(SAVE_AS)
}
