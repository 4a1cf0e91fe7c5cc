//! Characters that word processors and web pages put in place of those that a parser expects.

/// Names the first such character of a line, and its replacement.
pub fn suspect(line: &str) -> Option<&'static str> {
    let previous = std::iter::once(' ').chain(line.chars());
    previous.zip(line.chars()).find_map(|pair| match pair {
        (_, '\u{a0}' | '\u{2007}' | '\u{202f}') => Some("a no-break space: use a plain space"),
        (_, '\u{200b}' | '\u{feff}') => Some("a space without width: type the line again"),
        (' ' | '=' | '[' | '{', '“' | '”' | '„' | '‘' | '’') => {
            Some("curly quotes, which do not quote: use \" or '")
        }
        (' ', '–' | '—' | '−') if !line.contains(&format!("{} ", pair.1)) => {
            Some("a long dash: use - or --")
        }
        _ => None,
    })
}

/// The first line of a file with such a character, apart from comments.
pub(super) fn first_suspect(text: &str, forbids_tabs: bool) -> Option<String> {
    (1..).zip(text.lines()).find_map(|(number, line)| {
        let tab = (forbids_tabs && line.starts_with('\t')).then_some("a tab: indent with spaces");
        let fence = line
            .starts_with("```")
            .then_some("a Markdown fence: remove it");
        let found = tab.or(fence).or(suspect(line.split('#').next()?))?;
        Some(format!("line {number} has {found}"))
    })
}
