//! A client of the OCI distribution protocol: describes and downloads manifests and blobs.
//!
//! It connects to registries that the administrator has listed, and to where these redirect it.
//! For a registry with TLS, every such URL must use HTTPS.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_core::error_chain::error_chain;
use reqwest::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};
use transport::message::{Descriptor, Digest, ImageError, RegistryCredentials};

use super::challenge::Challenge;

/// Timeout to connect to a registry.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for more data. Workers must have time left to ask another head.
const READ_TIMEOUT: Duration = Duration::from_secs(25);
/// Timeout to describe a manifest or blob, including the login.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a [`Repository`], with its token and the access to blobs, is used for new requests.
const REPOSITORY_AGE_MAX: Duration = Duration::from_secs(60);
/// Descriptors that one [`Repository`] keeps.
const DESCRIPTORS_MAX: usize = 256;
/// Maximum bytes of a manifest, as the OCI distribution specification recommends.
const MANIFEST_BYTES_MAX: usize = 4 << 20;
/// Maximum bytes of the response with a token.
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// Maximum bytes of a media type (RFC 6838).
const MEDIA_TYPE_BYTES_MAX: usize = 255;

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json";

/// The path of a repository, and the id of the credentials for it.
type RepositoryKey = (String, Option<String>);

/// Locked during a request, so that concurrent requests for a resource share one response.
type LastResponse = tokio::sync::Mutex<Option<Described>>;

/// One registry.
pub(super) struct Registry {
    client: Client,
    url: String,
    repositories: Mutex<HashMap<RepositoryKey, Arc<Repository>>>,
}

/// A repository, as seen with one set of credentials or with none.
pub(super) struct Repository {
    client: Client,
    url: String,
    path: String,
    credentials: Option<RegistryCredentials>,
    created: Instant,
    authorization: Mutex<Authorization>,
    described: Mutex<HashMap<Resource, Arc<LastResponse>>>,
}

/// A resource of a repository.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Resource {
    /// A manifest or an index, by its tag.
    Tag(String),
    Manifest(Digest),
    Blob(Digest),
}

#[derive(Clone)]
enum Authorization {
    None,
    Basic,
    Bearer(String),
}

struct Described {
    requested: Instant,
    result: Result<Descriptor, ImageError>,
}

#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

impl Registry {
    /// Fails with the reason if the system has no CA certificates.
    pub(super) fn new(domain: &str, uses_tls: bool) -> Result<Registry, String> {
        transport::tls::install_crypto();
        let mut client = Client::builder()
            .https_only(uses_tls)
            .referer(false)
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .user_agent(agent_core::USER_AGENT);
        if !uses_tls {
            // Skips loading the certificates of the system, which may have none.
            client = client.tls_certs_only([]);
        }
        let scheme = if uses_tls { "https" } else { "http" };
        let host = match domain {
            "docker.io" => "registry-1.docker.io",
            domain => domain,
        };
        Ok(Registry {
            client: client.build().map_err(|error| error_chain(&error))?,
            url: format!("{scheme}://{host}/v2"),
            repositories: Mutex::default(),
        })
    }

    /// Returns the repository that all requests with these credentials share.
    pub(super) fn repository(
        &self,
        path: &str,
        credentials: Option<RegistryCredentials>,
    ) -> Arc<Repository> {
        let mut all = self
            .repositories
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, repository| repository.created.elapsed() < REPOSITORY_AGE_MAX);
        let id = credentials.as_ref().map(|used| used.credential_id.clone());
        let repository = all.entry((path.to_owned(), id)).or_insert_with(|| {
            Arc::new(Repository {
                client: self.client.clone(),
                url: format!("{}/{path}", self.url),
                path: path.to_owned(),
                credentials,
                created: Instant::now(),
                authorization: Mutex::new(Authorization::None),
                described: Mutex::default(),
            })
        });
        repository.clone()
    }
}

impl Repository {
    /// Asks the registry for the descriptor, which proves that the credentials give access to the
    /// content. The response for a manifest is never older than this call.
    pub(super) async fn describe(&self, resource: &Resource) -> Result<Descriptor, ImageError> {
        let (called, last) = (Instant::now(), self.last_response(resource));
        let describe = async {
            let mut last = last.lock().await;
            if let Some(known) = &*last
                && (known.requested > called
                    || known.result.is_ok() && matches!(resource, Resource::Blob(_)))
            {
                return known.result.clone();
            }
            let requested = Instant::now();
            let result = self.request_descriptor(resource).await;
            *last = Some(Described {
                requested,
                result: result.clone(),
            });
            result
        };
        timeout(DESCRIBE_TIMEOUT, describe).await.map_err(|_| {
            tracing::warn!(repository = self.url, "registry request timed out");
            ImageError::Unreachable
        })?
    }

    /// Starts a download.
    pub(super) async fn get(&self, resource: &Resource) -> Result<Response, ImageError> {
        self.request(Method::GET, resource).await
    }

    fn last_response(&self, resource: &Resource) -> Arc<LastResponse> {
        let mut described = self
            .described
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if described.len() >= DESCRIPTORS_MAX {
            described.clear();
        }
        described.entry(resource.clone()).or_default().clone()
    }

