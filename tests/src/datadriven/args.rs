//! Parses a script line into positional words and `key=value` options.
//!
//! Words that a command does not use are an error, so that a misspelt option never passes for the
//! default.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, Result, bail, ensure};
use model::{Bytes, MilliCpus, Millis, Resources};

/// The unused words of a line.
pub(super) struct Args {
    positional: VecDeque<String>,
    options: BTreeMap<String, String>,
}

impl Args {
    /// Splits a line at spaces outside of double quotes.
    pub(super) fn parse(line: &str) -> Result<Args> {
        let (mut args, mut word, mut quoted, mut started) =
            (Vec::new(), String::new(), false, false);
        for character in line.chars() {
            match character {
                '"' => {
                    quoted = !quoted;
                    started = true;
                }
                ' ' if !quoted => {
                    if started {
                        args.push(std::mem::take(&mut word));
                    }
                    started = false;
                }
                other => {
                    word.push(other);
                    started = true;
                }
            }
        }
        ensure!(!quoted, "a quote is not closed");
        if started {
            args.push(word);
        }
        let mut split = Args {
            positional: VecDeque::new(),
            options: BTreeMap::new(),
        };
        for word in args {
            match word.split_once('=') {
                Some((key, value)) if is_key(key) => {
                    let previous = split.options.insert(key.into(), value.into());
                    ensure!(previous.is_none(), "option {key} is given twice");
                }
                Some(_) | None => split.positional.push_back(word),
            }
        }
        Ok(split)
    }

    /// Takes the next positional word.
    pub(super) fn next(&mut self, what: &str) -> Result<String> {
        self.positional
            .pop_front()
            .with_context(|| format!("{what} is missing"))
    }

    /// Takes the next positional word, if there is one.
    pub(super) fn maybe_next(&mut self) -> Option<String> {
        self.positional.pop_front()
    }

    /// Takes a positional word that switches something on, such as `requeue`.
    pub(super) fn flag(&mut self, name: &str) -> bool {
        let at = self.positional.iter().position(|word| word == name);
        at.and_then(|at| self.positional.remove(at)).is_some()
    }

    /// Takes all remaining positional words.
    pub(super) fn rest(&mut self) -> Vec<String> {
        self.positional.drain(..).collect()
    }

    /// Takes an option.
    pub(super) fn option(&mut self, key: &str) -> Option<String> {
        self.options.remove(key).map(|value| expand(&value))
    }

    /// Takes an option or its default.
    pub(super) fn option_or(&mut self, key: &str, default: &str) -> String {
        self.option(key).unwrap_or_else(|| default.into())
    }

    /// Takes a number.
    pub(super) fn number<T: std::str::FromStr>(&mut self, key: &str) -> Result<Option<T>> {
        let parse = |text: String| text.parse().ok().with_context(|| format!("{key}={text}"));
        self.option(key).map(parse).transpose()
    }

    /// Takes a duration.
    pub(super) fn length(&mut self, key: &str) -> Result<Option<Millis>> {
        self.option(key).map(|text| length(&text)).transpose()
    }

    /// Takes a size in bytes.
    pub(super) fn size(&mut self, key: &str) -> Result<Option<Bytes>> {
        self.option(key).map(|text| size(&text)).transpose()
    }

    /// Takes `cpu=`, `mem=` and `gpus=`, with defaults.
    pub(super) fn resources(&mut self, cpu: &str, memory: &str) -> Result<Resources> {
        let cpu = cpus(&self.option_or("cpu", cpu))?;
        Ok(Resources {
            cpu,
            memory: size(&self.option_or("mem", memory))?,
            gpus: self.number("gpus")?.unwrap_or(0),
            ..Resources::default()
        })
    }

    /// Takes a list such as `a:1,b:2`.
    pub(super) fn pairs<T: std::str::FromStr>(&mut self, key: &str) -> Result<Vec<(String, T)>> {
        let pair = |item: &str| {
            let (name, value) = item.split_once(':')?;
            Some((name.to_owned(), value.parse().ok()?))
        };
        let text = self.option_or(key, "");
        let pairs: Option<_> = text.split_terminator(',').map(pair).collect();
        pairs.with_context(|| format!("{key}={text}"))
    }

    /// Checks that every word was used.
    pub(super) fn finish(self) -> Result<()> {
        let Args {
            positional,
            options,
        } = self;
        ensure!(
            positional.is_empty() && options.is_empty(),
            "unknown words: {positional:?} {options:?}"
        );
        Ok(())
    }
}

fn is_key(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

/// Expands `x*200` to two hundred times `x`, and the escapes `\0`, `\r` and `\n`.
pub(super) fn expand(text: &str) -> String {
    let unescape = || {
        text.replace("\\0", "\0")
            .replace("\\r", "\r")
            .replace("\\n", "\n")
    };
    match text.rsplit_once('*') {
        Some((what, count)) => match count.parse() {
            Ok(count) => what.repeat(count),
            Err(_) => unescape(),
        },
        None => unescape(),
    }
}

/// Parses `250ms`, `5s`, `2m`, `1h`, `3d`.
pub(super) fn length(text: &str) -> Result<Millis> {
    let digits = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        other => bail!("{text}: unknown unit of time `{other}`"),
    };
    let count: u64 = digits.parse().with_context(|| text.to_owned())?;
    Ok(Millis(count.saturating_mul(unit)))
}

/// Parses `1.5`, `0.25`.
fn cpus(text: &str) -> Result<MilliCpus> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    ensure!(
        part.len() <= 3,
        "{text}: at most three decimals are allowed"
    );
    let part: u64 = format!("{part:0<3}")
        .parse()
        .with_context(|| text.to_owned())?;
    let whole: u64 = whole.parse().with_context(|| text.to_owned())?;
    Ok(MilliCpus(whole.saturating_mul(1000).saturating_add(part)))
}

/// Parses `512M`, `8G`, `7`.
pub(super) fn size(text: &str) -> Result<Bytes> {
    let digits = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let shift = match &text[digits.len()..] {
        "" => 0,
        "K" => 10,
        "M" => 20,
        "G" => 30,
        "T" => 40,
        other => bail!("{text}: unknown unit of size `{other}`"),
    };
    let count: u64 = digits.parse().with_context(|| text.to_owned())?;
    Ok(Bytes(count.saturating_mul(1 << shift)))
}

/// Parses `3` or `1..4`, with both ends included.
pub(super) fn range(text: &str) -> Result<std::ops::RangeInclusive<u64>> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let number = |text: &str| {
        text.parse()
            .with_context(|| format!("`{text}` is not a number"))
    };
    Ok(number(first)?..=number(last)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_parsed_with_units() {
        assert_eq!(cpus("1.5").unwrap(), MilliCpus(1500));
        assert_eq!(cpus("0.025").unwrap(), MilliCpus(25));
        assert_eq!(size("3G").unwrap(), Bytes::mebi(3072));
        assert_eq!(length("2m").unwrap(), Millis::seconds(120));
        assert!(length("2").is_err() && size("2X").is_err() && cpus("1.0005").is_err());
        assert_eq!(range("2..4").unwrap().count(), 3);
    }

    #[test]
    fn unused_word_is_an_error() {
        let mut args = Args::parse(r#"a key="two words" flag b"#).unwrap();
        assert_eq!(args.next("one").unwrap(), "a");
        assert!(args.flag("flag") && !args.flag("flag"));
        assert_eq!(args.option("key").unwrap(), "two words");
        assert!(args.finish().is_err());
    }
}
