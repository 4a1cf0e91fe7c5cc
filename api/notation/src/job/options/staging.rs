//! The functions of `--input` and `--output`.

use api_types::files::staging::{Input, Output};
use serde_json::Value;

use crate::declaration::{Merge, Merged};
use crate::parse;

/// An input replaces one of an earlier line with the same path.
pub(super) fn merge_inputs(merge: &mut Merge<'_>) -> Merged {
    for input in merge.values {
        let source = input["source"].as_str().unwrap_or_default();
        let Some(path) = input["path"].as_str() else {
            continue;
        };
        if source.starts_with("http") && may_be_cut(source, path) {
            merge.client.warn(&format!(
                "--input: `{path}` names the file; if it is part of the URL, append `:`"
            ));
        }
        if let Some(Value::Array(inputs)) = merge.object.get_mut("inputs") {
            inputs.retain(|known| known["path"] != path);
        }
    }
    merge.store()
}

/// True if the name of an input could also be the end of its URL, as in `/log-12:30.txt`.
fn may_be_cut(url: &str, name: &str) -> bool {
    let end = name.rsplit_once(['.', '/']).map(|(_, end)| end);
    let is_plain = name.is_empty() || end.is_some_and(|end| end.starts_with(char::is_alphabetic));
    name.starts_with(char::is_numeric) || url.contains('?') && !is_plain
}

pub(super) fn write_input(input: &Input) -> String {
    if parse::staging::input(&input.source).as_ref() == Ok(input) {
        return input.source.clone();
    }
    format!("{}:{}", input.source, input.path)
}

pub(super) fn write_output(output: &Output) -> String {
    format!("{}:{}", output.path, output.destination)
}
