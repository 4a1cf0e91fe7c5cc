//! Forms for the settings of an object of the API, which tables of [`Declaration`]s describe.
//!
//! A form is applied to the object as the API returns it, so settings that it does not show are
//! kept. It carries the version of the object, so it cannot overwrite a change by someone else.

pub(crate) mod editor;

use axum::http::header;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use notation::declaration::json::{get, set};
use notation::declaration::{self, Declaration, Kind};
use notation::parse;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api::read_json;
use crate::error::{Error, Result};
use crate::session::Session;
use crate::ui::field;

/// The text of a box that is checked.
const YES: &str = "yes";

/// The names and values that a form has sent.
pub(crate) type Fields = Vec<(String, String)>;

/// Returns the value of a field. Empty if there is none, as for a box that is not checked.
fn field_of<'a>(fields: &'a Fields, name: &str) -> &'a str {
    let found = fields.iter().find(|(key, _)| key == name);
    found.map_or("", |(_, value)| value)
}

/// The fields of a form, with the values of `object`.
pub(crate) fn inputs(settings: &[Declaration], object: &Value, zone: &TimeZone) -> Markup {
    let form = declaration::form(settings);
    html! {
        @for section in form.chunk_by(|a, b| a.field.section == b.field.section) {
            fieldset .settings {
                legend { (section[0].field.section.heading) }
                div .fields {
                    @for setting in section {
                        (input(setting, &to_text(setting.kind, get(object, setting.path), zone)))
                    }
                }
            }
        }
    }
}

fn input(setting: &Declaration, text: &str) -> Markup {
    let declaration::Field { label, hint, .. } = setting.field;
    let name = setting.path;
    let with_hint = |control: Markup| {
        html! { div .field { (control) @if !hint.is_empty() { small { (hint) } } } }
    };
    let mut input = match setting.form_kind() {
        Kind::Flag | Kind::YesNo => {
            return with_hint(field::checkbox(label, name, YES, !text.is_empty()));
        }
        Kind::Choice(options) => {
            let options = options
                .iter()
                .map(|&(name, label)| (name.replace('-', "_"), label.to_owned()));
            return with_hint(field::select(label, name, options, text));
        }
        Kind::Password => field::password(label, name, "new-password"),
        Kind::Lines | Kind::ImageRules => field::text(label, name).rows(6),
        _ => field::text(label, name).autocomplete("off"),
    };
    input = match setting.field.if_empty {
        Some(meaning) => input.placeholder(meaning),
        None => input.required(),
    };
    if !hint.is_empty() {
        input = input.hint(hint);
    }
    let is_long = matches!(
        setting.kind,
        Kind::Text | Kind::Name | Kind::List | Kind::Counts
    );
    html! { div .long[is_long] { (input.value(text)) } }
}

/// Writes the settings that the user has changed to `object`.
///
/// # Errors
/// Names the first field with an invalid value.
pub(crate) fn apply(
    settings: &[Declaration],
    fields: &Fields,
    object: &mut Value,
    zone: &TimeZone,
) -> Result<()> {
    for &Declaration {
        path, kind, field, ..
    } in declaration::form(settings)
    {
        let invalid = |message: String| Error::invalid(field.label, message);
        let text = match kind {
            Kind::Password => field_of(fields, path).to_owned(),
            _ => field_of(fields, path).trim().replace("\r\n", "\n"),
        };
        if text.is_empty() && field.if_empty.is_none() {
            return Err(invalid("is required".into()));
        }
        // The text of a value can be less precise than the value.
        if text == to_text(kind, get(object, path), zone).trim() {
            continue;
        }
        let (parent, _) = path.rsplit_once('.').unwrap_or_default();
        let is_open = field_of(fields, &format!("{parent}.everyone")) == YES;
        if is_open && !text.is_empty() && kind == Kind::List {
            let error = invalid("has no effect while Everyone is checked".into());
            return Err(error.hint("uncheck it to allow only those listed"));
        }
        set(object, path, to_value(kind, &text, zone).map_err(invalid)?);
    }
    Ok(())
}

/// The text of a field. Empty for `null` and for a box that is not checked.
fn to_text(kind: Kind, value: &Value, zone: &TimeZone) -> String {
    match (kind, value) {
        (_, Value::Bool(false)) => String::new(),
        (Kind::Choice(_), Value::String(variant)) => variant.clone(),
        (Kind::Time, Value::String(time)) => local_time(time, zone).unwrap_or_default(),
        _ => kind.write(value),
    }
}

/// The value of a field. Unlike an option, it may be 0 CPUs or seconds, or a list with spaces.
fn to_value(kind: Kind, text: &str, zone: &TimeZone) -> Result<Value, String> {
    Ok(match kind {
        _ if text.is_empty() => Value::Null,
        Kind::YesNo => true.into(),
        Kind::Cpus if text == "0" => 0.into(),
        Kind::PositiveSeconds => Kind::Seconds.parse(text)?,
        Kind::List => text
            .split([',', ' '])
            .filter(|word| !word.is_empty())
            .collect(),
        Kind::Time => parse::future_time(text, Timestamp::now(), zone)?
            .to_string()
            .into(),
        _ => kind.parse(text)?,
    })
}

/// A time with its offset, so that it means the same if the time zone of the session changes.
fn local_time(text: &str, zone: &TimeZone) -> Option<String> {
    let zoned = text
        .parse::<Timestamp>()
        .ok()?
        .to_zoned_datetime(zone.clone());
    Some(zoned.strftime("%Y-%m-%dT%H:%M%:z").to_string())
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

    const SETTINGS: &[Declaration] = &[
        setting("quota.hours", "Hours", Kind::Hours),
        setting("quota.bytes", "Memory", Kind::Size),
        setting("time", "Time", Kind::Seconds).required(),
        setting("access.users", "Users", Kind::List),
    ];

    const fn setting(path: &'static str, label: &'static str, kind: Kind) -> Declaration {
        declaration::form_only(path, kind).field(declaration::section(1, ""), 1, label)
    }

    fn applied(fields: &[(&str, &str)]) -> Result<Value> {
        let fields = fields
            .iter()
            .map(|&(name, text)| (name.into(), text.into()));
        let mut object = json!({"quota": {"hours": 1.000_000_01, "bytes": 5, "other": 1}});
        apply(SETTINGS, &fields.collect(), &mut object, &TimeZone::UTC).map(|()| object)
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
    fn text_is_shown_as_it_was_entered() {
        let zone = TimeZone::UTC;
        for (kind, text) in [
            (Kind::Size, "1.4G"),
            (Kind::Size, "8G"),
            (Kind::Size, "123456789B"),
            (Kind::Size, "0"),
            (Kind::Seconds, "1d30m"),
            (Kind::Seconds, "0"),
            (Kind::Millis, "250ms"),
            (Kind::Cpus, "0.5"),
            (Kind::Count, "100"),
            (Kind::Time, "2030-01-02T03:04+00:00"),
            (Kind::List, "ada, bob"),
            (Kind::Counts, "gurobi:2, matlab:10"),
            (Kind::ImageRules, "allow a/*\ndeny *\n"),
        ] {
            assert_eq!(
                to_text(kind, &to_value(kind, text, &zone).unwrap(), &zone),
                text
            );
        }
    }

    #[test]
    fn errors_name_the_field() {
        assert_eq!(applied(&[]).unwrap_err().0.detail, "Time: is required");
        let error = applied(&[("quota.bytes", "much")]).unwrap_err();
        assert!(error.0.detail.starts_with("Memory: `much` is not a size"));
    }
}
