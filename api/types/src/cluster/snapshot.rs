//! Backups of the cluster, and the format of their files.
//!
//! A file has a line with the format, a line with the [`Manifest`] as JSON, encrypted blocks that
//! each begin with their length (32 bits, big-endian), a length of zero, and the SHA-256 of
//! everything before. The checksum can therefore be verified without the passphrase. A head that
//! cannot finish a file ends it with the highest length, and a line with the cause.

use std::fmt;
use std::io::{self, BufRead, Read, Write};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

/// Minimum length of a passphrase, in bytes.
pub const PASSPHRASE_BYTES_MIN: usize = 16;
/// Maximum length of a passphrase, in bytes.
pub const PASSPHRASE_BYTES_MAX: usize = 1_024;

const FORMAT_LINE: &[u8] = b"GO-Docker snapshot 1\n";
const LINE_BYTES_MAX: u64 = 16 << 10;
const BLOCK_BYTES_MAX: u32 = 16 << 20;
/// In place of the length of a block: the cause of a failure follows.
const FAILURE: u32 = u32::MAX;

/// Request body of `POST /snapshots`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotRequest {
    /// Encrypts the backup: 16 to 1,024 bytes. The cluster does not store it.
    pub passphrase: String,
    /// Take the backup even if it lacks uploads. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_incomplete: Option<bool>,
}

impl fmt::Debug for SnapshotRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotRequest").finish_non_exhaustive()
    }
}

/// Describes a backup. It is not encrypted, but a change makes the decryption fail.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// Random ID of the backup.
    pub id: String,
    /// When it was taken.
    pub taken_at: String,
    /// ID of the cluster.
    pub cluster: String,
    /// Name of the cluster.
    pub cluster_name: String,
    /// Name of the head that took it.
    pub head: String,
    /// Version of that head's `goagent`.
    pub version: String,
    /// Index of the last log entry that it contains.
    pub index: u64,
    /// Number of nodes.
    pub nodes: u64,
    /// Number of unfinished jobs.
    pub active_jobs: u64,
    /// ID of the next job.
    pub next_job: u64,
    /// Size of the history, as `history.max_bytes` of the policy counts it.
    pub history_bytes: u64,
    /// Segments of the history that the head lacked, and so does the backup.
    pub missing_segments: u64,
    /// Uploads that it lacks, because they were lost or no responding head had them. Releases
    /// up to 0.2.0 did not count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_uploads: Option<u64>,
    /// The file that lists its kept results and images, if these are in a folder beside the backup.
    /// The path is relative to the directory of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_list: Option<String>,
}

impl Manifest {
    /// What the backup lacks; `None` if it is complete.
    pub fn lacks(&self) -> Option<String> {
        let counts = [
            (self.missing_uploads.unwrap_or(0), "of the uploads"),
            (self.missing_segments, "of the segments of the history"),
        ];
        let lacking = counts.into_iter().filter(|(count, _)| *count > 0);
        let texts = Vec::from_iter(lacking.map(|(count, what)| format!("{count} {what}")));
        (!texts.is_empty()).then(|| texts.join(" and "))
    }
}

/// Returns the passphrase in the text of a file, without the line break at its end.
///
/// # Errors
/// The allowed lengths, if it has another one.
pub fn parse_passphrase(text: &str) -> Result<&str, String> {
    let (min, max) = (PASSPHRASE_BYTES_MIN, PASSPHRASE_BYTES_MAX);
    let passphrase = text.trim_end_matches(['\r', '\n']);
    match (min..=max).contains(&passphrase.len()) {
        true => Ok(passphrase),
        false => Err(format!("a passphrase must have {min} to {max} bytes")),
    }
}

/// Writes the file of a backup.
pub struct Writer<W> {
    output: W,
    hash: Sha256,
}

impl<W: Write> Writer<W> {
    /// Writes the header. Also returns its SHA-256, the salt of the encryption.
    ///
    /// # Errors
    /// Those of the output.
    pub fn new(output: W, manifest: &Manifest) -> io::Result<(Writer<W>, [u8; 32])> {
        let header = [FORMAT_LINE, &serde_json::to_vec(manifest)?, b"\n"].concat();
        let hash = Sha256::new();
        let mut writer = Writer { output, hash };
        writer.write(&header)?;
        Ok((writer, Sha256::digest(&header).into()))
    }

    /// Writes a block.
    ///
    /// # Errors
    /// Those of the output, or if the block is empty or too large.
    pub fn write_block(&mut self, block: &[u8]) -> io::Result<()> {
        let length = u32::try_from(block.len()).ok();
        let length = length.filter(|length| (1..=BLOCK_BYTES_MAX).contains(length));
        let length = length.ok_or_else(|| invalid("a block has an invalid length"))?;
        self.write(&length.to_be_bytes())?;
        self.write(block)
    }

