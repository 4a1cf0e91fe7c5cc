//! The handbook: the pages of `docs/src`, which `build.rs` has embedded. They keep their file
//! names, so that their relative links work.

use std::collections::HashMap;
use std::sync::OnceLock;

use axum::Router;
use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{Alignment, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

use crate::assets::HANDBOOK;
use crate::error::{Error, Result};
use crate::form::Redirect;
use crate::page::Page;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/docs", get(async || Redirect::to("/docs/introduction.md")))
        .route("/docs/{*name}", get(show))
}

async fn show(Path(name): Path<String>) -> Result<Response> {
    let missing = || Error::not_found("the handbook has no such page");
    let content_type = match name.rsplit('.').next() {
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        _ => {
            static PAGES: OnceLock<HashMap<&str, Page>> = OnceLock::new();
            let page = PAGES.get_or_init(render_all).get(name.as_str());
            return Ok(page.ok_or_else(missing)?.clone().into_response());
        }
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "max-age=3600"),
    ];
    Ok((headers, file(&name).ok_or_else(missing)?).into_response())
}

fn file(name: &str) -> Option<&'static [u8]> {
    let found = HANDBOOK.iter().find(|(known, _)| *known == name);
    found.map(|(_, bytes)| *bytes)
}

fn render_all() -> HashMap<&'static str, Page> {
    let text = |name| str::from_utf8(file(name).unwrap_or_default()).unwrap_or_default();
    let pages = HANDBOOK.iter().filter(|(name, _)| name.ends_with(".md"));
    let pages = pages.map(|(name, _)| {
        let (title, article) = render(text(name));
        let body = html! {
            div .handbook {
                article { (article) }
                nav aria-label="Handbook" { (contents(text("SUMMARY.md"), name)) }
            }
        };
        (*name, Page::new(title, body).command(["help"]))
    });
    pages.collect()
}

/// The title and the HTML of a page.
fn render(markdown: &str) -> (String, Markup) {
    let mut parser = Parser::new_ext(markdown, Options::ENABLE_TABLES);
    let (mut title, mut events) = (String::new(), Vec::new());
    while let Some(event) = parser.next() {
        match event {
            Event::Start(Tag::Heading { level, .. }) => {
                let end = Event::End(TagEnd::Heading(level));
                let content: Vec<_> = parser.by_ref().take_while(|event| *event != end).collect();
                if level == HeadingLevel::H1 && title.is_empty() {
                    title = plain_text(&content);
                    continue;
                }
                let start = format!("<{level} id=\"{}\">", anchor(&plain_text(&content)));
                events.push(Event::Html(start.into()));
                events.extend(content);
                events.push(end);
            }
            // An alignment would be an inline style, which the content security policy forbids.
            Event::Start(Tag::Table(columns)) => {
                let columns = vec![Alignment::None; columns.len()];
                events.push(Event::Html("<div class=\"table\" tabindex=\"0\">".into()));
                events.push(Event::Start(Tag::Table(columns)));
            }
            Event::End(TagEnd::Table) => events.extend([event, Event::Html("</div>".into())]),
            event => events.push(event),
        }
    }
    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events.into_iter());
    // The corner of a table is not a header if it is empty.
    (title, PreEscaped(html.replace("<th></th>", "<td></td>")))
}

fn plain_text(events: &[Event<'_>]) -> String {
    let texts = events.iter().filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(text.as_ref()),
        _ => None,
    });
    texts.collect()
}

/// The ID of a heading, as mdBook and GitHub derive it.
fn anchor(heading: &str) -> String {
    let heading = heading.to_lowercase().replace(' ', "-");
    heading.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
}

/// The table of contents.
fn contents(summary: &str, current: &str) -> Markup {
    let events: Vec<_> = Parser::new(summary).collect();
    html! {
        // The first heading is the title of the book.
        @for pair in events.windows(2).skip(1) {
            @match pair {
                [Event::Start(Tag::Heading { .. }), Event::Text(text)] => p .group { (text) },
                [Event::Start(Tag::Link { dest_url, .. }), Event::Text(text)] => {
                    a href={ "/docs/" (dest_url) }
                        aria-current=[(**dest_url == *current).then_some("page")] { (text) }
                },
                _ => {},
            }
        }
    }
}
