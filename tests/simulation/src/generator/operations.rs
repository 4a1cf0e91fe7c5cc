//! Commands that operate a cluster: credentials, certificates, notifications, history and backups.

use model::cluster::certificate::{
    CaChange, CertificateProfile, NodeCertificate, ReportCertificate,
};
use model::cluster::policy::Announcement;
use model::cluster::recovery::Recover;
use model::command::{AuditedAction, RemoveSshKey, RotateToken};
use model::files::upload::SoftwarePolicy;
use model::history::Retention;
use model::history::accounting::AuditResult;
use model::history::import::ImportJobs;
use model::notifications::UpdateNotifications;
use model::users::SshKey;
use model::{Bytes, Command, JobId, Millis, State};

use super::CommandGenerator;

const MONTH: Millis = Millis::seconds(30 * 86_400);

impl CommandGenerator {
    pub(super) fn operations_command(&mut self, state: &State) -> Command {
        match self.rng.below(24) {
            0 => Command::RecordActions(vec![AuditedAction {
                actor: Default::default(),
                request: "GET /somewhere".into(),
                result: AuditResult::Done,
            }]),
            1 => Command::SetNotificationPolicy(Box::default()),
            2 => Command::UpdateNotifications(UpdateNotifications {
                time_checks: vec![self.job(state).task()],
                ..UpdateNotifications::default()
            }),
            3 => Command::SetRetention(Retention {
                max_age: self.rng.choose([None, Some(Millis(0)), Some(MONTH)]),
                ..Retention::default()
            }),
            4 => Command::PurgeHistory(Default::default()),
            5 => Command::SetAnnouncement(self.rng.chance(70).then(|| Announcement {
                text: "maintenance".into(),
                expires_at: Some(self.now.plus(Millis(50_000))),
            })),
            6 => Command::AuthorizeBackup,
            7 => Command::RecordBackup(self.now),
            8 => Command::Recover(Box::new(Recover {
                head: self.node(state),
                name: "h1".into(),
                info: Default::default(),
                key_hash: [4; 32],
                next_job: JobId(state.meta().next_job),
                request: "recover".into(),
            })),
            9 => Command::ImportJobs(ImportJobs {
                last_source_id: 0,
                imported_before: self.rng.below(2),
                jobs: Vec::new(),
            }),
            10 => Command::SetSoftwarePolicy(Box::new(SoftwarePolicy {
                upload_quota: Bytes(self.rng.choose([0, 200, 1_000])),
                ..SoftwarePolicy::default()
            })),
            _ => self.credential_command(state),
        }
    }

    fn credential_command(&mut self, state: &State) -> Command {
        let user = self.user();
        let fingerprint = "SHA256:a".into();
        let expires_at = self.now.plus(MONTH);
        match self.rng.below(13) {
            0..2 => Command::PutSshKey(SshKey {
                user,
                fingerprint,
                key: "ssh-ed25519 AAAA".into(),
                ..SshKey::default()
            }),
            2..4 => Command::RemoveSshKey(RemoveSshKey { user, fingerprint }),
            4 => Command::RevokeTokens(user),
            5 => Command::RemoveIdentityProvider("site".into()),
            6 => Command::ChangeCa(CaChange::SetLifetime(self.rng.choose([Millis(0), MONTH]))),
            7 => Command::ReportCertificate(ReportCertificate {
                node: self.node(state),
                certificate: NodeCertificate {
                    profile: CertificateProfile {
                        signed_by: 0,
                        trusts: 0,
                        lifetime: MONTH,
                    },
                    expires_at,
                },
            }),
            _ => Command::RotateToken(RotateToken {
                old: self.token(8),
                user,
                id: self.token(8),
                hash: [6; 32],
                expires_at,
            }),
        }
    }
}
