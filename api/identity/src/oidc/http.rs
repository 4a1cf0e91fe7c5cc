//! Requests to an OpenID provider: only over HTTPS, without redirects, limited in time and size.

use std::io;
use std::time::Duration;

use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::Certificate;
use serde_json::Value;

use super::OidcSettings;
use crate::IdentityError;
use crate::limits::RESPONSE_BYTES_MAX;

pub(super) struct Http(reqwest::Client);

impl Http {
    pub(super) fn new(settings: &OidcSettings) -> Result<Http, IdentityError> {
        let invalid = |reason| IdentityError::misconfigured("ca_file", reason);
        let mut builder = reqwest::Client::builder()
            .https_only(true)
            .redirect(reqwest::redirect::Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(Duration::from_millis(settings.timeout_ms));
        if let Some(file) = &settings.ca_file {
            let roots = Certificate::from_pem_bundle(&crate::validate::read_ca_file(file)?)
                .unwrap_or_default();
            if roots.is_empty() {
                return Err(invalid(format!(
                    "{} contains no certificate in PEM",
                    file.display()
                )));
            }
            builder = builder.tls_certs_only(roots);
        }
        builder
            .build()
            .map(Http)
            .map_err(|error| invalid(error.to_string()))
    }
}

impl<'a> AsyncHttpClient<'a> for Http {
    type Error = io::Error;
    type Future = std::pin::Pin<Box<dyn Future<Output = io::Result<HttpResponse>> + Send + 'a>>;

    fn call(&'a self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let request = request.try_into().map_err(io::Error::other)?;
            let mut received = self.0.execute(request).await.map_err(io::Error::other)?;
            let mut response = HttpResponse::new(Vec::new());
            *response.status_mut() = received.status();
            *response.headers_mut() = received.headers().clone();
            while let Some(chunk) = received.chunk().await.map_err(io::Error::other)? {
                if response.body().len() + chunk.len() > RESPONSE_BYTES_MAX {
                    return Err(io::Error::other(format!(
                        "more than {RESPONSE_BYTES_MAX} bytes"
                    )));
                }
                response.body_mut().extend(chunk);
            }
            Ok(response)
        })
    }
}

/// Takes the ID token out of a response, so that the library does not parse it.
pub(super) struct WithoutIdToken<'a> {
    http: &'a Http,
    pub(super) id_token: std::sync::OnceLock<String>,
}

impl WithoutIdToken<'_> {
    pub(super) fn new(http: &Http) -> WithoutIdToken<'_> {
        WithoutIdToken {
            http,
            id_token: Default::default(),
        }
    }
}

impl<'a> AsyncHttpClient<'a> for WithoutIdToken<'_> {
    type Error = io::Error;
    type Future = <Http as AsyncHttpClient<'a>>::Future;

    fn call(&'a self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let mut response = self.http.call(request).await?;
            if let Ok(Value::Object(mut body)) = serde_json::from_slice(response.body())
                && let Some(Value::String(token)) = body.remove("id_token")
            {
                self.id_token.get_or_init(|| token);
                *response.body_mut() = serde_json::to_vec(&body)?;
            }
            Ok(response)
        })
    }
}
