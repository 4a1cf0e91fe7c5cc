//! Finds the blocks of zeros in a file, which its copy need not store.

/// The usual block of a file system.
const BLOCK_BYTES: usize = 4 << 10;

/// Consecutive blocks that all have only zeros, or all have data.
#[derive(PartialEq, Debug)]
pub(super) struct Run {
    pub(super) length: usize,
    pub(super) is_hole: bool,
}

/// The run at the start of `bytes`, which lie at `offset` in their file.
pub(super) fn first_run(bytes: &[u8], offset: u64) -> Run {
    let filled = usize::try_from(offset % BLOCK_BYTES as u64).unwrap_or(0);
    let (first, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - filled));
    let is_zero = |block: &[u8]| *block == [0; BLOCK_BYTES][..block.len()];
    let is_hole = is_zero(first);
    let alike = rest
        .chunks(BLOCK_BYTES)
        .take_while(|block| is_zero(block) == is_hole);
    Run {
        length: first.len() + alike.map(<[u8]>::len).sum::<usize>(),
        is_hole,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_end_at_the_blocks_of_the_file() {
        let mut bytes = vec![0; 3 * BLOCK_BYTES];
        bytes[BLOCK_BYTES] = 1;
        let run = |length, is_hole| Run { length, is_hole };
        assert_eq!(first_run(&bytes, 512), run(BLOCK_BYTES - 512, true));
        assert_eq!(first_run(&bytes[BLOCK_BYTES..], 0), run(BLOCK_BYTES, false));
        assert_eq!(first_run(&bytes[..7], 0), run(7, true));
    }
}
