//! Reads the collections of a MongoDB dump, one record at a time.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use serde_json::Value;

use super::bson;
use crate::error::CliError;

/// The files of `mongodump`, `mongodump --gzip` and `mongoexport`.
const EXTENSIONS: [&str; 3] = ["bson", "bson.gz", "json"];
/// MongoDB's limit for a document, with room for the syntax of JSON.
const RECORD_BYTES_MAX: u32 = 64 << 20;

/// A document, or why it cannot be read.
pub(super) struct Record {
    /// The file, and the place in it.
    pub(super) position: String,
    pub(super) document: Result<Value, String>,
}

/// The records of a collection.
pub(super) struct Collection {
    name: String,
    /// `None` after damage that hides where the next record begins.
    file: Option<Box<dyn BufRead + Send + Sync>>,
    is_json: bool,
    /// Records or lines so far.
    count: u64,
}

impl Collection {
    /// Opens a collection; `None` if the directory has no file for it.
    pub(super) fn open(dir: &Path, collection: &str) -> Result<Option<Collection>, CliError> {
        let names = EXTENSIONS.map(|extension| format!("{collection}.{extension}"));
        let Some(name) = names.into_iter().find(|name| dir.join(name).exists()) else {
            return Ok(None);
        };
        let path = dir.join(&name);
        let failed = |error| CliError::failed(format!("cannot read {}: {error}", path.display()));
        let file = File::open(&path).map_err(failed)?;
        let file: Box<dyn BufRead + Send + Sync> = match name.ends_with(".gz") {
            true => Box::new(BufReader::new(MultiGzDecoder::new(file))),
            false => Box::new(BufReader::new(file)),
        };
        Ok(Some(Collection {
            is_json: name.ends_with(".json"),
            name,
            file: Some(file),
            count: 0,
        }))
    }
}

impl Iterator for Collection {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        loop {
            let file = self.file.as_mut()?;
            self.count += 1;
            let read = if self.is_json { line } else { document };
            let document = match read(file) {
                Ok(bytes) if bytes.is_empty() => return None,
                Ok(bytes) if self.is_json && bytes.trim_ascii().is_empty() => continue,
                Ok(bytes) if self.is_json => parse_json(&bytes),
                Ok(bytes) => bson::decode(&bytes).ok_or_else(|| "is not valid BSON".into()),
                Err(error) => {
                    self.file = None;
                    Err(format!("cannot read the file from here on: {error}"))
                }
            };
            let unit = if self.is_json { "line" } else { "record" };
            let position = format!("{}, {unit} {}", self.name, self.count);
            return Some(Record { position, document });
        }
    }
}

/// Reads a line; empty at the end.
fn line(file: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let (mut bytes, mut limited) = (Vec::new(), Read::take(file, RECORD_BYTES_MAX.into()));
    limited.read_until(b'\n', &mut bytes)?;
    if limited.limit() == 0 || bytes.starts_with(b"[") || bytes.trim_ascii_end() == b"{" {
        let message = "export one document per line, without --jsonArray and --pretty";
        return Err(io::Error::other(message));
    }
    Ok(bytes)
}

/// Reads a document, which begins with its length; empty at the end.
fn document(file: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    if file.fill_buf()?.is_empty() {
        return Ok(Vec::new());
    }
    let mut prefix = [0; 4];
    file.read_exact(&mut prefix)?;
    let length = u32::from_le_bytes(prefix);
    if !(5..=RECORD_BYTES_MAX).contains(&length) {
        return Err(io::Error::other(format!("{length} is not a valid length")));
    }
    let mut bytes = prefix.to_vec();
    bytes.resize(length as usize, 0);
    file.read_exact(&mut bytes[prefix.len()..])?;
    Ok(bytes)
}

fn parse_json(bytes: &[u8]) -> Result<Value, String> {
    let parsed = serde_json::from_slice(bytes);
    parsed.map_err(|error| format!("is not valid JSON at column {}", error.column()))
}

/// The text at a JSON pointer, unless it is empty.
pub(super) fn text<'a>(document: &'a Value, pointer: &str) -> Option<&'a str> {
    let text = document.pointer(pointer)?.as_str();
    text.filter(|text| !text.trim().is_empty())
}

/// The elements of the array at a JSON pointer.
pub(super) fn list<'a>(document: &'a Value, pointer: &str) -> &'a [Value] {
    let array = document.pointer(pointer).and_then(Value::as_array);
    array.map_or(&[], Vec::as_slice)
}

/// The number at a JSON pointer. It may be a string, also in Extended JSON: `{"$numberInt": "1"}`.
pub(super) fn number(document: &Value, pointer: &str) -> Option<f64> {
    let value = document.pointer(pointer)?;
    let extended = ["$numberInt", "$numberLong", "$numberDouble"].map(|key| value.get(key));
    let value = extended.into_iter().flatten().next().unwrap_or(value);
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
    number.filter(|number| number.is_finite())
}

/// Like [`number`], for whole numbers in the range of a type.
pub(super) fn integer<T: std::str::FromStr>(document: &Value, pointer: &str) -> Option<T> {
    number(document, pointer)?.to_string().parse().ok()
}
