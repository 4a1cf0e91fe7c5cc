//! The S3 client for the bucket in which a site stores kept results.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_core::error_chain::error_chain;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use md5::{Digest, Md5};
use reqwest::{Certificate, Client, Method, StatusCode, Url};
use results::store::{Bucket, Object, Objects};
use results::{ErrorKind, ReadError};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const SIGNATURE_TTL: Duration = Duration::from_secs(15 * 60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The pauses before a request is repeated.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The time until a response begins, for a request without content.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// A bucket with Object Lock demands a checksum, and all servers know this one.
const CHECKSUM_HEADER: &str = "content-md5";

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
    /// The leader looks for damage by reading each kept job back at most once in so many days.
    pub check_interval_days: u16,
    /// The GiB that it reads for that in 30 days at most; 0: none.
    pub check_gib_per_month: u32,
}

struct Server {
    config: BucketConfig,
    bucket: rusty_s3::Bucket,
    client: OnceCell<Client>,
}

struct Request {
    method: Method,
    url: Url,
    /// The content with its checksum.
    body: Option<(Bytes, String)>,
}

struct Reply {
    method: Method,
    status: StatusCode,
    body: Bytes,
}

/// The body of an error. Its other fields may repeat the signature.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Refusal {
    code: String,
    message: String,
    region: String,
}

#[derive(Deserialize)]
enum List {
    ListBucketResult(Page),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Page {
    contents: Vec<Listed>,
    is_truncated: bool,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    key: String,
    #[serde(default)]
    size: u64,
}

impl Default for BucketConfig {
    fn default() -> Self {
        BucketConfig {
            url: String::new(),
            region: "us-east-1".into(),
            credentials_file: "/etc/godocker/bucket.credentials".into(),
            ca_file: PathBuf::new(),
            check_interval_days: 30,
            check_gib_per_month: 50,
        }
    }
}

impl BucketConfig {
    /// Returns the first invalid key, with the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        (!self.url.is_empty() && self.bucket().is_none())
            .then(|| ("bucket.url", "must be https://HOST/BUCKET".into()))
    }

    /// `None` if none is configured. It sends no request yet.
    pub fn connect(&self) -> Option<Bucket> {
        Some(Bucket(Arc::new(Server {
            bucket: self.bucket()?,
            config: self.clone(),
            client: OnceCell::new(),
        })))
    }

    /// Tries all that a head does with the bucket; `None` if none is configured.
    pub async fn check(&self) -> Option<Result<(), String>> {
        let key = format!("godocker-check-{:016x}", getrandom::u64().unwrap_or(0));
        Some(probe(&self.connect()?, &key).await)
    }

    fn bucket(&self) -> Option<rusty_s3::Bucket> {
        let (server, name) = self.url.trim_end_matches('/').rsplit_once('/')?;
        let server = Url::parse(server)
            .ok()
            .filter(|url| url.path() == "/" && url.username().is_empty())?;
        rusty_s3::Bucket::new(server, UrlStyle::Path, name.to_owned(), self.region.clone()).ok()
    }
}

/// Writes, reads, lists and deletes an object. The error is a text for administrators.
pub(super) async fn probe(bucket: &Bucket, key: &str) -> Result<(), String> {
    let probed = timeout(PROBE_TIMEOUT, bucket.probe(key)).await;
    probed
        .unwrap_or_else(|_| Err(silent(PROBE_TIMEOUT)))
        .map_err(|error| error.message)
}

impl Server {
    async fn credentials(&self) -> Result<Credentials, ReadError> {
        let text = read("bucket.credentials_file", &self.config.credentials_file).await?;
        let (key, secret) = text
            .trim()
            .split_once(':')
            .ok_or_else(|| failed("bucket.credentials_file must have ACCESS_KEY:SECRET_KEY"))?;
        Ok(Credentials::new(key, secret))
    }

    async fn connect(&self) -> Result<Client, ReadError> {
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

    /// Repeats a request after a failure that may not last. A silent server is not asked again.
    async fn send(&self, request: Request) -> Result<Reply, ReadError> {
        let client = self.client.get_or_try_init(|| self.connect()).await?;
        for delay in RETRY_DELAYS {
            match request.send(client).await? {
                Ok(reply) if !reply.is_temporary() => return Ok(reply),
                Err(error) if error.is_timeout() => return Err(http_error(error)),
                Ok(_) | Err(_) => sleep(delay).await,
            }
        }
        request.send(client).await?.map_err(http_error)
    }
}

#[async_trait::async_trait]
impl Objects for Server {
    async fn put(&self, key: &str, content: Bytes) -> Result<(), ReadError> {
        let body = content.clone();
        let checksum = spawn_blocking(move || BASE64_STANDARD.encode(Md5::digest(&body)))
            .await
            .map_err(failed)?;
        let credentials = self.credentials().await?;
        let mut put = self.bucket.put_object(Some(&credentials), key);
        put.headers_mut().insert(CHECKSUM_HEADER, checksum.clone());
        let request = Request {
            method: Method::PUT,
            url: put.sign(SIGNATURE_TTL),
            body: Some((content, checksum)),
        };
        self.send(request).await?.content().map(drop)
    }

