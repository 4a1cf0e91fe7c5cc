//! The functions of `--input` and `--output`.

use api_types::files::staging::{Input, Output};
use serde_json::Value;

use crate::declaration::{Merge, Merged};
use crate::parse;

/// An input replaces one of an earlier line with the same path.
pub(super) fn merge_inputs(merge: &mut Merge<'_>) -> Merged {
    for input in merge.values {
        let Some(path) = input["path"].as_str() else {
            continue;
        };
        if let Some(Value::Array(inputs)) = merge.object.get_mut("inputs") {
            inputs.retain(|known| known["path"] != path);
        }
    }
    merge.store()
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
