//! What a file is, by its first bytes.

/// Each format of tar since 1988 has `ustar` there.
const TAR_MARK_OFFSET: usize = 257;
/// A line for the shell comes before it.
const SIF_MARK_OFFSET: usize = 32;

/// The kind of a file that a user names as an image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content {
    /// An uncompressed tar archive.
    Tar,
    /// What [`decompressed`](crate::decompressed) reads, or refuses by name.
    Compressed,
    /// An image of Apptainer or Singularity.
    Sif,
    /// An image of Enroot, or an older one of Singularity.
    SquashFs,
    /// It has no zeros.
    Text,
    /// Anything else, also a file without content.
    Unknown,
}

impl Content {
    /// `start` has at least 512 bytes, or all of the file.
    pub fn of(start: &[u8]) -> Content {
        let has = |offset: usize, mark: &[u8]| {
            let rest = start.get(offset..);
            rest.is_some_and(|rest| rest.starts_with(mark))
        };
        let has_zero = start.contains(&0);
        if has_zero && has(TAR_MARK_OFFSET, b"ustar") {
            Content::Tar
        } else if crate::compression::is_compressed(start) {
            Content::Compressed
        } else if has(SIF_MARK_OFFSET, b"SIF_MAGIC") {
            Content::Sif
        } else if has_zero && has(0, b"hsqs") {
            Content::SquashFs
        } else if has_zero || start.is_empty() {
            Content::Unknown
        } else {
            Content::Text
        }
    }
}
