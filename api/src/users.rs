//! User accounts and their passwords.

pub(crate) mod auth;
pub(crate) mod device_login;
pub(crate) mod identity_clients;
pub(crate) mod identity_providers;
pub(crate) mod keys;
pub(crate) mod leaving;
pub(crate) mod login;
pub(crate) mod login_code;
pub(crate) mod secrets;
pub(crate) mod sign_on;
pub(crate) mod tokens;

use api_types::query::PageQuery;
use api_types::users::{self as api, PasswordRequest, UserList, UserRequest, is_mail};
use axum::http::StatusCode;
use model::State;
use model::command::{Command, PutUser, SetPassword};
use model::users::{Role, Scope, UnixIds, User, UserName};

use crate::admission::logins::LoginSource;
use crate::convert::time;
use crate::front_end::extract::{Json, PathName, Query};
use crate::jobs::pagination;
use crate::limits::PAGE_MAX;
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The user ID of accounts without one, unless a node is configured with another.
const NOBODY: u32 = 65_534;

/// List the user accounts, ordered by name. For administrators.
#[utoipa::path(
    get, path = "/users", tag = "users", params(PageQuery),
    responses((status = 200, body = UserList)),
)]
pub(crate) async fn list_users(
    caller: Caller,
    Query(query): Query<PageQuery>,
) -> Result<Json<UserList>, Error> {
    Ok(Json(caller.list_users(query)?))
}

