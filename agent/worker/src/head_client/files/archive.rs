//! Sends a file or directory as an archive that is packed on the fly.

use std::io::{self, BufWriter, ErrorKind, Write};

use bytes::Bytes;
use safepath::{Format, PathError};
use tokio::sync::mpsc;
use transport::message::{ArchiveKind, FilesResponse};
use transport::{Stream, TransportError};

use super::error::FileErrorResponse;
use super::target::{FileTarget, blocking};
use crate::head_client::credit_sender::CreditSender;

/// Bytes buffered before they are sent: small, so that the archive starts arriving early.
const BUFFER_BYTES: usize = 64 << 10;
/// Maximum number of chunks queued between the archiver thread and the stream.
const QUEUE_MAX: usize = 1;

/// Writer of the archiver thread.
struct ChannelWriter(mpsc::Sender<Bytes>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(bytes);
        let sent = self.0.blocking_send(chunk);
        sent.map_err(|_| io::Error::from(ErrorKind::BrokenPipe))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) async fn send(
    target: FileTarget,
    kind: ArchiveKind,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    // Checked before archiver: after the first frame an error can only abort the stream.
    let checked = blocking(move || check(&target).map(|()| target)).await;
    let target = match checked {
        Ok(target) => target,
        Err(error) => return stream.sender.send(&error.into_response()).await,
    };
    stream.sender.send(&FilesResponse::Archive).await?;
    let (chunks, mut queue) = mpsc::channel(QUEUE_MAX);
    let archiver = tokio::task::spawn_blocking(move || write_archive(&target, kind, chunks));
    let mut sender = CreditSender::new(stream);
    while let Some(chunk) = queue.recv().await {
        sender.send(chunk).await?;
    }
    match archiver.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(TransportError::Closed(error.to_string())),
        Err(panic) => Err(TransportError::Closed(panic.to_string())),
    }
}

fn check(target: &FileTarget) -> Result<(), FileErrorResponse> {
    let result = match target.root.list(&target.path, None, 1) {
        Err(PathError::NotDirectory(_)) => target.root.open_file(&target.path).map(drop),
        listed => listed.map(drop),
    };
    result.map_err(|error| target.read_error(error))
}

fn write_archive(
    target: &FileTarget,
    kind: ArchiveKind,
    chunks: mpsc::Sender<Bytes>,
) -> Result<(), PathError> {
    let format = match kind {
        ArchiveKind::Tar => Format::Tar,
        ArchiveKind::TarGz => Format::TarGz,
        ArchiveKind::Zip => Format::Zip,
    };
    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, ChannelWriter(chunks));
    let packed = target
        .root
        .archive(&target.path, format, &mut writer, u64::MAX)?;
    writer.flush().map_err(PathError::Writer)?;
    tracing::debug!(?packed, "archived files of an attempt");
    Ok(())
}
