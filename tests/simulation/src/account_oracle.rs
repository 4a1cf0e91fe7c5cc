//! Checks who gets an account, a user ID or a code, and how long tokens live.

use anyhow::{Result, ensure};
use model::command::SyncUser;
use model::users::{SignOnProof, USED_CODE_TTL, User};
use model::{Command, State};

/// True for the commands that [`check`] needs the previous state of.
pub(crate) fn is_checked(command: &Command) -> bool {
    matches!(
        command,
        Command::SyncUser(_) | Command::CreateToken(_) | Command::SetWebPolicy(_)
    )
}

/// Checks the effect of a command that was not rejected.
pub(crate) fn check(before: &State, command: &Command, after: &State) -> Result<()> {
    let now = after.now();
    let limit = after.policy().web.max_token_lifetime;
    let has_new_limit = limit != before.policy().web.max_token_lifetime;
    for token in after.tokens() {
        let is_new = before.token(&token.id).is_none();
        ensure!(
            !(is_new || has_new_limit) || limit.is_none_or(|max| token.expires_at <= now.plus(max)),
            "{token:?} outlives the limit"
        );
        let is_used = before
            .users()
            .flat_map(|user| &user.used_codes)
            .any(|code| code.id == token.id && now < code.at.plus(USED_CODE_TTL));
        ensure!(
            !(is_new && token.is_device_code && is_used),
            "{token:?} is a code that was used before"
        );
    }
    match command {
        Command::SyncUser(sync) if after.meta().version >= 3 => check_sign_on(before, sync),
        _ => Ok(()),
    }
}

fn check_sign_on(before: &State, sync: &SyncUser) -> Result<()> {
    let Some(subject) = &sync.subject else {
        return Ok(());
    };
    if let Some(user) = before.user(&sync.name.0) {
        let is_granted = user
            .external
            .as_ref()
            .is_some_and(|identity| match &identity.subject {
                Some(bound) => bound == subject,
                None => sync.proof != SignOnProof::None || identity.awaited_issuer.is_some(),
            });
        ensure!(is_granted, "{sync:?} has taken the account {user:?}");
    }
    let has_uid = |user: &&User| user.ids.as_ref().is_some_and(|ids| ids.uid == sync.ids.uid);
    let holders = Vec::from_iter(before.users().filter(has_uid).map(|user| &user.name));
    ensure!(
        sync.proof == SignOnProof::Password || holders.is_empty() || holders.contains(&&sync.name),
        "{sync:?} has taken the user ID of {holders:?}"
    );
    Ok(())
}
