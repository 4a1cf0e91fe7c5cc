//! Imports users and projects. Those that exist remain unchanged.

use api_types::cluster::policy::Policy;
use api_types::history::import::OriginalQuota;
use api_types::projects::{Project, ProjectRequest, Quota, QuotaStatus};
use api_types::users::identity_provider::{
    IdentityProviderList, IdentityProviderTestRequest, IdentityProviderTestResponse,
};
use api_types::users::{User, UserRequest, is_mail};
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::dump::{Collection, integer, list, number, text};
use super::{Counts, Importer, warn};
use crate::client::{Request, percent_encode};
use crate::error::{CliError, ErrorKind};

/// The priority of users who have none, here and in the original.
const PRIORITY_DEFAULT: u8 = 50;
/// Errors that one record causes. An identity provider may forbid an account.
const RECORD_ERRORS: [ErrorKind; 3] = [ErrorKind::Usage, ErrorKind::Conflict, ErrorKind::Forbidden];

impl Importer<'_> {
    /// Fails if a local account with the name of a user has another uid. It may be another
    /// person's, who would get the jobs.
    pub(super) async fn check_uids(&self, users: Collection) -> Result<(), CliError> {
        for record in users {
            if let Ok(user) = &record.document
                && let (Ok(name), Some(uid)) = (name(user), numeric_id(user, "/uid"))
                && let Ok(Some(existing)) = self.find::<User>(&format!("/users/{name}")).await
                && existing.identity_provider.is_none()
                && let Some(other) = existing.uid.filter(|other| *other != uid)
            {
                let message = format!(
                    "{}: {name} has the uid {uid} there, but {other} here; nothing was imported",
                    record.position
                );
                return Err(CliError::new(ErrorKind::Conflict, message)
                    .hint("if both are the same person, add --force"));
            }
        }
        Ok(())
    }

    /// With `all_local`, users who had no password get local accounts too.
    pub(super) async fn import_users(
        &mut self,
        users: Collection,
        all_local: bool,
    ) -> Result<(), CliError> {
        let request = Request::get("/identity-providers");
        let providers: IdentityProviderList = self.client.request_json(&request).await?;
        for record in users {
            let result = match &record.document {
                Ok(user) => {
                    let is_local = text(user, "/type") == Some("local");
                    let is_local = all_local || is_local || user.get("password").is_some();
                    let providers = (!is_local).then_some(&providers);
                    self.import_user(user, providers, &record.position).await
                }
                Err(reason) => Err(CliError::usage(reason)),
            };
            self.report.users.count(&record.position, result)?;
        }
        Ok(())
    }

    /// Returns true if the user is new. Without `providers`, the account is local.
    async fn import_user(
        &mut self,
        user: &Value,
        providers: Option<&IdentityProviderList>,
        position: &str,
    ) -> Result<bool, CliError> {
        let name = name(user)?;
        let path = format!("/users/{name}");
        let uid = numeric_id(user, "/uid");
        let gid = numeric_id(user, "/gid");
        if self.find::<User>(&path).await?.is_some() {
            return Ok(false);
        }
        let mut mail = text(user, "/email").unwrap_or_default();
        if providers.is_none() && !mail.is_empty() && !is_mail(mail) {
            warn(
                position,
                &format!("the mail address of {name} is invalid, and is left out"),
            );
            mail = "";
        }
        let request = match providers {
            Some(providers) => UserRequest {
                identity_provider: Some(self.provider_of(name, providers).await?),
                ..UserRequest::default()
            },
            None if uid.unwrap_or(0) == 0 || gid.unwrap_or(0) == 0 => {
                let message = format!("{name} needs a uid and a gid other than 0");
                return Err(CliError::usage(message));
            }
            None => UserRequest {
                uid,
                gid,
                groups: (list(user, "/sgids")
                    .iter()
                    .filter_map(|gid| integer(gid, "")))
                .collect(),
                home: text(user, "/homeDirectory").unwrap_or_default().into(),
                mail: mail.into(),
                ..UserRequest::default()
            },
        };
        self.put(&path, &request).await?;
        self.new_users.insert(name.to_owned());
        if let Err(mut error) = self.set_limits(name, &user["usage"]).await {
            // Another import would take the account for complete.
            error.message = format!(
                "{name} was added, but you must set the quota and priority by hand: {}",
                error.message
            );
            return Err(error);
        }
        Ok(true)
    }

    /// Sets the quota and the priority of a new user.
    async fn set_limits(&self, name: &str, usage: &Value) -> Result<(), CliError> {
        if self.report.dry_run {
            return Ok(());
        }
        let (limits, path) = (quota(usage), format!("/users/{name}/quota"));
        if limits != OriginalQuota::default() {
            // A quota replaces all limits of the default.
            let default: QuotaStatus = self.client.request_json(&Request::get(&path)).await?;
            self.put(&path, &limits.applied_to(default.quota)).await?;
        }
        let Some(priority) = integer::<u8>(usage, "/prio").filter(|it| *it != PRIORITY_DEFAULT)
        else {
            return Ok(());
        };
        let policy: Policy = self.client.request_json(&Request::get("/policy")).await?;
        let mut scheduler = policy.scheduler.unwrap_or_default();
        scheduler.user_priorities.insert(name.to_owned(), priority);
        let changes = Policy {
            scheduler: Some(scheduler),
            ..Policy::default()
        };
        self.put("/policy", &changes).await
    }

    /// The first identity provider that has the user. A local account would prevent their login.
    async fn provider_of(
        &self,
        name: &str,
        providers: &IdentityProviderList,
    ) -> Result<String, CliError> {
        let login = IdentityProviderTestRequest { login: name.into() };
        for provider in &providers.items {
            let path = format!(
                "/identity-providers/{}/test",
                percent_encode(&provider.name)
            );
            let request = Request::new(Method::POST, path).body(&login)?.idempotent();
            let found: IdentityProviderTestResponse = self.client.request_json(&request).await?;
            if found.found {
                return Ok(provider.name.clone());
            }
        }
        Err(CliError::usage(format!(
            "{name} was not a local user, and no identity provider has the account: add the \
             provider first, or use --local-users"
        )))
    }

    pub(super) async fn import_projects(&mut self, projects: Collection) -> Result<(), CliError> {
        for record in projects {
            let result = match &record.document {
                Ok(project) => self.import_project(project, &record.position).await,
                Err(reason) => Err(CliError::usage(reason)),
            };
            self.report.projects.count(&record.position, result)?;
        }
        Ok(())
    }

    /// Returns true if the project is new.
    async fn import_project(&self, project: &Value, position: &str) -> Result<bool, CliError> {
        let name = name(project)?;
        let path = format!("/projects/{name}");
        if self.find::<Project>(&path).await?.is_some() {
            return Ok(false);
        }
        let mut members = Vec::new();
        for member in list(project, "/members").iter().filter_map(Value::as_str) {
            let user = format!("/users/{}", percent_encode(member));
            if self.new_users.contains(member)
                || (is_valid_name(member) && self.find::<User>(&user).await?.is_some())
            {
                members.push(member.to_owned());
            } else {
                warn(
                    position,
                    &format!("{member} has no account, and is no member of {name}"),
                );
            }
        }
        for volume in list(project, "/volumes") {
            let volume = text(volume, "/name").unwrap_or_default();
            let remedy = format!("`goctl admin volume set {volume} --projects {name} …`");
            warn(position, &format!("volumes are not imported; use {remedy}"));
        }
        let request = ProjectRequest {
            description: text(project, "/description").unwrap_or_default().into(),
            members: Some(members),
            managers: Some(Vec::new()),
            priority: integer(project, "/prio"),
            quota: quota(project).applied_to(Quota::default()),
            ..ProjectRequest::default()
        };
        self.put(&path, &request).await.map(|()| true)
    }

    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, CliError> {
        match self.client.request_json(&Request::get(path)).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    async fn put(&self, path: &str, body: &impl Serialize) -> Result<(), CliError> {
        if self.report.dry_run {
            return Ok(());
        }
        let request = Request::new(Method::PUT, path).body(body)?;
        self.client.execute(&request).await
    }
}

