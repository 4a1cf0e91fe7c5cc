//! Tests of the files of the image cache.
#![allow(clippy::unwrap_used, reason = "tests")]

use futures_util::{StreamExt, stream};
use tokio::sync::oneshot;

use super::*;

fn describe(content: &[u8]) -> Descriptor {
    Descriptor {
        digest: Digest(Sha256::digest(content)),
        size: content.len() as u64,
        media_type: String::new(),
    }
}

fn sent(content: &'static [u8]) -> impl Stream<Item = Result<Bytes, ImageError>> {
    stream::iter([Ok(Bytes::from_static(content))])
}

async fn read_all(mut reader: Reader) -> Result<Vec<u8>, ImageError> {
    let mut content = Vec::new();
    while let Some(chunk) = reader.next().await? {
        content.extend(chunk);
    }
    Ok(content)
}

/// Reads `content` while the registry would send `download`.
async fn get(
    store: &Arc<Store>,
    content: &[u8],
    download: &'static [u8],
) -> Result<Vec<u8>, ImageError> {
    read_all(store.read("a", &describe(content), sent(download)).await?).await
}

#[tokio::test]
async fn readers_share_a_download_and_registries_share_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path().into(), 100, 0).unwrap();
    let (finish, finished) = oneshot::channel();
    let rest = stream::once(async { Ok(finished.await.unwrap()) });
    let layer = describe(b"layer");
    let download = sent(b"lay").chain(rest);
    let mut first = store.read("a", &layer, download).await.unwrap();
    assert_eq!(first.next().await, Ok(Some(b"lay".to_vec())));
    let second = store.read("a", &layer, stream::empty()).await.unwrap();
    drop(first);
    finish.send(Bytes::from_static(b"er")).unwrap();
    assert_eq!(read_all(second).await.unwrap(), b"layer");
    let other = store.read("b", &layer, stream::empty()).await.unwrap();
    assert_eq!(read_all(other).await, Err(ImageError::InvalidResponse));
}

#[tokio::test]
async fn download_without_readers_is_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path().into(), 100, 0).unwrap();
    let (mut finish, finished) = oneshot::channel();
    let download = stream::once(async { Ok(finished.await.unwrap()) });
    drop(
        store
            .read("a", &describe(b"layer"), download)
            .await
            .unwrap(),
    );
    finish.closed().await;
}

#[tokio::test]
async fn wrong_content_is_downloaded_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path().into(), 100, 0).unwrap();
    assert_eq!(get(&store, b"layer", b"LAYER").await.unwrap(), b"LAYER");
    for wrong in [&b"lay"[..], b"layers"] {
        let result = get(&store, b"layer", wrong).await;
        assert_eq!(result, Err(ImageError::InvalidResponse));
    }
    assert_eq!(get(&store, b"layer", b"layer").await.unwrap(), b"layer");

    let restart = || Store::open(dir.path().into(), 100, 0).unwrap();
    assert_eq!(get(&restart(), b"layer", b"").await.unwrap(), b"layer");
    let file = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap();
    fs::write(file.path(), b"la").unwrap();
    let store = restart();
    assert_eq!(get(&store, b"layer", b"layer").await.unwrap(), b"layer");
    fs::write(file.path(), b"lAyer").unwrap();
    assert_eq!(get(&store, b"layer", b"layer").await.unwrap(), b"lAyer");
    assert_eq!(get(&store, b"layer", b"layer").await.unwrap(), b"layer");
}

#[tokio::test]
async fn least_recently_used_files_without_readers_make_room() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path().into(), 8, 0).unwrap();
    for content in [b"aaaa", b"bbbb", b"aaaa", b"cccc"] {
        get(&store, content, content).await.unwrap();
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    let kept = store.read("a", &describe(b"aaaa"), stream::empty()).await;
    assert_eq!(get(&store, b"large", b"").await, Err(ImageError::Storage));
    assert_eq!(read_all(kept.unwrap()).await.unwrap(), b"aaaa");
    let too_large = Err(ImageError::TooLarge(model::Bytes(9)));
    assert_eq!(get(&store, b"too large", b"").await, too_large);

    let full_disk = Store::open(dir.path().into(), 100, u64::MAX).unwrap();
    assert_eq!(get(&full_disk, b"d", b"d").await, Err(ImageError::Storage));
}

#[tokio::test]
async fn only_the_downloader_is_denied() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path().into(), 100, 0).unwrap();
    let (fail, failed) = oneshot::channel();
    let download = stream::once(async { Err(failed.await.unwrap()) });
    let layer = describe(b"layer");
    let first = store.read("a", &layer, download).await.unwrap();
    let second = store.read("a", &layer, stream::empty()).await.unwrap();
    fail.send(ImageError::Denied).unwrap();
    assert_eq!(read_all(first).await, Err(ImageError::Denied));
    assert_eq!(read_all(second).await, Err(ImageError::Interrupted));
}
