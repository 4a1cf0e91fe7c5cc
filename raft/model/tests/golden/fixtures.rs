//! Sample values of shared types. No field has its default, so that every field affects the bytes.

use std::num::NonZeroU32;
use std::sync::Arc;

use model::cluster::policy::{Network, Timeouts};
use model::files::disk_usage::DiskUsage;
use model::files::results::Results;
use model::files::staging::{Input, Output, Staging, StagingAccess, VolumeAccess};
use model::jobs::array::{Array, ArraySpec};
use model::jobs::assignment::{
    Assignment, AttemptEvent, AttemptRef, ExitReport, Mount, StatusUpdate, StopCause, StopRequest,
};
use model::jobs::attempt::{
    Attempt, AttemptResult, ContainerUse, ExitStatus, Outcome, Phase, StartInfo, Usage,
};
use model::jobs::control::{Control, DesiredState, Stop, StopReason, Suspension};
use model::jobs::dependency::FinishedParent;
use model::jobs::execution::{Execution, InitStep, InitStepResult, ProcessPaths, WorkMount};
use model::jobs::retry::{MemoryGrowth, Retry};
use model::jobs::signal::Signal;
use model::jobs::spec::{ContainerReuse, JobSpec, Program, PullPolicy, VolumeMount};
use model::jobs::task::Cancel;
use model::jobs::template::Template;
use model::nodes::{NodeInfo, RuntimeKind};
use model::notifications::{NotifyEvent, NotifySpec};
use model::projects::quota::QuotaSubject;
use model::scheduling::placement::{PlacementSpec, Strategy};
use model::sessions::PortBinding;
use model::unit::{Bytes, MilliCpus, Millis, Timestamp};
use model::users::secret::{Secret, SecretKind, SecretRef};
use model::users::{JobRole, UnixIds};
use model::{AttemptId, FencingToken, JobId, NodeId, Resources};

/// Has every kind of condition and parent.
const DEPENDENCY: &str = "afterok:1?afternotok:2?afterany:@3?after:4+5?aftercorr:6?singleton";

fn array_spec() -> ArraySpec {
    ArraySpec {
        indices: "1-999:2".parse().unwrap(),
        only: "1-99:2".parse().ok(),
        max_running: NonZeroU32::new(20),
        max_failures: NonZeroU32::new(3),
        entries: vec!["a".into(), "b".into()],
    }
}

pub(crate) fn array() -> Array {
    Array {
        foreign_cancel: None,
        gang_run: None,
        usage: None,
        prefetched: Default::default(),
        short_tasks: 0,
        unfinished: 48,
        waiting: "51-99:2".parse().unwrap(),
        eligible: "7-49:2".parse().unwrap(),
        unsuccessful: [(Outcome::Failed, 3.into())].into(),
        failures: 1,
        exit_code_max: Some(9),
        max_running: NonZeroU32::new(21),
        started_at: Some(Timestamp(1_700_000_000_800)),
        message: "stopped".into(),
        suspended_by: Some(JobRole::Manager),
        hosts: Arc::new(vec![model::jobs::gang::GangNode {
            name: "node17".into(),
            address: "10.0.0.17".into(),
            cpu: MilliCpus(1_500),
        }]),
    }
}

pub(crate) fn finished_parent() -> FinishedParent {
    FinishedParent {
        started_at: Timestamp(1_700_000_000_900),
        unsuccessful: 3.into(),
    }
}

pub(crate) fn resources() -> Resources {
    Resources {
        cpu: MilliCpus(1_500),
        memory: Bytes::mebi(64),
        gpus: 1,
        ..Resources::default()
    }
}

pub(crate) fn timeouts() -> Timeouts {
    Timeouts {
        heartbeat: Millis(250),
        suspect_after: Millis(2_000),
        lease: Millis(10_000),
        lease_margin: Millis(2_500),
    }
}

pub(crate) fn node_info() -> NodeInfo {
    NodeInfo {
        capacity: Some(resources()),
        runtime: RuntimeKind::Process,
        version: "0.1.0".into(),
        peer_addr: "head1:8443".into(),
        api_addr: "head1:8444".into(),
        ssh_addr: "head1:2222".into(),
        retention_days: None,
        architecture: String::new(),
        shared_dir: "/srv/godocker".into(),
        address: "head1".into(),
        cluster_versions: model::format::ClusterVersions {
            oldest: 2,
            newest: 3,
        },
        gpus: vec![model::nodes::gpu::Gpu {
            id: "GPU-1f".into(),
            model: "a100".into(),
            memory: Default::default(),
            overhead: Default::default(),
        }],
    }
}

