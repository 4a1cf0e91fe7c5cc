//! Single sign-on, with an OpenID provider on loopback that asserts whatever a test claims.

use std::collections::HashMap;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Form, Json, Router};
use axum_server::tls_rustls::RustlsConfig;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use model::command::{Command, Reply, SyncUser};
use model::store::ReplicatedStore;
use model::users::{SignOnProof, SignOnSubject, UnixIds};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::task::JoinSet;

use crate::support::{TestHead, TestResponse, request};

const SECRET: &str = "made-up";
/// A directory in which everybody has the password `enigma`. `ada` and `alias` share a user ID.
const DIRECTORY: &str = r#"#!/bin/sh
read -r request
case $request in
    *'"authenticate"'*'"enigma"'*) ;;
    *'"authenticate"'*) echo '{"status":"denied"}'; exit ;;
esac
for entry in ada:4001 alias:4001 boss:4002; do
    case $request in *"\"${entry%:*}\""*)
        printf '{"status":"granted","account":{"login":"%s","uid":%s,"gid":4000,"mail":"%s"}}\n' \
            "${entry%:*}" "${entry#*:}" "${entry%:*}@hpc.lab"
        exit
    esac
done
echo '{"status":"unknown"}'
"#;

/// A head with the directory `site`, and the OpenID provider `campus`.
struct Site {
    head: TestHead,
    issuer: String,
    _provider: JoinSet<std::io::Result<()>>,
    _dir: tempfile::TempDir,
}

impl Site {
    #[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
    async fn new(version: u8, directory: Option<&str>) -> Site {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let issuer = format!("https://{}", listener.local_addr().unwrap());
        let tls = RustlsConfig::from_config(Arc::new(super::server_config()));
        let server = axum_server::from_tcp_rustls(listener, tls).unwrap();
        let mut provider = JoinSet::new();
        provider.spawn(server.serve(provider_routes(&issuer).into_make_service()));

        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("accounts");
        std::fs::write(&program, DIRECTORY).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let site = Site {
            head: TestHead::new().await,
            issuer,
            _provider: provider,
            _dir: dir,
        };
        site.head.apply(Command::SetClusterVersion(version)).await;
        site.head.set_password("admin", false).await;
        site.put("/policy/web", json!({"url": "https://hpc.lab"}))
            .await
            .expect(200);
        let settings = json!({"settings": {"kind": "exec", "command": [program]}});
        site.put("/identity-providers/site", settings)
            .await
            .expect(201);
        site.put_provider("campus", directory, SECRET)
            .await
            .expect(201);
        site
    }

    async fn put(&self, path: &str, body: Value) -> TestResponse {
        self.head
            .request("admin", "PUT", path, &body.to_string())
            .await
    }

    async fn put_provider(
        &self,
        name: &str,
        directory: Option<&str>,
        secret: &str,
    ) -> TestResponse {
        let body = json!({"settings": self.settings(directory), "secret": secret});
        self.put(&format!("/identity-providers/{name}"), body).await
    }

    fn settings(&self, directory: Option<&str>) -> Value {
        json!({
            "kind": "oidc", "issuer": self.issuer, "client_id": "godocker", "directory": directory,
            "ca_file": concat!(env!("CARGO_MANIFEST_DIR"), "/tests/rest/server/ca.pem"),
        })
    }

    async fn verify_accounts(&self, directory: Option<&str>) -> TestResponse {
        let mut settings = self.settings(directory);
        settings["verify_accounts"] = true.into();
        self.put("/identity-providers/campus", json!({"settings": settings}))
            .await
    }

    async fn trust_names(&self) {
        let mut settings = self.settings(Some("site"));
        settings["verify_accounts"] = false.into();
        let path = "/identity-providers/campus";
        self.put(path, json!({"settings": settings}))
            .await
            .expect(200);
    }

    async fn post(&self, path: &str, body: Value) -> TestResponse {
        let request = request("POST", path).body(body.to_string().into());
        self.head.send(request.unwrap()).await
    }

    async fn log_in(&self, user: &str) {
        let body = json!({"user": user, "password": "enigma"});
        self.post("/login", body).await.expect(200);
    }

    async fn sign_on(&self, subject: &str, name: &str, uid: u32) -> TestResponse {
        self.sign_on_with(subject, name, json!({"uidNumber": uid}))
            .await
    }

