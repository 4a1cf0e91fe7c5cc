//! Validation and display of relative paths. Nothing is looked up here.

use crate::error::{InvalidPath, PathError};
use crate::limits::{COMPONENT_BYTES_MAX, COMPONENTS_MAX, DISPLAY_BYTES_MAX, PATH_BYTES_MAX};

/// A relative path with at most [`COMPONENTS_MAX`] components, none of which is empty, `.` or `..`.
/// The empty path is the root directory. Like Linux file names, it may contain any byte except NUL.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelativePath<'a>(&'a [u8]);

impl<'a> RelativePath<'a> {
    /// The root directory.
    pub(crate) const TOP: RelativePath<'static> = RelativePath(b"");

    /// Validates a path.
    pub(crate) fn parse(text: &'a [u8]) -> Result<RelativePath<'a>, PathError> {
        let invalid = |reason| PathError::Name {
            path: truncated(text),
            reason,
        };
        validate(text).map_err(invalid)?;
        Ok(RelativePath(text))
    }

    /// The path as it was written.
    pub(crate) fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// The path to pass to the kernel.
    pub(crate) fn lookup(self) -> &'a [u8] {
        if self.0.is_empty() { b"." } else { self.0 }
    }

    /// The components, from the root directory.
    pub(crate) fn components(self) -> impl Iterator<Item = &'a [u8]> {
        let components = self.0.split(|byte| *byte == b'/');
        components.filter(|component| !component.is_empty())
    }

    /// Every prefix of the path, from its first component to the whole path.
    pub(crate) fn prefixes(self) -> impl Iterator<Item = RelativePath<'a>> {
        let bytes = self.0.iter().enumerate();
        let ends = bytes.filter(|(_, byte)| **byte == b'/');
        let ends = ends.map(|(index, _)| index).chain([self.0.len()]);
        ends.map(move |end| RelativePath(&self.0[..end]))
    }

    /// Splits the path into its parent directory and its file name.
    pub(crate) fn split(self) -> Result<(RelativePath<'a>, &'a [u8]), PathError> {
        let slash = self.0.iter().rposition(|byte| *byte == b'/');
        match slash {
            Some(index) => Ok((RelativePath(&self.0[..index]), &self.0[index + 1..])),
            None if self.0.is_empty() => Err(PathError::Name {
                path: String::new(),
                reason: InvalidPath::Top,
            }),
            None => Ok((RelativePath::TOP, self.0)),
        }
    }

    /// The path for error messages.
    pub(crate) fn truncated(self) -> String {
        truncated(self.lookup())
    }
}

fn validate(text: &[u8]) -> Result<(), InvalidPath> {
    if text.contains(&0) {
        return Err(InvalidPath::Nul);
    }
    if text.len() > PATH_BYTES_MAX {
        return Err(InvalidPath::TooLong);
    }
    if text.is_empty() {
        return Ok(());
    }
    if text[0] == b'/' {
        return Err(InvalidPath::Absolute);
    }
    let mut components = 0;
    for component in text.split(|byte| *byte == b'/') {
        match component {
            b"" => return Err(InvalidPath::EmptyComponent),
            b"." => return Err(InvalidPath::Dot),
            b".." => return Err(InvalidPath::DotDot),
            component if component.len() > COMPONENT_BYTES_MAX => {
                return Err(InvalidPath::ComponentTooLong);
            }
            _ => components += 1,
        }
    }
    if components > COMPONENTS_MAX {
        return Err(InvalidPath::TooDeep);
    }
    Ok(())
}

/// Makes a file name readable on one line: invalid UTF-8, control characters and backslashes are
/// written as `\xNN`. Different names have different results; [`unescape`] reverses it.
pub fn escape(name: &[u8]) -> String {
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for letter in chunk.valid().chars() {
            if letter.is_control() || letter == '\\' || is_invisible(letter) {
                let mut bytes = [0; 4];
                escape_bytes(&mut text, letter.encode_utf8(&mut bytes).as_bytes());
            } else {
                text.push(letter);
            }
        }
        escape_bytes(&mut text, chunk.invalid());
    }
    text
}

