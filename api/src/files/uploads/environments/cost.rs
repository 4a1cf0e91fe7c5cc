//! Parses YAML and TOML, unless that could take far more time or memory than a real lock file.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::recipe::FileError;

/// Characters that can begin a value.
const VALUES_MAX: usize = 400_000;
/// Product of those and the brackets of YAML: each token takes time for every open bracket.
const NESTING_COST_MAX: usize = 1 << 26;
/// Characters that can begin a table of TOML, which takes about 1 KiB.
const TABLES_MAX: usize = 50_000;

const SYNTAX_HINT: &str = "correct the file, or let its tool write it again";

pub(super) fn parse_yaml<T: DeserializeOwned>(text: &str) -> Result<T, FileError> {
    let values = text
        .matches([',', ':', '?', '\n', '&', '\u{85}', '\u{2028}', '\u{2029}'])
        .count()
        + text.matches("- ").count()
        + text.matches("-\t").count();
    // Neither `[]` nor `name[extra]` opens a level.
    let brackets = text.as_bytes().windows(3).filter(|bytes| {
        matches!(bytes, [before, b'[' | b'{', after]
            if !before.is_ascii_alphanumeric() && !b"]}".contains(after))
    });
    let brackets = brackets.count();
    if values > VALUES_MAX || brackets.saturating_mul(values + brackets) > NESTING_COST_MAX {
        return Err(too_complex());
    }
    // The parser copies an anchored value into each alias, and a `%TAG` prefix into each tag.
    let anchors = BTreeSet::from_iter(names_after('&', text));
    let alias = names_after('*', text).find(|name| anchors.contains(name));
    let copy = alias.map(|name| format!("*{name}"));
    if let Some(copy) = copy.as_deref().or(text.contains("%TAG").then_some("%TAG")) {
        return Err(FileError::of(
            copy,
            "is not supported",
            "write YAML without aliases and tags",
        ));
    }
    yaml_serde::from_str(text).map_err(|error| {
        let message = error.to_string();
        let cause = message.split(" at line ").next().unwrap_or_default();
        FileError::new(cause, SYNTAX_HINT).at(error.location().map(|place| place.line()))
    })
}

pub(super) fn parse_toml(text: &str) -> Result<toml::Table, FileError> {
    let has_long_strings = text.contains("\"\"\"") || text.contains("'''");
    let tables = if has_long_strings {
        text.matches(['[', '{', '.']).count()
    } else {
        text.lines().map(tables_in).sum()
    };
    if tables > TABLES_MAX || text.matches([',', '=', '\n']).count() > VALUES_MAX {
        return Err(too_complex());
    }
    toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start));
        let line = before.map(|before| before.split('\n').count());
        FileError::new(error.message(), SYNTAX_HINT).at(line)
    })
}

/// At least the tables that a line begins. Skips strings only if they are written as uv does.
fn tables_in(line: &str) -> usize {
    let count = |text: &str| text.matches(['[', '{', '.']).count();
    let unquoted = || line.split('"').step_by(2);
    let strings = line.matches('"').count().div_ceil(2);
    let is_plain = |before: &str| before.ends_with([' ', '[']) && !before.contains('\'');
    if !line.contains('\\') && unquoted().take(strings).all(is_plain) {
        unquoted().map(count).sum()
    } else {
        count(line)
    }
}

fn names_after(indicator: char, text: &str) -> impl Iterator<Item = &str> {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '_' | '-');
    let names = text
        .split(indicator)
        .skip(1)
        .filter_map(move |rest| rest.split(ends_name).next());
    names.filter(|name| !name.is_empty())
}

fn too_complex() -> FileError {
    FileError::new(
        "it has too many values or levels",
        "list only what jobs need on Linux",
    )
}
