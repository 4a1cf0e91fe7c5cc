//! Characters in the texts of users that must not reach a terminal or a mail header.

/// True for control characters, and for those that end a line or change the direction of text.
pub fn is_layout_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
