//! Downloads that a test reads partially.

use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use reqwest::Response;
use tests::client::Client;
use tests::cluster::{Cluster, eventually};
use tokio::runtime::Runtime;
use tokio::time::timeout;

/// Timeout of a download without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Downloads files from a cluster's first head.
pub(crate) struct Downloader {
    runtime: Runtime,
    client: Client,
}

/// A download, and the bytes read so far.
pub(crate) struct Download {
    response: Response,
    pub(crate) read: Vec<u8>,
}

/// How a download ended.
#[derive(Debug)]
pub(crate) enum End {
    /// Completely.
    Complete,
    /// With an error.
    Aborted,
}

impl Downloader {
    pub(crate) fn new(cluster: &Cluster) -> anyhow::Result<Downloader> {
        Ok(Downloader {
            runtime: Runtime::new()?,
            client: Client::for_admin(cluster)?.with_http1()?,
        })
    }

    /// Starts a download, and checks the response status.
    pub(crate) fn start(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        status: u16,
    ) -> anyhow::Result<Download> {
        let received = self
            .runtime
            .block_on(self.client.get_response(0, path, headers))?;
        let actual = received.status().as_u16();
        if actual != status {
            let text = self.runtime.block_on(received.text())?;
            anyhow::bail!("{path}: status {actual}, expected {status}: {text}");
        }
        let read = Vec::new();
        let response = received;
        Ok(Download { response, read })
    }

    /// Reads until at least `bytes` bytes were read in total.
    pub(crate) fn read(&self, download: &mut Download, bytes: usize) -> anyhow::Result<()> {
        while download.read.len() < bytes {
            let chunk = self.next(download)?.context("the download was aborted")?;
            download
                .read
                .extend_from_slice(&chunk.context("the download ended early")?);
        }
        Ok(())
    }

    /// Reads to the end.
    pub(crate) fn read_to_end(&self, download: &mut Download) -> anyhow::Result<End> {
        loop {
            match self.next(download)? {
                Ok(Some(chunk)) => download.read.extend_from_slice(&chunk),
                Ok(None) => return Ok(End::Complete),
                Err(_) => return Ok(End::Aborted),
            }
        }
    }

    /// Returns the next chunk, `None` at the end, or the error of an aborted download.
    fn next(&self, download: &mut Download) -> anyhow::Result<reqwest::Result<Option<Bytes>>> {
        let next = async { timeout(PROGRESS_TIMEOUT, download.response.chunk()).await };
        let next = self.runtime.block_on(next);
        next.context("the download makes no progress")
    }

    /// Returns the head's metric of open streams.
    fn streams(&self) -> anyhow::Result<u64> {
        let response = self.client.get_response(0, "/metrics", &[]);
        let text = self
            .runtime
            .block_on(async { Ok::<_, anyhow::Error>(response.await?.text().await?) })?;
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix("godocker_api_streams "));
        // Gauges are formatted with a fraction.
        let count = line.context("no metric godocker_api_streams")?;
        Ok(count.trim_end_matches(".0").parse()?)
    }

    /// Waits until exactly `count` streams are open.
    pub(crate) fn wait_streams(&self, count: u64) -> anyhow::Result<()> {
        eventually(&format!("{count} streams are open"), || {
            let open = self.streams()?;
            ensure!(open == count, "{open} are open");
            Ok(Some(()))
        })
    }
}

impl Download {
    /// Returns the announced length.
    pub(crate) fn length(&self) -> anyhow::Result<u64> {
        let text = self.header("content-length")?;
        Ok(text.parse()?)
    }

    pub(crate) fn header(&self, name: &str) -> anyhow::Result<String> {
        let value = self.response.headers().get(name);
        let value = value.with_context(|| format!("no header {name}"))?;
        Ok(value.to_str()?.to_owned())
    }
}

/// Returns the path of a file's content.
pub(crate) fn content(job: &str, path: &str) -> String {
    format!("/jobs/{job}/files/content?path={path}")
}
