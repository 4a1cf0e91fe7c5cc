//! Renders a part of a log: colours become classes, and groups can be folded.
//!
//! Escape sequences other than colours are left out. None extends beyond its line, so random bytes
//! cannot hide the lines after them.

use anstyle_parse::{DefaultCharAccumulator, Params, Parser, Perform};
use maud::{Markup, html};

use super::window::{CONTEXT_BYTES, Part, visible};

/// Classes of the eight colours of text. Bright and other colours become the most similar of them.
const FOREGROUNDS: [&str; 8] = ["f0", "f1", "f2", "f3", "f4", "f5", "f6", "f7"];
/// Classes of the eight colours of the background.
const BACKGROUNDS: [&str; 8] = ["b0", "b1", "b2", "b3", "b4", "b5", "b6", "b7"];
/// A colour whose channels differ by less than this part of the brightest one is grey.
const GREY_DIVISOR: u16 = 5;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Style {
    foreground: Option<u16>,
    background: Option<u16>,
    is_bold: bool,
    is_italic: bool,
    is_underlined: bool,
}

impl Style {
    fn classes(self) -> String {
        let colour = |names: [&'static str; 8], index: Option<u16>| {
            index.map(|index| names[usize::from(index % 8)])
        };
        let classes = [
            colour(FOREGROUNDS, self.foreground),
            colour(BACKGROUNDS, self.background),
            self.is_bold.then_some("bold"),
            self.is_italic.then_some("italic"),
            self.is_underlined.then_some("underlined"),
        ];
        classes.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// Applies the parameters of "select graphic rendition" (ECMA-48, 8.3.117).
    fn select(&mut self, params: &Params) {
        let mut params = params.iter();
        while let Some(param) = params.next() {
            match *param {
                [0] => *self = Style::default(),
                [code @ (1 | 22)] => self.is_bold = code == 1,
                [code @ (3 | 23)] => self.is_italic = code == 3,
                [code @ (4 | 24)] => self.is_underlined = code == 4,
                [code @ (30..=37 | 90..=97)] => self.foreground = Some(code % 10),
                [code @ (40..=47 | 100..=107)] => self.background = Some(code % 10),
                [38] => self.foreground = extended_colour(params.by_ref().flatten().copied()),
                [48] => self.background = extended_colour(params.by_ref().flatten().copied()),
                [39] => self.foreground = None,
                [49] => self.background = None,
                _ => {}
            }
        }
    }
}

/// The basic colour that is most similar to `5;INDEX` or `2;RED;GREEN;BLUE`.
fn extended_colour(mut params: impl Iterator<Item = u16>) -> Option<u16> {
    let channels = match (params.next()?, params.next()?) {
        (5, index @ 0..16) => return Some(index % 8),
        (5, index @ 16..232) => [36, 6, 1].map(|weight| (index - 16) / weight % 6),
        (2, red) => [red, params.next()?, params.next()?],
        _ => return Some(0),
    };
    let (min, max) = (*channels.iter().min()?, *channels.iter().max()?);
    if max - min <= max / GREY_DIVISOR {
        return Some(0);
    }
    let [red, green, blue] = channels.map(|channel| u16::from(channel > min.midpoint(max)));
    Some(red | green << 1 | blue << 2)
}

/// Text with its styles.
#[derive(Default)]
struct Text(Vec<(Style, String)>);

impl Text {
    fn push(&mut self, style: Style, text: &str) {
        match self.0.last_mut() {
            Some((last, known)) if *last == style => known.push_str(text),
            _ => self.0.push((style, text.to_owned())),
        }
    }

    fn render(&self, mark: &str) -> Markup {
        html! {
            @for (style, text) in &self.0 {
                @if *style == Style::default() { (marked(text, mark)) }
                @else { span class=(style.classes()) { (marked(text, mark)) } }
            }
        }
    }
}

/// Highlights `mark` in a text, ignoring the case of ASCII letters.
pub(super) fn marked(text: &str, mark: &str) -> Markup {
    if mark.is_empty() {
        return html! { (text) };
    }
    let (lowercase, mark) = (text.to_ascii_lowercase(), mark.to_ascii_lowercase());
    let mut end = 0;
    let pieces = lowercase.match_indices(&mark).map(|(start, _)| {
        let before = &text[end..start];
        end = start + mark.len();
        (before, &text[start..end])
    });
    let pieces: Vec<_> = pieces.collect();
    html! { @for (before, found) in pieces { (before) mark { (found) } } (text[end..]) }
}

/// Interprets output, line by line.
#[derive(Default)]
struct Interpreter {
    style: Style,
    text: Text,
}

impl Interpreter {
    fn line(&mut self, bytes: &[u8]) -> Text {
        let mut parser = Parser::<DefaultCharAccumulator>::new();
        for byte in String::from_utf8_lossy(bytes).bytes() {
            parser.advance(self, byte);
        }
        std::mem::take(&mut self.text)
    }

