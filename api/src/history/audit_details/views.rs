//! The records of the state as the audit log shows them: with the fields of the API, and without
//! secrets. A record that is not listed here is not shown.

use std::collections::BTreeMap;
use std::fmt::Display;

use model::files::upload::Digest;
use model::jobs::template::{SITE, Template};
use model::projects::quota::QuotaSubject;
use model::users::UserName;
use model::users::secret::SecretKind;
use model::{JobId, NodeId, RecordKey, State};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cluster::{policy, safety, software, web};
use crate::convert::{access_list, time};
use crate::projects::{self, queues, quota};
use crate::{jobs, users};

/// One object.
pub(super) struct View {
    /// Its kind and name.
    pub(super) object: String,
    /// The user to whom it belongs.
    pub(super) user: Option<String>,
    /// Those that have a value, by their paths.
    pub(super) fields: BTreeMap<String, Field>,
}

#[derive(PartialEq)]
pub(super) enum Field {
    Shown(Value),
    /// Only its changes are recorded.
    Hidden(Vec<u8>),
}

/// `None` if the record does not exist, or is not shown.
pub(super) fn of(state: &State, key: &RecordKey) -> Option<View> {
    Some(match key {
        RecordKey::Policy => whole_policy(state),
        RecordKey::User(name) => user(state, name)?,
        RecordKey::Token(id) => {
            let token = state.token(id)?;
            let scopes = Vec::from_iter(token.scopes.iter().map(|scope| scope.as_str()));
            let (label, end) = (&token.label, time(token.expires_at));
            let text = format!("`{label}` with {} until {end}", scopes.join(", "));
            View::owned("token", &id.0, &token.user, text)
        }
        RecordKey::JoinToken(id) => {
            let token = state.join_tokens().find(|token| token.id == *id)?;
            let fields = json!({"role": token.role, "expires_at": time(token.expires_at)});
            View::new(format!("join token {}", id.0), fields)
        }
        RecordKey::SshKey(user, fingerprint) => {
            let label = &state.ssh_key(user, fingerprint)?.label;
            View::owned("SSH key", fingerprint, user, format!("`{label}`"))
        }
        RecordKey::Volume(name) => volume(state, name)?,
        RecordKey::Node(id) => node(state, *id)?,
        RecordKey::Project(name) => {
            let shown = projects::project_to_api(state.project(name)?);
            View::new(format!("project {name}"), shown).without(&["name"])
        }
        RecordKey::Queue(name) => {
            let mut shown = json!(queues::queue_to_api(state, state.queue(name)?, true));
            let settings = shown["spec"].take();
            let view = View::new(format!("queue {name}"), shown).with("", settings);
            view.without(&["name", "jobs"])
        }
        RecordKey::Reservation(name) => reservation(state, name)?,
        RecordKey::IdentityProvider(name) => {
            let provider = state.identity_provider(name)?;
            let settings = serde_json::from_str::<Value>(&provider.settings).ok();
            let view = View::new(format!("identity provider {name}"), settings);
            view.hiding("secret", &provider.ciphertext)
        }
        RecordKey::Secret(owner, name) => secret(state, owner, name)?,
        RecordKey::Template(user, name) => template(state.template(user, name)?),
        RecordKey::Schedule(user, name) => {
            let shown = jobs::schedules::to_api(state, state.schedule(user, name)?);
            View::owned("schedule", name, user, shown).without(&["name", "owner", "runs"])
        }
        RecordKey::Job(id) => job(state, *id)?,
        RecordKey::Kept(job) => {
            let kept = state.kept_job(*job)?;
            let fields = json!({
                "kept_paths": kept.request.all_paths(),
                "inputs_removed": kept.has_released_inputs,
                "keeper": kept.keeper,
            });
            results(state, &kept.owner, *job, fields)
        }
        RecordKey::Share(owner, job) => {
            let guests = &state.share_of(owner, *job)?.guests;
            results(state, owner, *job, json!({"guests": guests}))
        }
        RecordKey::Relatives(job) => {
            let title = &state.own_relatives(*job)?.title;
            View::new(format!("job {job}"), json!({"title": title}))
        }
        RecordKey::Upload(user, id) => image(state, user, *id)?,
        _ => return None,
    })
}

impl View {
    fn new(object: String, fields: impl Serialize) -> View {
        let empty = View {
            object,
            user: None,
            fields: BTreeMap::new(),
        };
        empty.with("", fields)
    }

    fn owned(kind: &str, name: impl Display, user: &UserName, fields: impl Serialize) -> View {
        View {
            user: Some(user.0.clone()),
            ..View::new(format!("{kind} {name} of {user}"), fields)
        }
    }

    fn with(mut self, path: &str, value: impl Serialize) -> View {
        self.add(path.into(), json!(value));
        self
    }

    fn add(&mut self, path: String, value: Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    let dot = if path.is_empty() { "" } else { "." };
                    self.add(format!("{path}{dot}{name}"), value);
                }
            }
            value if value.is_null() || value == "" || value == json!([]) => {}
            value => drop(self.fields.insert(path, Field::Shown(value))),
        }
    }

    fn without(mut self, names: &[&str]) -> View {
        self.fields.retain(|name, _| !names.contains(&&**name));
        self
    }

    fn hiding(mut self, name: &str, value: impl AsRef<[u8]>) -> View {
        if let value @ [_, ..] = value.as_ref() {
            self.fields.insert(name.into(), Field::Hidden(value.into()));
        }
        self
    }
}

