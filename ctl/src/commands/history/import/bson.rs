//! Decodes BSON (<https://bsonspec.org/spec.html>) to JSON. Values that JSON does not have, such as
//! dates and object IDs, become null: no imported field has such a type.

use serde_json::{Map, Value};

/// MongoDB's limit for nested documents.
const DEPTH_MAX: usize = 100;

/// The bytes that are not decoded yet.
struct Reader<'a>(&'a [u8]);

/// Decodes one document; `None` if it is malformed.
pub(super) fn decode(bytes: &[u8]) -> Option<Value> {
    Reader(bytes).document(0).map(object)
}

fn object(fields: Vec<(String, Value)>) -> Value {
    Value::Object(Map::from_iter(fields))
}

impl<'a> Reader<'a> {
    fn document(&mut self, depth: usize) -> Option<Vec<(String, Value)>> {
        let length = self.length()?.checked_sub(size_of::<i32>())?;
        let mut content = Reader(self.take(length).filter(|_| depth < DEPTH_MAX)?);
        let mut fields = Vec::new();
        loop {
            let [kind] = content.array()?;
            if kind == 0 {
                return content.0.is_empty().then_some(fields);
            }
            fields.push((content.terminated()?, content.value(kind, depth + 1)?));
        }
    }

    fn value(&mut self, kind: u8, depth: usize) -> Option<Value> {
        let skipped = match kind {
            0x01 => return Some(f64::from_le_bytes(self.array()?).into()),
            // String, code, symbol.
            0x02 | 0x0D | 0x0E => {
                let length = self.length()?;
                let text = self.take(length)?.strip_suffix(&[0])?;
                return Some(String::from_utf8_lossy(text).into());
            }
            0x03 => return self.document(depth).map(object),
            0x04 => return Some(self.document(depth)?.into_iter().map(|it| it.1).collect()),
            0x08 => return Some((self.array()? != [0]).into()),
            0x10 => return Some(i32::from_le_bytes(self.array()?).into()),
            0x12 => return Some(i64::from_le_bytes(self.array()?).into()),
            // Binary data, after its subtype.
            0x05 => self.length()? + 1,
            // Undefined, null, maximum, minimum.
            0x06 | 0x0A | 0x7F | 0xFF => 0,
            // Object ID.
            0x07 => 12,
            // Date, timestamp.
            0x09 | 0x11 => 8,
            // Decimal number.
            0x13 => 16,
            _ => return None,
        };
        self.take(skipped).map(|_| Value::Null)
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn length(&mut self) -> Option<usize> {
        i32::from_le_bytes(self.array()?).try_into().ok()
    }

    fn terminated(&mut self) -> Option<String> {
        let length = self.0.iter().position(|byte| *byte == 0)?;
        Some(String::from_utf8_lossy(&self.take(length + 1)?[..length]).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The second example of the specification.
    const EXAMPLE: &[u8] = b"\x31\0\0\0\x04BSON\0\x26\0\0\0\x020\0\x08\0\0\0awesome\0\
        \x011\0\x33\x33\x33\x33\x33\x33\x14\x40\x102\0\xc2\x07\0\0\0\0";

    #[test]
    fn document_is_decoded_and_damage_does_not_panic() {
        let expected = json!({"BSON": ["awesome", 5.05, 1986]});
        assert_eq!(decode(EXAMPLE), Some(expected.clone()));
        for at in 0..EXAMPLE.len() {
            assert_eq!(decode(&EXAMPLE[..at]), None);
            let mut damaged = EXAMPLE.to_vec();
            damaged[at] = 0xFF;
            // The keys of an array are not read.
            let is_key = [15, 30, 41].contains(&at);
            assert_eq!(decode(&damaged) == Some(expected.clone()), is_key, "{at}");
        }
    }
}
