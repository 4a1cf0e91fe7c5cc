//! Samples of the proofs for a first sign-on, of used codes, and of the limit on tokens.

use model::cluster::web::WebPolicy;
use model::command::{RebindUser, SyncUser};
use model::users::{ExternalIdentity, SignOnProof, Token, TokenId, UsedCode, User};
use model::{Millis, Timestamp};

use crate::harness::Samples;
use crate::{check, form};

#[test]
fn sign_on_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    let issuer = Some("https://login.example.org".to_owned());
    for (name, proof) in [
        ("sync_user.proof.own_provider", SignOnProof::OwnProvider),
        ("sync_user.proof.password", SignOnProof::Password),
    ] {
        let sync = SyncUser {
            proof,
            ..SyncUser::default()
        };
        samples.put(name, &sync, &form());
    }
    let rebind = RebindUser {
        name: "alice".into(),
        provider: "campus".into(),
        issuer: issuer.clone(),
    };
    samples.put("rebind_user.issuer", &rebind, &form());
    let identity = ExternalIdentity {
        awaited_issuer: issuer,
        ..ExternalIdentity::default()
    };
    samples.put("external_identity.awaited_issuer", &identity, &form());
    let token = Token {
        is_device_code: true,
        ..Token::default()
    };
    samples.put("token.is_device_code", &token, &form());
    let user = User {
        default_project: Some("lab".into()),
        used_codes: vec![UsedCode {
            id: TokenId("tk".into()),
            at: Timestamp(1_700_000_000_000),
        }],
        ..User::default()
    };
    samples.put("user.used_codes", &user, &form());
    let policy = WebPolicy {
        max_token_lifetime: Some(Millis(86_400_000)),
        isolate_app_cookies: true,
        ..WebPolicy::default()
    };
    samples.put("web_policy.max_token_lifetime", &policy, &form());
    check(&samples, "sign_on");
}