    /// Writes the end of the file.
    ///
    /// # Errors
    /// Those of the output.
    pub fn finish(mut self) -> io::Result<()> {
        self.write(&0_u32.to_be_bytes())?;
        self.output.write_all(&self.hash.finalize())?;
        self.output.flush()
    }

    /// Ends the file with the reason why it cannot be finished, which [`Reader`] reports.
    ///
    /// # Errors
    /// Those of the output.
    pub fn fail(mut self, cause: &str) -> io::Result<()> {
        self.write(&FAILURE.to_be_bytes())?;
        writeln!(self.output, "{cause}")?;
        self.output.flush()
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        self.output.write_all(bytes)
    }
}

/// Reads the file of a backup.
pub struct Reader<R> {
    input: R,
    hash: Sha256,
    /// The description. Only [`Reader::next_block`] verifies it, at the end.
    pub manifest: Manifest,
    /// SHA-256 of the header, the salt of the encryption.
    pub salt: [u8; 32],
}

impl<R: BufRead> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// Those of the input, or if it does not begin like a backup.
    pub fn new(mut input: R) -> io::Result<Reader<R>> {
        let mut header = Vec::new();
        (input.by_ref().take(LINE_BYTES_MAX)).read_until(b'\n', &mut header)?;
        if header != FORMAT_LINE {
            return Err(invalid("not a snapshot, or one of a newer release"));
        }
        (input.by_ref().take(LINE_BYTES_MAX)).read_until(b'\n', &mut header)?;
        let manifest = serde_json::from_slice(&header[FORMAT_LINE.len()..]);
        Ok(Reader {
            input,
            hash: Sha256::new_with_prefix(&header),
            manifest: manifest.map_err(|_| invalid("the snapshot is damaged: invalid header"))?,
            salt: Sha256::digest(&header).into(),
        })
    }

    /// Reads the next block; `None` at the end, after the checksum is verified.
    ///
    /// # Errors
    /// Those of the input, or if it is truncated or damaged. [`io::ErrorKind::Other`] with the
    /// cause that [`Writer::fail`] has written.
    pub fn next_block(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut length = [0; 4];
        self.read(&mut length)?;
        match u32::from_be_bytes(length) {
            0 => self.verify_end().map(|()| None),
            length @ 1..=BLOCK_BYTES_MAX => {
                let mut block = vec![0; length as usize];
                self.read(&mut block)?;
                Ok(Some(block))
            }
            FAILURE => {
                let mut cause = String::new();
                (self.input.by_ref().take(LINE_BYTES_MAX)).read_line(&mut cause)?;
                let cause = cause.replace(char::is_control, "");
                Err(io::Error::other(format!(
                    "the head could not finish the backup: {cause}"
                )))
            }
            _ => Err(invalid("the snapshot is damaged: a block is too large")),
        }
    }

    /// Reads the rest of the file, and verifies the checksum.
    ///
    /// # Errors
    /// Those of [`Reader::next_block`].
    pub fn verify(mut self) -> io::Result<Manifest> {
        while self.next_block()?.is_some() {}
        Ok(self.manifest)
    }

    fn verify_end(&mut self) -> io::Result<()> {
        let (expected, mut found) = (<[u8; 32]>::from(self.hash.clone().finalize()), [0; 32]);
        self.read(&mut found)?;
        if found != expected || !self.input.fill_buf()?.is_empty() {
            return Err(invalid("the snapshot is damaged: checksum mismatch"));
        }
        Ok(())
    }

    fn read(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        match self.input.read_exact(bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(invalid("the snapshot is truncated"))
            }
            result => result.map(|()| self.hash.update(bytes)),
        }
    }
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_file_names_the_cause() -> io::Result<()> {
        let mut file = Vec::new();
        let (mut writer, _) = Writer::new(&mut file, &Manifest::default())?;
        writer.write_block(b"first")?;
        writer.fail("the disk has failed")?;
        let error = Reader::new(&file[..])?.verify().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Other);
        assert!(error.to_string().ends_with(": the disk has failed"));
        Ok(())
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() -> io::Result<()> {
        let mut file = Vec::new();
        let (mut writer, _) = Writer::new(&mut file, &Manifest::default())?;
        writer.write_block(b"first")?;
        writer.write_block(b"second")?;
        writer.finish()?;
        let is_valid = |bytes: &[u8]| Reader::new(bytes).and_then(Reader::verify).is_ok();
        assert!(is_valid(&file));
        assert!(!is_valid(&[&file[..], b"x"].concat()));
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_valid(&damaged) && !is_valid(&file[..bit / 8]), "{bit}");
        }
        Ok(())
    }
}
