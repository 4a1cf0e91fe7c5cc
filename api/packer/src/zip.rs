//! Zip format, written as a stream. Characters with a special meaning on some operating system are
//! written as `%NN`.

use std::io::{self, Write};

use ::zip::result::ZipError;
use ::zip::write::{FullFileOptions, SimpleFileOptions, StreamWriter};
use ::zip::{CompressionMethod, ZipWriter};

use crate::{Kind, Metadata, SkipReason};

/// Files from this size on use zip64. Below it, deflate cannot produce more than 4 GiB.
const LARGE_BYTES: u64 = 3 << 30;
/// The links that every job directory has, with their targets. An archive is complete without them.
const LOG_LINKS: [(&[u8], &[u8]); 2] = [(b"god.log", b"stdout.log"), (b"god.err", b"stderr.log")];

pub(crate) struct Zip<W: Write>(ZipWriter<StreamWriter<W>>);

impl<W: Write> Zip<W> {
    pub(crate) fn new(output: W) -> Zip<W> {
        Zip(ZipWriter::new_stream(output))
    }

    pub(crate) fn begin(
        &mut self,
        name: &[u8],
        kind: Kind<'_>,
        metadata: Metadata,
    ) -> io::Result<Result<(), SkipReason>> {
        map_duplicate(match kind {
            Kind::File(size) => self.0.start_file(portable(name), options(metadata, size)?),
            Kind::Directory => self.0.add_directory(portable(name), options(metadata, 0)?),
            Kind::Link(target) if LOG_LINKS.contains(&(name, target)) => Ok(()),
            Kind::Link(_) => return Ok(Err(SkipReason::Link)),
        })
    }

    pub(crate) fn append(&mut self, content: &[u8]) -> io::Result<()> {
        self.0.write_all(content)
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        self.0.finish()?;
        Ok(())
    }
}

fn options(metadata: Metadata, size: u64) -> io::Result<FullFileOptions<'static, 'static>> {
    let plain = SimpleFileOptions::default()
        .compression_method(CompressionMethod::Deflated)
        .last_modified_time(dos_time(metadata).unwrap_or_default())
        .unix_permissions(metadata.mode)
        .large_file(size >= LARGE_BYTES);
    let modified = u32::try_from(metadata.modified).ok();
    Ok(plain.with_extended_timestamp(modified, None, None)?)
}

/// The time in the local zone, for programs that do not read the extended timestamp.
fn dos_time(metadata: Metadata) -> Option<::zip::DateTime> {
    let time = jiff::Timestamp::from_second(u32::try_from(metadata.modified).ok()?.into()).ok()?;
    let time = jiff::tz::TimeZone::system().to_datetime(time);
    let parts = [
        time.month(),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
    ];
    let [month, day, hour, minute, second] = parts.map(i8::cast_unsigned);
    ::zip::DateTime::from_date_and_time(
        time.year().cast_unsigned(),
        month,
        day,
        hour,
        minute,
        second,
    )
    .ok()
}

/// Maps the error for duplicate names, which is detected before anything is written. It occurs if
/// the directory is modified while it is read.
fn map_duplicate(result: Result<(), ZipError>) -> io::Result<Result<(), SkipReason>> {
    match result {
        Ok(()) => Ok(Ok(())),
        Err(ZipError::InvalidArchive(_)) => Ok(Err(SkipReason::Changed)),
        Err(error) => Err(error.into()),
    }
}

/// Encodes a name so that it is valid on every operating system. Different names stay different.
fn portable(name: &[u8]) -> String {
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for character in chunk.valid().chars() {
            let is_drive_colon = character == ':' && text.len() == 1;
            if is_drive_colon || matches!(character, '%' | '\\') || character.is_control() {
                let mut bytes = [0; 4];
                escape(&mut text, character.encode_utf8(&mut bytes).as_bytes());
            } else {
                text.push(character);
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

fn escape(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        text.push_str(&format!("%{byte:02X}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_percent_encoded() {
        assert_eq!(portable("grüße/a b".as_bytes()), "grüße/a b");
        assert_eq!(portable(b"a\\..\\b"), "a%5C..%5Cb");
        assert_eq!(portable(b"C:/x:y"), "C%3A/x:y");
        assert_eq!(portable(b"100%\xff\n"), "100%25%FF%0A");
    }
}
