//! The page of `goagent.toml`: keys, comments and default values of the configuration types.
//!
//! The types are read as text, because `xtask` does not depend on the daemon. A test of the package
//! `agent` compares the page with the real default values.

use std::fs;
use std::path::Path;

use anyhow::Context;

use super::NOTICE;

/// The files that contain the types.
const SOURCES: [&str; 7] = [
    "agent/src/config.rs",
    "agent/worker/src/hooks.rs",
    "agent/worker/src/proxy.rs",
    "agent/head/src/image_cache/config.rs",
    "agent/head/src/backup/schedule.rs",
    "agent/head/src/uploads/bucket.rs",
    "agent/head/src/leader/influx/config.rs",
];
/// The type of the whole file. Its fields are the sections.
const CONFIG: &str = "Config";

const INTRODUCTION: &str = "\
`/etc/godocker/goagent.toml` configures one node. All keys are optional, and this page shows their
defaults. An unknown key is an error. An environment variable `GODOCKER_SECTION__KEY` overrides a
key, for example `GODOCKER_NODE__NAME=node7`. [Configure a node](../admin/configuration.md) has a
typical file and more details.";

/// A field of a struct.
struct Field<'a> {
    name: &'a str,
    type_name: &'a str,
    docs: Vec<&'a str>,
}

/// Returns the page.
pub(super) fn page(root: &Path) -> anyhow::Result<String> {
    let mut source = String::new();
    for path in SOURCES {
        source.push_str(&fs::read_to_string(root.join(path)).context(path)?);
    }
    let mut page = format!("# goagent.toml\n\n{NOTICE}\n\n{INTRODUCTION}\n");
    for section in fields(&source, CONFIG)? {
        let name = section.name;
        let docs = section.docs.join(" ");
        // The doc comment begins with the name: "`[log]`: logging."
        let about = docs.trim_start_matches(&format!("`[{name}]`: "));
        page.push_str(&format!("\n## {name}\n\n{}\n", capitalize(about)));
        page.push_str(&format!("\n```toml\n[{name}]\n"));
        for field in fields(&source, section.type_name)? {
            for line in &field.docs {
                page.push_str(&format!("# {line}\n"));
            }
            let value = default_value(&source, section.type_name, field.name)?;
            page.push_str(&format!("{} = {value}\n", field.name));
        }
        page.push_str("```\n");
    }
    Ok(page)
}

fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(chars).collect()
}

/// Returns the public fields of a struct.
fn fields<'a>(source: &'a str, type_name: &str) -> anyhow::Result<Vec<Field<'a>>> {
    let (mut fields, mut docs) = (Vec::new(), Vec::new());
    for line in item(source, &format!("pub struct {type_name} {{\n"))?.lines() {
        let line = line.trim();
        if let Some(text) = line.strip_prefix("///") {
            docs.push(text.trim());
        } else if let Some(field) = line.strip_prefix("pub ")
            && let Some((name, type_name)) = field.split_once(": ")
        {
            fields.push(Field {
                name,
                type_name: type_name.trim_end_matches(','),
                docs: std::mem::take(&mut docs),
            });
        }
    }
    Ok(fields)
}

/// Returns the text between the first line of an item and its closing brace.
fn item<'a>(source: &'a str, start: &str) -> anyhow::Result<&'a str> {
    let (_, rest) = source
        .split_once(start)
        .with_context(|| format!("{SOURCES:?} do not contain `{}`", start.trim()))?;
    let (item, _) = rest.split_once("\n}\n").context("an item has no end")?;
    Ok(item)
}

/// Returns the default value of a field in TOML, from the type's implementation of `Default`.
fn default_value(source: &str, type_name: &str, field: &str) -> anyhow::Result<String> {
    let default = item(source, &format!("impl Default for {type_name} {{\n"))?;
    let expression = default
        .lines()
        .find_map(|line| line.trim().strip_prefix(field)?.strip_prefix(": "))
        .with_context(|| format!("{type_name}: no default value of {field}"))?;
    Ok(toml_value(expression.trim_end_matches(',')))
}

/// Converts the Rust expressions that occur in the default values to TOML.
fn toml_value(expression: &str) -> String {
    let address = expression.strip_prefix("SocketAddr::from(([");
    let address = address.and_then(|address| address.trim_end_matches(')').split_once("], "));
    if let Some((ip, port)) = address {
        return format!("\"{}:{port}\"", ip.replace(", ", "."));
    }
    // `"text".into()` and `PathBuf::from("text")`
    if let Some(text) = expression.split('"').nth(1) {
        return format!("\"{text}\"");
    }
    match expression.rsplit_once("::") {
        Some(("Vec", "new()")) => "[]".into(),
        Some((_, "new()")) => "\"\"".into(),
        // A variant of an enum.
        Some((_, variant)) => format!("\"{}\"", variant.to_lowercase()),
        None => expression.replace('_', ""),
    }
}
