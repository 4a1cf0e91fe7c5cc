//! Writes numbers and dates as their format in a workbook shows them, in an English locale.
//! A number keeps the digits that its format would round away. Its thousands are not separated.

use calamine::{ExcelDateTime, NumberFormat};
use jiff::SignedDuration;
use jiff::civil::date;

/// Excel's limit for the code of a format.
const CODE_CHARS_MAX: usize = 255;
const DAY_SECONDS: f64 = 86_400.0;
/// Spreadsheets keep 15 digits of a number.
const EXACT_MAX: f64 = 1e15;
const LONG: &str = "spreadsheets keep 15 digits, so format a longer ID as text";
const UNROUNDED: &str = "numbers keep the digits that their format hides";
pub(super) const FORMATTED: &str = "--sheet-keep stored-values leaves out such formats";
const UNSUPPORTED: &str = "its number format is not applied";

/// A part of the code of a format.
#[derive(Clone, Copy, PartialEq)]
enum Token {
    Literal(char),
    /// Units of time and the exponent are in lower case.
    Code(char),
}
use Token::{Code, Literal};

/// Sets `note` if the text differs from what the format shows, or is no plain number.
pub(super) fn number(
    value: f64,
    format: Option<&NumberFormat>,
    note: &mut Option<&'static str>,
) -> String {
    let code = format.map_or("@", |format| &format.format_code);
    if value.abs() >= EXACT_MAX || value.is_nan() {
        *note = Some(LONG);
        return general(value);
    }
    if code == "@" || code.eq_ignore_ascii_case("general") {
        return general(value);
    }
    let tokens = tokens(code);
    let is_digit = |token: &Token| matches!(token, Code('0' | '#'));
    let point = tokens.iter().position(|token| *token == Code('.'));
    let (left, right) = tokens.split_at(point.unwrap_or(tokens.len()));
    let is_special = |token: &Token| matches!(token, Code('e' | '?' | '/' | '<'));
    // A comma after the last digit divides by 1,000.
    let is_scaled = tokens
        .iter()
        .rev()
        .take_while(|token| !is_digit(token))
        .any(|token| *token == Code(','));
    let first_digit = left.iter().position(is_digit);
    let Some(first_digit) = first_digit.filter(|_| !is_scaled && !tokens.iter().any(is_special))
    else {
        *note = Some(UNSUPPORTED);
        return general(value);
    };
    let zeros = |part: &[Token]| part.iter().filter(|token| **token == Code('0')).count();
    let scale = if tokens.contains(&Code('%')) {
        100.0
    } else {
        1.0
    };
    let digits = significant(value.abs() * scale).to_string();
    let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, ""));
    let hidden = fraction
        .get(right.iter().filter(|token| is_digit(token)).count()..)
        .unwrap_or_default();
    if !hidden.is_empty() {
        *note = Some(UNROUNDED);
        // A column must not change its unit from row to row.
        return if scale > 1.0 {
            general(value * scale) + "%"
        } else {
            general(value)
        };
    }
    let mut whole = format!("{:0>1$}", whole.trim_start_matches('0'), zeros(left));
    if whole.is_empty() && zeros(right) == 0 && fraction.trim_matches('0').is_empty() {
        whole.push('0');
    }
    let mut reversed = Vec::new();
    for (index, token) in left.iter().enumerate().rev() {
        match token {
            _ if index == first_digit => reversed.extend(whole.chars().rev()),
            Code('0' | '#') => reversed.extend(whole.pop()),
            // Programs read `3,000` as 3, so digits are not grouped.
            Code(',') => {}
            Code(' ' | '\'') | Literal(' ' | '\u{a0}' | '\'')
                if index > first_digit && left.get(index + 1) == Some(&Code('#')) => {}
            Code(other) | Literal(other) => reversed.push(*other),
        }
    }
    let mut text = String::from_iter(reversed.iter().rev());
    let fraction = format!("{:0<1$}", fraction.trim_end_matches('0'), zeros(right));
    let mut fraction = fraction.chars();
    text.extend(right.iter().filter_map(|token| match token {
        Code('0' | '#') => fraction.next(),
        Code(other) | Literal(other) => Some(*other),
    }));
    *note = text.trim().parse::<f64>().is_err().then_some(FORMATTED);
    if value < 0.0 {
        format!("-{text}")
    } else {
        text
    }
}

