//! The key sequence that detaches from a job, in the notation of Docker: `ctrl-p,ctrl-q`.

use std::fmt;
use std::str::FromStr;

/// Finds a key sequence in the input. The default has no keys and never matches.
#[derive(Clone, Debug, Default)]
pub struct DetachKeys {
    text: String,
    keys: Vec<u8>,
    /// The last input, which is a prefix of the keys.
    held: Vec<u8>,
}

impl DetachKeys {
    /// True if no sequence detaches.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the input for the job, and whether the sequence followed it. The beginning of the
    /// sequence is held back until the next key.
    pub fn filter(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(input.len());
        for key in input {
            self.held.push(*key);
            while !self.keys.starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            if !self.is_empty() && self.held == self.keys {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

impl FromStr for DetachKeys {
    type Err = String;

    fn from_str(text: &str) -> Result<DetachKeys, String> {
        if matches!(text, "" | "none") {
            return Ok(DetachKeys::default());
        }
        let key = |name: &str| match name.as_bytes() {
            [key] => Ok(*key),
            [
                b'c',
                b't',
                b'r',
                b'l',
                b'-',
                key @ (b'a'..=b'z' | b'@' | b'['..=b'_'),
            ] => Ok(key & 0x1f),
            _ => Err(format!(
                "`{name}` is not a key: use a character, or ctrl- and one of a-z @ [ \\ ] ^ _"
            )),
        };
        Ok(DetachKeys {
            text: text.into(),
            keys: text.split(',').map(key).collect::<Result<_, _>>()?,
            held: Vec::new(),
        })
    }
}

impl fmt::Display for DetachKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_sequence_is_removed_from_the_input() {
        let mut keys: DetachKeys = "ctrl-p,ctrl-q".parse().unwrap();
        assert_eq!(keys.filter(b"a\x10"), (b"a".to_vec(), false));
        assert_eq!(keys.filter(b"b\x11"), (b"\x10b\x11".to_vec(), false));
        assert_eq!(keys.filter(b"\x10\x10"), (b"\x10".to_vec(), false));
        assert_eq!(keys.filter(b"\x11c"), (Vec::new(), true));
        let mut none: DetachKeys = "none".parse().unwrap();
        assert_eq!(none.filter(b"\x10\x11"), (b"\x10\x11".to_vec(), false));
        assert!("ctrl-1".parse::<DetachKeys>().is_err());
    }
}
