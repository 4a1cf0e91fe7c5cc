//! Reads xlsx cell by cell, so that the dimensions that a worksheet declares cost nothing.

use std::collections::BTreeSet;
use std::io::{Cursor, Read};

use calamine::{DataRef, Reader};

use super::worksheets::{Workbook, damaged};
use super::{
    Budget, Grid, Row, SAVE_AS, SheetOptions, cell_format, hidden_rows, letters, trim, worksheets,
};
use crate::usage_error::UsageError;

const WORKSHEETS_MAX: usize = 32;
/// How often a workbook of the largest size may be read. Excel used to create three worksheets.
const PASSES_MAX: usize = 3;
const PARTS_MAX: usize = 2_000;
/// The memory of a style without its texts.
const STYLE_BYTES: usize = 256;
/// What the styles, theme and other fixed parts may take under any limit.
const FIXED_BYTES: usize = 4 << 20;

pub(super) fn read(
    bytes: &[u8],
    options: &SheetOptions,
    budget: &mut Budget,
) -> Result<Grid, UsageError> {
    let unused = budget.clone();
    read_archive(bytes, options, budget).or_else(|error| {
        let repaired = Some(without_extra_fields(bytes))
            .filter(|repaired| repaired != bytes)
            .ok_or(error)?;
        *budget = unused;
        read_archive(&repaired, options, budget)
    })
}

fn read_archive(
    bytes: &[u8],
    options: &SheetOptions,
    budget: &mut Budget,
) -> Result<Grid, UsageError> {
    let unpacked = check_unpacked_size(bytes, budget)?;
    let read = std::panic::AssertUnwindSafe(|| chosen_worksheet(bytes, unpacked, options, budget));
    std::panic::catch_unwind(read).unwrap_or_else(|_| Err(damaged("invalid content")))
}

/// `zip` refuses the irregular time stamps that some programs write into the extra fields of an
/// entry. This makes one unknown field of them. The checksums reveal a change of any content.
fn without_extra_fields(bytes: &[u8]) -> Vec<u8> {
    let mut copy = bytes.to_vec();
    let number = |at: usize| Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
    for (start, signature) in bytes.windows(4).enumerate() {
        let (lengths, name) = match signature {
            b"PK\x01\x02" => (start + 28, start + 46),
            b"PK\x03\x04" => (start + 26, start + 30),
            _ => continue,
        };
        if let (Some(name_bytes), Some(extra_bytes @ 4..)) = (number(lengths), number(lengths + 2))
            && let Some(field) = copy
                .get_mut(name + usize::from(name_bytes)..)
                .and_then(<[u8]>::first_chunk_mut)
        {
            let [low, high] = (extra_bytes - 4).to_le_bytes();
            *field = [0xff, 0xff, low, high];
        }
    }
    copy
}

/// calamine has no limits, and the sizes that an archive declares can be false.
fn check_unpacked_size(bytes: &[u8], budget: &Budget) -> Result<usize, UsageError> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    if archive.len() > PARTS_MAX {
        return Err(budget.exceeded());
    }
    let limit = budget.expanded_max().max(FIXED_BYTES);
    let mut left = limit;
    let mut tags = Tags::default();
    let mut buffer = vec![0; 64 << 10];
    for index in 0..archive.len() {
        let mut part = archive.by_index(index).map_err(damaged)?;
        tags.start_part();
        while let count @ 1.. = part.read(&mut buffer).map_err(damaged)? {
            left = left.checked_sub(count).ok_or_else(|| budget.exceeded())?;
            tags.scan(&buffer[..count]);
        }
    }
    if tags.copying.saturating_mul(tags.longest + STYLE_BYTES) > left.max(FIXED_BYTES) {
        return Err(budget.exceeded());
    }
    Ok(limit - left)
}

/// Bounds what calamine copies: a font and a format for each style, and a path for each worksheet.
/// Each is an attribute of one tag.
#[derive(Default)]
struct Tags {
    /// The number of styles, their parts, and worksheets.
    copying: usize,
    /// The length of the longest tag that may be copied.
    longest: usize,
    /// The start of the name that follows the last `<`, until it ends.
    name: Option<Vec<u8>>,
    /// The tags that may be copied and have not ended, with their lengths. A `<` in a comment or
    /// a value counts too, so there is one for each state: outside quotes, in `"` and in `'`.
    open: [usize; 3],
}

impl Tags {
    fn start_part(&mut self) {
        self.name = None;
        self.open = [0; 3];
    }

    fn scan(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            match (byte, &mut self.name) {
                (b'<' | b':', _) => self.name = Some(Vec::new()),
                (b'a'..=b'z' | b'A'..=b'Z', Some(name)) if name.len() < 16 => name.push(byte),
                (_, Some(name)) => {
                    match &name[..] {
                        b"xf" | b"font" | b"fill" | b"border" | b"sheet" => self.copying += 1,
                        b"name" | b"numFmt" | b"Relationship" => {
                            self.open[0] = self.open[0].max(1);
                        }
                        _ => {}
                    }
                    self.name = None;
                }
                (_, None) => {}
            }
            if matches!(self.open, [0, 0, 0]) {
                continue;
            }
            match byte {
                b'>' => self.open[0] = 0,
                b'"' => self.open.swap(0, 1),
                b'\'' => self.open.swap(0, 2),
                _ => {}
            }
            for length in self.open.iter_mut().filter(|length| **length > 0) {
                *length += 1;
                self.longest = self.longest.max(*length);
            }
        }
    }
}

