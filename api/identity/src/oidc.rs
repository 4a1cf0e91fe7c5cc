//! Single sign-on with OpenID Connect: the authorization code flow with PKCE.
//!
//! Each step reads the configuration and the keys of the provider again. So a new key works at
//! once, a withdrawn one never, and the steps may run on different heads.

mod claims;
mod http;
mod settings;

use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreErrorResponseType,
    CoreGenderClaim, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm,
    CoreProviderMetadata, CoreTokenResponse,
};
use openidconnect::{
    AdditionalClaims, AuthType, AuthenticationContextClass, AuthorizationCode, ClientId,
    ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet, EndpointSet, Nonce,
    OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError,
    Scope, TokenResponse, UserInfoClaims,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::claims::Person;
use self::http::Http;
pub use self::settings::{ClaimNames, OidcSettings};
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
type IdToken = openidconnect::IdToken<
    OtherClaims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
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

/// The claims that the standard does not define.
#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims {
    #[serde(flatten)]
    claims: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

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
        let client = self.discover(redirect.clone()).await?;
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
        let client = self.discover(flow.redirect).await?;
        let exchange = client
            .exchange_code(AuthorizationCode::new(code))
            .map_err(|error| failed("discovery", &error))?;
        let tokens = exchange
            .set_pkce_verifier(flow.verifier)
            .request_async(&self.http)
            .await
            .map_err(|error| match &error {
                RequestTokenError::ServerResponse(response)
                    if *response.error() == CoreErrorResponseType::InvalidGrant =>
                {
                    IdentityError::InvalidCredentials
                }
                _ => failed("token request", &error),
            })?;
        let verified = id_token(&tokens)?
            .into_claims(
                &client
                    .id_token_verifier()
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
        if self.settings.directory.is_some()
            && let Ok(person) = Person::new(subject.to_string(), to_map(&verified), &self.settings)
            && person.login().is_ok()
        {
            return Ok(person);
        }
        // Providers differ in which claims they put where. The ID token takes precedence.
        let mut claims = Map::new();
        if let Ok(request) = client.user_info(tokens.access_token().clone(), Some(subject.clone()))
        {
            let info: UserInfoClaims<OtherClaims, CoreGenderClaim> = request
                .request_async(&self.http)
                .await
                .map_err(|error| failed("user info", &error))?;
            claims = to_map(&info);
        }
        claims.extend(to_map(&verified));
        Person::new(subject.to_string(), claims, &self.settings)
    }

    async fn discover(&self, redirect: RedirectUrl) -> Result<Client, IdentityError> {
        let metadata =
            CoreProviderMetadata::discover_async(self.settings.issuer.clone(), &self.http)
                .await
                .map_err(|error| failed("discovery", &error))?;
        let has_basic = metadata
            .token_endpoint_auth_methods_supported()
            .is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let id = ClientId::new(self.settings.client_id.clone());
        let secret = self
            .secret
            .as_ref()
            .map(|secret| ClientSecret::new(secret.expose().into()));
        Ok(CoreClient::from_provider_metadata(metadata, id, secret)
            .set_redirect_uri(redirect)
            .set_auth_type(if has_basic {
                AuthType::BasicAuth
            } else {
                AuthType::RequestBody
            }))
    }
}

/// Parses the ID token again, with all its claims.
fn id_token(tokens: &CoreTokenResponse) -> Result<IdToken, IdentityError> {
    let token = tokens
        .id_token()
        .ok_or_else(|| IdentityError::unavailable("it has sent no ID token"))?;
    token
        .to_string()
        .parse()
        .map_err(|error| failed("ID token", &error))
}

fn to_map(claims: &impl Serialize) -> Map<String, Value> {
    serde_json::to_value(claims)
        .and_then(serde_json::from_value)
        .unwrap_or_default()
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
