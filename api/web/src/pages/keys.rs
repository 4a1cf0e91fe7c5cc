//! The user's SSH keys.

use api_types::users::key::{SshKey, SshKeyList, SshKeyRequest};
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::html;

use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/keys", get(list).post(add))
        .route("/keys/{fingerprint}/remove", post(remove))
}

async fn list(session: Session) -> Result<Page> {
    let keys: SshKeyList = session.api.get(&["keys"]).json().await?;
    let rows = html! {
        @for key in &keys.items {
            @let action = path(&["keys", &key.fingerprint, "remove"]);
            tr {
                td .wrap { (key.label) }
                td { code { (key.fingerprint) } }
                td { (ui::ago(&key.created_at)) }
                td { (ui::confirmation(&action, "Remove", "this key", html! {
                    p { "Open SSH sessions that use it are ended." }
                })) }
            }
        }
    };
    let columns = ["Label", "Fingerprint", "Added", "Action"];
    let body = html! {
        p .muted {
            "With a key, you can enter your running jobs with "
            a href="/docs/user/ssh.md" { "ssh, scp or an editor" } "."
        }
        (ui::table("SSH keys", &columns, &rows, "You have no keys."))
    };
    let fields = html! {
        (field::text("Public key", "key").rows(4).required()
            .hint("The content of a file such as ~/.ssh/id_ed25519.pub."))
        (field::text("Label", "label").hint("If empty, the comment of the key."))
    };
    let form = ui::form("/keys", "Add", fields);
    let page = Page::new("SSH keys", body).command(["key", "list"]);
    Ok(page.actions(ui::dialog("add", "Add key", "Add an SSH key", form)))
}

async fn add(session: Session, Form(request): Form<SshKeyRequest>) -> Result<Redirect> {
    let key: SshKey = session.api.post(&["keys"]).body(&request).json().await?;
    Ok(Redirect::to("/keys").notice(format!("Key {} has been added.", key.fingerprint)))
}

async fn remove(session: Session, Path(fingerprint): Path<String>) -> Result<Redirect> {
    session.api.delete(&["keys", &fingerprint]).send().await?;
    Ok(Redirect::to("/keys").notice("The key has been removed."))
}
