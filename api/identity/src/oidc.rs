//! Single sign-on with OpenID Connect: the authorization code flow with PKCE.
//!
//! Each step reads the configuration and the keys of the provider again. So a new key works at
//! once, a withdrawn one never, and the steps may run on different heads.

mod claims;
mod http;
mod settings;
mod token;

use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreErrorResponseType,
    CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{
    AsyncHttpClient, AuthType, AuthenticationContextClass, AuthorizationCode, ClientId,
    ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet, EndpointSet, Nonce,
    OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError,
    Scope,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::claims::Person;
use self::http::Http;
pub use self::settings::{ClaimNames, OidcSettings};
use self::token::Signed;
use crate::{IdentityError, Secret};

/// The limit of the standard.
const SUBJECT_BYTES_MAX: usize = 255;
/// Characters of an error, which may quote the provider.
const REASON_CHARS_MAX: usize = 400;

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// The client of an OpenID provider.
pub struct Oidc {
    /// Its settings.
    pub settings: OidcSettings,
    secret: Option<Secret>,
    http: Http,
}

/// The secrets of a sign-on in progress.
#[derive(Serialize, Deserialize)]
pub struct Flow {
    /// The browser must return with this value.
    pub state: String,
    nonce: Nonce,
    verifier: PkceCodeVerifier,
    redirect: RedirectUrl,
}

impl Oidc {
    /// Creates the client, and contacts no server. Without a secret, it is a public client.
    ///
    /// # Errors
    /// [`IdentityError::Misconfigured`] if the CA certificates cannot be read.
    pub fn open(settings: OidcSettings, secret: Option<Secret>) -> Result<Oidc, IdentityError> {
        Ok(Oidc {
            http: Http::new(&settings)?,
            settings,
            secret,
        })
    }

    /// Returns the page to send the browser to. From there it returns to `redirect`.
    ///
    /// # Errors
    /// [`IdentityError::Unavailable`] if the configuration of the provider cannot be read.
    pub async fn begin(&self, redirect: String) -> Result<(String, Flow), IdentityError> {
        let redirect =
            RedirectUrl::new(redirect).map_err(|error| failed("redirect URL", &error))?;
        let (client, _) = self.discover(redirect.clone()).await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let scopes = self
            .settings
            .scopes
            .iter()
            .filter(|scope| *scope != "openid");
        let mut request = client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                CsrfToken::new_random,
                Nonce::new_random,
            )
            .add_scopes(scopes.cloned().map(Scope::new))
            .set_pkce_challenge(challenge);
        for class in self.settings.require.get("acr").into_iter().flatten() {
            request =
                request.add_auth_context_value(AuthenticationContextClass::new(class.clone()));
        }
        let (url, state, nonce) = request.url();
        if url.scheme() != "https" {
            return Err(IdentityError::unavailable(
                "its authorization endpoint does not use HTTPS",
            ));
        }
        Ok((
            url.into(),
            Flow {
                state: state.into_secret(),
                nonce,
                verifier,
                redirect,
            },
        ))
    }

    /// Sends an invented code. Providers check the secret of the client before they reject it.
    ///
    /// # Errors
    /// [`IdentityError::Unavailable`] for any other failure.
    pub async fn test(&self, redirect: String) -> Result<(), IdentityError> {
        let (_, flow) = self.begin(redirect).await?;
        let code = flow.state.clone();
        match self.finish(flow, code).await {
            Ok(_) | Err(IdentityError::InvalidCredentials) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Exchanges the code with which the browser has returned. The caller has compared the state.
    ///
    /// # Errors
    /// [`IdentityError::InvalidCredentials`] if the provider rejects the code,
    /// [`IdentityError::InvalidEntry`] if the person is not admitted, and
    /// [`IdentityError::Unavailable`] for every response that cannot be verified.
    pub async fn finish(&self, flow: Flow, code: String) -> Result<Person<'_>, IdentityError> {
        let (client, provider) = self.discover(flow.redirect).await?;
        let http = http::WithoutIdToken::new(&self.http);
        let exchange = client
            .exchange_code(AuthorizationCode::new(code))
            .map_err(|error| failed("discovery", &error))?;
        let tokens = exchange
            .set_pkce_verifier(flow.verifier)
            .request_async(&http)
            .await
            .map_err(|error| match &error {
                RequestTokenError::ServerResponse(response)
                    if *response.error() == CoreErrorResponseType::InvalidGrant =>
                {
                    let reason = failed("token request", &error);
                    tracing::info!(%reason, "the OpenID provider has rejected a code");
                    IdentityError::InvalidCredentials
                }
                _ => failed("token request", &error),
            })?;
        let token = http
            .id_token
            .get()
            .ok_or_else(|| IdentityError::unavailable("it has sent no ID token"))?;
        let allowed = provider.id_token_signing_alg_values_supported();
        let signed = Signed::verify(token, allowed, &provider, self.secret.as_ref());
        let signed = signed
            .ok_or_else(|| IdentityError::unavailable("ID token: its signature is invalid"))?;
        let verified = signed
            .as_id_token()
            .map_err(|error| failed("ID token", &error))?
            .into_claims(
                &client
                    .id_token_verifier()
                    .insecure_disable_signature_check()
                    .set_other_audience_verifier_fn(|_| true),
                &flow.nonce,
            )
            .map_err(|error| failed("ID token", &error))?;
        let subject = verified.subject();
        if !(1..=SUBJECT_BYTES_MAX).contains(&subject.len()) {
            return Err(IdentityError::unavailable(
                "ID token: its subject is empty or too long",
            ));
        }
        let is_for_us = verified
            .authorized_party()
            .map_or(verified.audiences().len() == 1, |party| {
                **party == self.settings.client_id
            });
        if !is_for_us {
            return Err(IdentityError::unavailable(
                "ID token: it was issued to another client",
            ));
        }
        self.person(
            subject,
            signed.claims,
            tokens.access_token().secret(),
            &provider,
        )
        .await
    }

    /// Providers differ in which claims they put where. Those of the ID token take precedence.
    async fn person(
        &self,
        subject: &str,
        mut claims: Map<String, Value>,
        token: &str,
        provider: &CoreProviderMetadata,
    ) -> Result<Person<'_>, IdentityError> {
        claims.retain(|_, value| !value.is_null());
        let person = Person::new(subject.into(), claims.clone(), &self.settings);
        let is_named = person.as_ref().is_ok_and(|person| person.login().is_ok());
        let Some(url) = provider
            .userinfo_endpoint()
            .filter(|_| !is_named || self.settings.directory.is_none())
        else {
            return person;
        };
        let request = openidconnect::http::Request::get(url.as_str())
            .header("accept", "application/json")
            .header("authorization", format!("Bearer {token}"));
        let request = request
            .body(Vec::new())
            .map_err(|error| failed("user info", &error))?;
        let response = self
            .http
            .call(request)
            .await
            .map_err(|error| failed("user info", &error))?;
        match response.status().as_u16() {
            200 => {}
            // After a passing failure, the account would lose the groups that only this has.
            401 if is_named => {
                tracing::warn!("the OpenID provider refuses user info: only the ID token counts");
                return person;
            }
            status => {
                return Err(IdentityError::unavailable(format!(
                    "user info: status {status}"
                )));
            }
        }
        let default = vec![CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha256];
        let allowed = provider
            .userinfo_signing_alg_values_supported()
            .unwrap_or(&default);
        let text = String::from_utf8_lossy(response.body());
        let info = serde_json::from_str(&text).ok().or_else(|| {
            Some(Signed::verify(&text, allowed, provider, self.secret.as_ref())?.claims)
        });
        let info = info.filter(|info| info.get("sub") == claims.get("sub"));
        let mut info = info.ok_or_else(|| {
            IdentityError::unavailable("user info: it is invalid, or of another subject")
        })?;
        info.extend(claims);
        Person::new(subject.into(), info, &self.settings)
    }

    async fn discover(
        &self,
        redirect: RedirectUrl,
    ) -> Result<(Client, CoreProviderMetadata), IdentityError> {
        let metadata =
            CoreProviderMetadata::discover_async(self.settings.issuer.clone(), &self.http).await;
        let metadata = metadata.map_err(|error| match error {
            openidconnect::DiscoveryError::Parse(_) => {
                failed("discovery (has the provider a signing key?)", &error)
            }
            _ => failed("discovery", &error),
        })?;
        let has_basic = metadata
            .token_endpoint_auth_methods_supported()
            .is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let id = ClientId::new(self.settings.client_id.clone());
        let secret = self
            .secret
            .as_ref()
            .map(|secret| ClientSecret::new(secret.expose().into()));
        let client = CoreClient::from_provider_metadata(metadata.clone(), id, secret)
            .set_redirect_uri(redirect)
            .set_auth_type(if has_basic {
                AuthType::BasicAuth
            } else {
                AuthType::RequestBody
            });
        Ok((client, metadata))
    }
}

fn failed(step: &str, error: &dyn std::error::Error) -> IdentityError {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    let reason = causes.fold(format!("{step}: {error}"), |text, cause| {
        format!("{text}: {cause}")
    });
    IdentityError::unavailable(String::from_iter(
        reason
            .chars()
            .filter(|c| !c.is_control())
            .take(REASON_CHARS_MAX),
    ))
}
