//! Pushes an image from an engine, an archive or a Dockerfile on this computer.

mod source;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use api_types::files::stored_image::{PushRequest, PushResponse, PushedLayer, StoredImageList};
use api_types::files::upload::{DIGEST_PREFIX, UploadPart};
use api_types::jobs::request::JobRequest;
use image_archive::{ImageArchive, Layer, Part};
use reqwest::Method;

pub use self::source::ImageSource;
use super::{ROUNDS_MAX, Source, blocking, send_missing};
use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::progress::Progress;
use crate::session::Session;

/// The packed parts of an image.
struct Spool {
    file: File,
    bytes: u64,
    quota: u64,
    progress: Progress,
}

/// True for a value of `--image` that is a path. No name of an image looks so.
pub fn is_path(text: &str) -> bool {
    text.starts_with(['.', '/'])
        || Path::new(text).is_absolute()
        || cfg!(windows) && text.contains('\\')
        || text
            .rsplit('/')
            .next()
            .is_some_and(|name| name.starts_with("Dockerfile") || name.starts_with("Containerfile"))
}

/// Pushes the image of a request if it is a path. That of a template gets a tag which stays.
pub(super) async fn attach(
    session: &Session,
    request: &mut JobRequest,
    is_template: bool,
) -> Result<(), CliError> {
    if let Some(name) = &request.image
        && !is_path(name)
        && Path::new(name).is_file()
    {
        crate::output::warn_once(&format!(
            "--image {name} names an image in a registry; for the file, write ./{name}"
        ));
    }
    if let Some(image) = request.image.as_mut().filter(|name| is_path(name)) {
        let name = |own: String, archive: &ImageArchive| {
            let tag = if is_template {
                crate::receipt::sha256(archive.config.to_string().as_bytes())
            } else {
                "latest".into()
            };
            format!(
                "local/{}:{tag:.12}",
                own.split(':').next().unwrap_or_default()
            )
        };
        let source = ImageSource {
            text: image.clone(),
            ..ImageSource::default()
        };
        *image = push(session, source, name)
            .await
            .map_err(|error| error.field("--image"))?
            .pinned_name;
    }
    Ok(())
}

/// Stores an image under the name that `choose_name` derives from its own.
///
/// # Errors
/// Returns an error if it cannot be built or read, or the cluster refuses it.
pub async fn push(
    session: &Session,
    source: ImageSource,
    choose_name: impl FnOnce(String, &ImageArchive) -> String,
) -> Result<PushResponse, CliError> {
    let StoredImageList {
        architectures,
        layers,
        quota_bytes: quota,
        ..
    } = session
        .client()?
        .request_json(&Request::get("/stored-images"))
        .await?;
    if architectures.is_empty() {
        return Err(CliError::failed("no node has a Docker engine").hint("use --environment"));
    }
    let text = source.text.clone();
    let failed = |error: io::Error| CliError::failed(format::sanitize(&format!("{text}: {error}")));
    let is_quiet = session.output.quiet;
    let (archive, name) = blocking(move || Ok(source.open(&architectures, is_quiet)))
        .await?
        .map_err(failed)?;
    let request = PushRequest {
        name: choose_name(name, &archive),
        config: archive.config.to_string(),
        layers: Vec::new(),
    };
    let archive = Arc::new(archive);
    // The second try also has the layers that only a failed head had.
    for known in [BTreeSet::from_iter(layers), BTreeSet::new()] {
        let archive = archive.clone();
        let pack = move || {
            let mut spool = Spool {
                file: temporary_file()?,
                bytes: 0,
                quota,
                progress: Progress::new(None).only_if(!is_quiet),
            };
            Ok((archive.pack(&known, &mut spool)?, spool.file))
        };
        let (layers, spool) = blocking(move || Ok(pack())).await?.map_err(failed)?;
        if let Some(pushed) = Box::pin(send(session, request.clone(), layers, spool)).await? {
            return Ok(pushed);
        }
    }
    Err(CliError::failed("the heads do not keep the image")
        .hint("ask an administrator to run goctl admin health"))
}

/// `None` if the heads still lack parts.
async fn send(
    session: &Session,
    mut request: PushRequest,
    layers: Vec<Layer>,
    spool: File,
) -> Result<Option<PushResponse>, CliError> {
    let describe = |part: &Part| UploadPart {
        digest: format!("{DIGEST_PREFIX}{}", hex::encode(part.digest)),
        size_bytes: part.size,
        entries: 0,
    };
    request
        .layers
        .extend(layers.iter().map(|layer| PushedLayer {
            digest: layer.digest.clone(),
            size_bytes: layer.size,
            parts: layer.parts.iter().map(describe).collect(),
        }));
    let parts = Vec::from_iter(layers.into_iter().flat_map(|layer| layer.parts));
    let (described, spool) = (
        Vec::from_iter(parts.iter().map(describe)),
        Mutex::new(spool),
    );
    let source: Source = Arc::new(move |index| {
        let content = parts[index].read(&spool.lock().unwrap_or_else(PoisonError::into_inner));
        content
            .map(Into::into)
            .map_err(|error| CliError::failed(format!("temporary file: {error}")))
    });
    let request = Request::new(Method::POST, "/stored-images")
        .body(&request)?
        .idempotent()
        .long_poll();
    let mut bytes = 0;
    for _ in 0..ROUNDS_MAX {
        let pushed: PushResponse = session.client()?.request_json_retrying(&request).await?;
        if pushed.missing.is_empty() {
            session.output.status(&match bytes {
                0 => "image: sent nothing: the cluster has all layers".into(),
                _ => format!("image: sent {}", format::size(bytes)),
            });
            return Ok(Some(pushed));
        }
        bytes += send_missing(session, &described, pushed.missing, &source).await?;
    }
    Ok(None)
}

/// `/tmp` is often in memory.
fn temporary_file() -> io::Result<File> {
    match std::env::var_os("TMPDIR") {
        Some(_) => tempfile::tempfile(),
        None => tempfile::tempfile_in("/var/tmp").or_else(|_| tempfile::tempfile()),
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes > self.quota {
            return Err(io::Error::other(format!(
                "it exceeds the quota of {}: put large data into a volume",
                format::size(self.quota)
            )));
        }
        let count = self
            .file
            .write(bytes)
            .map_err(|error| io::Error::other(format!("{error}: set TMPDIR to a larger disk")))?;
        self.bytes += count as u64;
        self.progress.show(self.bytes);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
