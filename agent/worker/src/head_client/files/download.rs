//! Sends a byte range of a file, up to the length that it had when it was opened.

use std::fs::{File, Metadata};
use std::io::SeekFrom;
use std::os::unix::fs::MetadataExt;

use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use transport::limits::FILE_FRAME_MAX;
use transport::message::{ByteRange, FileError, FilesResponse};
use transport::{Stream, TransportError};

use super::error::FileErrorResponse;
use super::target::{FileTarget, blocking};
use crate::head_client::credit_sender::CreditSender;

pub(super) async fn send(target: FileTarget, stream: &mut Stream) -> Result<(), TransportError> {
    let opened = blocking(move || {
        let opened = target.root.open_file(&target.path);
        let opened = opened.map_err(|error| target.read_error(error))?;
        let metadata = opened.file.metadata().map_err(|error| FileErrorResponse {
            code: FileError::Failed,
            message: error.to_string(),
        })?;
        Ok((opened.file, metadata))
    });
    let (file, metadata) = match opened.await {
        Ok(opened) => opened,
        Err(error) => return stream.sender.send(&error.into_response()).await,
    };
    let content = FilesResponse::Content {
        length: metadata.len(),
        version: version(&metadata),
    };
    stream.sender.send(&content).await?;
    let Some(range) = stream.receiver.receive::<ByteRange>().await? else {
        return Ok(());
    };
    send_range(file, range, stream).await
}

async fn send_range(
    file: File,
    range: ByteRange,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    let mut file = tokio::fs::File::from_std(file);
    let closed = |error: std::io::Error| TransportError::Closed(error.to_string());
    file.seek(SeekFrom::Start(range.offset))
        .await
        .map_err(closed)?;
    let mut sender = CreditSender::new(stream);
    let mut buffer = vec![0; FILE_FRAME_MAX];
    let mut remaining = range.length;
    while remaining > 0 {
        let max =
            usize::try_from(remaining).map_or(FILE_FRAME_MAX, |length| length.min(FILE_FRAME_MAX));
        let count = file.read(&mut buffer[..max]).await.map_err(closed)?;
        if count == 0 {
            return Err(TransportError::Closed(
                "the file was truncated while it was read".into(),
            ));
        }
        sender.send(buffer[..count].to_vec().into()).await?;
        remaining -= count as u64;
    }
    Ok(())
}

/// Returns a hash that changes with the content: of inode, size and times. It includes ctime, which
/// a job cannot set, unlike mtime.
pub(super) fn version(metadata: &Metadata) -> u64 {
    let mut hash = Sha256::new();
    let times = [
        metadata.mtime(),
        metadata.mtime_nsec(),
        metadata.ctime(),
        metadata.ctime_nsec(),
    ];
    for number in [metadata.ino(), metadata.size()] {
        hash.update(number.to_le_bytes());
    }
    for number in times {
        hash.update(number.to_le_bytes());
    }
    let hash: [u8; 32] = hash.finalize().into();
    hash[..8]
        .iter()
        .fold(0, |version, byte| version << 8 | u64::from(*byte))
}
