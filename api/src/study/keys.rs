//! Stores the keys of a study as an upload of its user, and reads them.

use bytes::Bytes;
use model::State;
use model::command::UploadChange;
use model::files::upload::{Blob, Content, Digest, Part};
use model::jobs::study::Study;
use model::limits::PART_BYTES_MAX;
use study::Keys;

use crate::files::uploads::upload_id;
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

pub(super) async fn read(
    caller: &Caller,
    state: &State,
    name: &str,
    study: &Study,
) -> Result<Keys, Error> {
    let lost = || {
        let detail = format!("no head has the keys of study {name}, which say what has run");
        let hint = format!("wait for the heads; or use `goctl study rm {name}`, and run all again");
        Error::new(Code::Conflict, detail, hint)
    };
    let upload = state.uploads().get(caller.name(), study.keys);
    let upload = upload.filter(|it| it.is_complete).ok_or_else(lost)?;
    let mut bytes = Vec::new();
    for blob in upload.blobs() {
        let uploads = caller.service.backend().uploads();
        bytes.extend(uploads.read(caller.name().clone(), blob).await?);
    }
    let study = study.clone();
    let decode = move || Keys::decode(&bytes, |step| Some(study.job_of(step)?.0));
    blocking::run_if(true, decode).await?.ok_or_else(lost)
}

pub(super) async fn store(caller: &Caller, name: &str, keys: Keys) -> Result<Digest, Error> {
    let salt = (caller.service.now(), name.to_owned());
    let contents = blocking::run_if(true, move || parts_of(&keys.encode())).await?;
    let parts = Vec::from_iter(contents.iter().map(|(part, _)| *part));
    // Each version has an upload of its own, also if another study or run has equal keys.
    let content_id = upload_id(&Content::Files, &parts, None);
    let id = model::format::encode(&(content_id, salt));
    let id = Digest(checksum::Sha256::digest(&id));
    let create = UploadChange::Create {
        name: format!("keys of study {name:.100}"),
        content: Content::Files,
        parts,
    };
    caller.change_upload(id, create).await?;
    let uploads = caller.service.backend().uploads();
    for (part, content) in contents {
        let user = caller.name().clone();
        uploads.write(user, part.blob, content).await?;
    }
    caller.change_upload(id, UploadChange::Complete).await?;
    Ok(id)
}

fn parts_of(bytes: &[u8]) -> Vec<(Part, Bytes)> {
    let describe = |content: &[u8]| {
        let blob = Blob {
            digest: Digest(checksum::Sha256::digest(content)),
            size: u32::try_from(content.len()).unwrap_or(u32::MAX),
        };
        (Part { blob, entries: 0 }, Bytes::copy_from_slice(content))
    };
    bytes.chunks(PART_BYTES_MAX).map(describe).collect()
}