fn chosen_worksheet(
    bytes: &[u8],
    unpacked: usize,
    options: &SheetOptions,
    budget: &mut Budget,
) -> Result<Grid, UsageError> {
    let mut workbook = Workbook::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut grid = Grid {
        is_workbook: true,
        ..Grid::default()
    };
    // All worksheets may name the same part.
    let passes = budget
        .expanded_max()
        .max(FIXED_BYTES)
        .saturating_mul(PASSES_MAX)
        / unpacked.max(1);
    let wanted = options.worksheet.as_deref();
    let Some(name) = &worksheets::choose(
        &mut workbook,
        wanted,
        passes.min(WORKSHEETS_MAX),
        &mut grid,
        budget,
    )?
    else {
        return Ok(grid);
    };
    read_cells(&mut workbook, name, options, &mut grid, budget)?;
    check_formulas(&mut workbook, name)?;
    let last_row = grid.rows.last().map_or(0, |row| row.number);
    let merged = workbook.merge_cells_by_sheet_name(name).map_err(damaged)?;
    let tall = merged.iter().filter(|range| range.end.0 > range.start.0);
    let second_rows = tall.map(|range| range.start.0 as usize + 2);
    grid.last_merged = second_rows
        .filter(|row| *row <= last_row)
        .max()
        .unwrap_or_default();
    match hidden_rows::find(bytes, name, &grid.rows) {
        Some((rows, columns)) => {
            grid.hidden = rows;
            grid.notes.extend(
                (!columns.is_empty())
                    .then(|| format!("hidden columns are variables too: {}", columns.join(", "))),
            );
        }
        None => grid
            .notes
            .push("hidden rows could not be found; they are tasks too".into()),
    }
    Ok(grid)
}

fn read_cells(
    workbook: &mut Workbook<'_>,
    name: &str,
    options: &SheetOptions,
    grid: &mut Grid,
    budget: &mut Budget,
) -> Result<(), UsageError> {
    let is_1904 = workbook.has_1904_epoch();
    let (is_stored, has_comments) = (options.keeps("stored-values"), !options.keeps("comments"));
    let mut cells = workbook.worksheet_cells_reader(name).map_err(damaged)?;
    let mut noted = BTreeSet::new();
    let mut values = 0;
    while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(damaged)? {
        let position = cell.get_position();
        let invalid = |cause: &str, remedy| invalid_cell(name, position, cause, remedy);
        let style = cells.styles().get(style).filter(|_| !is_stored);
        let format = style.and_then(|style| style.number_format.as_ref());
        let mut note = None;
        let text = match cell.get_value() {
            DataRef::Empty => continue,
            DataRef::SharedString(text) => (*text).to_owned(),
            DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
                text.clone()
            }
            DataRef::Bool(value) => value.to_string().to_uppercase(),
            DataRef::Int(value) => value.to_string(),
            DataRef::Float(value) => cell_format::number(*value, format, &mut note),
            DataRef::DateTime(time) => {
                let text = cell_format::time(time, is_1904, format);
                note = (text != cell_format::time(time, is_1904, None))
                    .then_some(cell_format::FORMATTED);
                text.ok_or_else(|| invalid("has no valid date", "format the column as text"))?
            }
            DataRef::Error(error) if is_stored => error.to_string(),
            DataRef::Error(error) => {
                let cause = format!("has the error {:.40}", error.to_string());
                return Err(invalid(
                    &cause,
                    "correct or empty it, or use --sheet-keep stored-values",
                ));
            }
        };
        budget.charge(0, text.len())?;
        let text = trim(&text);
        if text.is_empty() {
            budget.charge(1, 0)?;
            continue;
        }
        let (number, column) = (position.0 as usize + 1, position.1 as usize);
        if let Some(note) = note.filter(|note| noted.insert(*note)) {
            let cell = letters(column);
            grid.notes
                .push(format!("cell {cell}{number} is `{text:.40}`: {note}"));
        }
        if grid.rows.last().is_none_or(|row| row.number < number) {
            budget.charge(1, 0)?;
            let is_comment = has_comments && column == 0 && text.starts_with('#');
            grid.rows.push(Row {
                number,
                is_comment,
                ..Row::default()
            });
            values = 0;
        }
        values += 1;
        grid.check_width(number, values)?;
        let row = grid.rows.last_mut();
        let row = row.filter(|row| row.number == number && row.cells.len() <= column);
        let row = row.ok_or_else(|| invalid("is out of order", SAVE_AS))?;
        budget.charge(column + 1 - row.cells.len(), 0)?;
        row.cells.resize(column, String::new());
        row.cells.push(text.replace("\r\n", "\n"));
    }
    Ok(())
}

/// Libraries such as openpyxl write formulas without their results.
fn check_formulas(workbook: &mut Workbook<'_>, name: &str) -> Result<(), UsageError> {
    let mut cells = workbook.worksheet_cells_reader(name).map_err(damaged)?;
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(damaged)? {
        if cell.formula.is_some() && cell.value == DataRef::Empty {
            let remedy = "open the file in a spreadsheet program, and save it";
            return Err(invalid_cell(
                name,
                cell.pos,
                "has a formula without a result",
                remedy,
            ));
        }
    }
    Ok(())
}

fn invalid_cell(sheet: &str, (row, column): (u32, u32), cause: &str, remedy: &str) -> UsageError {
    let cell = format!("{}{}", letters(column as usize), u64::from(row) + 1);
    UsageError::new(format!("cell {cell} of `{sheet:.40}` {cause}")).hint(remedy)
}