    async fn sign_on_with(&self, subject: &str, name: &str, more: Value) -> TestResponse {
        let start = self
            .post("/login:begin", json!({"provider": "campus"}))
            .await
            .expect(200);
        let parameter = |name: &str| {
            let mut pairs = start["url"].as_str().unwrap().split(['?', '&']);
            pairs.find_map(|pair| pair.strip_prefix(name)).unwrap()
        };
        let mut claims = json!({
            "iss": self.issuer, "aud": "godocker", "iat": 0, "exp": 1_u64 << 33,
            "nonce": parameter("nonce="), "sub": subject,
            "preferred_username": name, "gidNumber": 4000,
        });
        for (name, value) in more.as_object().unwrap() {
            claims[name] = value.clone();
        }
        let body = json!({
            "provider": "campus", "flow": start["flow"], "state": parameter("state="),
            "code": claims.to_string(),
        });
        self.post("/login:finish", body).await
    }

    /// Signs on, which must ask for the password. Returns the flow to send with it.
    async fn flow_for_password(&self, subject: &str, name: &str) -> String {
        let response = self.sign_on(subject, name, 9000).await;
        response.problem(403, "PASSWORD_REQUIRED").flow.unwrap()
    }

    async fn send_password(&self, flow: &str, password: &str) -> TestResponse {
        let body = json!({"provider": "campus", "flow": flow, "password": password});
        self.post("/login:finish", body).await
    }

    async fn rebind(&self, name: &str, provider: &str) {
        let (path, body) = (
            format!("/users/{name}/rebind"),
            json!({"provider": provider}),
        );
        self.head
            .request("admin", "POST", &path, &body.to_string())
            .await
            .expect(204);
    }
}

/// The code that this provider accepts is the claims of the ID token.
fn provider_routes(issuer: &str) -> Router {
    let metadata = Json(json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{issuer}/auth"),
        "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/info"),
        "jwks_uri": format!("{issuer}/keys"),
        "response_types_supported": ["code"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["HS256"],
        "userinfo_signing_alg_values_supported": ["HS256"],
    }));
    Router::new()
        .route("/.well-known/openid-configuration", get(metadata))
        .route("/keys", get(Json(json!({"keys": []}))))
        .route("/info", get(user_info))
        .route("/token", post(exchange_code))
}

async fn exchange_code(
    headers: HeaderMap,
    Form(form): Form<HashMap<String, String>>,
) -> (StatusCode, Json<Value>) {
    let client = format!("Basic {}", STANDARD.encode(format!("godocker:{SECRET}")));
    if headers["authorization"] != client {
        return (
            StatusCode::UNAUTHORIZED,
            Json(json!({"error": "invalid_client"})),
        );
    }
    if !form["code"].starts_with('{') {
        return (
            StatusCode::BAD_REQUEST,
            Json(json!({"error": "invalid_grant"})),
        );
    }
    let claims: Value = serde_json::from_str(&form["code"]).unwrap();
    let (info, id_token) = (
        claims["info"].as_str().unwrap_or("none"),
        sign(&form["code"]),
    );
    let tokens = json!({"access_token": info, "token_type": "bearer", "id_token": id_token});
    (StatusCode::OK, Json(tokens))
}

/// Responds with the claim `info` of the ID token, which is the access token.
async fn user_info(headers: HeaderMap) -> Result<String, StatusCode> {
    match &headers["authorization"].to_str().unwrap()["Bearer ".len()..] {
        "none" => Err(StatusCode::UNAUTHORIZED),
        info => Ok(info.into()),
    }
}

