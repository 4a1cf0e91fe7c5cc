//! Declarations of job options and of administrators' settings.
//!
//! A [`Declaration`] ties an option to a path in a JSON object of the API. The command line, `#GO`
//! lines, keys of job files, the lines of `show` and the fields of web forms follow from the tables
//! in [`crate::job::options`] and [`crate::settings`]. The order of a table is that of `--help`, of
//! `show`, and in which options are merged.

mod changes;
pub mod json;
mod kind;

use api_types::jobs::request::JobRequest;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::changes::Changes;
pub(crate) use self::changes::{Merge, Merged};
pub use self::kind::Kind;
pub(crate) use self::kind::{NUMBER, Parsed};
use crate::format::sanitize;

/// The declarations of one type of the API.
pub trait Table {
    /// The type that the paths refer to.
    type Object: DeserializeOwned;

    /// The declarations, each followed by its parts.
    fn declarations() -> &'static [Declaration];

    /// The declaration of an option, which is named without `--`.
    fn option(name: &str) -> Option<&'static Declaration> {
        Self::options().find(|option| option.name == name)
    }

    /// The declarations that have an option.
    fn options() -> impl Iterator<Item = &'static Declaration> {
        Self::declarations()
            .iter()
            .filter(|declaration| declaration.is_option())
    }

    /// Copies the declared values of a response, which gives the request that changes nothing.
    fn request(response: &Value) -> Value {
        let mut request = serde_json::json!({});
        for declaration in Self::declarations() {
            let value = json::get(response, declaration.path);
            if declaration.is_setting() && !value.is_null() {
                json::set(&mut request, declaration.path, value.clone());
            }
        }
        request
    }

    /// The lines of `show`: names and values. A line without a value is not printed.
    fn lines(object: &Value) -> Vec<(&'static str, Option<String>)> {
        let declarations = Self::declarations().iter();
        declarations
            .filter(|declaration| !declaration.line.is_empty())
            .map(|declaration| (declaration.line, declaration.show(object)))
            .collect()
    }
}

/// Defines a [`Table`] from its name, its type in the API and a list of declarations.
macro_rules! table {
    ($name:ident, $object:ty, $declarations:expr) => {
        #[doc = concat!("The declarations of [`", stringify!($object), "`].")]
        #[derive(Clone, Debug, Default)]
        pub struct $name;

        impl $crate::declaration::Table for $name {
            type Object = $object;

            fn declarations() -> &'static [Declaration] {
                static ALL: std::sync::OnceLock<Vec<Declaration>> = std::sync::OnceLock::new();
                ALL.get_or_init(|| $declarations.iter().flat_map(Declaration::expand).collect())
            }
        }
    };
}
pub(crate) use table;

/// An option or setting.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The long option, without `--`. Empty if there is no option.
    pub name: &'static str,
    /// The keys that lead to the value in the JSON object, separated by dots.
    pub path: &'static str,
    /// The kind of the value.
    pub kind: Kind,
    /// Whether each use of the option adds to a list or map.
    pub is_repeatable: bool,
    /// The field in web forms.
    pub field: Field,
    pub(crate) help: &'static str,
    pub(crate) help_per_user: Option<&'static str>,
    pub(crate) heading: Option<&'static str>,
    pub(crate) aliases: &'static [&'static str],
    pub(crate) syntax: Syntax,
    pub(crate) writer: Option<fn(&JobRequest) -> Vec<String>>,
    short: Option<char>,
    value_name: &'static str,
    conflicts: &'static [&'static str],
    removal: Removal,
    clap: fn(clap::Arg) -> clap::Arg,
    merge: fn(&mut Merge<'_>) -> Merged,
    line: &'static str,
    show: Option<fn(&Value) -> Option<String>>,
    parts: Option<fn(&Declaration) -> Vec<Declaration>>,
}

/// How the value of an option is parsed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Syntax {
    OfKind,
    Custom(fn(&str) -> Parsed),
    /// A path, which need not be UTF-8.
    File,
}

/// What the value `none` of an option means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Removal {
    /// It is a value like any other.
    Never,
    Clears,
    LiftsLimit,
}

/// A field of a web form.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The label. Empty if forms have no such field.
    pub label: &'static str,
    /// The section that has the field.
    pub section: Section,
    /// The place in the section. Equal positions are in the order of the table.
    pub position: u8,
    /// A line of help.
    pub hint: &'static str,
    /// What an empty field means. `None` if a value is required.
    pub if_empty: Option<&'static str>,
    /// The kind, if it is not that of the option.
    pub kind: Option<Kind>,
    /// The name in the submit form. Fields of settings are named by their paths.
    pub name: &'static str,
}

/// Fields below a common heading.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Section {
    /// The tab of the page. Empty if the whole table is one form.
    pub tab: &'static str,
    /// The place in the form.
    pub position: u8,
    /// The heading.
    pub heading: &'static str,
}

/// Declares a section of a form.
pub const fn section(position: u8, heading: &'static str) -> Section {
    Section {
        tab: "",
        position,
        heading,
    }
}

impl Section {
    pub(crate) const fn tab(self, tab: &'static str) -> Section {
        Section { tab, ..self }
    }
}

/// Declares the option `--name`, which sets the value at `path`.
pub(crate) const fn option(name: &'static str, path: &'static str, kind: Kind) -> Declaration {
    Declaration {
        name,
        path,
        kind,
        is_repeatable: false,
        field: Field {
            label: "",
            section: section(0, ""),
            position: 0,
            hint: "",
            if_empty: Some(""),
            kind: None,
            name,
        },
        help: "",
        help_per_user: None,
        heading: None,
        aliases: &[],
        syntax: Syntax::OfKind,
        writer: None,
        short: None,
        value_name: kind.value_name(),
        conflicts: &[],
        removal: Removal::Never,
        clap: |arg| arg,
        merge: |merge| merge.store(),
        line: if matches!(kind, Kind::Off) { "" } else { name },
        show: None,
        parts: None,
    }
}

