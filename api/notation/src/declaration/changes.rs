//! The options of a table on a command line: how they are parsed, and merged into an object.

use std::ffi::OsString;
use std::marker::PhantomData;
use std::path::PathBuf;

use clap::builder::{
    NonEmptyStringValueParser, PathBufValueParser, PossibleValuesParser, TypedValueParser,
    ValueParser,
};
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use serde_json::{Map, Value};

use super::kind::{Kind, Parsed};
use super::{Declaration, Removal, Syntax, Table, json};
use crate::client::Client;
use crate::usage_error::UsageError;

/// The options of table `T` that were given. `#[command(flatten)]` adds them to a command.
#[derive(Clone, Debug, Default)]
pub struct Changes<T> {
    given: Vec<Given>,
    table: PhantomData<T>,
}

#[derive(Clone, Debug)]
struct Given {
    option: &'static Declaration,
    /// One value for each use of a repeatable option, else one. `null` stands for `none`.
    values: Vec<Value>,
    /// The last value as it was typed.
    typed: OsString,
}

/// One option that is being merged into an object.
pub(crate) struct Merge<'a> {
    pub(crate) object: &'a mut Value,
    pub(crate) client: &'a dyn Client,
    pub(crate) option: &'a Declaration,
    pub(crate) values: &'a [Value],
    pub(crate) typed: &'a OsString,
    line: &'a [Given],
}

/// The result of a merge function.
pub(crate) type Merged = Result<(), UsageError>;

impl<T: Table> Changes<T> {
    /// Whether no option was given.
    pub fn is_empty(&self) -> bool {
        self.given.is_empty()
    }

    /// The last value of an option, if it was given; `null` for `none`.
    ///
    /// # Panics
    /// Panics if the table has no such option.
    pub fn value(&self, name: &str) -> Option<&Value> {
        assert!(T::option(name).is_some(), "--{name} is not declared");
        let given = self.given.iter().find(|given| given.option.name == name)?;
        given.values.last()
    }

    /// The last value of an option as it was typed, if it was given.
    pub(crate) fn typed(&self, name: &str) -> Option<String> {
        let given = self.given.iter().find(|given| given.option.name == name)?;
        Some(given.typed.to_string_lossy().into())
    }

    /// Whether an option was given. Panics like [`Changes::value`].
    pub fn has(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    /// Whether an option sets this key of the object, or a value below it.
    pub fn touches(&self, key: &str) -> bool {
        self.given
            .iter()
            .any(|given| given.option.path.split('.').next() == Some(key))
    }

    /// Merges the options into an object: single values replace, lists grow, and `none` removes.
    ///
    /// # Errors
    /// Returns an error if `client` lacks a variable or file that an option refers to.
    pub fn merge(&self, object: &mut Value, client: &dyn Client) -> Result<(), UsageError> {
        for given in &self.given {
            self.merge_one(given, object, client)?;
        }
        Ok(())
    }

    /// The value that the options alone give to one key.
    ///
    /// # Errors
    /// As for [`Changes::merge`].
    pub fn merged_alone(&self, key: &str, client: &dyn Client) -> Result<Value, UsageError> {
        let mut object = Value::Object(Default::default());
        self.merge_key(key, &mut object, client)?;
        Ok(object[key].take())
    }

    /// Merges only the options of one key.
    pub(crate) fn merge_key(&self, key: &str, object: &mut Value, client: &dyn Client) -> Merged {
        for given in self.given.iter().filter(|given| given.option.path == key) {
            self.merge_one(given, object, client)?;
        }
        Ok(())
    }

    /// The options that were given.
    pub(crate) fn options(&self) -> impl Iterator<Item = &'static Declaration> {
        self.given.iter().map(|given| given.option)
    }

    /// Merges the options into an object, and converts it to its type.
    ///
    /// # Errors
    /// As for [`Changes::merge`], or if the result lacks a required value.
    pub fn applied(&self, mut object: Value, client: &dyn Client) -> Result<T::Object, UsageError> {
        self.merge(&mut object, client)?;
        Ok(serde_json::from_value(object)?)
    }

    fn merge_one(
        &self,
        given: &Given,
        object: &mut Value,
        client: &dyn Client,
    ) -> Result<(), UsageError> {
        (given.option.merge)(&mut Merge {
            object,
            client,
            option: given.option,
            values: &given.values,
            typed: &given.typed,
            line: &self.given,
        })
    }
}

