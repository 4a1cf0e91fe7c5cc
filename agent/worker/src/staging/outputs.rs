//! Copies the outputs of an attempt to volumes and servers, and lists the files that were copied.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::files::staging::{COPIED_FILES_NAME, CopiedFile, CopiedFiles, Location, Output};
use model::limits::COPIED_FILES_BYTES_MAX;
use safepath::{CopyOptions, Kind, PathError, Root};
use transport::message::SecretFile;

use super::http::{Http, parse_url};
use super::matches::{Search, join, parse_pattern};
use super::s3::Bucket;
use super::{Transfer, TransferError, describe, without_query};
use crate::files::replace_json;
use crate::uploads::UploadCache;

/// Bytes of the list of copied files besides its entries.
const LIST_OVERHEAD_BYTES: usize = 64;

/// The state of copying all outputs.
struct Copier<'a> {
    transfer: &'a Transfer,
    secrets: &'a [SecretFile],
    search: &'a Search<'a>,
    http: Http<'a>,
    /// Bytes that were copied.
    total: u64,
    list: CopiedFiles,
    /// Bytes of the list as JSON.
    list_bytes: usize,
}

/// An output of this task, with its index.
type Indexed<'a> = (usize, &'a Output);

impl Transfer {
    /// Copies all outputs, even if one fails. Returns the first error. Blocks.
    pub(crate) fn copy_outputs(
        &self,
        secrets: &[SecretFile],
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<(), TransferError> {
        let entry = self.entry(cache)?;
        let search = Search {
            work: &self.work()?,
            check: &|| self.check_abort(),
        };
        let mut copier = Copier {
            transfer: self,
            secrets,
            search: &search,
            http: self.http()?,
            total: 0,
            list: CopiedFiles::default(),
            list_bytes: LIST_OVERHEAD_BYTES,
        };
        let mut first_error = Ok(());
        let staging = self.assignment.spec.staging.iter();
        for (index, output) in staging.flat_map(|staging| &staging.outputs).enumerate() {
            let output = self.row(&entry).output(output)?;
            let with_pattern = search.split_wildcards(&output);
            let copied = copier.copy_output((index, with_pattern.as_ref().unwrap_or(&output)));
            let copied = copied.map_err(|cause| {
                let (path, destination) = (&output.path, without_query(&output.destination));
                format!("output {path}:{destination}: {}", cause.message).into()
            });
            first_error = first_error.and(copied);
        }
        let path = self.attempt_dir.dir.join(COPIED_FILES_NAME);
        if let Err(error) = replace_json(&path, &copier.list) {
            let attempt = self.attempt_dir.attempt;
            tracing::warn!(%attempt, %error, "cannot write the list of outputs");
        }
        first_error
    }
}

impl Copier<'_> {
    fn copy_output(&mut self, indexed @ (_, output): Indexed<'_>) -> Result<(), TransferError> {
        let (search, top) = (self.search, Path::new(&output.path));
        if output.optional && !search.exists(top) {
            return Ok(());
        }
        if output.pattern.is_empty() {
            return self.copy(indexed, top);
        }
        let (patterns, mut has_matched) = (parse_pattern(&output.pattern), false);
        let _ = search.matches(top, &patterns, &mut |path, _| {
            has_matched = true;
            self.copy(indexed, path).map(ControlFlow::Continue)
        })?;
        match has_matched || output.optional {
            true => Ok(()),
            false => Err(format!("nothing matches {}", output.pattern).into()),
        }
    }

    /// Copies the file or directory at `path`, which is that of the output or below it.
    fn copy(&mut self, indexed: Indexed<'_>, path: &Path) -> Result<(), TransferError> {
        let (search, location) = (self.search, indexed.1.location()?);
        let volume = location.volume();
        if let Some(name) = volume {
            let to = join(Path::new(location.path()), &target(indexed.1, path));
            self.copy_to_volume(&self.transfer.volume(name, true)?, path, &to)?;
        }
        let mut visit = |path: &Path, kind: Kind, size: u64| {
            match volume {
                None => self.upload(indexed.1, location, path)?,
                Some(_) if self.list.truncated => return Ok(ControlFlow::Break(())),
                Some(_) => {}
            }
            if kind == Kind::File {
                self.record(indexed, path, size);
            }
            Ok::<_, TransferError>(ControlFlow::Continue(()))
        };
        match search.work.open_file(path) {
            Ok(file) => visit(path, Kind::File, file.length).map(drop),
            Err(PathError::Directory(_)) => search
                .files(path, &mut |path, entry| visit(path, entry.kind, entry.size))
                .map(drop),
            Err(error) => Err(describe(error)),
        }
    }

    fn copy_to_volume(
        &mut self,
        volume: &Root,
        from: &Path,
        to: &Path,
    ) -> Result<(), TransferError> {
        let (transfer, total) = (self.transfer, &mut self.total);
        let mut options = CopyOptions {
            makes_holes: false,
            temporary_name: &transfer.temporary_name(),
            is_durable: true,
            reserve: &mut |bytes| transfer.count(total, bytes),
        };
        let copied = volume.copy_from(self.search.work, from, to, &mut options);
        copied.map_err(describe)
    }

    fn upload(
        &mut self,
        output: &Output,
        location: Location<'_>,
        path: &Path,
    ) -> Result<(), TransferError> {
        let opened = self.search.work.open_file(path).map_err(describe)?;
        let (file, length) = (Arc::new(opened.file), opened.length);
        let counted = self.transfer.count(&mut self.total, length);
        counted.map_err(|error| error.to_string())?;
        let target = target(output, path);
        let target = target.to_str().ok_or("the name of a file is not UTF-8")?;
        if let Location::S3(object) = location {
            let is_joined = target.is_empty() || location.is_directory();
            let key = [object.key, target].join(if is_joined { "" } else { "/" });
            let bucket = Bucket::of(object, self.secrets)?;
            return Ok(bucket.upload(&mut self.http, &key, (&file, length))?);
        }
        // The URL parser drops tabs and line breaks, which can turn a name into `..`.
        if target.contains(['\t', '\n', '\r']) {
            return Err("the name of a file contains a tab or a line break".into());
        }
        let mut url = parse_url(&output.destination)?;
        if !target.is_empty()
            && let Ok(mut segments) = url.path_segments_mut()
        {
            segments.pop_if_empty().extend(target.split('/'));
        }
        self.http.put(&|| url.clone(), &file, 0..length)?;
        Ok(())
    }

    fn record(&mut self, (index, output): Indexed<'_>, path: &Path, size_bytes: u64) {
        let file = CopiedFile {
            output: index,
            path: below(output, path).to_string_lossy().into_owned(),
            size_bytes,
        };
        self.list_bytes += serde_json::to_vec(&file).map_or(0, |json| json.len() + ",".len());
        match self.list_bytes <= COPIED_FILES_BYTES_MAX {
            true => self.list.files.push(file),
            false => self.list.truncated = true,
        }
    }
}

/// The part of a path that follows that of the output.
fn below<'a>(output: &Output, path: &'a Path) -> &'a Path {
    path.strip_prefix(&output.path).unwrap_or(path)
}

/// What follows the destination of the output for this path; may be empty.
fn target(output: &Output, path: &Path) -> PathBuf {
    join(Path::new(output.appended_name()), below(output, path))
}