impl Counts {
    /// Counts a record that was new or not. Returns errors that are not caused by the record.
    fn count(&mut self, position: &str, is_new: Result<bool, CliError>) -> Result<(), CliError> {
        match is_new {
            Ok(true) => self.added += 1,
            Ok(false) => self.existing += 1,
            Err(error) if RECORD_ERRORS.contains(&error.kind) => {
                self.reject(position, &error.message);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// The name of a user or project.
fn name(document: &Value) -> Result<&str, CliError> {
    let name = text(document, "/id").ok_or_else(|| CliError::usage("id: is missing"))?;
    if !is_valid_name(name) {
        let message = format!("id: `{name}` may only have letters, digits, `.`, `_` and `-`");
        return Err(CliError::usage(message));
    }
    Ok(name)
}

fn is_valid_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    !name.is_empty() && !name.starts_with(['.', '-']) && name.chars().all(is_allowed)
}

/// The limits of a user or project. 0 meant no limit.
fn quota(limits: &Value) -> OriginalQuota {
    let limit = |pointer| number(limits, pointer).filter(|limit| *limit > 0.0);
    OriginalQuota {
        quota_cpu: limit("/quota_cpu"),
        quota_ram: limit("/quota_ram"),
        quota_time: limit("/quota_time"),
    }
}

/// A uid or gid, under the name that a local or an LDAP account has for it.
fn numeric_id(user: &Value, pointer: &str) -> Option<u32> {
    integer(user, pointer).or_else(|| integer(user, &format!("{pointer}Number")))
}
