//! The injection attempts of `injection.txt`.

const CORPUS: &str = include_str!("injection.txt");
/// Guards against reading the file wrongly.
const ATTEMPTS_MIN: usize = 150;

/// Returns the attempts, with `\u{HEX}` replaced by the character.
pub(crate) fn lines() -> Vec<String> {
    let lines = CORPUS.lines().filter(|line| !line.starts_with("##"));
    let lines: Vec<String> = lines.map(unescaped).collect();
    assert!(lines.len() >= ATTEMPTS_MIN, "{} lines", lines.len());
    lines
}

fn unescaped(line: &str) -> String {
    let mut parts = line.split("\\u{");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (digits, rest) = part.split_once('}').unwrap();
        text.push(char::from_u32(u32::from_str_radix(digits, 16).unwrap()).unwrap());
        text += rest;
    }
    text
}
