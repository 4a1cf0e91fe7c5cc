//! Forms for the settings of an object of the API, which tables of [`Setting`]s describe.
//!
//! A form is applied to the object as the API returns it, so settings that it does not show are
//! kept. It carries the version of the object, so it cannot overwrite a change by someone else.

pub(crate) mod editor;
mod kind;
pub(crate) mod quota;

use axum::http::header;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api::read_json;
use crate::error::{Error, Result};
use crate::session::Session;
use crate::ui::field;

pub(crate) use kind::Kind;

/// The names and values that a form has sent.
pub(crate) type Fields = Vec<(String, String)>;

/// Returns the value of a field. Empty if there is none, as for a box that is not checked.
fn field_of<'a>(fields: &'a Fields, name: &str) -> &'a str {
    let found = fields.iter().find(|(key, _)| key == name);
    found.map_or("", |(_, value)| value)
}

/// One value in an object.
#[derive(Clone, Copy)]
pub(crate) struct Setting {
    /// Its keys in the JSON object, separated by dots. Also the name of the field.
    path: &'static str,
    label: &'static str,
    kind: Kind,
    hint: &'static str,
    /// What an empty field means. `None` if a value is required.
    if_empty: Option<&'static str>,
}

/// A setting that may be empty.
pub(crate) const fn setting(path: &'static str, label: &'static str, kind: Kind) -> Setting {
    Setting {
        path,
        label,
        kind,
        hint: "",
        if_empty: Some(""),
    }
}

impl Setting {
    pub(crate) const fn hint(self, hint: &'static str) -> Setting {
        Setting { hint, ..self }
    }

    /// Says what an empty field means.
    pub(crate) const fn or(self, meaning: &'static str) -> Setting {
        let if_empty = Some(meaning);
        Setting { if_empty, ..self }
    }

    pub(crate) const fn required(self) -> Setting {
        let if_empty = None;
        Setting { if_empty, ..self }
    }
}

/// Settings below a heading.
pub(crate) struct Group {
    heading: &'static str,
    /// What the paths of its settings begin with.
    prefix: &'static str,
    settings: &'static [Setting],
}

pub(crate) const fn group(heading: &'static str, settings: &'static [Setting]) -> Group {
    Group {
        heading,
        prefix: "",
        settings,
    }
}

const USERS: Setting = setting("users", "Users", Kind::List);
const PROJECTS: Setting = setting("projects", "Projects", Kind::List);

/// The access list at a path, which ends with a dot.
pub(crate) const fn access(heading: &'static str, prefix: &'static str) -> Group {
    const EVERYONE: Setting =
        setting("everyone", "Everyone", Kind::Flag).hint("Otherwise only those listed.");
    group(heading, &[USERS, PROJECTS, EVERYONE]).below(prefix)
}

/// An [`access`] list that cannot be open to everyone.
pub(crate) const fn listed_access(heading: &'static str, prefix: &'static str) -> Group {
    group(heading, &[USERS, PROJECTS]).below(prefix)
}

impl Group {
    /// Puts a path, which ends with a dot, before those of the settings.
    pub(crate) const fn below(self, prefix: &'static str) -> Group {
        Group { prefix, ..self }
    }

    fn named_settings(&self) -> impl Iterator<Item = (String, &Setting)> {
        let settings = self.settings.iter();
        settings.map(|setting| (format!("{}{}", self.prefix, setting.path), setting))
    }
}

/// The fields of a form, with the values of `object`.
pub(crate) fn inputs(groups: &[Group], object: &Value, zone: &TimeZone) -> Markup {
    html! {
        @for group in groups {
            fieldset .settings {
                legend { (group.heading) }
                div .fields {
                    @for (name, setting) in group.named_settings() {
                        (input(setting, &name, &setting.kind.format(get(object, &name), zone)))
                    }
                }
            }
        }
    }
}

fn input(setting: &Setting, name: &str, text: &str) -> Markup {
    let (label, hint) = (setting.label, setting.hint);
    let with_hint = |control: Markup| {
        html! { div .field { (control) @if !hint.is_empty() { small { (hint) } } } }
    };
    let mut input = match setting.kind {
        Kind::Flag => return with_hint(field::checkbox(label, name, kind::YES, !text.is_empty())),
        Kind::Choice(options) => {
            return with_hint(field::select(label, name, options.iter().copied(), text));
        }
        Kind::Password => field::password(label, name, "new-password"),
        Kind::Lines | Kind::ImageRules => field::text(label, name).rows(6),
        _ => field::text(label, name).autocomplete("off"),
    };
    input = match setting.if_empty {
        Some(meaning) => input.placeholder(meaning),
        None => input.required(),
    };
    if !hint.is_empty() {
        input = input.hint(hint);
    }
    let is_long = matches!(setting.kind, Kind::Text | Kind::List | Kind::Counts);
    html! { div .long[is_long] { (input.value(text)) } }
}

