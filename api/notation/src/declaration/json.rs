//! Paths in JSON objects: keys separated by dots.

use serde_json::{Map, Value};

/// Returns the value at a path; `null` if there is none. The empty path is the object itself.
pub fn get<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.split_terminator('.')
        .fold(object, |parent, key| &parent[key])
}

/// Sets the value at a path, and creates missing parents. `null` removes the key.
pub fn set(object: &mut Value, path: &str, value: Value) {
    if object.is_null() {
        *object = Value::Object(Map::new());
    }
    let Some(members) = object.as_object_mut() else {
        return;
    };
    match path.split_once('.') {
        Some((key, rest)) => set(members.entry(key).or_insert(Value::Null), rest, value),
        None if value.is_null() => drop(members.remove(path)),
        None => drop(members.insert(path.into(), value)),
    }
}

/// Takes the value at a path, and leaves `null` in its place.
pub(super) fn take(object: &mut Value, path: &str) -> Value {
    let value = path
        .split('.')
        .try_fold(object, |parent, key| parent.get_mut(key));
    value.map(Value::take).unwrap_or_default()
}
