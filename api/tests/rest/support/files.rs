//! Mock job files: one in-memory directory for all attempts.

use std::collections::BTreeMap;
use std::sync::Mutex;

use api::backend::BackendError;
use api::backend::files::{
    ArchiveKind, Content, FileBackend, FileEntry, FileError, FileKind, FileList, FileRef, OpenFile,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use model::files::disk_usage::RemainingQuota;
use model::files::fingerprint::{Fingerprint, Fingerprints};
use model::files::record::{Record, RecordKind, RecordQuery, Section, log_name};
use model::files::upload::Blob;
use model::users::UserName;

use super::NOW;

/// A mock file backend. `files` holds the files by path, or the error of every request.
pub struct MockFiles {
    pub files: Mutex<Result<BTreeMap<String, Vec<u8>>, BackendError>>,
    /// The requests received.
    pub requested: Mutex<Vec<FileRef>>,
    /// Downloads fail after this many bytes.
    pub fail_after_bytes: Mutex<Option<usize>>,
    /// The blobs of uploads.
    pub blobs: Mutex<BTreeMap<(UserName, Blob), Bytes>>,
}

impl Default for MockFiles {
    fn default() -> Self {
        MockFiles {
            files: Mutex::new(Ok(BTreeMap::new())),
            requested: Mutex::default(),
            fail_after_bytes: Mutex::default(),
            blobs: Mutex::default(),
        }
    }
}

impl MockFiles {
    fn stored(&self, at: &FileRef) -> Result<BTreeMap<String, Vec<u8>>, BackendError> {
        self.requested.lock().unwrap().push(at.clone());
        self.files.lock().unwrap().clone()
    }
}

fn missing(path: &str) -> BackendError {
    BackendError::File(FileError::Missing, format!("`{path}`: no such file"))
}

#[async_trait::async_trait]
impl FileBackend for MockFiles {
    async fn probe(&self, _: FileRef) -> Result<(), BackendError> {
        Ok(())
    }

    async fn fingerprints(
        &self,
        _: FileRef,
        paths: Vec<model::files::fingerprint::AskedPath>,
    ) -> Result<Fingerprints, BackendError> {
        Ok(Fingerprints {
            paths: vec![Fingerprint::Missing; paths.len()],
            has_stamps: true,
        })
    }

    async fn list(
        &self,
        at: FileRef,
        after: Option<String>,
        limit: u32,
    ) -> Result<FileList, BackendError> {
        let stored = self.stored(&at);
        let limit = usize::try_from(limit).unwrap();
        let files = stored?.into_iter();
        let mut entries: Vec<FileEntry> = files
            .filter(|(name, _)| after.as_ref().is_none_or(|after| name > after))
            .map(|(name, content)| FileEntry {
                name,
                kind: FileKind::File,
                size: content.len() as u64,
                modified_ms: NOW.0,
                mode: 0o640,
                target: None,
            })
            .collect();
        let more = entries.len() > limit;
        entries.truncate(limit);
        Ok(FileList { entries, more })
    }

    async fn open(&self, at: FileRef) -> Result<OpenFile, BackendError> {
        let stored = self.stored(&at);
        let fail_after = *self.fail_after_bytes.lock().unwrap();
        let content = stored?.remove(&at.path).ok_or_else(|| missing(&at.path))?;
        let length = content.len() as u64;
        let version = content.iter().map(|byte| u64::from(*byte)).sum();
        let send = move |offset, length| -> Content {
            let begin = usize::try_from(offset).unwrap();
            let end = begin + usize::try_from(length).unwrap();
            let range = &content[begin..end];
            let sent = fail_after.unwrap_or(range.len()).min(range.len());
            let mut chunks: Vec<_> = range[..sent]
                .chunks(3)
                .map(Bytes::copy_from_slice)
                .map(Ok)
                .collect();
            if sent < range.len() {
                chunks.push(Err(BackendError::Unreachable("connection lost".into())));
            }
            Box::pin(stream::iter(chunks))
        };
        Ok(OpenFile {
            is_kept: false,
            length,
            version,
            send: Box::new(send),
        })
    }

    async fn archive(&self, at: FileRef, kind: ArchiveKind) -> Result<Content, BackendError> {
        let stored = self.stored(&at);
        stored?;
        let content: Content = Box::pin(stream::iter([Ok(Bytes::from(format!("{kind:?}")))]));
        Ok(content)
    }

    async fn write(
        &self,
        at: FileRef,
        limit: u64,
        _quotas: Vec<RemainingQuota>,
        mut content: Content,
    ) -> Result<u64, BackendError> {
        let stored = self.stored(&at);
        let mut stored = stored?;
        let mut data = Vec::new();
        while let Some(chunk) = content.next().await {
            data.extend_from_slice(&chunk?);
        }
        let bytes = data.len() as u64;
        assert!(bytes <= limit);
        stored.insert(at.path, data);
        *self.files.lock().unwrap() = Ok(stored);
        Ok(bytes)
    }

    async fn remove(&self, at: FileRef) -> Result<(), BackendError> {
        let stored = self.stored(&at);
        let mut stored = stored?;
        stored.remove(&at.path).ok_or_else(|| missing(&at.path))?;
        *self.files.lock().unwrap() = Ok(stored);
        Ok(())
    }

    /// Sends whole files, in one frame for each attempt.
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Content, BackendError> {
        let stored = self.stored(&at);
        let stored = stored?;
        let mut paths = Vec::from_iter(query.logs.iter().map(|log| log_name(*log).to_owned()));
        if paths.is_empty() {
            paths.extend(
                stored
                    .keys()
                    .filter(|path| path.starts_with(&at.path))
                    .cloned(),
            );
        }
        let mut frame = Vec::new();
        for path in paths {
            let Some(content) = stored.get(&path) else {
                continue;
            };
            let section = Section {
                length: content.len(),
                size: content.len() as u64,
                ..Section::default()
            };
            Record {
                path,
                kind: RecordKind::File(section),
            }
            .encode(&mut frame);
            frame.extend(content);
        }
        Record {
            path: String::new(),
            kind: RecordKind::End,
        }
        .encode(&mut frame);
        let frames = vec![Ok(Bytes::from(frame)); query.further.len() + 1];
        Ok(Box::pin(futures_util::stream::iter(frames)) as Content)
    }

    /// Stores the archive as one file.
    async fn unpack(&self, at: FileRef, archive: Content) -> Result<u64, BackendError> {
        self.write(at, u64::MAX, Vec::new(), archive).await
    }
}