    /// Takes the style from the end of output that is not shown.
    fn skip(&mut self, bytes: &[u8]) {
        let context = &bytes[bytes.len().saturating_sub(CONTEXT_BYTES)..];
        for line in context.split(|byte| *byte == b'\n') {
            if line.contains(&0x1b) {
                self.line(line);
            }
        }
    }
}

impl Perform for Interpreter {
    fn print(&mut self, character: char) {
        if !character.is_control() {
            self.text
                .push(self.style, character.encode_utf8(&mut [0; 4]));
        }
    }

    fn execute(&mut self, byte: u8) {
        match byte {
            b'\t' => self.text.push(self.style, "\t"),
            // Backspace.
            8 => drop(self.text.0.last_mut().and_then(|(_, text)| text.pop())),
            _ => {}
        }
    }

    fn csi_dispatch(&mut self, params: &Params, intermediates: &[u8], ignore: bool, action: u8) {
        if action == b'm' && intermediates.is_empty() && !ignore {
            self.style.select(params);
        }
    }
}

/// Output without its escape sequences.
pub(in crate::pages::job) fn plain(bytes: &[u8]) -> String {
    let text = Interpreter::default().line(bytes);
    text.0.into_iter().map(|(_, text)| text).collect()
}

/// The line that starts a [`Section`].
enum Marker {
    /// None: the section continues the previous part.
    None,
    Group(String),
    EndOfGroup,
}

impl Marker {
    fn parse(line: &Text) -> Option<Marker> {
        let line: String = line.0.iter().map(|(_, text)| text.as_str()).collect();
        if line.trim_end() == "::endgroup::" {
            return Some(Marker::EndOfGroup);
        }
        // The dashes stay, because the line may as well be from `diff`.
        let dashes = line.starts_with("--- ").then_some(line.as_str());
        let title = line.strip_prefix("::group::").or(dashes)?;
        (!title.trim().is_empty()).then(|| Marker::Group(title.to_owned()))
    }
}

/// The lines from one marker to the next.
struct Section {
    marker: Marker,
    text: Text,
}

/// Renders a part for `assets/js/log.js`, with `mark` highlighted.
pub(super) fn part(part: &Part<'_>, mark: &str) -> Markup {
    let (window, mut interpreter) = (part.window, Interpreter::default());
    interpreter.skip(&window.bytes[..part.range.start]);
    let section = |marker| Section {
        marker,
        text: Text::default(),
    };
    let (mut sections, mut current) = (Vec::new(), section(Marker::None));
    let (mut overwritten, mut count) = (None, 0);
    for line in window.bytes[part.range.clone()].split_inclusive(|byte| *byte == b'\n') {
        let range = visible(line);
        interpreter.skip(&line[..range.start]);
        let text = interpreter.line(&line[range]);
        count += 1;
        if line.ends_with(b"\r") {
            overwritten = Some(text);
        } else if let Some(marker) = Marker::parse(&text) {
            sections.push(std::mem::replace(&mut current, section(marker)));
        } else {
            for (style, text) in &text.0 {
                current.text.push(*style, text);
            }
            if line.ends_with(b"\n") {
                current.text.push(Style::default(), "\n");
            }
        }
    }
    sections.push(current);
    let (start, end) = (part.range.start, part.range.end);
    html! {
        div .part data-start=(window.offset_of(start)) data-end=(window.offset_of(end))
            data-lines=(count) data-last[part.is_last] {
            @for Section { marker, text } in &sections {
                @match marker {
                    Marker::None => div { (text.render(mark)) },
                    Marker::EndOfGroup => div .after-group { (text.render(mark)) },
                    Marker::Group(title) => details open {
                        summary { (marked(title, mark)) }
                        div { (text.render(mark)) }
                    },
                }
            }
            @if let Some(text) = overwritten { div .overwritten { (text.render(mark)) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::job::log::window::Window;

    #[test]
    fn output_is_interpreted() {
        let cases: [(&[u8], &str); 8] = [
            (
                b"\x1b[1;31m<\x1b[mb",
                "<span class=\"f1 bold\">&lt;</span>b",
            ),
            (
                b"\x1b[38;5;46;4ma",
                "<span class=\"f2 underlined\">a</span>",
            ),
            (b"\x1b[48;2;0;10;200ma", "<span class=\"b4\">a</span>"),
            (b"\x1b[32m1\r2\r\n", "<span class=\"f2\">2</span>\n"),
            (b"a\x1b]0;no end\nb\x1b[2Kc", "a\nbc"),
            (b"\x1b]8;;javascript:1\x07a\x1b]8;;\x07", "a"),
            (b"\xc3<\0", "\u{fffd}&lt;"),
            (b"ab\x08c\td", "ac\td"),
        ];
        for (bytes, expected) in cases {
            let window = Window {
                offset: 0,
                bytes: bytes.to_vec(),
            };
            let html = part(&window.last_part(false), "").into_string();
            assert!(
                html.ends_with(&format!("<div>{expected}</div></div>")),
                "{html}"
            );
        }
    }
}
