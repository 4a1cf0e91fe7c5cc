//! The S3 bucket in which a site stores kept results, as `CLUSTER/JOB/COPY/DIGEST`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::error_chain::error_chain;
use api::BackendError;
use api::backend::files::BucketBackend;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use model::files::upload::Blob;
use model::store::ReplicatedStore;
use model::{JobId, LogIndex};
use reqwest::{Certificate, Client, Method, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, S3Action, UrlStyle};
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

const SIGNATURE_TTL: Duration = Duration::from_secs(15 * 60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The pauses before a request is repeated.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const CONCURRENT_DELETES_MAX: usize = 8;

/// `[bucket]`: an S3 bucket for kept results; the same on all heads.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BucketConfig {
    /// The server and an existing bucket, as `https://HOST/BUCKET`; empty: the heads store them.
    pub url: String,
    /// The region of the bucket.
    pub region: String,
    /// File with `ACCESS_KEY:SECRET_KEY`. It is read for each request.
    pub credentials_file: PathBuf,
    /// File with the CA certificates of the server; empty: those of the system.
    pub ca_file: PathBuf,
}

pub(super) struct Bucket {
    config: BucketConfig,
    bucket: rusty_s3::Bucket,
    raft: raft::RaftNode,
    client: OnceCell<Client>,
}

impl Default for BucketConfig {
    fn default() -> Self {
        BucketConfig {
            url: String::new(),
            region: "us-east-1".into(),
            credentials_file: "/etc/godocker/bucket.credentials".into(),
            ca_file: PathBuf::new(),
        }
    }
}

impl BucketConfig {
    /// Returns the first invalid key, with the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        (!self.url.is_empty() && self.bucket().is_none())
            .then(|| ("bucket.url", "must be https://HOST/BUCKET".into()))
    }

    fn bucket(&self) -> Option<rusty_s3::Bucket> {
        let (server, name) = self.url.trim_end_matches('/').rsplit_once('/')?;
        let server = Url::parse(server)
            .ok()
            .filter(|url| url.path() == "/" && url.username().is_empty())?;
        rusty_s3::Bucket::new(server, UrlStyle::Path, name.to_owned(), self.region.clone()).ok()
    }
}

impl Bucket {
    /// `None` if none is configured.
    pub(super) fn new(config: BucketConfig, raft: raft::RaftNode) -> Option<Bucket> {
        Some(Bucket {
            bucket: config.bucket()?,
            config,
            raft,
            client: OnceCell::new(),
        })
    }

    fn prefix(&self, job: JobId, copy: LogIndex) -> String {
        format!("{}/{job}/{}/", self.raft.read().meta().cluster, copy.0)
    }

    async fn credentials(&self) -> Result<Credentials, BackendError> {
        let text = read("bucket.credentials_file", &self.config.credentials_file).await?;
        let (key, secret) = text
            .trim()
            .split_once(':')
            .ok_or_else(|| failed("bucket.credentials_file must have ACCESS_KEY:SECRET_KEY"))?;
        Ok(Credentials::new(key, secret))
    }

    async fn connect(&self) -> Result<Client, BackendError> {
        transport::tls::install_crypto();
        let mut client = Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(agent_core::USER_AGENT);
        if !self.config.ca_file.as_os_str().is_empty() {
            let pem = model::pem::normalize(
                read("bucket.ca_file", &self.config.ca_file)
                    .await?
                    .as_bytes(),
            );
            client = client.tls_certs_only(Certificate::from_pem_bundle(&pem).map_err(http_error)?);
        }
        spawn_blocking(|| client.build())
            .await
            .map_err(failed)?
            .map_err(http_error)
    }

    async fn send(&self, method: Method, url: Url, body: Bytes) -> Result<Vec<u8>, BackendError> {
        let client = self.client.get_or_try_init(|| self.connect()).await?;
        let once = || async {
            let response = client
                .request(method.clone(), url.clone())
                .body(body.clone())
                .send()
                .await;
            let (mut response, mut content) = (response.map_err(http_error)?, Vec::new());
            if !response.status().is_success() {
                return Err(failed(format!(
                    "{method} has the response {}",
                    response.status()
                )));
            }
            while content.len() < RESPONSE_BYTES_MAX
                && let Some(chunk) = response.chunk().await.map_err(http_error)?
            {
                content.extend_from_slice(&chunk);
            }
            Ok(content)
        };
        for delay in RETRY_DELAYS {
            match once().await {
                Ok(content) => return Ok(content),
                Err(_) => tokio::time::sleep(delay).await,
            }
        }
        once().await
    }
}

#[async_trait::async_trait]
impl BucketBackend for Bucket {
    async fn write(
        &self,
        job: JobId,
        copy: LogIndex,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), BackendError> {
        let key = self.prefix(job, copy) + &blob.digest.hex();
        let url = self
            .bucket
            .put_object(Some(&self.credentials().await?), &key)
            .sign(SIGNATURE_TTL);
        self.send(Method::PUT, url, content).await.map(drop)
    }

    async fn read(&self, job: JobId, copy: LogIndex, blob: Blob) -> Result<Bytes, BackendError> {
        let key = self.prefix(job, copy) + &blob.digest.hex();
        let url = self
            .bucket
            .get_object(Some(&self.credentials().await?), &key)
            .sign(SIGNATURE_TTL);
        let content = self.send(Method::GET, url, Bytes::new()).await?;
        let verified =
            spawn_blocking(move || (blobs::blob_of(&content) == blob).then(|| content.into()));
        verified
            .await
            .map_err(failed)?
            .ok_or_else(|| failed(format!("{key} is damaged")))
    }

    async fn delete(&self, job: JobId, copy: LogIndex) -> Result<(), BackendError> {
        let prefix = self.prefix(job, copy);
        loop {
            let credentials = self.credentials().await?;
            let mut list = self.bucket.list_objects_v2(Some(&credentials));
            list.with_prefix(&prefix);
            let text = self
                .send(Method::GET, list.sign(SIGNATURE_TTL), Bytes::new())
                .await?;
            let page =
                ListObjectsV2::parse_response(&String::from_utf8_lossy(&text)).map_err(failed)?;
            let own = page
                .contents
                .iter()
                .filter(|object| object.key.starts_with(&prefix));
            let urls = Vec::from_iter(own.map(|object| {
                self.bucket
                    .delete_object(Some(&credentials), &object.key)
                    .sign(SIGNATURE_TTL)
            }));
            let is_last = urls.is_empty() || page.next_continuation_token.is_none();
            let delete =
                |url| async { self.send(Method::DELETE, url, Bytes::new()).await.map(drop) };
            stream::iter(urls)
                .map(Ok)
                .try_for_each_concurrent(CONCURRENT_DELETES_MAX, delete)
                .await?;
            if is_last {
                return Ok(());
            }
        }
    }
}

async fn read(key: &str, path: &Path) -> Result<String, BackendError> {
    tokio::fs::read_to_string(path)
        .await
        .map_err(|error| failed(format!("{key}: {error}")))
}

/// The URL is signed, and users see the message.
fn http_error(error: reqwest::Error) -> BackendError {
    failed(error_chain(&error.without_url()))
}

fn failed(cause: impl std::fmt::Display) -> BackendError {
    BackendError::Rejected(format!("the bucket of the site: {cause}"))
}
