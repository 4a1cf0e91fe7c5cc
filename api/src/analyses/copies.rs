//! Gives a user the files, environments and images of an analysis, as uploads of that user.
//!
//! So the jobs of a run need nothing of the author, and count against their owner's quotas.

use std::collections::BTreeMap;

use api_types::analyses::SampleTable;
use api_types::jobs::request::JobRequest;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use model::State;
use model::command::UploadChange;
use model::files::stored_image::{ImageDraft, owner_of, prefix_of};
use model::files::upload::{Blob, Content, Digest, Part, Upload};
use model::jobs::image;
use model::limits::{ENTRIES_PART_BYTES_MAX, ENTRY_BYTES_MAX};
use model::row::SEPARATOR;
use model::users::UserName;
use sha2::{Digest as _, Sha256};

use crate::files::images::image_draft::NewImage;
use crate::files::uploads::upload_id;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The blobs that one request has in memory.
const BLOBS_AT_ONCE: usize = 2;
/// A table up to this size stays in the requests of the jobs.
const INLINE_TABLE_BYTES_MAX: usize = 256 << 10;

/// Copies for the steps of one run.
pub(super) struct Copies<'a> {
    caller: &'a Caller,
    state: &'a State,
    author: &'a UserName,
    /// The caller's name for each image that is copied.
    images: BTreeMap<String, String>,
}

impl<'a> Copies<'a> {
    pub(super) fn new(caller: &'a Caller, state: &'a State, author: &'a UserName) -> Copies<'a> {
        Copies {
            caller,
            state,
            author,
            images: BTreeMap::new(),
        }
    }

    /// Fails unless all that a step needs can be copied now.
    pub(super) fn check(&self, request: &JobRequest) -> Result<(), Error> {
        request
            .upload_ids()
            .try_for_each(|id| self.original(id).map(drop))
    }

    /// Lets a step name the copies.
    pub(super) async fn make(&mut self, request: &mut JobRequest) -> Result<(), Error> {
        for name in images_of(request) {
            if !self.images.contains_key(name) {
                let own = self.copy_image(name).await?;
                self.images.insert(name.clone(), own);
            }
            *name = self.images[name].clone();
        }
        let image = image::normalize(request.image.as_deref().unwrap_or_default());
        let ids = request.uploads.iter_mut();
        let ids = ids.chain(&mut request.entries_upload);
        for id in ids.chain(&mut request.environment) {
            let original = self.original(id)?;
            let mut content = original.content.clone();
            if let Content::Environment(environment) = &mut content {
                environment.image.clone_from(&image);
            }
            // The ID covers the parts, so this cannot pass for a build of the caller's own file.
            let own = upload_id(&content, &original.parts, None);
            let upload = Upload {
                content,
                ..original.clone()
            };
            self.copy(own, upload).await?;
            *id = own.to_string();
        }
        Ok(())
    }

    fn original(&self, id: &str) -> Result<&'a Upload, Error> {
        let upload = Digest::parse(id).and_then(|id| self.state.uploads().get(self.author, id));
        if let Some(upload) = upload.filter(|upload| upload.is_complete) {
            return Ok(upload);
        }
        let build = upload.and_then(Upload::environment).map(|own| own.build);
        if build.is_some_and(|job| self.state.job(job).is_some()) {
            let detail = "the software of this analysis is still being installed";
            return Err(Error::conflict(detail, "try again in a few minutes"));
        }
        Err(self.incomplete())
    }

    fn incomplete(&self) -> Error {
        let author = self.author;
        Error::conflict(
            format!("files or software of this analysis of {author} are lost, or failed to build"),
            "ask its author to offer it again",
        )
    }

    async fn copy(&self, id: Digest, upload: Upload) -> Result<(), Error> {
        create(self.caller, id, upload).await?;
        self.copy_missing(id).await?;
        let completed = self.caller.change_upload(id, UploadChange::Complete);
        completed.await.map(drop)
    }

    async fn copy_missing(&self, id: Digest) -> Result<(), Error> {
        let uploads = self.caller.service.backend().uploads();
        let user = self.caller.name();
        let missing = uploads.missing(user.clone(), id).await?;
        let copies = missing.into_iter().map(|blob| async move {
            let content = uploads.read(self.author.clone(), blob).await?;
            uploads.write(user.clone(), blob, content).await
        });
        let copies = stream::iter(copies).buffer_unordered(BLOBS_AT_ONCE);
        Ok(copies.try_collect().await?)
    }

