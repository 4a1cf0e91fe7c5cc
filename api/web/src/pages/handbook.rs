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

use crate::error::{Error, Result};
use crate::form::Redirect;
use crate::page::Page;

/// Release builds contain these files. Debug builds read them, so that an edit needs no build.
#[derive(rust_embed::Embed)]
#[folder = "../../docs/src"]
struct Handbook;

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
            static PAGES: OnceLock<HashMap<String, Page>> = OnceLock::new();
            let page = PAGES.get_or_init(render_all).get(name.as_str());
            return Ok(page.ok_or_else(missing)?.clone().into_response());
        }
    };
    // A debug build would also read a link outside of the folder.
    let name = Handbook::iter()
        .find(|known| *known == name)
        .ok_or_else(missing)?;
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "max-age=3600"),
    ];
    Ok((headers, Handbook::get(&name).ok_or_else(missing)?.data).into_response())
}

fn text(name: &str) -> String {
    let bytes = Handbook::get(name).map(|file| file.data);
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

fn render_all() -> HashMap<String, Page> {
    let summary = text("SUMMARY.md");
    let names = Handbook::iter().filter(|name| name.ends_with(".md"));
    let pages = names.map(|name| {
        let (title, article) = render(&text(&name));
        let body = html! {
            div .handbook {
                article { (article) }
                nav aria-label="Handbook" { (contents(&summary, &name)) }
            }
        };
        (name.into(), Page::new(title, body).command(["help"]))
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
