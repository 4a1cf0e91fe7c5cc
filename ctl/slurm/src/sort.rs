//! `--sort` of `squeue` and `sinfo`.

use std::cmp::Ordering;

use super::columns::{Field, find};
use super::context::Context;
use super::options::{Options, invalid};
use ctl::error::CliError;

/// The letters of the fields to sort by, each with whether it descends.
pub(super) fn keys(options: &Options) -> Vec<(&str, bool)> {
    let items = options.list("sort").into_iter();
    items
        .map(|item| {
            (
                item.trim_start_matches(['+', '-', '#']),
                item.starts_with('-'),
            )
        })
        .collect()
}

/// `number` gives the values of the fields whose text has another order, such as times and sizes.
pub(super) fn sort<T>(
    mut rows: Vec<T>,
    fields: &[Field<T>],
    number: fn(&T, &str, &Context<'_>) -> Option<f64>,
    options: &Options,
    context: &Context<'_>,
) -> Result<Vec<T>, CliError> {
    for (name, descends) in keys(options).into_iter().rev() {
        let field = find(fields, name)
            .ok_or_else(|| invalid("sort", name, "letters of --format, such as P,-t"))?;
        let letter = field.names.split(' ').next().unwrap_or_default();
        let mut keyed = Vec::from_iter(rows.into_iter().map(|row| {
            (
                number(&row, letter, context),
                (field.value)(&row, context),
                row,
            )
        }));
        keyed.sort_by(|(number, text, _), (other_number, other_text, _)| {
            let order = number
                .partial_cmp(other_number)
                .unwrap_or(Ordering::Equal)
                .then_with(|| parts(text).cmp(parts(other_text)));
            if descends { order.reverse() } else { order }
        });
        rows = keyed.into_iter().map(|(.., row)| row).collect();
    }
    Ok(rows)
}

/// Puts `node9` before `node10`.
fn parts(text: &str) -> impl Iterator<Item = (usize, &[u8])> {
    let runs = text
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| {
        (
            if run[0].is_ascii_digit() {
                run.len()
            } else {
                usize::MAX
            },
            run,
        )
    })
}