fn sign(claims: &str) -> String {
    let signed = [r#"{"alg":"HS256"}"#, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(hmac(&signed)))
}

/// HMAC-SHA-256 with [`SECRET`].
fn hmac(text: &str) -> Vec<u8> {
    let hash = |pad: u8, data: &[u8]| {
        let key = SECRET
            .bytes()
            .chain([0; 64])
            .take(64)
            .map(|byte| byte ^ pad);
        Sha256::digest([&Vec::from_iter(key), data].concat()).to_vec()
    };
    hash(0x5c, &hash(0x36, text.as_bytes()))
}

#[tokio::test]
async fn existing_account_is_bound_only_after_its_password() {
    for version in [2, 3] {
        let site = Site::new(version, Some("site")).await;
        site.log_in("boss").await;
        let policy = json!({"url": "https://hpc.lab", "deny_passwords": true});
        site.put("/policy/web", policy).await.expect(200);

        let stranger = site.flow_for_password("stranger", "boss").await;
        site.send_password(&stranger, "guess")
            .await
            .problem(401, "BAD_CREDENTIALS");
        let owner = site.flow_for_password("owner", "boss").await;
        let login = site.send_password(&owner, "enigma").await.expect(200);
        assert_eq!(login["user"], "boss");
        site.head.apply(Command::RevokeTokens("boss".into())).await;
        site.send_password(&owner, "enigma")
            .await
            .problem(401, "BAD_CREDENTIALS");

        site.sign_on("owner", "boss", 9000).await.expect(200);
        site.send_password(&stranger, "enigma")
            .await
            .problem(403, "FORBIDDEN");
        site.sign_on("stranger", "boss", 9000)
            .await
            .problem(403, "FORBIDDEN");
        site.sign_on("stranger", "alice", 9000)
            .await
            .problem(403, "FORBIDDEN");
    }
}

#[tokio::test]
async fn account_that_only_the_directory_has_needs_its_mail_address_or_password() {
    let site = Site::new(3, Some("site")).await;
    let is_advised = async || {
        let health = site.head.request("admin", "GET", "/health", "").await;
        health.expect(200)["advice"]
            .to_string()
            .contains("verify_accounts")
    };
    assert!(!is_advised().await);
    site.trust_names().await;
    assert!(is_advised().await);
    // Settings without the key, as an earlier release has taken them, change nothing.
    site.put_provider("campus", Some("site"), SECRET)
        .await
        .expect(200);
    assert!(is_advised().await);
    site.verify_accounts(Some("site")).await.expect(200);
    site.put_provider("campus", Some("site"), SECRET)
        .await
        .expect(200);
    assert!(!is_advised().await);
    for claims in [
        json!({"uidNumber": 4002}),
        json!({"email": "boss@hpc.lab"}),
        json!({"email": "boss@hpc.lab", "email_verified": false}),
        json!({"email": "ada@hpc.lab", "email_verified": true}),
    ] {
        let response = site.sign_on_with("stranger", "boss", claims).await;
        response.problem(403, "PASSWORD_REQUIRED");
    }
    let flow = site.flow_for_password("owner", "boss").await;
    site.send_password(&flow, "guess")
        .await
        .problem(401, "BAD_CREDENTIALS");
    site.send_password(&flow, "enigma").await.expect(200);
    site.sign_on("owner", "boss", 9000).await.expect(200);

    let verified = json!({"email": "Ada@hpc.lab", "email_verified": true});
    site.sign_on_with("one", "ada", verified).await.expect(200);
}

#[tokio::test]
async fn verifying_accounts_needs_a_directory() {
    let site = Site::new(4, None).await;
    let problem = site.verify_accounts(None).await.expect(422);
    assert!(problem.to_string().contains("`directory`"), "{problem}");
}

#[tokio::test]
async fn health_names_a_user_id_that_two_providers_have_given() {
    let site = Site::new(3, None).await;
    site.sign_on("one", "cy", 4002).await.expect(200);
    for user in ["ada", "alias", "boss"] {
        site.log_in(user).await;
    }
    let health = site.head.request("admin", "GET", "/health", "").await;
    let advice = health.expect(200)["advice"].to_string();
    assert!(
        advice.contains("boss and cy both have the user ID 4002"),
        "{advice}"
    );
}

#[tokio::test]
async fn rebind_gives_an_account_to_one_sign_on() {
    let site = Site::new(3, Some("site")).await;
    site.log_in("boss").await;
    site.rebind("boss", "site").await;
    site.flow_for_password("owner", "boss").await;
    site.rebind("boss", "campus").await;
    site.log_in("boss").await;
    site.sign_on("owner", "boss", 9000).await.expect(200);
    site.sign_on("stranger", "boss", 9000)
        .await
        .problem(403, "FORBIDDEN");
}

#[tokio::test]
async fn accounts_of_a_directory_share_a_user_id_only_by_password() {
    let site = Site::new(3, Some("site")).await;
    site.trust_names().await;
    site.sign_on("one", "ada", 9000).await.expect(200);
    let flow = site.flow_for_password("two", "alias").await;
    site.send_password(&flow, "enigma").await.expect(200);
    site.sign_on("two", "alias", 9000).await.expect(200);
}

#[tokio::test]
async fn provider_does_not_inherit_the_accounts_of_a_directory() {
    let site = Site::new(3, None).await;
    site.log_in("boss").await;
    site.put_provider("site", None, SECRET)
        .await
        .problem(409, "CONFLICT");
    site.sign_on("stranger", "boss", 9000)
        .await
        .problem(403, "FORBIDDEN");
}

#[tokio::test]
async fn claimed_user_id_of_another_account_is_refused() {
    for version in [2, 3] {
        let site = Site::new(version, None).await;
        let ids = json!({"uid": 5001, "gid": 4000});
        site.put("/users/alice", ids.clone()).await.expect(200);
        let refused = async || {
            let problem = site
                .sign_on("one", "cy", 5001)
                .await
                .problem(403, "FORBIDDEN");
            assert!(problem.detail.contains("in use"), "{problem:?}");
        };
        refused().await;
        site.sign_on("one", "cy", 5002).await.expect(200);
        refused().await;

        // An administrator can give two accounts one ID.
        site.put("/users/bob", ids).await.expect(200);
        site.rebind("bob", "campus").await;
        site.sign_on("two", "bob", 5001).await.expect(200);
    }
}

/// Each head has checked its sign-on before the other was committed.
#[tokio::test]
async fn second_of_two_concurrent_sign_ons_is_rejected_when_it_is_applied() {
    let site = Site::new(3, None).await;
    let sign_on = |name: &str| {
        Command::SyncUser(SyncUser {
            name: name.into(),
            provider: "campus".into(),
            ids: UnixIds {
                uid: 5001,
                gid: 4000,
                groups: Vec::new(),
            },
            subject: Some(SignOnSubject {
                issuer: site.issuer.clone(),
                subject: name.into(),
            }),
            proof: SignOnProof::OwnProvider,
            ..SyncUser::default()
        })
    };
    site.head.apply(sign_on("cy")).await;
    let second = site.head.store.propose(sign_on("dan")).await.unwrap().reply;
    assert!(matches!(second, Reply::Rejected(_)), "{second:?}");
}

#[tokio::test]
async fn wrong_client_secret_fails_the_test_and_lets_nobody_in() {
    let site = Site::new(3, None).await;
    let test = async || {
        let path = "/identity-providers/campus/test";
        site.head
            .request("admin", "POST", path, r#"{"login":"cy"}"#)
            .await
    };
    test().await.expect(200);
    site.put_provider("campus", None, "wrong").await.expect(200);
    let problem = test().await.problem(409, "CONFLICT");
    assert!(problem.detail.contains("invalid_client"), "{problem:?}");
    site.sign_on("one", "cy", 5001)
        .await
        .problem(503, "OVERLOADED");
}

#[tokio::test]
async fn sign_on_obeys_the_limit_on_the_life_of_tokens() {
    let site = Site::new(3, None).await;
    let policy = json!({"url": "https://hpc.lab", "max_token_lifetime_seconds": 3600});
    site.put("/policy/web", policy).await.expect(200);
    let login = site.sign_on("one", "cy", 5001).await.expect(200);
    assert_eq!(login["expires_at"], crate::login_limits::IN_AN_HOUR);
}

#[tokio::test]
async fn claims_may_have_the_forms_that_providers_send() {
    let site = Site::new(3, None).await;
    let mut settings = site.settings(None);
    settings["claims"] = json!({"login": "email"});
    settings["login_suffix"] = "@hpc.lab".into();
    settings["other_login_suffixes"] = json!(["@old.lab"]);
    settings["trust_email"] = true.into();
    settings["require"] = json!({"realm_access.roles": ["hpc"]});
    site.put("/identity-providers/campus", json!({"settings": settings}))
        .await
        .expect(200);
    let claims = json!({
        "amr": "pwd", "email": ["cy@old.lab"], "uidNumber": 5001, "realm_access": {"roles": ["hpc"]}
    });
    assert_eq!(
        site.sign_on_with("one", "", claims.clone())
            .await
            .expect(200)["user"],
        "cy"
    );
    for (name, value) in [
        ("email", "cy@else.lab"),
        ("realm_access", "hpc"),
        ("nonce", "x"),
        ("aud", "x"),
    ] {
        let mut claims = claims.clone();
        claims[name] = value.into();
        // A missing name or role could be in the user info, which this provider refuses.
        site.sign_on_with("one", "", claims).await.expect(503);
    }
}

#[tokio::test]
async fn signed_user_info_counts_only_with_its_signature_and_subject() {
    let site = Site::new(3, None).await;
    let info = sign(r#"{"sub": "one", "uidNumber": 5001}"#);
    let forged = format!("{}.AAAA", info.rsplit_once('.').unwrap().0);
    for (subject, info, status) in [
        ("one", &forged, 503),
        ("two", &info, 503),
        ("one", &info, 200),
    ] {
        site.sign_on_with(subject, "cy", json!({"info": info}))
            .await
            .expect(status);
    }
}