/// Declares a setting that has a field in a form, but no option.
pub const fn form_only(path: &'static str, kind: Kind) -> Declaration {
    option("", path, kind)
}

/// Declares a line of `show` that is computed from the whole object.
pub(crate) const fn summary(name: &'static str, show: fn(&Value) -> Option<String>) -> Declaration {
    option("", "", Kind::Text).line(name).shown(show)
}

/// Defines builder methods that each set one field.
macro_rules! setters {
    ($(
        $(#[$doc:meta])*
        $visibility:vis $name:ident($($arg:ident: $type:ty)?) $($field:ident).+ = $value:expr;
    )*) => {$(
        $(#[$doc])*
        $visibility const fn $name(mut self $(, $arg: $type)?) -> Declaration {
            self.$($field).+ = $value;
            self
        }
    )*};
}

impl Declaration {
    setters! {
        /// Sets the text in `--help`.
        pub(crate) help(text: &'static str) help = text;
        /// Sets the help of a quota limit where it is the default of all users.
        pub(crate) help_per_user(text: &'static str) help_per_user = Some(text);
        /// Puts this option and the following ones below a heading in `--help`.
        pub(crate) heading(text: &'static str) heading = Some(text);
        /// Adds a short option.
        pub(crate) short(letter: char) short = Some(letter);
        /// Adds hidden long options.
        pub(crate) aliases(names: &'static [&'static str]) aliases = names;
        /// Replaces the kind's name for the value in `--help`.
        pub(crate) value_name(name: &'static str) value_name = name;
        /// Rejects the option together with one of these.
        pub(crate) conflicts(names: &'static [&'static str]) conflicts = names;
        /// Sets other properties of the argument. The ID of an argument is its long option.
        pub(crate) clap(adjust: fn(clap::Arg) -> clap::Arg) clap = adjust;
        /// Lets each use of the option add to a list or map.
        pub(crate) repeatable() is_repeatable = true;
        /// Lets `none` remove the value.
        pub(crate) clearable() removal = Removal::Clears;
        /// Lets `none` remove the value. Errors say so, and `show` prints `-` without a value.
        pub(crate) limit() removal = Removal::LiftsLimit;
        /// Replaces the kind's parser for the option.
        pub(crate) parsed(parse: fn(&str) -> Parsed) syntax = Syntax::Custom(parse);
        /// Lets the option take a path, which its merge function gets from [`Merge::file`].
        pub(crate) file() syntax = Syntax::File;
        /// Replaces [`Merge::store`].
        pub(crate) merged(function: fn(&mut Merge<'_>) -> Merged) merge = function;
        /// Replaces the kind's way to write a job's value as values of the option.
        pub(crate) written(write: fn(&JobRequest) -> Vec<String>) writer = Some(write);
        /// Names the line of `show`, which otherwise has the name of the option.
        pub(crate) line(name: &'static str) line = name;
        /// Replaces the kind's format in `show`.
        pub(crate) shown(format: fn(&Value) -> Option<String>) show = Some(format);
        /// Omits the line of `show`: the value is secret, or part of a [`summary`].
        pub(crate) not_shown() line = "";
        /// Replaces the option and the field by those of the members of a nested object.
        pub(crate) parts(members: fn(&Declaration) -> Vec<Declaration>) parts = Some(members);
        /// Shows a line of help below the field.
        pub hint(text: &'static str) field.hint = text;
        /// Says what an empty field means.
        pub or(meaning: &'static str) field.if_empty = Some(meaning);
        /// Rejects an empty field.
        pub required() field.if_empty = None;
        /// Gives the field another kind than the option. For a flag, a choice is one among flags.
        pub(crate) field_kind(kind: Kind) field.kind = Some(kind);
        /// Gives the field of the submit form another name than the option.
        pub field_name(name: &'static str) field.name = name;
    }

    /// Adds a field to the web form.
    pub const fn field(mut self, section: Section, position: u8, label: &'static str) -> Self {
        self.field.section = section;
        self.field.position = position;
        self.field.label = label;
        self
    }

    /// Whether the command line has an option for the value.
    pub fn is_option(&self) -> bool {
        !self.name.is_empty() && self.parts.is_none()
    }

    /// The kind of the field in forms.
    pub fn form_kind(&self) -> Kind {
        self.field.kind.unwrap_or(self.kind)
    }

    /// False for a [`summary`], and for an object whose parts are declared.
    pub(crate) fn is_setting(&self) -> bool {
        !self.path.is_empty() && self.parts.is_none()
    }

    /// This declaration and its parts.
    pub(crate) fn expand(&self) -> Vec<Declaration> {
        let mut all = vec![*self];
        all.extend(self.parts.iter().flat_map(|parts| parts(self)));
        all
    }

    fn show(&self, object: &Value) -> Option<String> {
        let value = json::get(object, self.path);
        let text = match self.show {
            Some(show) => show(value)?,
            None if value.is_null() && self.removal == Removal::LiftsLimit => "-".into(),
            None => self.kind.show(value),
        };
        (!text.is_empty()).then(|| sanitize(&text))
    }
}

/// The declarations that have a field, in the order of the form.
pub fn form<'a>(declarations: impl IntoIterator<Item = &'a Declaration>) -> Vec<&'a Declaration> {
    let mut fields = Vec::from_iter(declarations);
    fields.retain(|declaration| !declaration.field.label.is_empty());
    fields.sort_by_key(|declaration| (declaration.field.section, declaration.field.position));
    fields
}