pub(crate) fn spec() -> JobSpec {
    JobSpec {
        sizing: None,
        submitter: None,
        version: 0,
        name: "align".into(),
        tags: vec!["genome".into(), "2026".into()],
        image: "registry/bwa:1".into(),
        pull: PullPolicy::Always,
        program: Program::Script {
            text: "#!/bin/sh\nbwa \"$1\"\n".into(),
            args: vec!["x".into()],
        },
        env: vec![("LANG".into(), "C".into())],
        resources: resources(),
        gpu_model: "a100".into(),
        licenses: [("matlab".into(), 2)].into(),
        placement: Some(Arc::new(placement())),
        time_limit: Some(Millis(3_600_000)),
        grace_period: Millis(10_000),
        requeue: true,
        retry: Some(Box::new(Retry {
            memory: Some(MemoryGrowth {
                percent: 150,
                max: Some(Bytes::mebi(500)),
            }),
            .."3:node,image,oom,timeout,exit,exit=75".parse().unwrap()
        })),
        volumes: vec![VolumeMount {
            name: "genomes".into(),
            read_only: true,
            sub_path: "hg38".into(),
        }],
        project: "lab".into(),
        queue: "night".into(),
        entrypoint: Some(vec!["/bin/time".into()]),
        network: Some(Network::Bridge),
        run_as_root: true,
        output_limit: Some(Bytes::mebi(9)),
        secrets: vec![SecretRef {
            name: "db".into(),
            file: "password".into(),
            owner: Some(QuotaSubject::Project("lab".into())),
        }],
        ports: vec![80, 8_080],
        disk_limit: Some(Bytes::mebi(300)),
        staging: Some(Arc::new(staging())),
        nice: 100,
        notify: Some(Box::new(NotifySpec {
            events: [NotifyEvent::Begin, NotifyEvent::Time80].into(),
            mail_user: Some("alice@lab".into()),
            webhook: Some("chat".into()),
        })),
        array: Some(Arc::new(array_spec())),
        dependency: Some(Arc::new(DEPENDENCY.parse().unwrap())),
        begin_at: Some(Timestamp(1_700_000_000_700)),
        hold: true,
        container_reuse: ContainerReuse::Warm,
        annotations: [("tes/name".into(), "align".into())].into(),
        compat: Some(model::jobs::spec::Compat::Slurm),
        execution: Some(Arc::new(execution())),
        encrypted_env: None,
        attachments: None,
        warning_signal: "USR1@60".parse().ok(),
        terminal: Some(model::sessions::TerminalSpec {
            rows: 40,
            columns: 120,
            detach_timeout: Millis(90_000),
        }),
    }
}

fn placement() -> PlacementSpec {
    PlacementSpec {
        required: vec!["rack!=r1|r2".parse().unwrap()],
        preferred: vec!["ssd".parse().unwrap()],
        exclusive: true,
        strategy: Some(Strategy::Spread),
        nodes: Some(2),
        ..PlacementSpec::default()
    }
}

fn staging() -> Staging {
    let reads = Input {
        source: "s3+https://s3.lab/reads/{task}.fq?secret=s3".into(),
        path: "reads.fq".into(),
        ..Input::default()
    };
    let samples = Input {
        path: "samples.csv".into(),
        content: Some("a,b".into()),
        ..Input::default()
    };
    Staging::new(
        vec![reads, samples],
        vec![Output {
            path: "out".into(),
            destination: "results/{task}".into(),
            pattern: "*.bam".into(),
            optional: true,
        }],
        vec![SecretRef {
            name: "s3".into(),
            file: String::new(),
            owner: Some(QuotaSubject::Project("lab".into())),
        }],
    )
}

fn staging_access() -> StagingAccess {
    let volume = VolumeAccess {
        host_path: "/srv/results".into(),
        writable: true,
    };
    StagingAccess {
        submitted_at: None,
        handover: None,
        volumes: [("results".into(), volume)].into(),
        public_addresses: true,
        networks: vec!["10.1.0.0/16".into()],
        disk_quotas: vec![model::files::disk_usage::RemainingQuota {
            subject: QuotaSubject::Project("lab".into()),
            bytes: Bytes(70_005),
            reported: Bytes(70_006),
        }],
    }
}