    /// Only the author's own images are copied. The owner of any other decides who runs it.
    async fn copy_image(&self, name: &str) -> Result<String, Error> {
        let user = self.caller.name();
        if owner_of(name).as_ref() != Some(self.author) || self.author == user {
            return Ok(name.into());
        }
        let found = self.state.stored_image(name).map(|(_, upload)| upload);
        let found = found.filter(|upload| upload.is_complete);
        let original = found.ok_or_else(|| self.incomplete())?;
        let config = original.blobs().next().ok_or_else(|| self.incomplete())?;
        let uploads = self.caller.service.backend().uploads();
        let config = uploads.read(self.author.clone(), config).await?;
        let layers = original.layers().map(|(layer, parts)| {
            let blobs = parts.iter().map(|part| part.blob).collect();
            (layer.digest, layer.size, blobs)
        });
        let draft = ImageDraft {
            config: String::from_utf8_lossy(&config).into(),
            layers: layers.collect(),
        };
        let repository = original.name.trim_start_matches(&prefix_of(self.author));
        let own_name = format!("analyses/{repository}:latest");
        let image = NewImage::new(self.state, user, &own_name, draft)?;
        let pinned_name = image.pinned_name();
        if let Some(create) = image.create {
            self.caller.apply_and_read(create).await?;
        }
        let (blob, config) = image.config;
        uploads.write(user.clone(), blob, config).await?;
        self.copy_missing(image.id).await?;
        self.caller.apply(image.complete).await?;
        Ok(pinned_name)
    }
}

/// The images of a request and of its init steps.
pub(super) fn images_of(request: &mut JobRequest) -> Vec<&mut String> {
    let of_steps = request.init_steps.iter_mut().flat_map(|it| &mut it.image);
    request.image.iter_mut().chain(of_steps).collect()
}

/// A request with nothing but these samples. A long table becomes an upload of the caller.
pub(super) async fn store_table(caller: &Caller, table: SampleTable) -> Result<JobRequest, Error> {
    let SampleTable { columns, rows } = table;
    let mut request = JobRequest {
        columns,
        ..JobRequest::default()
    };
    let cell_bytes = rows.iter().flatten().map(|value| value.len() + 1);
    if cell_bytes.sum::<usize>() <= INLINE_TABLE_BYTES_MAX {
        request.rows = rows;
        return Ok(request);
    }
    let contents = encode(&rows)?;
    let parts = Vec::from_iter(contents.iter().map(|(part, _)| *part));
    let id = upload_id(&Content::Entries, &parts, None);
    let upload = Upload {
        name: format!("{} samples", rows.len()),
        content: Content::Entries,
        parts: parts.into(),
        is_complete: false,
        used_at: caller.service.now(),
        lost_at: None,
    };
    create(caller, id, upload).await?;
    let uploads = caller.service.backend().uploads();
    for (part, content) in contents {
        let user = caller.name().clone();
        uploads.write(user, part.blob, content).await?;
    }
    caller.change_upload(id, UploadChange::Complete).await?;
    request.entries_upload = Some(id.to_string());
    request.array = Some(format!("0-{}", rows.len() - 1));
    Ok(request)
}

async fn create(caller: &Caller, id: Digest, upload: Upload) -> Result<(), Error> {
    if caller
        .service
        .state()
        .uploads()
        .get(caller.name(), id)
        .is_some()
    {
        return Ok(());
    }
    let change = UploadChange::Create {
        name: upload.name,
        content: upload.content,
        parts: upload.parts.to_vec(),
    };
    caller.change_upload(id, change).await.map(drop)
}

/// The parts of an upload of entries.
fn encode(rows: &[Vec<String>]) -> Result<Vec<(Part, Bytes)>, Error> {
    let mut contents = vec![(0, String::new())];
    for (index, row) in rows.iter().enumerate() {
        let entry = row.join(&SEPARATOR.to_string()) + "\0";
        if entry.len() > ENTRY_BYTES_MAX {
            let place = format!("Row {}", index + 1);
            return Err(Error::invalid(place, "is too long", "shorten its values"));
        }
        match contents.last_mut() {
            Some((entries, text)) if text.len() + entry.len() <= ENTRIES_PART_BYTES_MAX => {
                *entries += 1;
                *text += &entry;
            }
            Some(_) | None => contents.push((1, entry)),
        }
    }
    let describe = |(entries, text): (u32, String)| {
        let blob = Blob {
            digest: Digest(Sha256::digest(&text).into()),
            size: u32::try_from(text.len()).unwrap_or(u32::MAX),
        };
        (Part { blob, entries }, text.into())
    };
    Ok(contents.into_iter().map(describe).collect())
}
