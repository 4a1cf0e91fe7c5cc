//! The changes of a request as a JSON merge patch (RFC 7386).

use serde_json::{Map, Value};

/// Applies a patch.
pub fn apply(target: &mut Value, patch: Value) {
    let Value::Object(patch) = patch else {
        *target = patch;
        return;
    };
    let mut fields = match target.take() {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    for (name, value) in patch {
        if value.is_null() {
            fields.remove(&name);
        } else {
            apply(fields.entry(name).or_insert(Value::Null), value);
        }
    }
    *target = fields.into();
}

/// The patch that turns one object into another. It also sets the fields that `typed` has, since it
/// is applied to other requests too.
pub fn between(old: &Value, new: &Value, typed: &Value) -> Map<String, Value> {
    let objects = old.as_object().into_iter().chain(new.as_object());
    let mut patch = Map::new();
    for name in objects.flat_map(Map::keys) {
        if old[name] == new[name] && typed[name].is_null() {
            continue;
        }
        let value = if new[name].is_object() {
            between(&old[name], &new[name], &typed[name]).into()
        } else {
            new[name].clone()
        };
        patch.insert(name.clone(), value);
    }
    patch
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn patch_sets_what_was_typed_and_leaves_the_rest_of_another_request() {
        let old = json!({"env": {"Q": "30", "K": "1"}, "retry": "3"});
        let new = json!({"env": {"Q": "30", "K": "1"}, "cpu": 2});
        let patch = between(&old, &new, &json!({"env": {"K": "1"}}));
        let mut repair = json!({"env": {"Q": "5", "K": "2"}, "retry": "1"});
        apply(&mut repair, patch.into());
        assert_eq!(repair, json!({"env": {"Q": "5", "K": "1"}, "cpu": 2}));
    }
}
