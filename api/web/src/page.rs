//! What a handler returns to show a page. [`layout`](crate::layout) adds the rest of the document.

use axum::Extension;
use axum::http::{HeaderMap, header};
use axum::response::{Html, IntoResponse, Response};
use maud::Markup;

/// The content of a page.
#[derive(Clone, Default)]
pub(crate) struct Page {
    /// The heading, and the title of the tab.
    pub(crate) title: String,
    pub(crate) body: Markup,
    pub(crate) status: Markup,
    pub(crate) actions: Markup,
    pub(crate) commands: Vec<String>,
    pub(crate) stream: Option<String>,
    pub(crate) assets: Vec<&'static str>,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, body: Markup) -> Page {
        Page {
            title: title.into(),
            body,
            ..Page::default()
        }
    }

    /// Shows a badge or a few words after the heading. They are live.
    pub(crate) fn status(self, status: Markup) -> Page {
        Page { status, ..self }
    }

    /// Shows buttons opposite the heading. They are live.
    pub(crate) fn actions(self, actions: Markup) -> Page {
        Page { actions, ..self }
    }

    /// Adds the `goctl` command that shows or does the same. Quotes the arguments for a shell.
    pub(crate) fn command<S: AsRef<str>>(mut self, args: impl IntoIterator<Item = S>) -> Page {
        self.commands.push(crate::ui::command_line(args));
        self
    }

    /// Updates the [live parts](crate::ui::live) of the page whenever this event stream reports a
    /// change. See [`crate::live`].
    pub(crate) fn stream(self, url: impl Into<String>) -> Page {
        let stream = Some(url.into());
        Page { stream, ..self }
    }

    /// Loads a JavaScript module or a style sheet in addition to those of every page.
    pub(crate) fn asset(mut self, name: &'static str) -> Page {
        self.assets.push(name);
        self
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        Extension(self).into_response()
    }
}

/// A part of a page, which a script or htmx has requested. It gets no layout.
pub(crate) struct Fragment(pub(crate) Markup);

impl IntoResponse for Fragment {
    fn into_response(self) -> Response {
        Html(self.0.into_string()).into_response()
    }
}

/// Whether a response has HTML as its body.
pub(crate) fn is_html(headers: &HeaderMap) -> bool {
    let content_type = headers.get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"text/html"))
}
