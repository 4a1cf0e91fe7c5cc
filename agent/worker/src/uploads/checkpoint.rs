//! Sends the archive of a checkpoint to the heads.

use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;

use model::files::checkpoint::Archive;
use model::files::upload::Part;
use model::limits::{PART_BYTES_MAX, UPLOAD_PARTS_MAX};
use safepath::PathError;
use transport::message::UploadOperation;

use super::spool::Spool;
use super::{AttemptUploads, aborted};

/// Takes an archive until its transfer must end.
struct Abortable<'a> {
    uploads: &'a AttemptUploads,
    spool: &'a mut Spool,
}

impl AttemptUploads {
    /// Stores what `pack` writes on a majority of the heads. Blocks.
    pub(crate) fn send_checkpoint(
        &self,
        pack: impl FnOnce(&mut (dyn Write + Send)) -> Result<(), PathError>,
    ) -> Result<Archive, PathError> {
        let spool = Spool::create(&self.cache.dir, self.cache.store.min_free());
        let spool = &mut spool.map_err(PathError::Reader)?;
        let mut writer = BufWriter::with_capacity(
            PART_BYTES_MAX,
            Abortable {
                uploads: self,
                spool,
            },
        );
        pack(&mut writer)?;
        writer.flush().map_err(PathError::Reader)?;
        drop(writer);
        self.send_spool(spool).map_err(PathError::Reader)
    }

    fn send_spool(&self, spool: &Spool) -> io::Result<Archive> {
        let bytes = spool.file.metadata()?.len();
        let length = usize::try_from(bytes).map_err(io::Error::other)?;
        let count = length.div_ceil(PART_BYTES_MAX);
        if count > UPLOAD_PARTS_MAX {
            return Err(io::Error::other(
                "it is too large for the heads; use --keep-on",
            ));
        }
        let read_part = |index: usize| {
            self.check_abort()?;
            let start = index * PART_BYTES_MAX;
            let mut content = vec![0; PART_BYTES_MAX.min(length - start)];
            spool.file.read_exact_at(&mut content, start as u64)?;
            io::Result::Ok(content)
        };
        let mut all = Vec::new();
        for index in 0..count {
            all.push(blobs::blob_of(&read_part(index)?));
        }
        let digest = blobs::blob_of(&model::format::encode(&all)).digest;
        let parts = all.iter().map(|&blob| Part { blob, entries: 0 }).collect();
        self.send_missing(
            &UploadOperation::SaveCheckpoint(digest, parts),
            &all,
            read_part,
        )?;
        Ok(Archive {
            digest,
            bytes,
            is_on_volume: false,
        })
    }

    fn check_abort(&self) -> io::Result<()> {
        if self.abort.borrow().is_some() {
            return Err(aborted());
        }
        Ok(())
    }
}

impl Write for Abortable<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.uploads.check_abort()?;
        self.spool.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.spool.flush()
    }
}
