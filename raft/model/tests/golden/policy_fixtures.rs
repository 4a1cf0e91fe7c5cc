//! Sample values of policy, projects, queues and credentials, for records and commands.

use model::cluster::policy::{
    ImageRule, JobPolicy, Network, QuotaExceededAction, RootVolumes, Volume,
};
use model::history::accounting::Actor;
use model::history::{PurgePoint, PurgePoints, Retention};
use model::projects::quota::Quota;
use model::projects::{AccessList, Project, Queue};
use model::unit::{Bytes, MilliCpus, Millis, Timestamp};
use model::users::{IdentityProvider, Scope, SshKey, Token, TokenId};

pub(crate) fn token() -> Token {
    Token {
        signed_on_at: None,
        is_device_code: false,
        id: TokenId("tk".into()),
        hash: [6; 32],
        user: "alice".into(),
        label: "laptop".into(),
        created_at: Timestamp(1_700_000_000_000),
        expires_at: Timestamp(1_700_000_900_000),
        scopes: [Scope::Read, Scope::Account].into(),
    }
}

pub(crate) fn access_list() -> AccessList {
    AccessList {
        everyone: true,
        users: ["alice".into()].into(),
        projects: ["lab".into()].into(),
    }
}

pub(crate) fn quota() -> Quota {
    Quota {
        cpu: Some(MilliCpus(1_500)),
        memory: Some(Bytes(70_001)),
        running: Some(300),
        pending: Some(301),
        cpu_time: Some(70_002),
        memory_time: Some(70_003),
        disk: Some(Bytes(70_009)),
        gpus: Some(302),
        licenses: Some(303),
        gpu_time: None,
    }
}

pub(crate) fn job_policy() -> JobPolicy {
    JobPolicy {
        user_quota: quota(),
        usage_window_days: 31,
        on_quota_exceeded: QuotaExceededAction::Fail,
        drain_after_failures: 4,
        default_network: Network::Bridge,
        licenses: [("matlab".into(), 10)].into(),
        bridge_access: access_list(),
        host_network_access: access_list(),
        root_access: access_list(),
        root_volumes: RootVolumes::ReadOnly,
        image_rules: vec![ImageRule {
            allow: true,
            pattern: "docker.io/*".into(),
        }],
        output_limit: Some(Bytes(70_004)),
        disk_limit: Some(Bytes::mebi(9)),
        publish_access: access_list(),
        suspend_keeps_cpu: true,
        max_suspend_time: model::Millis(70_005),
        max_extension: model::Millis(70_006),
        idle: model::jobs::idle::IdlePolicy {
            warning: model::Millis(70_007),
            timeout: model::Millis(70_008),
        },
        input_networks: vec!["10.1.0.0/16".into()],
        slurm_image: Some("debian:12".into()),
        slurm_network: Some(Network::Host),
        slurm_volumes: vec!["home".into()],
        slurm_qos: Vec::new(),
        deny_job_api: false,
        job_api: model::cluster::policy::JobApi::Full,
    }
}

pub(crate) fn project() -> Project {
    Project {
        name: "lab".into(),
        description: "genomes".into(),
        open_to_all: true,
        members: ["alice".into()].into(),
        managers: ["bob".into()].into(),
        jobs_shared: true,
        closed: true,
        priority: 60,
        shares: 306,
        quota: quota(),
        created_at: Timestamp(1_700_000_000_000),
    }
}

pub(crate) fn queue() -> Queue {
    Queue {
        name: "night".into(),
        auto_memory: false,
        auto_time: false,
        description: "long jobs".into(),
        access: access_list(),
        enabled: true,
        started: true,
        priority: 70,
        preemptible: true,
        max_time_limit: Some(Millis(300)),
        default_time_limit: Some(Millis(301)),
        default_memory_per_cpu: None,
        default_memory_per_job: None,
        max_cpu: Some(MilliCpus(302)),
        max_memory: Some(Bytes(303)),
        max_running_per_user: Some(304),
        max_pending_per_user: Some(305),
    }
}

pub(crate) fn identity_provider() -> IdentityProvider {
    IdentityProvider {
        name: "ldap".into(),
        settings: "{}".into(),
        ciphertext: vec![1, 2, 3],
        cache_ttl: Millis(300_000),
    }
}

pub(crate) fn ssh_key() -> SshKey {
    SshKey {
        user: "alice".into(),
        fingerprint: "SHA256:ab".into(),
        key: "ssh-ed25519 AAAA".into(),
        label: "laptop".into(),
        created_at: Timestamp(1_700_000_000_000),
    }
}

pub(crate) fn actor() -> Actor {
    Actor {
        user: "alice".into(),
        token: "tk".into(),
        source_ip: "10.0.0.1".into(),
    }
}

pub(crate) fn volume() -> Volume {
    Volume {
        name: "genomes".into(),
        host_path: "/srv/genomes".into(),
        mount_path: "/data/genomes".into(),
        writable: true,
        access: access_list(),
        nodes: Default::default(),
    }
}

pub(crate) fn retention() -> Retention {
    Retention {
        max_age: Some(model::Millis(86_400_000)),
        max_size: Some(model::Bytes(1 << 30)),
        segment_size: model::Bytes(1 << 20),
    }
}

pub(crate) fn purge_point() -> PurgePoints {
    let point = |index| PurgePoint {
        index: model::LogIndex(index),
        time: Timestamp(1_600_000_000_000 + index),
    };
    PurgePoints {
        jobs: point(300),
        accounting: point(200),
    }
}
