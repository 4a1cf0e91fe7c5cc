//! Turns the bytes of a user's file into text.

use alloc::borrow::Cow;

use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE};

/// The text of a file, without its byte order mark.
pub struct Decoded<'a> {
    /// It has U+FFFD in place of invalid bytes.
    pub text: Cow<'a, str>,
    /// True if it had such bytes.
    pub has_errors: bool,
    /// True if only zeros among its first bytes have suggested UTF-16.
    is_guessed: bool,
}

/// Reads UTF-8, or the UTF-16 that PowerShell and Excel write.
pub fn decode(bytes: &[u8]) -> Decoded<'_> {
    let unless_marked = match bytes {
        [1..=255, 0, _, 0, ..] => UTF_16LE,
        [0, 1..=255, 0, ..] => UTF_16BE,
        _ => UTF_8,
    };
    let (text, _, has_errors) = unless_marked.decode(bytes);
    // A program that does not know the mark keeps it, and writes another.
    let text = if text.starts_with('\u{feff}') {
        Cow::Owned(text.trim_start_matches('\u{feff}').into())
    } else {
        text
    };
    Decoded {
        text,
        has_errors,
        is_guessed: unless_marked != UTF_8,
    }
}

impl<'a> Decoded<'a> {
    /// The text, if nothing was replaced or guessed. A list of letters with zeros between them
    /// looks like UTF-16.
    pub fn exact(self) -> Option<Cow<'a, str>> {
        (!self.has_errors && !self.is_guessed).then_some(self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_removed_and_only_certain_text_is_exact() {
        for (bytes, text, is_exact) in [
            (&b"a\xc2\xb5"[..], "a\u{b5}", true),
            (b"\xef\xbb\xbf\xef\xbb\xbfa", "a", true),
            (b"\xff\xfea\0\xb5\0", "a\u{b5}", true),
            (b"\xfe\xff\0a", "a", true),
            (b"a\0b\0", "ab", false),
            (b"\0a\0b", "ab", false),
            (b"a\xb5", "a\u{fffd}", false),
        ] {
            let decoded = decode(bytes);
            assert_eq!(decoded.text, text);
            assert_eq!(decoded.exact().is_some(), is_exact, "{text}");
        }
    }
}
