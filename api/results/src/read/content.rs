//! The bytes of kept files. What the store does not deliver comes from the node, but only if it has
//! the digest that the copy names.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::{Either, select};
use model::files::kept::index::{DATA_BLOB_BYTES, EntryKind, StoredFile};
use model::files::record::{Position, RecordQuery, Tail};
use model::files::upload::Blob;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::streams::Streams;
use super::{Attempt, PATIENCE};
use crate::cluster::Results;
use crate::copy::{Fragment, StoredCopy};
use crate::error::{ErrorKind, ReadError};
use crate::item::Kind;
use crate::node::FileRef;
use crate::paths::log_at;
use crate::store::blob_of;

/// A kept file, and where it has come from.
pub(super) struct Source {
    pub(super) copy: Arc<StoredCopy>,
    pub(super) file: StoredFile,
    pub(super) on_node: FileRef,
}

/// Reads kept files, one after the other.
pub(super) struct Content {
    results: Results,
    nodes: Streams,
    /// The last blob, which the cache may drop before all of it is sent.
    held: Option<(Loaded, OwnedSemaphorePermit)>,
    /// The last blob that is known to be damaged.
    damaged: Option<(Blob, ReadError)>,
    /// True if the last load has failed or was overtaken by a node.
    is_store_slow: bool,
}

/// Verified bytes: a whole blob, or one fragment of it.
#[derive(Clone)]
struct Loaded {
    blob: Blob,
    content: Bytes,
}

impl Content {
    pub(super) fn new(results: &Results) -> Content {
        Content {
            results: results.clone(),
            nodes: Streams::new(results),
            held: None,
            damaged: None,
            is_store_slow: false,
        }
    }

    /// Reads a short range within a file.
    pub(super) async fn read(
        &mut self,
        source: &Source,
        range: Range<u64>,
    ) -> Result<Bytes, ReadError> {
        let length = |range: Range<u64>| usize::try_from(range.end - range.start).unwrap_or(0);
        // A copy, because a slice would hold its whole blob in the buffers of a slow client.
        let mut bytes = BytesMut::with_capacity(length(range.clone()));
        let mut at = range.start;
        while at < range.end {
            tokio::task::consume_budget().await;
            let fragment = source.copy.fragment(&source.file, at)?;
            let loaded = self.get(source, &fragment).await?;
            let mut part = &loaded.content[..];
            if loaded.blob == fragment.blob {
                part = &part[fragment.in_blob];
            }
            let rest = &part[length(fragment.offset..at)..];
            bytes.extend_from_slice(&rest[..rest.len().min(length(at..range.end))]);
            at = range.start + bytes.len() as u64;
        }
        Ok(bytes.freeze())
    }

    pub(super) async fn start_of_tail(
        &mut self,
        source: &Source,
        tail: Tail,
    ) -> Result<u64, ReadError> {
        let mut search = tail.search(source.file.size);
        while let Some(range) = search.next_block() {
            search.read(&self.read(source, range).await?);
        }
        Ok(search.start())
    }

    async fn get(&mut self, source: &Source, fragment: &Fragment) -> Result<Loaded, ReadError> {
        let suitable = [Some(fragment.blob), fragment.own];
        if let Some((held, _)) = &self.held
            && suitable.contains(&Some(held.blob))
        {
            return Ok(held.clone());
        }
        self.held = None;
        let store = &source.copy.store;
        let cached = suitable.into_iter().flatten().find_map(|blob| {
            let content = store.get(&source.copy.place, blob)?;
            Some(Loaded { blob, content })
        });
        let loaded = match cached {
            Some(cached) => cached,
            None => Box::pin(self.load(source, fragment)).await?,
        };
        self.held = store
            .try_hold(loaded.blob)
            .map(|permit| (loaded.clone(), permit));
        Ok(loaded)
    }