/// Reverses [`escape`]. `None` if the text is not a possible result of it.
pub fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut name = Vec::with_capacity(text.len());
    let mut pieces = text.split('\\');
    name.extend_from_slice(pieces.next()?.as_bytes());
    for piece in pieces {
        let code = piece.strip_prefix('x')?.as_bytes();
        let (digits, rest) = code.split_first_chunk::<2>()?;
        name.push(digit(digits[0])? << 4 | digit(digits[1])?);
        name.extend_from_slice(rest);
    }
    Some(name)
}

fn digit(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    }
}

/// Invisible characters, and those that change the text direction or break lines.
fn is_invisible(letter: char) -> bool {
    let is_format_character = matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}');
    is_format_character || matches!(letter, '\u{2060}'..='\u{206f}' | '\u{feff}')
}

fn escape_bytes(text: &mut String, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        text.push_str("\\x");
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
}

/// As [`escape`], but truncated for error messages.
pub(crate) fn truncated(name: &[u8]) -> String {
    match name.get(..DISPLAY_BYTES_MAX) {
        Some(prefix) if name.len() > DISPLAY_BYTES_MAX => format!("{}…", escape(prefix)),
        Some(_) | None => escape(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_paths_are_rejected_with_the_reason() {
        let long_component = vec![b'a'; COMPONENT_BYTES_MAX + 1];
        let long_path = [b'a'; PATH_BYTES_MAX + 1];
        let deep = vec!["a"; COMPONENTS_MAX + 1].join("/");
        let cases: [(&[u8], InvalidPath); 14] = [
            (b"/", InvalidPath::Absolute),
            (b"/etc", InvalidPath::Absolute),
            (b"//a", InvalidPath::Absolute),
            (b"a//b", InvalidPath::EmptyComponent),
            (b"a/", InvalidPath::EmptyComponent),
            (b".", InvalidPath::Dot),
            (b"a/.", InvalidPath::Dot),
            (b"./a", InvalidPath::Dot),
            (b"..", InvalidPath::DotDot),
            (b"a/../b", InvalidPath::DotDot),
            (b"a\0b", InvalidPath::Nul),
            (&long_component, InvalidPath::ComponentTooLong),
            (&long_path, InvalidPath::TooLong),
            (deep.as_bytes(), InvalidPath::TooDeep),
        ];
        for (text, reason) in cases {
            assert_eq!(validate(text), Err(reason), "{}", truncated(text));
        }
    }

    #[test]
    fn unusual_names_are_valid() {
        for text in [
            "", "a", "...", "..a", "a..", ".a", "a b", "a\nb", "~", "$HOME", "%2e%2e",
        ] {
            assert_eq!(validate(text.as_bytes()), Ok(()), "{text}");
        }
    }

    #[test]
    fn path_is_split() {
        let path = RelativePath::parse(b"a/bc/d").unwrap();
        let prefixes: Vec<&[u8]> = path.prefixes().map(RelativePath::bytes).collect();
        assert_eq!(prefixes, [&b"a"[..], b"a/bc", b"a/bc/d"]);
        let (parent, name) = path.split().unwrap();
        assert_eq!((parent.bytes(), name), (&b"a/bc"[..], &b"d"[..]));
        assert_eq!(RelativePath::TOP.lookup(), b".");
        assert!(RelativePath::TOP.split().is_err());
    }

    #[test]
    fn escaped_names_are_unique() {
        assert_eq!(escape("grüße 日本".as_bytes()), "grüße 日本");
        assert_eq!(escape(b"a\xff\n"), "a\\xff\\x0a");
        assert_eq!(escape(b"a\\xff"), "a\\x5cxff");
        assert_eq!(escape("a\u{202e}b".as_bytes()), "a\\xe2\\x80\\xaeb");
    }

    #[test]
    fn unescape_reverses_escape() {
        let every_byte: Vec<u8> = (0..=255).collect();
        let names: [&[u8]; 4] = [b"", b"a\\x41", "gr\u{202e}\u{fc}n".as_bytes(), &every_byte];
        for name in names {
            assert_eq!(unescape(&escape(name)).as_deref(), Some(name));
        }
        for invalid in ["\\", "a\\", "\\x", "\\x4", "\\xG0", "\\xAB", "\\n"] {
            assert_eq!(unescape(invalid), None, "{invalid}");
        }
    }
}
