//! Labelled fields of forms.

use maud::{Markup, Render, html};

/// A field for text. It renders as an `input`, or as a `textarea` if it has rows.
#[derive(Default)]
#[must_use]
pub(crate) struct Field<'a> {
    label: &'a str,
    name: &'a str,
    value: String,
    hint: Option<&'a str>,
    placeholder: Option<&'a str>,
    autocomplete: Option<&'a str>,
    suggestions: Vec<String>,
    is_password: bool,
    is_required: bool,
    rows: Option<u8>,
}

pub(crate) fn text<'a>(label: &'a str, name: &'a str) -> Field<'a> {
    Field {
        label,
        name,
        ..Field::default()
    }
}

/// A field that hides its text. `autocomplete` is `current-password`, `new-password` or `off`.
pub(crate) fn password<'a>(label: &'a str, name: &'a str, autocomplete: &'a str) -> Field<'a> {
    Field {
        is_password: true,
        ..text(label, name).autocomplete(autocomplete)
    }
}

impl<'a> Field<'a> {
    pub(crate) fn value(self, value: impl Into<String>) -> Self {
        let value = value.into();
        Field { value, ..self }
    }

    /// Shows a line of help below the field.
    pub(crate) fn hint(self, hint: &'a str) -> Self {
        let hint = Some(hint);
        Field { hint, ..self }
    }

    pub(crate) fn placeholder(mut self, placeholder: &'a str) -> Self {
        self.placeholder = Some(placeholder);
        self
    }

    pub(crate) fn autocomplete(mut self, autocomplete: &'a str) -> Self {
        self.autocomplete = Some(autocomplete);
        self
    }

    /// Offers values while the user types. Only one field of this name on a page may have them.
    pub(crate) fn suggestions(mut self, values: impl IntoIterator<Item = String>) -> Self {
        self.suggestions = values.into_iter().collect();
        self
    }

    pub(crate) fn required(mut self) -> Self {
        self.is_required = true;
        self
    }

    pub(crate) fn rows(self, rows: u8) -> Self {
        let rows = Some(rows);
        Field { rows, ..self }
    }
}

impl Render for Field<'_> {
    fn render(&self) -> Markup {
        let list = (!self.suggestions.is_empty()).then(|| format!("{}-values", self.name));
        html! {
            div .field {
                label {
                    span { (self.label) }
                    @if let Some(rows) = self.rows {
                        // Browsers ignore the first newline of the content.
                        textarea name=(self.name) rows=(rows) required[self.is_required]
                            placeholder=[self.placeholder] autocomplete=[self.autocomplete]
                            spellcheck="false" { "\n" (self.value) }
                    } @else {
                        input type=(if self.is_password { "password" } else { "text" })
                            name=(self.name) value=(self.value) required[self.is_required]
                            placeholder=[self.placeholder] autocomplete=[self.autocomplete]
                            list=[&list] spellcheck="false" autocapitalize="off";
                    }
                }
                @if let Some(hint) = self.hint { small { (hint) } }
                @if let Some(list) = &list {
                    datalist id=(list) {
                        @for value in &self.suggestions { option value=(value) {} }
                    }
                }
            }
        }
    }
}

/// A choice of one among pairs of value and label.
pub(crate) fn select<S: AsRef<str>>(
    label: &str,
    name: &str,
    options: impl IntoIterator<Item = (S, S)>,
    selected: &str,
) -> Markup {
    html! {
        div .field { label {
            span { (label) }
            select name=(name) aria-label=(label) {
                @for (value, text) in options {
                    option value=(value.as_ref()) selected[value.as_ref() == selected] {
                        (text.as_ref())
                    }
                }
            }
        } }
    }
}

/// A box that sends `value` if it is checked, and nothing otherwise.
pub(crate) fn checkbox(label: &str, name: &str, value: &str, is_checked: bool) -> Markup {
    html! {
        label .checkbox {
            input type="checkbox" name=(name) value=(value) checked[is_checked];
            (label)
        }
    }
}

pub(crate) fn hidden(name: &str, value: &str) -> Markup {
    html! { input type="hidden" name=(name) value=(value); }
}