/// Show a user account. Administrators can see all accounts, other users only their own.
#[utoipa::path(
    get, path = "/users/{name}", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = api::User)),
)]
pub(crate) async fn show_user(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::User>, Error> {
    Ok(Json(caller.show_user(&name)?))
}

/// Create or update a user account. For administrators.
///
/// A new account has no password until one is set. It needs a user ID of its own, or `shared_uid`,
/// unless the safety policy says otherwise. Disabling an account revokes its tokens.
#[utoipa::path(
    put, path = "/users/{name}", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = UserRequest,
    responses((status = 200, body = api::User), (status = 201, body = api::User)),
)]
pub(crate) async fn put_user(
    caller: Caller,
    PathName(name): PathName,
    Json(mut request): Json<UserRequest>,
) -> Result<Stored<api::User>, Error> {
    let state = caller.service.state();
    let is_new = state.user(&name).is_none();
    let is_local = request.identity_provider.is_none();
    if let Some(provider) = request.identity_provider.take() {
        caller.require(Scope::Admin, Role::Admin)?;
        let user = caller.service.create_external(&provider, &name).await?;
        let user = user_to_api(&user);
        request.uid = user.uid;
        request.gid = user.gid;
        request.groups = user.groups;
        request.home = user.home;
        request.mail = user.mail;
    }
    // Earlier releases stored any text, which must not block other changes of the account.
    let is_unchanged = state
        .user(&name)
        .is_some_and(|user| user.mail == request.mail);
    if !(request.mail.is_empty() || is_mail(&request.mail) || is_unchanged) {
        caller.require(Scope::Admin, Role::Admin)?;
        let hint = "use an address such as ada@example.org, or leave it empty";
        return Err(Error::invalid("mail", "is not a mail address", hint));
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
    if is_local && !request.shared_uid && state.policy().safety.needs_user_ids {
        caller.require(Scope::Admin, Role::Admin)?;
        require_own_id(&state, &name, request.uid)?;
    }
    let account = PutUser {
        name: UserName(name.clone()),
        role: request.role,
        ids,
        disabled: request.disabled,
        home: request.home,
        mail: request.mail,
    };
    let state = caller.apply_and_read(Command::PutUser(account)).await?;
    let user = state
        .user(&name)
        .ok_or_else(|| Error::unknown("user", &name))?;
    Ok(Stored {
        is_new,
        object: user_to_api(user),
    })
}

/// Fails if an account would newly get a user ID with which the jobs of others run.
fn require_own_id(state: &State, name: &str, uid: Option<u32>) -> Result<(), Error> {
    let id_of = |user: &User| user.ids.as_ref().map(|ids| ids.uid);
    if state.user(name).is_some_and(|user| id_of(user) == uid) {
        return Ok(());
    }
    let message = match uid {
        None => "is missing, and all accounts without one can change each other's files".into(),
        Some(NOBODY) => format!("{NOBODY} is that of all accounts without a user ID"),
        Some(id) => match state.users().find(|user| id_of(user) == uid) {
            Some(other) => format!("{id} is that of {}", other.name),
            None => return Ok(()),
        },
    };
    let hint = "use the IDs that `id NAME` prints on your file server; to share an ID on purpose, \
                tick that box, or add --shared-uid (`shared_uid` in the API)";
    Err(Error::invalid("uid", message, hint))
}

/// Set a password. Users need their current one; administrators can set that of any user.
///
/// Revokes all tokens of the user except the one of this request.
#[utoipa::path(
    put, path = "/users/{name}/password", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = PasswordRequest,
    responses((status = 204)),
)]
pub(crate) async fn set_password(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<PasswordRequest>,
) -> Result<StatusCode, Error> {
    let is_own = caller.name().0 == name;
    let is_admin = caller.has_role(Role::Admin);
    if !is_own && !is_admin {
        return Err(Error::unknown("user", &name));
    }
    let state = caller.service.state();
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
            let service = &caller.service;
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
    let password = caller
        .service
        .hash_new_password("password", &request.password)
        .await?;
    let set = SetPassword {
        user: UserName(name),
        password,
        must_change: request.must_change_password,
        replaces,
    };
    caller.apply(Command::SetPassword(set)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Lists the user accounts, ordered by name. For administrators.
    pub(crate) fn list_users(&self, query: PageQuery) -> Result<UserList, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let limit = pagination::limit(query.limit, PAGE_MAX)?;
        let state = self.service.state();
        let after = query.cursor.unwrap_or_default();
        let mut users = state
            .users()
            .skip_while(|user| user.name.0 <= after && !after.is_empty());
        let items: Vec<api::User> = users.by_ref().take(limit).map(user_to_api).collect();
        let more = users.next().is_some();
        let next_cursor = items.last().filter(|_| more).map(|user| user.name.clone());
        Ok(UserList { items, next_cursor })
    }

    /// Returns a user account. Administrators can see all accounts, other users only their own.
    pub(crate) fn show_user(&self, name: &str) -> Result<api::User, Error> {
        let state = self.read()?;
        let user = find_visible(&state, self, name)?;
        Ok(user_to_api(user))
    }
}

/// Finds an account that the caller may see: all for administrators, else the caller's own.
fn find_visible<'a>(
    state: &'a State,
    caller: &Caller,
    name: &str,
) -> Result<&'a model::users::User, Error> {
    let is_visible = caller.has_role(Role::Admin) || caller.name().0 == name;
    let user = state.user(name).filter(|_| is_visible);
    user.ok_or_else(|| Error::unknown("user", name))
}

pub(crate) fn user_to_api(user: &User) -> api::User {
    api::User {
        name: user.name.0.clone(),
        role: user.role,
        uid: user.ids.as_ref().map(|ids| ids.uid),
        gid: user.ids.as_ref().map(|ids| ids.gid),
        groups: user
            .ids
            .as_ref()
            .map_or_else(Vec::new, |ids| ids.groups.clone()),
        home: user.home.clone(),
        mail: user.mail.clone(),
        default_project: user.default_project.clone(),
        identity_provider: user.external.as_ref().map(|source| source.provider.clone()),
        synced_at: user.external.as_ref().map(|source| time(source.synced_at)),
        disabled: user.disabled,
        has_password: !user.password.is_empty(),
        must_change_password: user.must_change_password,
        created_at: time(user.created_at),
    }
}