/// Writes the settings that the user has changed to `object`.
///
/// # Errors
/// Names the first field with an invalid value.
pub(crate) fn apply(
    groups: &[Group],
    fields: &Fields,
    object: &mut Value,
    zone: &TimeZone,
) -> Result<()> {
    for group in groups {
        let is_open = field_of(fields, &format!("{}everyone", group.prefix)) == kind::YES;
        for (name, setting) in group.named_settings() {
            let invalid = |message: String| Error::invalid(setting.label, message);
            let text = match setting.kind {
                Kind::Password => field_of(fields, &name).to_owned(),
                _ => field_of(fields, &name).trim().replace("\r\n", "\n"),
            };
            if text.is_empty() && setting.if_empty.is_none() {
                return Err(invalid("is required".into()));
            }
            // The text of a value can be less precise than the value.
            if text == setting.kind.format(get(object, &name), zone).trim() {
                continue;
            }
            if is_open && !text.is_empty() && matches!(setting.kind, Kind::List) {
                let error = invalid("has no effect while Everyone is checked".into());
                return Err(error.hint("uncheck it to allow only those listed"));
            }
            let value = (!text.is_empty()).then(|| setting.kind.parse(&text, zone));
            set(object, &name, value.transpose().map_err(invalid)?);
        }
    }
    Ok(())
}

/// Returns the value at a path; `null` if there is none.
fn get<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(object, |parent, key| &parent[key])
}

/// Sets the value at a path, or removes it.
pub(crate) fn set(object: &mut Value, path: &str, value: Option<Value>) {
    if object.is_null() {
        *object = Value::Object(serde_json::Map::new());
    }
    let Some(members) = object.as_object_mut() else {
        return;
    };
    match (path.split_once('.'), value) {
        (Some((key, rest)), value) => set(members.entry(key).or_insert(Value::Null), rest, value),
        (None, Some(value)) => drop(members.insert(path.into(), value)),
        (None, None) => drop(members.remove(path)),
    }
}

/// Reads an object. Also returns the field that its form must have for [`save`].
pub(crate) async fn load<T: DeserializeOwned>(
    session: &Session,
    path: &[&str],
) -> Result<(T, Markup)> {
    let response = session.api.get(path).send().await?;
    let version = response.headers().get(header::ETAG);
    let version = version.and_then(|version| version.to_str().ok());
    let version = field::hidden("version", version.unwrap_or_default());
    Ok((read_json(response).await?, version))
}

/// Replaces an object, unless it has changed since its form was shown.
pub(crate) async fn save(
    session: &Session,
    path: &[&str],
    fields: &Fields,
    object: &Value,
) -> Result<()> {
    let call = session.api.put(path).body(object);
    call.send_if_unchanged(field_of(fields, "version")).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const GROUPS: &[Group] = &[
        group(
            "",
            &[
                setting("quota.hours", "Hours", Kind::Hours),
                setting("quota.bytes", "Memory", Kind::Size),
                setting("time", "Time", Kind::Seconds).required(),
            ],
        ),
        access("", "access."),
    ];

    fn applied(fields: &[(&str, &str)]) -> Result<Value> {
        let fields = fields
            .iter()
            .map(|&(name, text)| (name.into(), text.into()));
        let mut object = json!({"quota": {"hours": 1.000_000_01, "bytes": 5, "other": 1}});
        apply(GROUPS, &fields.collect(), &mut object, &TimeZone::UTC).map(|()| object)
    }

    #[test]
    fn only_changed_settings_are_written() {
        let fields = [
            ("quota.hours", "1"),
            ("time", "1h"),
            ("access.users", "a, b"),
        ];
        let expected = json!({
            "quota": {"hours": 1.000_000_01, "other": 1},
            "time": 3600,
            "access": {"users": ["a", "b"]},
        });
        assert_eq!(applied(&fields).unwrap(), expected);
    }

    #[test]
    fn errors_name_the_field() {
        assert_eq!(applied(&[]).unwrap_err().0.detail, "Time: is required");
        let error = applied(&[("quota.bytes", "much")]).unwrap_err();
        assert!(error.0.detail.starts_with("Memory: `much` is not a size"));
    }
}
