//! Formats a single item as CSV: a line with the field names and a line with the values.

use serde_json::Value;

use super::format::csv_line;

/// Formats a JSON object. Fields of nested objects are named `outer.inner`; lists of scalars are
/// joined with spaces, other lists stay JSON.
pub(super) fn record(value: &Value, with_names: bool) -> String {
    let mut fields = Vec::new();
    collect("", value, &mut fields);
    // The result of a job can have escape sequences in its names and values.
    let is_hidden = |c: char| api_types::text::is_layout_control(c) && c != '\n' && c != '\t';
    for text in fields.iter_mut().flat_map(|(name, value)| [name, value]) {
        *text = text.replace(is_hidden, " ");
    }
    let mut text = String::new();
    if with_names {
        text.push_str(&csv_line(fields.iter().map(|(name, _)| name.clone())));
    }
    text.push_str(&csv_line(fields.into_iter().map(|(_, value)| value)));
    text
}

fn collect(name: &str, value: &Value, fields: &mut Vec<(String, String)>) {
    let Value::Object(object) = value else {
        fields.push((name.into(), plain(value)));
        return;
    };
    for (inner, value) in object {
        let name = match name {
            "" => inner.clone(),
            outer => format!("{outer}.{inner}"),
        };
        collect(&name, value, fields);
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items)
            if items
                .iter()
                .all(|item| !item.is_object() && !item.is_array()) =>
        {
            items.iter().map(plain).collect::<Vec<_>>().join(" ")
        }
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn escape_sequences_are_removed() {
        assert_eq!(record(&json!({"a\x1b": "b\x07"}), true), "a \nb \n");
    }

    #[test]
    fn nested_objects_are_flattened() {
        let object = json!({"id": 7, "user": {"name": "a,b", "groups": [1, 2]}, "none": null,
            "list": [{"x": 1}]});
        assert_eq!(
            record(&object, true),
            "id,list,none,user.groups,user.name\n7,\"[{\"\"x\"\":1}]\",,1 2,\"a,b\"\n"
        );
        assert_eq!(record(&json!({"id": 7}), false), "7\n");
    }
}