fn execution() -> Execution {
    let paths = ProcessPaths {
        workdir: Some("/work".into()),
        stdin: Some("in".into()),
        stdout: Some("out-{task}".into()),
        stderr: Some("err".into()),
    };
    Execution {
        web_port: None,
        debug: false,
        shared_streams: [false; 2],
        paths: paths.clone(),
        append_output: true,
        mounts: vec![WorkMount {
            path: "data".into(),
            target: "/work".into(),
        }],
        init_steps: vec![InitStep {
            image: Some("alpine:3".into()),
            argv: vec!["index".into()],
            entrypoint: Some(vec!["env".into()]),
            env: vec![("B".into(), "2".into())],
            paths,
            ignore_error: true,
        }],
        no_api: false,
        full_api: false,
        allow_oom_kills: false,
        output_on_failure: false,
        exit_after_signal: None,
    }
}

pub(crate) fn step_result() -> InitStepResult {
    InitStepResult {
        started_at: Timestamp(1_700_000_001_100),
        finished_at: Timestamp(1_700_000_001_200),
        exit_code: Some(3),
        stdout_end: Bytes(11),
        stderr_end: Bytes(12),
    }
}

fn results() -> Box<Results> {
    Box::new(Results {
        inputs: None,
        output_marks: Vec::new(),
        published: None,
        checkpoint: None,
        json: r#"{"auc":0.93}"#.into(),
        has_summary: true,
        steps: vec![step_result()],
        outputs_copied: None,
    })
}

pub(crate) fn secret() -> Secret {
    Secret {
        owner: QuotaSubject::Project("lab".into()),
        name: "db".into(),
        kind: SecretKind::Registry {
            host: "registry.lab:5000".into(),
            login: "alice".into(),
        },
        ciphertext: vec![2, 3, 4],
        created_at: Timestamp(1_700_000_000_000),
        changed_at: Timestamp(1_700_000_000_500),
        changed_by: "bob".into(),
    }
}

pub(crate) fn template() -> Template {
    Template {
        uploads: Vec::new(),
        lacks_read: false,
        offer: None,
        user: "alice".into(),
        name: "align".into(),
        request: r#"{"cpu":2.0}"#.into(),
        changed_at: Timestamp(1_700_000_000_000),
    }
}

pub(crate) fn ports() -> Vec<PortBinding> {
    vec![PortBinding {
        container: 8_080,
        host: 20_001,
    }]
}

pub(crate) fn disk_usage() -> DiskUsage {
    let alice = (QuotaSubject::User("alice".into()), Bytes(70_007));
    let lab = (QuotaSubject::Project("lab".into()), Bytes(70_008));
    DiskUsage {
        by_subject: [alice, lab].into(),
    }
}

pub(crate) fn attempt_id() -> AttemptId {
    JobId(300).task().attempt(2)
}

pub(crate) fn start_info() -> StartInfo {
    StartInfo {
        at: Timestamp(1_700_000_000_123),
        container: "gd-300-0-2".into(),
        image_digest: "sha256:ab".into(),
        reuse: Some(ContainerUse::Warm),
        pin: None,
    }
}

pub(crate) fn usage() -> Usage {
    Usage {
        cpu_micros: 1_000_001,
        memory: Bytes(70_001),
        memory_peak: Bytes(80_002),
        processes: 3,
        processes_peak: 4,
        gpu_percent: None,
        io_read: Bytes(500_005),
        io_written: Bytes(600_006),
    }
}

pub(crate) fn exit() -> ExitStatus {
    ExitStatus {
        code: Some(-7),
        signal: Some(9),
        oom_killed: true,
    }
}

pub(crate) fn exit_report() -> ExitReport {
    ExitReport {
        start_info: Some(start_info()),
        exited_at: Timestamp(1_700_000_009_000),
        outcome: Outcome::OutOfMemory,
        status: exit(),
        usage: usage(),
        message: "too much".into(),
        results: Some(results()),
        not_started: None,
    }
}

