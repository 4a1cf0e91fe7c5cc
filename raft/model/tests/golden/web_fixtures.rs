//! Samples of apps and single sign-on.

use model::cluster::web::WebPolicy;
use model::command::{RebindUser, SetApp};
use model::users::SignOnSubject;
use model::{Command, Millis};

pub(crate) fn commands() -> Vec<Command> {
    let policy = WebPolicy {
        url: Some("https://hpc.example.org".into()),
        app_domain: Some("apps.example.org".into()),
        app_idle_timeout: Millis(7_200_000),
        deny_passwords: true,
        max_token_lifetime: None,
        isolate_app_cookies: false,
    };
    vec![
        Command::SetWebPolicy(policy.into()),
        Command::SetApp(SetApp {
            name: "viewer".into(),
            definition: Some("{}".into()),
        }),
        Command::RebindUser(RebindUser {
            name: "alice".into(),
            provider: "campus".into(),
            issuer: None,
        }),
    ]
}

pub(crate) fn subject() -> SignOnSubject {
    SignOnSubject {
        issuer: "https://login.example.org".into(),
        subject: "248289761001".into(),
    }
}