    async fn get(&self, key: &str) -> Result<Option<Bytes>, ReadError> {
        let url = self
            .bucket
            .get_object(Some(&self.credentials().await?), key)
            .sign(SIGNATURE_TTL);
        self.send(Request::new(Method::GET, url))
            .await?
            .unless_missing()
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, ReadError> {
        let mut objects = Vec::new();
        let mut token = None::<String>;
        loop {
            let credentials = self.credentials().await?;
            let mut list = self.bucket.list_objects_v2(Some(&credentials));
            // The keys of copies need no encoding, and servers differ in theirs.
            list.query_mut().remove("encoding-type");
            list.with_prefix(prefix);
            if let Some(token) = token.clone() {
                list.with_continuation_token(token);
            }
            let reply = self
                .send(Request::new(Method::GET, list.sign(SIGNATURE_TTL)))
                .await?;
            let page = Page::parse(&reply.content()?)?;
            let own = page
                .contents
                .into_iter()
                .filter(|object| object.key.starts_with(prefix));
            objects.extend(own.map(|Listed { key, size }| Object { key, size }));
            match page.next_continuation_token.filter(|next| !next.is_empty()) {
                None if !page.is_truncated => return Ok(objects),
                Some(next) if Some(&next) != token.as_ref() => token = Some(next),
                Some(_) | None => return Err(failed("its list of objects cannot be continued")),
            }
        }
    }

    async fn delete(&self, key: &str) -> Result<(), ReadError> {
        let url = self
            .bucket
            .delete_object(Some(&self.credentials().await?), key)
            .sign(SIGNATURE_TTL);
        self.send(Request::new(Method::DELETE, url))
            .await?
            .unless_missing()
            .map(drop)
    }
}

impl Request {
    fn new(method: Method, url: Url) -> Request {
        Request {
            method,
            url,
            body: None,
        }
    }

    /// The outer error says that the server has not begun to respond in time.
    async fn send(&self, client: &Client) -> Result<reqwest::Result<Reply>, ReadError> {
        let mut request = client.request(self.method.clone(), self.url.clone());
        let mut limit = RESPONSE_TIMEOUT;
        if let Some((content, checksum)) = &self.body {
            request = request
                .header(CHECKSUM_HEADER, checksum)
                .body(content.clone());
            limit = REQUEST_TIMEOUT;
        }
        let response = timeout(limit, request.send())
            .await
            .map_err(|_| silent(limit))?;
        let receive = async {
            let mut response = response?;
            let mut body = Vec::new();
            while body.len() < RESPONSE_BYTES_MAX
                && let Some(chunk) = response.chunk().await?
            {
                body.extend_from_slice(&chunk);
            }
            Ok(Reply {
                method: self.method.clone(),
                status: response.status(),
                body: body.into(),
            })
        };
        Ok(receive.await)
    }
}

impl Reply {
    fn is_temporary(&self) -> bool {
        self.status.is_server_error()
            || matches!(
                self.status,
                StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT
            )
    }

    /// `None` if the object is missing. A missing bucket or the page of a proxy does not say that.
    fn unless_missing(self) -> Result<Option<Bytes>, ReadError> {
        if self.status == StatusCode::NOT_FOUND
            && (self.body.is_empty() || self.refusal().code == "NoSuchKey")
        {
            return Ok(None);
        }
        self.content().map(Some)
    }

    fn content(self) -> Result<Bytes, ReadError> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let Refusal {
            code,
            message,
            region,
        } = self.refusal();
        let mut text = format!("{} has the response {}", self.method, self.status);
        for (label, part) in [(": ", code), (": ", message), ("; its region is ", region)] {
            if !part.is_empty() {
                text += &format!(
                    "{label}{:.200}",
                    part.trim_end_matches('.').replace(char::is_control, " ")
                );
            }
        }
        Err(failed(text))
    }

    fn refusal(&self) -> Refusal {
        quick_xml::de::from_reader(&self.body[..]).unwrap_or_default()
    }
}

impl Page {
    /// Accepts any XML namespace, because Google's storage has another than Amazon's.
    fn parse(body: &[u8]) -> Result<Page, ReadError> {
        let parsed = quick_xml::de::from_reader(body);
        let List::ListBucketResult(page) =
            parsed.map_err(|error| failed(format!("its list of objects: {error}")))?;
        Ok(page)
    }
}

async fn read(key: &str, path: &Path) -> Result<String, ReadError> {
    tokio::fs::read_to_string(path)
        .await
        .map_err(|error| failed(format!("{key}: {error}")))
}

/// The URL is signed, and users see the message.
fn http_error(error: reqwest::Error) -> ReadError {
    failed(error_chain(&error.without_url()))
}

fn failed(cause: impl std::fmt::Display) -> ReadError {
    ErrorKind::StoreUnavailable.because(format!("the bucket of the site: {cause}"))
}

fn silent(time: Duration) -> ReadError {
    failed(format!("no response within {} s", time.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_both_namespaces_are_read_and_other_pages_are_refused() {
        for namespace in [
            "s3.amazonaws.com/doc/2006-03-01/",
            "doc.s3.amazonaws.com/2006-03-01",
        ] {
            let object =
                "<Contents><Key>a</Key><Generation>1</Generation><Size>7</Size></Contents>";
            let list = format!(
                "<?xml version='1.0'?><ListBucketResult xmlns='http://{namespace}'>\
                 <Name>b</Name>{object}{object}</ListBucketResult>"
            );
            let page = Page::parse(list.as_bytes()).unwrap();
            assert_eq!((page.contents.len(), page.contents[1].size), (2, 7));
        }
        assert!(Page::parse(b"<html><body>Log in</body></html>").is_err());
    }
}