fn whole_policy(state: &State) -> View {
    let all = state.policy();
    let smtp = all.notifications.smtp.as_ref();
    let mut software = software::to_api(state);
    let sources = [&mut software.package_indexes, &mut software.conda_channels];
    for url in sources.into_iter().flatten().flatten() {
        if let Some((_login, place)) = url.rsplit_once('@') {
            *url = format!("(hidden)@{place}");
        }
    }
    View::new("policy".into(), policy::policy_to_api(all))
        .with("software", software)
        .with("web", web::to_api(all.web.clone()))
        .with("safety", safety::to_api(&all.safety))
        .hiding(
            "notifications.smtp.password",
            smtp.map_or(&[][..], |smtp| &smtp.ciphertext),
        )
}

fn user(state: &State, name: &UserName) -> Option<View> {
    let user = state.user(&name.0)?;
    let own_quota = user.quota.as_ref();
    let view = View::new(format!("user {name}"), users::user_to_api(user))
        .without(&["name", "created_at", "synced_at", "has_password"])
        .with("quota", own_quota.map(quota::quota_to_api))
        .hiding("password", &user.password);
    Some(View {
        user: Some(name.0.clone()),
        ..view
    })
}

fn volume(state: &State, name: &str) -> Option<View> {
    let volume = state.volume(name)?;
    let fields = json!({
        "host_path": volume.host_path,
        "mount_path": volume.mount_path,
        "writable": volume.writable,
        "access": access_list(&volume.access),
        "node": volume.nodes.home,
        "assume_shared": volume.nodes.is_assumed_shared,
        "create_dirs": volume.nodes.creates_dirs,
        "trust_times": volume.nodes.trusts_times,
    });
    Some(View::new(format!("volume {name}"), fields))
}

fn node(state: &State, id: NodeId) -> Option<View> {
    let node = state.node(id)?;
    let labels = Vec::from_iter(
        node.labels
            .iter()
            .map(|(key, value)| format!("{key}={value}")),
    );
    let fields = json!({
        "role": node.role,
        "raft_role": format!("{:?}", node.raft_role).to_lowercase(),
        "drained": node.drain_reason.is_some(),
        "drain_reason": node.drain_reason,
        "drain_deadline": node.drain_deadline.map(time),
        "drained_gpus": Vec::from_iter(node.availability.drained_gpus.keys()),
        "labels": labels,
    });
    Some(View::new(format!("node {}", node.name), fields))
}

fn reservation(state: &State, name: &str) -> Option<View> {
    let reservation = state.reservation(name)?;
    let nodes = reservation.nodes.iter().flatten();
    let fields = json!({
        "description": reservation.description,
        "starts_at": time(reservation.starts_at),
        "ends_at": time(reservation.ends_at),
        "all_nodes": reservation.nodes.is_none(),
        "nodes": Vec::from_iter(nodes.filter_map(|id| Some(&state.node(*id)?.name))),
        "access": access_list(&reservation.access),
    });
    Some(View::new(format!("reservation {name}"), fields))
}

/// The address of a webhook may contain a key.
fn secret(state: &State, owner: &QuotaSubject, name: &str) -> Option<View> {
    let secret = state.secret(owner, name)?;
    let view = match owner {
        QuotaSubject::User(user) => View::owned("secret", name, user, ()),
        QuotaSubject::Project(project) => {
            View::new(format!("secret {name} of project {project}"), ())
        }
    };
    let view = match &secret.kind {
        SecretKind::File => view,
        SecretKind::Registry { host, login } => view.with("registry", host).with("login", login),
        SecretKind::Webhook { url } => view.hiding("webhook", url),
    };
    Some(view.hiding("value", &secret.ciphertext))
}

/// Its request may have variables.
fn template(template: &Template) -> View {
    let Template { user, name, .. } = template;
    let view = match &template.offer {
        _ if *user == SITE => View::new(format!("app {name}"), ()),
        Some(offer) => View::owned("analysis", name, user, json!({"projects": offer.projects})),
        None => View::owned("template", name, user, ()),
    };
    view.hiding("request", &template.request)
}

/// What an update can change.
fn job(state: &State, id: JobId) -> Option<View> {
    let job = state.job(id)?;
    let fields = json!({
        "held": job.held_by.is_some(),
        "max_running": job.array.as_ref().map(|array| array.max_running),
        "time_limit_seconds": job.spec.time_limit.map(|limit| limit.0 / 1000),
        "nice": job.spec.nice,
        "queue": job.spec.queue,
        "tags": job.spec.tags,
    });
    Some(View::owned("job", id, &job.owner, fields))
}

/// A change of results affects the user to whom they were given.
fn results(state: &State, owner: &UserName, job: JobId, fields: Value) -> View {
    View {
        user: Some(state.holder_of(owner, job).0.clone()),
        ..View::owned("job", job, owner, fields)
    }
}

fn image(state: &State, user: &UserName, id: Digest) -> Option<View> {
    let upload = state.uploads().get(user, id)?;
    let image = upload.image()?;
    let fields = json!({"id": id.to_string(), "tags": image.tags, "projects": image.projects});
    Some(View::owned("image", &upload.name, user, fields))
}
