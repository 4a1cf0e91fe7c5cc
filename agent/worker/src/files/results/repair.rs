//! Turns the almost-JSON that programs and scripts write into JSON, where its meaning is clear.
//!
//! Python writes `NaN`, `bc` writes `.90`, an unset variable leaves no value, and a loop leaves a
//! comma. What is not repaired stays as it is, and the parser rejects it.

use serde_json::{Number, Value};

/// Valid JSON stays unchanged.
pub(super) fn to_json(text: &str) -> String {
    let mut json = String::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest));
        rest = after;
        let next = || rest.trim_start();
        match token {
            ":" if next().starts_with([',', '}']) => json.push_str(":null"),
            "," if next().starts_with([']', '}']) => json.push(' '),
            word if word.starts_with(is_of_word) && !is_json(word) => {
                json.push_str(&value_of(word).to_string());
            }
            _ => json.push_str(token),
        }
    }
    json
}

/// The bytes of the string, word or other character with which a text begins.
fn token_length(text: &str) -> usize {
    let mut characters = text.char_indices();
    match characters.next() {
        Some((_, '"')) => {
            while let Some((at, character)) = characters.next() {
                if character == '"' {
                    return at + 1;
                }
                if character == '\\' {
                    characters.next();
                }
            }
            text.len()
        }
        Some((_, first)) if !is_of_word(first) => first.len_utf8(),
        Some(_) | None => text.find(|next| !is_of_word(next)).unwrap_or(text.len()),
    }
}

fn is_of_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || "+-._".contains(character)
}

fn is_json(word: &str) -> bool {
    serde_json::from_str::<Value>(word).is_ok()
}

/// An integer such as `007` becomes a text, so that it keeps its digits. It is still compared as a
/// number.
fn value_of(word: &str) -> Value {
    match word.parse::<f64>() {
        Ok(number) if number.is_nan() => Value::Null,
        Ok(number) if word.contains('.') => {
            Number::from_f64(number).map_or_else(|| word.into(), Value::Number)
        }
        Ok(_) | Err(_) => word.into(),
    }
}