    async fn request_descriptor(&self, resource: &Resource) -> Result<Descriptor, ImageError> {
        let response = match (self.request(Method::HEAD, resource).await, resource) {
            // Amazon's public registry, and URLs that are signed for GET, refuse HEAD. Only the
            // headers of the response are read.
            (Err(ImageError::Denied | ImageError::InvalidResponse), Resource::Blob(_)) => {
                self.get(resource).await?
            }
            (response, _) => response?,
        };
        let digest = match resource {
            Resource::Tag(_) => header(&response, "docker-content-digest").and_then(Digest::parse),
            Resource::Manifest(digest) | Resource::Blob(digest) => Some(*digest),
        };
        let size = header(&response, CONTENT_LENGTH.as_str()).and_then(|size| size.parse().ok());
        let media_type = header(&response, CONTENT_TYPE.as_str())
            .filter(|media_type| media_type.len() <= MEDIA_TYPE_BYTES_MAX)
            .unwrap_or("application/octet-stream");
        let (digest, size) = match (digest.zip(size), resource) {
            (Some(known), _) => known,
            (None, Resource::Blob(_)) => return Err(self.invalid("a blob has no Content-Length")),
            // Some registries omit these headers.
            (None, Resource::Tag(_) | Resource::Manifest(_)) => {
                let manifest = self.get(resource).await?;
                let manifest = self.read(manifest, MANIFEST_BYTES_MAX).await?;
                let computed = Digest(Sha256::digest(&manifest).into());
                (digest.unwrap_or(computed), manifest.len() as u64)
            }
        };
        Ok(Descriptor {
            digest,
            size,
            media_type: media_type.to_owned(),
        })
    }

    /// Sends a request, and once more after a login if the registry demands one.
    async fn request(&self, method: Method, resource: &Resource) -> Result<Response, ImageError> {
        let (path, accept) = match resource {
            Resource::Tag(tag) => (format!("manifests/{tag}"), MANIFEST_TYPES),
            Resource::Manifest(digest) => (format!("manifests/{digest}"), MANIFEST_TYPES),
            Resource::Blob(digest) => (format!("blobs/{digest}"), "*/*"),
        };
        let url = format!("{}/{path}", self.url);
        let send = |authorization| {
            let request = self.client.request(method.clone(), &url);
            let request = match authorization {
                Authorization::None => request,
                Authorization::Basic => self.with_password(request),
                Authorization::Bearer(token) => request.bearer_auth(token),
            };
            request.header(ACCEPT, accept).send()
        };
        let current = || {
            self.authorization
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let authorization = current().clone();
        let mut response = send(authorization).await.map_err(unreachable)?;
        // The target of a redirect must not decide who receives the credentials.
        let is_registry = Url::parse(&url).is_ok_and(|url| url.origin() == response.url().origin());
        if response.status() == StatusCode::UNAUTHORIZED && is_registry {
            let challenge = header(&response, WWW_AUTHENTICATE.as_str()).and_then(Challenge::parse);
            let authorization = match challenge.ok_or(ImageError::Denied)? {
                Challenge::Basic => Authorization::Basic,
                Challenge::Bearer { realm, service } => {
                    Authorization::Bearer(self.request_token(&realm, service).await?)
                }
            };
            *current() = authorization.clone();
            response = send(authorization).await.map_err(unreachable)?;
        }
        self.check_status(response)
    }

    async fn request_token(
        &self,
        realm: &str,
        service: Option<String>,
    ) -> Result<String, ImageError> {
        let mut url = Url::parse(realm).map_err(|_| self.invalid("the realm is not a URL"))?;
        url.query_pairs_mut()
            .append_pair("scope", &format!("repository:{}:pull", self.path))
            .extend_pairs(service.map(|service| ("service", service)));
        let request = match &self.credentials {
            // OAuth 2: the parameters are sent as a form.
            Some(credentials) if credentials.is_identity_token() => {
                url.query_pairs_mut()
                    .append_pair("grant_type", "refresh_token")
                    .append_pair("client_id", "godocker")
                    .append_pair("refresh_token", &credentials.secret());
                let form = url.query().unwrap_or_default().to_owned();
                url.set_query(None);
                let request = self.client.post(url).body(form);
                request.header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            }
            Some(_) | None => self.with_password(self.client.get(url)),
        };
        let response = self.check_status(request.send().await.map_err(unreachable)?)?;
        let body = self.read(response, TOKEN_BYTES_MAX).await?;
        let tokens = serde_json::from_slice::<TokenResponse>(&body).ok();
        let token = tokens.and_then(|tokens| tokens.access_token.or(tokens.token));
        token.ok_or_else(|| self.invalid("the response of the realm has no token"))
    }

    fn with_password(&self, request: RequestBuilder) -> RequestBuilder {
        match &self.credentials {
            Some(credentials) => request.basic_auth(&credentials.login, Some(credentials.secret())),
            None => request,
        }
    }

    fn check_status(&self, response: Response) -> Result<Response, ImageError> {
        match response.status() {
            StatusCode::OK => Ok(response),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(ImageError::Denied),
            StatusCode::NOT_FOUND => Err(ImageError::NotFound),
            StatusCode::TOO_MANY_REQUESTS => Err(ImageError::RateLimited),
            status => Err(self.invalid(&format!("HTTP {status}"))),
        }
    }

    async fn read(&self, mut response: Response, limit: usize) -> Result<Vec<u8>, ImageError> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            if body.len() + chunk.len() > limit {
                return Err(self.invalid(&format!("the body exceeds {limit} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    fn invalid(&self, reason: &str) -> ImageError {
        let repository = &self.url;
        tracing::warn!(repository, reason, "invalid response from a registry");
        ImageError::InvalidResponse
    }
}

fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// Logs an error of the connection. Omits the URL, which may contain a signature.
pub(super) fn unreachable(error: reqwest::Error) -> ImageError {
    let host = error.url().and_then(Url::host_str).map(str::to_owned);
    let error = error_chain(&error.without_url());
    tracing::warn!(host, error, "registry request failed");
    ImageError::Unreachable
}
