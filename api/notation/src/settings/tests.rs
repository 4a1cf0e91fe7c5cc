//! The tables against the schemas of the API, and the merging of settings.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, FromArgMatches};
use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use super::*;
use crate::client::RemoteClient;
use crate::declaration::{Changes, Kind, Table};
use crate::job::options::JobTable;

/// The schemas of the fields that are not structs, by their paths.
fn leaves(path: &str, schema: &Value, named: &Value) -> BTreeMap<String, Value> {
    if let Some(reference) = schema["$ref"].as_str() {
        return leaves(path, &named[reference.rsplit('/').next().unwrap()], named);
    }
    if let Some(variants) = schema["oneOf"].as_array() {
        let present = variants.iter().find(|variant| variant["type"] != "null");
        return leaves(path, present.unwrap(), named);
    }
    let Some(fields) = schema["properties"].as_object() else {
        return [(path.trim_start_matches('.').into(), schema.clone())].into();
    };
    fields
        .iter()
        .flat_map(|(key, field)| leaves(&format!("{path}.{key}"), field, named))
        .collect()
}

/// Checks that the paths and choices of a table are those of its type, but for `undeclared`.
fn check<T: Table<Object: ToSchema>>(undeclared: &str) {
    let mut named = Vec::new();
    T::Object::schemas(&mut named);
    let named = json!(BTreeMap::from_iter(named));
    let fields = leaves("", &json!(T::Object::schema()), &named);
    let mut rest: BTreeSet<&str> = fields.keys().map(String::as_str).collect();
    for setting in T::declarations().iter().filter(|row| row.is_setting()) {
        let path = setting.path;
        assert!(fields.contains_key(path), "there is no field {path}");
        assert!(
            !setting.is_option() || !setting.help.is_empty(),
            "{path} has no help"
        );
        rest.remove(path);
        if let Kind::Choice(choices) = setting.kind {
            let variants = fields[path]["enum"].as_array().unwrap();
            assert_eq!(variants.len(), choices.len(), "{path}");
            for (name, _) in choices {
                assert!(
                    variants.contains(&setting.kind.parse(name).unwrap()),
                    "{name}"
                );
            }
        }
    }
    let expected = BTreeSet::from_iter(undeclared.split_whitespace());
    assert_eq!(rest, expected, "fields without a declaration");
}

#[test]
fn declared_paths_are_the_fields_of_the_api() {
    // `--gpus` and `--begin` also set `gpu_model` and `begin_delay_seconds`, and `--each-row`
    // `columns`. Long lists become `entries_upload`. `auto` is a value of `--mem` and `--time`.
    check::<JobTable>(
        "gpu_model begin_delay_seconds script args argv only_tasks annotations compat mounts \
         init_steps terminal.rows terminal.columns terminal.detach_timeout_seconds columns \
         entries_upload auto_memory auto_time",
    );
    check::<JobPolicyTable>("");
    check::<SoftwareTable>("");
    check::<WebTable>("");
    check::<TimeoutTable>("");
    check::<RetentionTable>("");
    check::<SchedulerTable>("");
    check::<NotificationTable>("");
    check::<QuotaTable>("");
    check::<QueueTable>("");
    check::<VolumeTable>("");
    check::<ProjectTable>("members managers");
    check::<UserTable>("identity_provider");
}

fn merged<T: Table>(line: &str, mut object: Value) -> Result<Value, clap::Error> {
    let command = Changes::<T>::augment_args(clap::Command::new("set").no_binary_name(true));
    let matches = command.try_get_matches_from(line.split_whitespace())?;
    let changes = Changes::<T>::from_arg_matches(&matches)?;
    changes
        .merge(&mut object, &RemoteClient(jiff::tz::TimeZone::UTC))
        .unwrap();
    Ok(object)
}

#[test]
fn limits_can_be_set_cleared_or_unchanged() {
    let current = json!({"cpu": 1, "gpus": 2, "licenses": 3});
    let quota = merged::<QuotaTable>("--cpu 1.5 --gpus none", current).unwrap();
    assert_eq!(quota, json!({"cpu": 1.5, "licenses": 3}));
    let error = merged::<QuotaTable>("--cpu many", quota).unwrap_err();
    assert!(error.to_string().contains("500m; none resets"), "{error}");
}

#[test]
fn access_options_replace_only_their_own_list() {
    let mut queue = json!({"access": {"users": ["ada", "bob"], "projects": ["lab"]}});
    for (line, expected) in [
        ("", "users ada, bob; projects lab"),
        ("--users bob", "users bob; projects lab"),
        ("--everyone", "everyone"),
        ("--users bob", "users bob"),
        ("--users none", "nobody"),
    ] {
        queue = merged::<QueueTable>(line, queue).unwrap();
        let shown = QueueTable::lines(&queue);
        assert!(
            shown.contains(&("open to", Some(expected.into()))),
            "{shown:?}"
        );
    }
}
