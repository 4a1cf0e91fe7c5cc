//! Reads a path of one attempt. The package `results` answers if a kept copy has a part in that,
//! or if a guest asks; otherwise the node does.

use futures_util::{StreamExt, TryStreamExt, stream};
use results::read::{Answer, Audience, KeptFile, Listing};
use results::{ErrorKind, ReadError};

use super::FileTarget;
use crate::BackendError;
use crate::backend::files::{ArchiveKind, Content, FileError, OpenFile};
use crate::service::caller::Caller;

/// The revision of the clients that tell their users when something was not kept.
pub(super) const NOT_KEPT_REVISION: u32 = 4;

/// Opens a file.
pub(super) async fn open(caller: &Caller, target: &FileTarget) -> Result<OpenFile, BackendError> {
    let file = &target.file;
    match Box::pin(caller.service.results.open(file, audience(target))).await? {
        Answer::Found(kept) => Ok(opened(kept)),
        Answer::AskNode(known) => {
            let opened = caller.service.backend().files().open(file.clone()).await;
            opened.map_err(|error| clearer(error, known))
        }
    }
}

/// Lists a directory.
pub(super) async fn list(
    caller: &Caller,
    target: &FileTarget,
    after: Option<String>,
    limit: u32,
) -> Result<Listing, BackendError> {
    let of_node = || async {
        let files = caller.service.backend().files();
        let list = files
            .list(target.file.clone(), after.clone(), limit)
            .await?;
        Ok(Listing {
            entries: list.entries,
            more: list.more,
            missing: Vec::new(),
        })
    };
    let results = &caller.service.results;
    match Box::pin(results.list(
        &target.file,
        audience(target),
        after.as_deref(),
        limit as usize,
    ))
    .await?
    {
        Answer::Found(list) => Ok(list),
        Answer::AskNode(known) => of_node().await.map_err(|error| clearer(error, known)),
    }
}

/// Packs a file, or what is in a directory, for somebody who is no guest. Also returns the value
/// of [`api_types::header::ONLY_KEPT`].
pub(super) async fn archive(
    caller: &Caller,
    target: &FileTarget,
    kind: ArchiveKind,
) -> Result<(Content, Option<&'static str>), BackendError> {
    let of_node = || {
        caller
            .service
            .backend()
            .files()
            .archive(target.file.clone(), kind)
    };
    let archive = match Box::pin(caller.service.results.archive(&target.file, kind)).await? {
        Answer::Found(archive) => archive,
        Answer::AskNode(known) => {
            let content = of_node().await.map_err(|error| clearer(error, known))?;
            return Ok((content, None));
        }
    };
    let only_kept = match archive.lacks_node() {
        Some(_) if archive.is_covered() => Some("results"),
        Some(error) if caller.revision < NOT_KEPT_REVISION => return Err(error.clone().into()),
        Some(_) => Some("paths"),
        None => None,
    };
    let permit = caller.permit(&caller.service.admission.task_reads);
    let permit =
        permit.map_err(|error| BackendError::File(FileError::Retry, error.detail.clone()))?;
    let content = archive.into_stream().map_err(move |error| {
        let _held = &permit;
        error.into()
    });
    Ok((begun(Box::pin(content)).await?, only_kept))
}

pub(super) fn opened(kept: KeptFile) -> OpenFile {
    OpenFile {
        length: kept.length,
        version: kept.version,
        is_kept: true,
        send: Box::new(|offset, length| Box::pin(kept.read(offset, length).err_into())),
    }
}

/// Waits for the first bytes, so that a client that resumes at a damaged place gets the reason.
pub(super) async fn begun(mut content: Content) -> Result<Content, BackendError> {
    Ok(match content.try_next().await? {
        Some(first) => Box::pin(stream::iter([Ok(first)]).chain(content)),
        None => Box::pin(stream::empty()),
    })
}

/// The error of a node, unless what is `known` from the copy says more.
pub(super) fn clearer(error: BackendError, known: Option<ReadError>) -> BackendError {
    let is_gone = matches!(
        error,
        BackendError::Unreachable(_)
            | BackendError::Missing
            | BackendError::File(FileError::NoDirectory, _)
    );
    let is_missing = matches!(error, BackendError::File(FileError::Missing, _));
    let Some(known) = known else {
        return error;
    };
    let is_unread = known.is_damage() || known.kind == ErrorKind::StoreUnavailable;
    match (&known.kind, &error) {
        (ErrorKind::NodeUnavailable, BackendError::Unreachable(reason)) => {
            BackendError::Unreachable(format!("{reason}; {known}"))
        }
        (ErrorKind::NodeUnavailable, _) if is_gone => {
            BackendError::File(FileError::NoDirectory, format!("{error}; {known}"))
        }
        _ if is_gone || is_missing && is_unread => known.into(),
        _ => error,
    }
}

fn audience(target: &FileTarget) -> Audience {
    if target.is_for_guest {
        Audience::Guest
    } else {
        Audience::User
    }
}
