//! Parser of `/proc/PID/mountinfo` (proc(5)).
//!
//! Reading it does not access the mounted file systems, so an unreachable file server cannot block
//! it.

use std::fs::File;
use std::io::Read;

use crate::error::PathError;
use crate::limits::MOUNTINFO_BYTES_MAX;

/// Reads the mount points that the current thread sees.
pub(crate) fn mount_points() -> Result<Vec<Vec<u8>>, PathError> {
    let path = "/proc/thread-self/mountinfo".to_owned();
    let mut text = Vec::new();
    let read =
        File::open(&path).and_then(|file| file.take(MOUNTINFO_BYTES_MAX).read_to_end(&mut text));
    match read {
        Ok(_) => Ok(text
            .split(|byte| *byte == b'\n')
            .filter_map(parse_line)
            .collect()),
        Err(source) => Err(PathError::System {
            what: "read",
            path,
            source,
        }),
    }
}

fn parse_line(line: &[u8]) -> Option<Vec<u8>> {
    line.split(|byte| *byte == b' ').nth(4).map(unescape)
}

/// Decodes the octal escapes of the kernel (`\040`).
fn unescape(field: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(field.len());
    let mut index = 0;
    while index < field.len() {
        let escaped =
            (field[index] == b'\\').then(|| field.get(index + 1..index + 4).and_then(octal));
        match escaped.flatten() {
            Some(byte) => {
                bytes.push(byte);
                index += 4;
            }
            None => {
                bytes.push(field[index]);
                index += 1;
            }
        }
    }
    bytes
}

fn octal(digits: &[u8]) -> Option<u8> {
    digits.iter().try_fold(0_u8, |byte, digit| {
        let digit = digit.checked_sub(b'0').filter(|digit| *digit < 8)?;
        byte.checked_mul(8)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_parsed() {
        let line = br"36 35 98:0 /mnt\0401 /run/a\134b\012 rw,noatime shared:1 - ext4 /dev/root rw";
        let found = parse_line(line).unwrap();
        assert_eq!(found, b"/run/a\\b\n");
        assert_eq!(parse_line(b""), None);
        assert_eq!(unescape(br"a\9\77"), br"a\9\77");
    }
}
