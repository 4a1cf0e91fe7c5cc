//! Fetches the inputs that a job names on volumes and servers.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use model::files::fingerprint::InputsDigest;
use model::files::staging::{Input, Location, S3Object, VolumePath};
use safepath::{CopyOptions, Root, as_user};
use sha2::{Digest, Sha256};
use transport::message::SecretFile;

use super::http::{Http, Target, parse_url};
use super::s3::Bucket;
use super::{Transfer, TransferError, as_planned, describe, without_query};
use crate::uploads::UploadCache;

/// Pages of the listing of an S3 prefix. A page usually has 1,000 keys.
const LISTING_PAGES_MAX: usize = 2_000;
/// Keys of one page.
const PAGE_KEYS_MAX: usize = 10_000;

impl Transfer {
    /// Stops at the first error. Returns their paths in the working directory. Blocks.
    pub(super) fn fetch_named_inputs(
        &self,
        secrets: &[SecretFile],
        cache: Option<&Arc<UploadCache>>,
        read: &mut InputsDigest,
        options: &mut CopyOptions<'_>,
    ) -> Result<Vec<String>, TransferError> {
        let mut paths = Vec::new();
        let Some(staging) = &self.assignment.spec.staging else {
            return Ok(paths);
        };
        // A server can send zeros without end.
        options.makes_holes = false;
        let mut http = self.http()?;
        let entry = self.entry(cache)?;
        for input in self.row(&entry).inputs(&staging.inputs)? {
            let fetched = self.fetch(&input, secrets, read, &mut http, options);
            fetched.map_err(|cause| {
                let source = match input.source.as_str() {
                    "" => input.path.as_str(),
                    source => without_query(source),
                };
                let message = format!("input {source}: {}", cause.message);
                TransferError { message, ..cause }
            })?;
            paths.push(input.target().into());
        }
        Ok(paths)
    }

    /// Copies a file or a folder, and adds it to `read`.
    fn copy_from_volume(
        &self,
        source: VolumePath<'_>,
        (work, to): (&Root, &Path),
        read: &mut InputsDigest,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), TransferError> {
        let volume = self.volume(source.volume, false)?;
        let mut copy = || work.copy_from_volume(&volume, Path::new(source.path), to, options);
        if self.is_written(source) {
            return copy().map_err(describe);
        }
        let digest = as_user(&self.ids, || {
            if self.assignment.spec.attachments().lineage().step.is_some() {
                copy().map_err(describe)?;
                return Ok(self.examine_as_planned(&volume, source)?.digest());
            }
            // A change during the copy then shows as a difference. The copy has the better errors.
            let before = as_planned::examine(&volume, source);
            copy().map_err(describe)?;
            Ok::<_, TransferError>(before.map(|sum| sum.digest()).unwrap_or_default())
        });
        *read = read.then(digest.map_err(describe)??);
        Ok(())
    }

    fn fetch(
        &self,
        input: &Input,
        secrets: &[SecretFile],
        read: &mut InputsDigest,
        http: &mut Http<'_>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), TransferError> {
        let work = self.work()?;
        let to = Path::new(&input.path);
        if let Some(content) = &input.content {
            let written = work.copy_stream(content.as_bytes(), None, to, options);
            return written.map_err(describe);
        }
        if input.empty_directory {
            return work.create_directories(to, options).map_err(describe);
        }
        let source = Location::parse(&input.source)?;
        match source {
            Location::Volume(found) => {
                self.copy_from_volume(found, (&work, to), read, options)?;
                // The source could change after a check, but the copy cannot.
                if input.only_file {
                    work.open_file(to).map_err(describe)?;
                }
                Ok(())
            }
            Location::Http(url) => {
                let url = parse_url(url)?;
                self.download(&|| url.clone(), to, http, options)
            }
            Location::S3(object) if source.is_directory() => {
                self.download_all(object, secrets, to, http, options)
            }
            Location::S3(object) => {
                let bucket = Bucket::of(object, secrets)?;
                self.download(&|| bucket.download_url(object.key), to, http, options)
            }
        }
    }

    /// Downloads all objects whose keys begin with that of `prefix`.
    fn download_all(
        &self,
        prefix: S3Object<'_>,
        secrets: &[SecretFile],
        to: &Path,
        http: &mut Http<'_>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), TransferError> {
        let bucket = Bucket::of(prefix, secrets)?;
        let mut token = None;
        let mut is_empty = true;
        let mut last_keys = BTreeSet::new();
        for _ in 0..LISTING_PAGES_MAX {
            let (keys, next) = bucket.list(http, prefix.key, token)?;
            if keys.len() > PAGE_KEYS_MAX {
                return Err("the server has listed more keys than were requested".into());
            }
            if keys
                .last()
                .is_some_and(|key| !last_keys.insert(Sha256::digest(key)))
            {
                return Err("the server repeats its listing".into());
            }
            is_empty &= keys.is_empty();
            for key in &keys {
                // Such a key would have the node sign a request for an object outside the prefix.
                let name = key.strip_prefix(prefix.key);
                let name = name.filter(|name| name.split('/').all(|part| part != ".."));
                let name = name.ok_or("the server has listed a key outside the prefix")?;
                let path = format!("{}/{name}", to.display());
                let path = Path::new(path.trim_end_matches('/'));
                // Some tools store directories as empty objects.
                if key.ends_with('/') {
                    let created = self.work()?.create_directories(path, options);
                    created.map_err(describe)?;
                } else {
                    self.download(&|| bucket.download_url(key), path, http, options)?;
                }
            }
            token = match next {
                Some(_) => next,
                None if is_empty => return Err("no object has this prefix".into()),
                None => return Ok(()),
            };
        }
        Err(
            format!("the listing has more than {LISTING_PAGES_MAX} pages: use a longer prefix")
                .into(),
        )
    }

    fn download(
        &self,
        url: Target<'_>,
        to: &Path,
        http: &mut Http<'_>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), TransferError> {
        let download = http.get(url)?;
        if let Some(length) = download.length() {
            self.check_size(length).map_err(|error| error.to_string())?;
        }
        let modified = download.modified();
        let copied = self.work()?.copy_stream(download, modified, to, options);
        copied.map_err(describe)
    }
}
