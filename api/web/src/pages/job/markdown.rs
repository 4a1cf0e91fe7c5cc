//! Renders Markdown that a job has written. It gets no HTML, no images, and only http(s) links.

use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{Alignment, CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use tokio::sync::Semaphore;

/// Elements and pieces of text that are rendered.
const EVENTS_MAX: usize = 20_000;
/// Depth of nested elements. Deeper ones are shown as plain text.
const DEPTH_MAX: usize = 16;
/// Product of the lines of a text and the most containers that one line can open. The parser checks
/// each line against each open container. A more expensive text is shown as it is.
const NESTING_COST_MAX: usize = 1 << 19;

/// Renders on another thread, one text at a time: no input to the parser can block the head.
pub(super) async fn render_limited(markdown: String) -> Markup {
    static THREADS: Semaphore = Semaphore::const_new(1);
    let permit = THREADS.acquire().await;
    let rendered = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        render(&markdown)
    });
    rendered.await.unwrap_or_default()
}

fn nesting_cost(markdown: &str) -> usize {
    let is_marker = |c: &char| c.is_ascii_digit() || " \t>-+*.)".contains(*c);
    let lines = markdown.split(['\n', '\r']);
    let depths = (lines.clone()).map(|line| line.chars().take_while(is_marker).count());
    depths.max().unwrap_or(0) * lines.count()
}

fn render(markdown: &str) -> Markup {
    if nesting_cost(markdown) > NESTING_COST_MAX {
        return html! {
            pre .markdown role="group" aria-label="Summary" tabindex="0" { (markdown) }
        };
    }
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH;
    let mut parser = Parser::new_ext(markdown, options);
    // The end of each open element; `None` for one that is left out.
    let mut open: Vec<Option<TagEnd>> = Vec::new();
    let mut events = Vec::new();
    for event in parser.by_ref().take(EVENTS_MAX) {
        events.extend(match event {
            Event::Start(tag) => {
                let is_part = matches!(tag, Tag::TableHead | Tag::TableRow | Tag::TableCell);
                let is_allowed = match is_part {
                    true => open.last().is_some_and(Option::is_some),
                    false => open.len() < DEPTH_MAX,
                };
                let tag = harmless(tag).filter(|_| is_allowed);
                open.push(tag.as_ref().map(Tag::to_end));
                tag.map(Event::Start)
            }
            Event::End(_) => open.pop().flatten().map(Event::End),
            Event::Html(text) | Event::InlineHtml(text) => Some(Event::Text(text)),
            event => Some(event),
        });
    }
    events.extend(open.into_iter().rev().flatten().map(Event::End));
    let mut text = String::new();
    pulldown_cmark::html::push_html(&mut text, events.into_iter());
    html! {
        // `push_html` escapes all text and attributes, and no event is raw HTML.
        div .markdown role="group" aria-label="Summary" tabindex="0" { (PreEscaped(text)) }
        @if parser.next().is_some() { p .muted { "The rest is too long for this page." } }
    }
}

/// The element that is shown for one in the source. `None`: only its content is.
fn harmless(tag: Tag<'_>) -> Option<Tag<'_>> {
    match tag {
        Tag::Link { ref dest_url, .. } => {
            let is_web = dest_url.starts_with("https://") || dest_url.starts_with("http://");
            is_web.then_some(tag)
        }
        Tag::Image { .. } => None,
        Tag::HtmlBlock => Some(Tag::Paragraph),
        // The language would become a class.
        Tag::CodeBlock(_) => Some(Tag::CodeBlock(CodeBlockKind::Indented)),
        // An alignment would become an inline style.
        Tag::Table(columns) => Some(Tag::Table(vec![Alignment::None; columns.len()])),
        Tag::Heading { .. } => Some(Tag::Heading {
            level: HeadingLevel::H3,
            id: None,
            classes: Vec::new(),
            attrs: Vec::new(),
        }),
        tag => Some(tag),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deep_quote_with_many_lines_is_not_parsed() {
        let text = format!("{}a\n{}", ">".repeat(30_000), "b\n".repeat(16_000));
        assert!(render(&text).0.starts_with("<pre"));
    }

    #[test]
    fn only_web_links_remain() {
        let source = "[a](javascript:x) [b](/logout) <c@d.test> ![e](https://e.test) <b>f</b> \
            [g](https://g.test/\"x)";
        let html = render(source).0;
        assert_eq!(html.matches("href=").count(), 1, "{html}");
        assert!(html.contains("\"https://g.test/%22x\""), "{html}");
        assert!(
            !html.contains("<img") && html.contains("&lt;b&gt;f"),
            "{html}"
        );
    }

    #[test]
    fn nesting_and_length_are_limited_and_elements_are_closed() {
        for (source, tag) in [
            (">".repeat(60_000), "blockquote>"),
            ("- a\n".repeat(15_000), "li>"),
        ] {
            let html = render(&source).0;
            let [opened, closed] =
                ["<", "</"].map(|it| html.matches(&format!("{it}{tag}")).count());
            assert!(opened == closed && html.len() < 100_000, "{tag}");
        }
    }
}