    /// Asks the store, and also the node once the store has failed or is late.
    async fn load(&mut self, source: &Source, fragment: &Fragment) -> Result<Loaded, ReadError> {
        let StoredCopy { store, place, .. } = &*source.copy;
        let blob = fragment.blob;
        let is_store_slow = std::mem::replace(&mut self.is_store_slow, true);
        let mut of_store = pin!(async {
            if let Some((damaged, error)) = &self.damaged
                && *damaged == blob
            {
                return Err(error.clone());
            }
            let read = self
                .results
                .checked(place, store.read(place, blob).await)
                .await;
            match &read {
                Ok(_) => self.is_store_slow = false,
                Err(error) if error.is_damage() => self.damaged = Some((blob, error.clone())),
                Err(_) => {}
            }
            read.map(|content| Loaded { blob, content })
        });
        let of_node = pin!(from_nodes(&mut self.nodes, source, fragment));
        let first = if !is_store_slow && let Ok(read) = timeout(PATIENCE, &mut of_store).await {
            Either::Left((read, of_node))
        } else {
            select(of_store, of_node).await
        };
        let (store_error, node_error) = match first {
            Either::Left((Ok(loaded), _)) | Either::Right((Ok(loaded), _)) => return Ok(loaded),
            Either::Left((Err(store_error), of_node)) => match of_node.await {
                Ok(loaded) => return Ok(loaded),
                Err(node_error) => (store_error, node_error),
            },
            Either::Right((Err(node_error), of_store)) => match of_store.await {
                Ok(loaded) => return Ok(loaded),
                Err(store_error) => (store_error, node_error),
            },
        };
        let is_gone = matches!(node_error.kind, ErrorKind::Removed | ErrorKind::Lost);
        let mut kind = store_error.kind.clone();
        if store_error.is_damage() && is_gone {
            kind = ErrorKind::Lost;
        }
        Err(kind.because(format!("{store_error}; {node_error}")))
    }
}

async fn from_nodes(
    nodes: &mut Streams,
    source: &Source,
    fragment: &Fragment,
) -> Result<Loaded, ReadError> {
    let content = match fragment.own {
        Some(_) => fetch(nodes, source.on_node.clone(), fragment).await?,
        None => Box::pin(rebuild(nodes, source, fragment.number)).await?,
    };
    let content = Bytes::from(content);
    let blob = fragment.own.unwrap_or(fragment.blob);
    if blob_of(&content).await != blob {
        return Err(differs());
    }
    source
        .copy
        .store
        .put(&source.copy.place, blob, content.clone());
    Ok(Loaded { blob, content })
}

/// Fetches all files in a blob, which has the only digest in a copy of version 3.
async fn rebuild(
    nodes: &mut Streams,
    source: &Source,
    number: usize,
) -> Result<Vec<u8>, ReadError> {
    let copy = &source.copy;
    let start = (number * DATA_BLOB_BYTES) as u64;
    let end = start + DATA_BLOB_BYTES as u64;
    let mut by_tree = BTreeMap::<u64, Vec<(String, Fragment)>>::new();
    for (.., blob) in &copy.manifest.entries {
        for entry in copy.entry_page(*blob).await?.iter() {
            if let EntryKind::File(file) = &entry.kind
                && file.start.max(start) < (file.start + file.size).min(end)
            {
                let fragment = copy.fragment(file, start.saturating_sub(file.start))?;
                by_tree
                    .entry(entry.tree)
                    .or_default()
                    .push((entry.path.clone(), fragment));
            }
        }
    }
    let mut content = vec![0; copy.manifest.data[number].size as usize];
    for (_, blob) in &copy.manifest.tasks {
        for task in copy.task_page(*blob).await?.iter() {
            for (_, tree) in &task.trees {
                for (path, fragment) in by_tree.remove(tree).unwrap_or_default() {
                    let file = FileRef {
                        attempt: copy.place.job.task_at(task.index).attempt(task.attempt),
                        node: copy.attempt_of(task).ok_or_else(differs)?.node,
                        path,
                        ..source.on_node.clone()
                    };
                    let bytes = fetch(nodes, file, &fragment).await?;
                    content[fragment.in_blob].copy_from_slice(&bytes);
                }
            }
        }
    }
    Ok(content)
}

/// The bytes that a file on a node has in place of a fragment.
async fn fetch(
    nodes: &mut Streams,
    file: FileRef,
    fragment: &Fragment,
) -> Result<Vec<u8>, ReadError> {
    let attempt = Attempt {
        is_published: false,
        id: file.attempt,
        node: file.node,
    };
    let query = RecordQuery {
        logs: Vec::from_iter(log_at(&file.path)),
        resume: Some(Position {
            path: file.path.clone(),
            offset: fragment.offset,
        }),
        ..RecordQuery::default()
    };
    nodes.request(vec![(file, query)]).await;
    let mut bytes = Vec::new();
    while bytes.len() < fragment.in_blob.len() {
        let next = match nodes.next(attempt).await {
            Err(_) if nodes.is_removed(attempt.node) => {
                Err(ErrorKind::Lost.because("its node was removed"))
            }
            next => next,
        };
        match next? {
            Some(item) if matches!(item.kind, Kind::File(_)) => {
                bytes.extend_from_slice(&item.content)
            }
            Some(_) | None => return Err(differs()),
        }
    }
    // Ends the transfer of the rest.
    nodes.request(Vec::new()).await;
    bytes.truncate(fragment.in_blob.len());
    Ok(bytes)
}

fn differs() -> ReadError {
    ErrorKind::Lost.because("its node no longer has the bytes that were kept")
}