impl<'a> Merge<'a> {
    /// The last value of the option.
    pub(crate) fn value(&self) -> &'a Value {
        self.values.last().unwrap_or(&Value::Null)
    }

    /// The path that the option names.
    pub(crate) fn file(&self) -> PathBuf {
        self.typed.into()
    }

    /// Whether the same line has this other option.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.line.iter().any(|given| given.option.name == name)
    }

    /// The value of another option of the same line, as it was typed.
    pub(crate) fn typed_for(&self, name: &str) -> Option<String> {
        let given = self.line.iter().find(|given| given.option.name == name)?;
        Some(given.typed.to_string_lossy().into())
    }

    /// Removes the value at any path.
    pub(crate) fn remove(&mut self, path: &str) {
        json::set(self.object, path, Value::Null);
    }

    /// Sets the value at the path of the option.
    pub(crate) fn set(&mut self, value: impl Into<Value>) -> Merged {
        json::set(self.object, self.option.path, value.into());
        Ok(())
    }

    /// The merge function of ordinary options.
    pub(crate) fn store(&mut self) -> Merged {
        if !self.option.is_repeatable {
            return self.set(self.value().clone());
        }
        if self.option.kind == Kind::Counts {
            return self.extend_map();
        }
        self.extend_list(|list, item| {
            if !list.contains(item) {
                list.push(item.clone());
            }
        })
    }

    /// Appends each value to a list, in place of the items that count as the same.
    pub(crate) fn replace_items(&mut self, is_same: fn(&Value, &Value) -> bool) -> Merged {
        self.extend_list(|list, item| {
            list.retain(|known| !is_same(known, item));
            list.push(item.clone());
        })
    }

    fn extend_list(&mut self, add: impl Fn(&mut Vec<Value>, &Value)) -> Merged {
        let mut list = match json::take(self.object, self.option.path) {
            Value::Array(list) => list,
            _ => Vec::new(),
        };
        for value in self.values {
            match value {
                Value::Null => list.clear(),
                item => add(&mut list, item),
            }
        }
        self.set(list)
    }

    /// An entry with the value `null` removes its key.
    fn extend_map(&mut self) -> Merged {
        let mut map = match json::take(self.object, self.option.path) {
            Value::Object(map) => map,
            _ => Map::new(),
        };
        for value in self.values {
            match value {
                Value::Object(entries) => map.extend(entries.clone()),
                _ => map.clear(),
            }
        }
        map.retain(|_, value| !value.is_null());
        self.set(map)
    }
}

impl<T: Table> clap::Args for Changes<T> {
    fn augment_args(mut command: Command) -> Command {
        for option in T::options() {
            if let Some(heading) = option.heading {
                command = command.next_help_heading(heading);
            }
            command = command.arg((option.clap)(argument(option)));
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: Table> clap::FromArgMatches for Changes<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Changes {
            given: T::options()
                .filter_map(|option| given(option, matches))
                .collect(),
            table: PhantomData,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn given(option: &'static Declaration, matches: &ArgMatches) -> Option<Given> {
    let values = match option.kind.flag_value() {
        Some(value) => matches.get_flag(option.name).then(|| vec![value])?,
        None => matches.get_many(option.name)?.cloned().collect(),
    };
    let typed = matches.get_raw(option.name)?.next_back()?.to_owned();
    Some(Given {
        option,
        values,
        typed,
    })
}

fn argument(option: &'static Declaration) -> Arg {
    let mut arg = Arg::new(option.name)
        .long(option.name)
        .short(option.short)
        .aliases(option.aliases)
        .conflicts_with_all(option.conflicts)
        .help(option.help);
    if option.kind.flag_value().is_some() {
        return arg.action(ArgAction::SetTrue);
    }
    if option.is_repeatable {
        arg = arg.action(ArgAction::Append);
    }
    if matches!(option.syntax, Syntax::File) {
        arg = arg.value_hint(ValueHint::AnyPath);
    }
    arg.value_name(option.value_name)
        .value_parser(value_parser(option))
        .allow_negative_numbers(matches!(option.kind, Kind::Integer(..0, _)))
        .hide_possible_values(true)
}

/// Prefers the parsers of clap, whose errors and shell completions list the valid values.
fn value_parser(option: &'static Declaration) -> ValueParser {
    let is_clearable = option.removal != Removal::Never;
    match (option.syntax, option.kind) {
        (Syntax::File, _) => PathBufValueParser::new()
            .map(|path| Value::from(path.to_string_lossy()))
            .into(),
        (Syntax::OfKind, Kind::Choice(choices)) => {
            let names = choices.iter().map(|(name, _)| *name);
            PossibleValuesParser::new(names.chain(is_clearable.then_some("none")))
                .try_map(move |name| parse(option, &name))
                .into()
        }
        (Syntax::OfKind, Kind::Integer(min, max)) if !is_clearable => clap::value_parser!(i64)
            .range(min..=max)
            .map(Value::from)
            .into(),
        (Syntax::OfKind, Kind::Name) if !is_clearable => {
            NonEmptyStringValueParser::new().map(Value::from).into()
        }
        _ => ValueParser::new(move |text: &str| parse(option, text)),
    }
}

fn parse(option: &Declaration, text: &str) -> Parsed {
    if text == "none" && option.removal != Removal::Never {
        return Ok(Value::Null);
    }
    let parsed = match option.syntax {
        Syntax::Custom(parse) => parse(text),
        Syntax::OfKind | Syntax::File => option.kind.parse(text),
    };
    parsed.map_err(|message| match option.removal {
        Removal::LiftsLimit => format!("{message}; none resets it"),
        Removal::Never | Removal::Clears => message,
    })
}