/// No format, and those of the computer's locale, give ISO 8601. `None` if it is out of range.
pub(super) fn time(
    time: &ExcelDateTime,
    is_1904: bool,
    format: Option<&NumberFormat>,
) -> Option<String> {
    let days = time.as_f64();
    let span = SignedDuration::try_from_secs_f64(days * DAY_SECONDS + 0.0005).ok()?;
    let epoch = match days {
        ..0.0 => return None,
        _ if is_1904 => date(1904, 1, 1),
        // Excel counts a 29 February 1900.
        ..60.0 => date(1899, 12, 31),
        _ => date(1899, 12, 30),
    };
    let at = epoch.at(0, 0, 0, 0).checked_add(span).ok()?;
    let code = match format.map(|format| (format.format_id, format.format_code.as_str())) {
        None if time.is_duration() || days < 1.0 => "hh:mm:ss",
        None if days.fract() > 0.0 => "yyyy-mm-dd hh:mm:ss",
        None | Some((Some(14), _) | (_, "General")) => "yyyy-mm-dd",
        Some((Some(22), _)) => "yyyy-mm-dd hh:mm",
        Some((_, code)) => code,
    };
    let code = format!("{code:.CODE_CHARS_MAX$}")
        .replace("AM/PM", "p")
        .replace("am/pm", "p");
    let tokens = tokens(&code);
    let runs = Vec::from_iter(tokens.chunk_by(|left, right| left == right));
    let unit = |run: &&[Token]| match run[0] {
        Code(unit @ ('y' | 'm' | 'd' | 'h' | 's')) => Some(unit),
        Code(_) | Literal(_) => None,
    };
    let mut text = String::new();
    for (index, run) in runs.iter().enumerate() {
        let previous = runs[..index].iter().rev().find_map(unit);
        let is_minute =
            previous == Some('h') || runs[index + 1..].iter().find_map(unit) == Some('s');
        let is_elapsed = time.is_duration() && previous.is_none();
        let padded = |value: i64| format!("{value:00$}", run.len());
        let named = |pattern: &str| at.strftime(pattern).to_string();
        text += &match (run[0], run.len()) {
            (Code('h'), _) if is_elapsed => padded(span.as_hours()),
            (Code('m'), _) if is_elapsed => padded(span.as_mins()),
            (Code('s'), _) if is_elapsed => padded(span.as_secs()),
            (Code('y'), ..=2) => named("%y"),
            (Code('y'), _) => named("%Y"),
            (Code('m'), ..=2) if is_minute => padded(at.minute().into()),
            (Code('m'), ..=2) => padded(at.month().into()),
            (Code('m'), 3) => named("%b"),
            (Code('m'), _) => named("%B"),
            (Code('d'), ..=2) => padded(at.day().into()),
            (Code('d'), 3) => named("%a"),
            (Code('d'), _) => named("%A"),
            (Code('h'), _) if tokens.contains(&Code('p')) => {
                padded(((at.hour() + 11) % 12 + 1).into())
            }
            (Code('h'), _) => padded(at.hour().into()),
            (Code('s'), _) => padded(at.second().into()),
            (Code('0'), count) => format!("{:.count$}", named("%3f")),
            (Code('p'), _) => named("%p"),
            (Code(other) | Literal(other), count) => other.to_string().repeat(count),
        };
    }
    Some(text)
}

fn general(value: f64) -> String {
    let value = significant(value);
    if value != 0.0 && !(1e-9..1e21).contains(&value.abs()) {
        format!("{value:E}")
    } else {
        value.to_string()
    }
}

/// Removes the error of binary arithmetic, as in 0.1 + 0.2, but no digit of a long number.
fn significant(value: f64) -> f64 {
    let rounded = format!("{value:.14e}");
    let is_short = rounded.contains("00000e") && value.abs() < EXACT_MAX;
    rounded.parse().ok().filter(|_| is_short).unwrap_or(value)
}

/// The first section of a format, without colours and padding. A condition becomes `<`.
fn tokens(code: &str) -> Vec<Token> {
    let mut rest = code.chars().take(CODE_CHARS_MAX);
    let mut tokens = Vec::new();
    while let Some(next) = rest.next() {
        match next {
            ';' => break,
            '"' => tokens.extend(rest.by_ref().take_while(|end| *end != '"').map(Literal)),
            '\\' => tokens.extend(rest.next().map(Literal)),
            '_' | '*' => _ = rest.next(),
            '[' => {
                let inner = String::from_iter(rest.by_ref().take_while(|end| *end != ']'));
                let lower = inner.to_ascii_lowercase();
                if let Some(currency) = inner.strip_prefix('$') {
                    tokens.extend(currency.chars().take_while(|end| *end != '-').map(Literal));
                } else if inner.starts_with(['<', '>', '=']) {
                    tokens.push(Code('<'));
                } else if lower.trim_matches(['h', 'm', 's']).is_empty() {
                    tokens.extend(lower.chars().map(Code));
                }
            }
            'Y' | 'M' | 'D' | 'H' | 'S' | 'E' => tokens.push(Code(next.to_ascii_lowercase())),
            other => tokens.push(Code(other)),
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_neither_invents_nor_hides_digits() {
        for (value, code, text) in [
            (1_234_567.1, "0.0000000000", "1234567.1000000000"),
            (3e6, "#,##0", "3000000"),
            (3e6, "#\\ ###\\ ##0.00", "3000000.00"),
            (7.0, "000", "007"),
            (0.125, "0.00", "0.125"),
            (0.0, "#,###;-#,###;0", "0"),
        ] {
            let mut format = NumberFormat::default();
            format.format_code = code.into();
            assert_eq!(number(value, Some(&format), &mut None), text);
        }
    }
}
