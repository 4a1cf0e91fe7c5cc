//! User accounts, passwords and quotas.

use api_types::projects::{Quota, QuotaStatus};
use api_types::query::PageQuery;
use api_types::users::{PasswordRequest, User, UserList, UserRequest};
use model::State as ClusterState;
use model::command::{Command, PutUser, SetPassword, SetQuota};
use model::projects::quota::{self, QuotaSubject};
use model::users::{Role, Scope, UnixIds, UserName};

use super::caller::Caller;
use super::error::Error;
use super::throttle::LoginSource;
use super::{Stored, convert, pagination};
use crate::limits::PAGE_MAX;

impl Caller {
    /// Lists the user accounts, ordered by name. For administrators.
    pub(crate) fn list_users(&self, query: PageQuery) -> Result<UserList, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let limit = pagination::limit(query.limit, PAGE_MAX)?;
        let (state, after) = (self.service.state(), query.cursor.unwrap_or_default());
        let mut users = state
            .users()
            .skip_while(|user| user.name.0 <= after && !after.is_empty());
        let items: Vec<User> = users
            .by_ref()
            .take(limit)
            .map(convert::account::user)
            .collect();
        let more = users.next().is_some();
        let next_cursor = items.last().filter(|_| more).map(|user| user.name.clone());
        Ok(UserList { items, next_cursor })
    }

    /// Returns a user account. Administrators can see all accounts, other users only their own.
    pub(crate) fn show_user(&self, name: &str) -> Result<User, Error> {
        let state = self.read()?;
        let user = find_visible(&state, self, name)?;
        Ok(convert::account::user(user))
    }

    /// Creates or updates a user account. For administrators.
    pub(crate) async fn put_user(
        &self,
        name: String,
        mut request: UserRequest,
    ) -> Result<Stored<User>, Error> {
        let is_new = self.service.state().user(&name).is_none();
        if let Some(provider) = request.identity_provider.take() {
            self.require(Scope::Admin, Role::Admin)?;
            let user = self.service.create_external(&provider, &name).await?;
            let user = convert::account::user(&user);
            (request.uid, request.gid, request.groups) = (user.uid, user.gid, user.groups);
            (request.home, request.mail) = (user.home, user.mail);
        }
        let ids = match (request.uid, request.gid) {
            (Some(uid), Some(gid)) => Some(UnixIds {
                uid,
                gid,
                groups: request.groups,
            }),
            (None, None) if request.groups.is_empty() => None,
            (None, None) => {
                let message = "requires uid and gid";
                return Err(Error::invalid("groups", message, "set uid, gid and groups"));
            }
            (uid, _) => {
                let field = if uid.is_some() { "gid" } else { "uid" };
                let message = "uid and gid must be set together";
                return Err(Error::invalid(field, message, "set both or neither"));
            }
        };
        let account = PutUser {
            name: UserName(name.clone()),
            role: convert::account::role_from_api(request.role),
            ids,
            disabled: request.disabled,
            home: request.home,
            mail: request.mail,
        };
        let state = self.apply_and_read(Command::PutUser(account)).await?;
        let user = state
            .user(&name)
            .ok_or_else(|| Error::unknown("user", &name))?;
        Ok(Stored {
            is_new,
            object: convert::account::user(user),
        })
    }

    /// Sets a password. Users need their current one; administrators can set that of any user.
    pub(crate) async fn set_password(
        &self,
        name: String,
        request: PasswordRequest,
    ) -> Result<(), Error> {
        let is_own = self.name().0 == name;
        let is_admin = self.has_role(Role::Admin);
        if !is_own && !is_admin {
            return Err(Error::unknown("user", &name));
        }
        let state = self.service.state();
        let external = state.user(&name).and_then(|user| user.external.as_ref());
        if let Some(source) = external {
            let detail = format!("identity provider {} manages the password", source.provider);
            return Err(Error::forbidden(detail, "change the password there"));
        }
        if request.must_change_password && !is_admin {
            let error = Error::forbidden(
                "must_change_password requires the role administrator",
                "omit it",
            );
            return Err(error.with_field("must_change_password"));
        }
        let replaces = match (is_own, &request.current) {
            (true, Some(current)) => {
                let service = &self.service;
                let user = service.check_password(&name, current, LoginSource::Token);
                Some(user.await?.password)
            }
            (true, None) => {
                let message = "is required to change your own password";
                let hint = "send the current password";
                return Err(Error::invalid("current", message, hint));
            }
            (false, _) => None,
        };
        let password = self
            .service
            .hash_new_password("password", &request.password)
            .await?;
        let set = SetPassword {
            user: UserName(name),
            password,
            must_change: request.must_change_password,
            replaces,
        };
        self.apply(Command::SetPassword(set)).await
    }

    /// Returns the quota and usage of a user. Operators can see those of all users, others only
    /// their own.
    pub(crate) fn user_quota(&self, name: &str) -> Result<QuotaStatus, Error> {
        let state = self.read()?;
        let is_visible = self.can_view_all() || self.name().0 == name;
        let user = state.user(name).filter(|_| is_visible);
        let user = user.ok_or_else(|| Error::unknown("user", name))?;
        let subject = QuotaSubject::User(user.name.clone());
        Ok(convert::quota::quota_status(&state, &subject))
    }

    /// Sets the quota of a user, which replaces the cluster default. For administrators.
    pub(crate) async fn put_quota(
        &self,
        name: String,
        request: Quota,
    ) -> Result<QuotaStatus, Error> {
        let quota = convert::quota::quota_from_api(&request, "")?;
        self.set_quota(name, Some(quota)).await
    }

    /// Removes the quota of a user, so that the cluster default applies. For administrators.
    pub(crate) async fn remove_quota(&self, name: String) -> Result<QuotaStatus, Error> {
        self.set_quota(name, None).await
    }

    async fn set_quota(
        &self,
        name: String,
        quota: Option<quota::Quota>,
    ) -> Result<QuotaStatus, Error> {
        let user = UserName(name.clone());
        let set = SetQuota { user, quota };
        let state = self.apply_and_read(Command::SetQuota(set)).await?;
        let subject = QuotaSubject::User(UserName(name));
        Ok(convert::quota::quota_status(&state, &subject))
    }

    /// Resets the core-hours, GiB-hours and fair share usage of a user. For administrators.
    pub(crate) async fn reset_user_usage(&self, name: String) -> Result<(), Error> {
        let subject = QuotaSubject::User(UserName(name));
        self.apply(Command::ResetUsage(subject)).await
    }
}

/// Finds an account that the caller may see: all for administrators, else the caller's own.
pub(super) fn find_visible<'a>(
    state: &'a ClusterState,
    caller: &Caller,
    name: &str,
) -> Result<&'a model::users::User, Error> {
    let is_visible = caller.has_role(Role::Admin) || caller.name().0 == name;
    let user = state.user(name).filter(|_| is_visible);
    user.ok_or_else(|| Error::unknown("user", name))
}
