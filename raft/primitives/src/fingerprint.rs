//! The parts of the digest by which a node describes a path on a volume.

/// The low bits of a digest that stand for [`Detail::Content`], and for [`Detail::Times`].
const CONTENT_BITS: u32 = 48;
const TIMES_BITS: u32 = 88;

/// How much of a digest counts. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Detail {
    /// Names, sizes and the targets of links, and all bytes if the path was read.
    Content,
    /// The time of modification of each file, and whether it is executable.
    Times,
    /// The inode and the ctime of each file, unless the path was read.
    #[default]
    Stamps,
}

/// Joins the hashes of each [`Detail`] of a path. One that was read has no stamps.
pub fn digest(content: u64, times: u64, stamps: Option<u64>) -> [u8; 16] {
    let content = u128::from(content) & Detail::Content.mask();
    let times = (u128::from(times) << CONTENT_BITS) & Detail::Times.mask();
    let stamps = u128::from(stamps.unwrap_or(0)) << TIMES_BITS;
    (stamps | times | content).to_be_bytes()
}

impl Detail {
    /// True if two digests differ at most in the details after this one.
    pub fn is_equal(self, one: [u8; 16], other: [u8; 16]) -> bool {
        (u128::from_be_bytes(one) ^ u128::from_be_bytes(other)) & self.mask() == 0
    }

    /// Equal for digests that differ at most in the details after this one.
    pub fn shorten(self, digest: [u8; 16]) -> u64 {
        let bits = u128::from_be_bytes(digest) & self.mask();
        let [high, low] = [bits >> 64, bits & u128::from(u64::MAX)];
        u64::try_from(high ^ low).unwrap_or_default()
    }

    fn mask(self) -> u128 {
        match self {
            Detail::Content => (1 << CONTENT_BITS) - 1,
            Detail::Times => (1 << TIMES_BITS) - 1,
            Detail::Stamps => u128::MAX,
        }
    }
}