pub(crate) fn cancel() -> Cancel {
    Cancel {
        by: Some("alice".into()),
        at: Timestamp(1_700_000_005_000),
        reason: "a mistake".into(),
        grace: Some(Millis(500)),
        signal: Signal::Int,
    }
}

pub(crate) fn attempt() -> Attempt {
    Attempt {
        chain: None,
        number: 2,
        node: NodeId(17),
        fencing_token: FencingToken(412),
        placed_at: Timestamp(1_700_000_000_100),
        eligible_at: Timestamp(1_700_000_000_050),
        phase: Phase::Running(start_info()),
        ports: ports(),
        gpus: vec!["GPU-1f".into()],
        control: Some(Box::new(control())),
        whole_node: Some(resources()),
        gpu_parts: 0,
        deadline: Some(Timestamp(1_700_000_900_000)),
    }
}

#[allow(dead_code, reason = "for the golden files of other packages")]
pub(crate) fn desired_state() -> DesiredState {
    attempt().desired_state(&spec()).unwrap_or_default()
}

fn control() -> Control {
    Control {
        timed_out_at: None,
        own_requeue: None,
        suspensions: Vec::new(),
        signals: Default::default(),
        growth: None,
        kept: None,
        steps: vec![step_result()],
        postponements: 2,
        revision: 9,
        suspension: Some(Suspension {
            is_cpu_uncharged: false,
            id: 7,
            by: "bob".into(),
            role: JobRole::Manager,
            max_length: Some(Millis(60_000)),
            reserved: Millis(30_000),
            frozen_at: Some(Timestamp(1_700_000_002_000)),
            cpu_released: true,
            resuming: true,
        }),
        suspended_for: Millis(300),
        extension: Millis(1_000),
        extension_requested: Millis(2_000),
        extension_requests: 3,
        idle: model::jobs::idle::IdleStatus {
            level: model::jobs::idle::IdleLevel::Warned,
            since: Some(Timestamp(1_700_000_001_500)),
            reports: 3,
        },
        longest_time_limit: Some(Millis(90_000)),
        stop: Some(Stop {
            reason: StopReason::Requeue("alice".into()),
            at: Timestamp(1_700_000_003_000),
        }),
        message: "no more".into(),
    }
}

pub(crate) fn attempt_result() -> AttemptResult {
    AttemptResult {
        record: None,
        number: 1,
        node: NodeId(16),
        node_name: "node16".into(),
        fencing_token: FencingToken(400),
        placed_at: Timestamp(1_700_000_000_000),
        started: Some(start_info()),
        finished_at: Timestamp(1_700_000_000_090),
        suspended_for: Millis(20),
        extension: Millis(1_000),
        outcome: Outcome::NodeFailed,
        exit: exit(),
        cpu_limit: model::MilliCpus(1_500),
        memory_limit: Bytes::mebi(64),
        usage: usage(),
        message: "gone".into(),
        results: Some(results()),
    }
}

pub(crate) fn attempt_ref() -> AttemptRef {
    AttemptRef {
        attempt: attempt_id(),
        fencing_token: FencingToken(412),
    }
}

pub(crate) fn status_update(event: AttemptEvent) -> StatusUpdate {
    StatusUpdate {
        attempt: attempt_id(),
        fencing_token: FencingToken(412),
        event,
    }
}

pub(crate) fn stop() -> StopRequest {
    StopRequest {
        attempt: attempt_id(),
        fencing_token: FencingToken(412),
        cause: StopCause::TimeLimit,
        grace: Millis(500),
        signal: Signal::Int,
    }
}

pub(crate) fn assignment() -> Assignment {
    Assignment {
        attempt: attempt_id(),
        fencing_token: FencingToken(412),
        owner: "alice".into(),
        ids: Some(ids()),
        spec: Arc::new(spec()),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: vec![Mount {
            host_path: "/srv/genomes".into(),
            sub_path: "hg38".into(),
            mount_path: "/data/genomes".into(),
            writable: true,
        }],
        staging: Some(Box::new(staging_access())),
        node: "n1".into(),
        stop_on_lease_expiry: true,
        array: Some(array_spec().task(1, &array())),
        gpus: vec!["GPU-1f".into()],
    }
}

pub(crate) fn ids() -> UnixIds {
    UnixIds {
        uid: 1_001,
        gid: 1_002,
        groups: vec![1_003],
    }
}
