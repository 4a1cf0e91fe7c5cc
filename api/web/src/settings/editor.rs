//! Creates, edits and removes the objects that have a name: queues, projects, volumes and
//! reservations.

use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::declaration::Declaration;
use notation::declaration::json::set;
use serde_json::{Value, json};

use super::{Fields, apply, field_of, inputs, load, save};
use crate::api::path;
use crate::error::{Error, Result};
use crate::form::{Form, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

/// A kind of object.
pub(crate) struct Editor {
    /// Its name in sentences and in `goctl admin`.
    pub(crate) noun: &'static str,
    /// The role that may change it.
    pub(crate) role: Role,
    /// Its collection in the API.
    pub(crate) collection: &'static str,
    /// What the paths of its forms begin with.
    pub(crate) base: &'static str,
    /// The page that lists the objects.
    pub(crate) list: &'static str,
    /// Whether each object has a page, at its name below `base`.
    pub(crate) has_page: bool,
    /// An example of the arguments of `goctl admin NOUN` that create one.
    pub(crate) create_args: &'static [&'static str],
    pub(crate) settings: fn() -> &'static [Declaration],
    /// The settings with which the form for a new object begins.
    pub(crate) initial: fn() -> Value,
    /// Turns the response of `GET` into the `PUT` request that changes nothing.
    pub(crate) request: fn(Value) -> Value,
    /// What the user should know before removing one.
    pub(crate) removal: &'static str,
}

/// Removes keys from an object.
pub(crate) fn without(mut object: Value, keys: &[&str]) -> Value {
    for key in keys {
        set(&mut object, key, Value::Null);
    }
    object
}

impl Editor {
    pub(crate) fn routes(&'static self) -> Router {
        let create = move |session, Form(fields)| self.create(session, fields);
        let edit = move |session, Path(name)| self.edit(session, name);
        let update = move |session, Path(name), Form(fields)| self.update(session, name, fields);
        let remove = move |session, Path(name)| self.remove(session, name);
        let base = self.base;
        Router::new()
            .route(base, post(create))
            .route(&format!("{base}/{{name}}/edit"), get(edit).post(update))
            .route(&format!("{base}/{{name}}/remove"), post(remove))
    }

    /// The address of an object.
    pub(crate) fn url(&self, name: &str) -> String {
        format!("{}{}", self.base, path(&[name]))
    }

    /// A button that opens the form for a new object.
    pub(crate) fn create_button(&self, session: &Session) -> Markup {
        let title = format!("New {}", self.noun);
        let fields = html! {
            (field::text("Name", "name").required().autocomplete("off"))
            (inputs((self.settings)(), &(self.initial)(), &session.zone))
        };
        let command = ui::command_line([&["admin", self.noun], self.create_args].concat());
        let content = html! { (ui::form(self.base, "Create", fields)) (ui::copyable(&command)) };
        ui::dialog("create", &title, &title, content)
    }

    /// A link to the page on which an object is changed or removed.
    pub(crate) fn edit_link(&self, name: &str) -> Markup {
        let label = format!("Edit {} {name}", self.noun);
        html! { a .button href={ (self.url(name)) "/edit" } aria-label=(label) { "Edit" } }
    }

    /// The page that shows an object.
    fn home(&self, name: &str) -> String {
        match self.has_page {
            true => self.url(name),
            false => self.list.into(),
        }
    }

    async fn create(&self, session: Session, fields: Fields) -> Result<Redirect> {
        let (noun, name) = (self.noun, field_of(&fields, "name").trim());
        if name.is_empty() {
            return Err(Error::invalid("Name", "is required"));
        }
        let mut object = (self.initial)();
        apply((self.settings)(), &fields, &mut object, &session.zone)?;
        let path = [self.collection, name];
        // The default queue and project exist without a record, which `If-None-Match` looks for.
        if session.api.get(&path).send().await.is_ok() {
            return Err(Error::exists(name));
        }
        let call = session.api.put(&path).body(&object);
        call.send_if_absent(name).await?;
        Ok(Redirect::to(self.home(name)).notice(format!("Created {noun} {name}.")))
    }

    async fn edit(&self, session: Session, name: String) -> Result<Page> {
        session.require(self.role)?;
        let (object, version) = load(&session, &[self.collection, &name]).await?;
        let (noun, url) = (self.noun, self.url(&name));
        let form = html! {
            (version)
            (inputs((self.settings)(), &(self.request)(object), &session.zone))
            div .row { button .primary { "Save" } a .button href=(self.home(&name)) { "Cancel" } }
        };
        let warning = html! { p { (self.removal) } };
        let removal = html! {
            (ui::destructive_form(&format!("{url}/remove"), &format!("Remove {noun}"), warning))
            (ui::copyable(&ui::command_line(["admin", noun, "remove", &name])))
        };
        let heading = format!("Remove {noun} {name}");
        let body = html! { div .card.editor { (ui::post(&format!("{url}/edit"), form)) } };
        Ok(Page::new(format!("Edit {noun} {name}"), body)
            .actions(ui::dialog("remove", "Remove", &heading, removal))
            .command(["admin", noun, "set", &name, "--help"]))
    }

    async fn update(&self, session: Session, name: String, fields: Fields) -> Result<Redirect> {
        let path = [self.collection, &name];
        let mut object = (self.request)(session.api.get(&path).json().await?);
        apply((self.settings)(), &fields, &mut object, &session.zone)?;
        save(&session, &path, &fields, &object).await?;
        Ok(Redirect::to(self.home(&name)).notice(format!("Saved {} {name}.", self.noun)))
    }

    async fn remove(&self, session: Session, name: String) -> Result<Redirect> {
        session.api.delete(&[self.collection, &name]).send().await?;
        Ok(Redirect::to(self.list).notice(format!("Removed {} {name}.", self.noun)))
    }
}

/// The initial settings of an object that everyone may use.
pub(crate) fn open_to_everyone() -> Value {
    json!({"access": {"everyone": true}})
}
