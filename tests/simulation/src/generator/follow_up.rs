//! Commands that need what another has created. At random, they would hardly ever be accepted.

use model::command::{
    MarkJobLost, ProjectRole, PutMember, RebindUser, RemoveSecret, RevokeToken, RotateToken,
};
use model::users::TokenId;
use model::{Command, State};

/// A command that is likely to be accepted after `last`.
pub(super) fn of(last: &Command, state: &State) -> Option<Command> {
    Some(match last {
        Command::UpdateNodeStatus(update) => {
            let (job, _) = state.tasks_on(update.nodes.first()?.0).next()?;
            Command::MarkJobLost(MarkJobLost {
                job: job.id.into(),
                by: "root".into(),
            })
        }
        Command::PutProject(project) => Command::PutMember(PutMember {
            project: project.name.clone(),
            user: "root".into(),
            role: ProjectRole::Member,
            by: "root".into(),
        }),
        Command::PutQueue(queue) if !queue.enabled => Command::RemoveQueue(queue.name.clone()),
        Command::PutSecret(secret) => Command::RemoveSecret(RemoveSecret {
            owner: secret.owner.clone(),
            name: secret.name.clone(),
            by: secret.changed_by.clone(),
        }),
        Command::CreateToken(token) => Command::RotateToken(RotateToken {
            old: token.id.clone(),
            user: token.user.clone(),
            id: TokenId("next".into()),
            hash: [6; 32],
            expires_at: token.expires_at,
        }),
        Command::RotateToken(rotate) => Command::RevokeToken(RevokeToken {
            id: rotate.id.clone(),
            user: None,
        }),
        Command::PutIdentityProvider(provider) => Command::RebindUser(RebindUser {
            name: "ada".into(),
            provider: provider.name.clone(),
            issuer: None,
        }),
        _ => return None,
    })
}
