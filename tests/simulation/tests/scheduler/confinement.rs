//! Random families of confined jobs never reach more than the job that their user has submitted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::cluster::policy::{JobApi, Network, RootVolumes, Volume};
use model::command::{AuditedCommand, SubmitJobs};
use model::files::staging::{Input, Output, Staging};
use model::id::AttemptRef;
use model::jobs::spec::{JobSpec, VolumeMount};
use model::projects::AccessList;
use model::projects::quota::QuotaSubject;
use model::users::secret::{Secret, SecretKind, SecretRef};
use model::{Caller, Command, Credential, JobId, Reply, State, Timestamp};
use simulation::rng::Rng;

use crate::cluster::{Cluster, minutes, spec};
use crate::for_each_case;

const VOLUMES: [(&str, bool); 3] = [("own", true), ("shared", true), ("reference", false)];

fn cluster(rng: &mut Rng) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.apply(Command::SetClusterVersion(3));
    cluster.add_node(64, 64, &[]);
    let user = cluster.user("ada");
    cluster.put_project("lab", |_| {});
    cluster.set_job_policy(|policy| {
        policy.job_api = JobApi::Confined;
        policy.default_network = rng.choose([Network::None, Network::Bridge]);
        policy.bridge_access = AccessList::everyone();
        policy.host_network_access = AccessList::everyone();
        policy.root_access = AccessList::everyone();
        policy.root_volumes = RootVolumes::ReadOnly;
    });
    for (name, writable) in VOLUMES {
        let directory = if name == "own" { "$PROJECT" } else { name };
        cluster.apply(Command::PutVolume(Volume {
            name: name.into(),
            host_path: format!("/srv/{directory}"),
            mount_path: format!("/mnt/{name}"),
            writable,
            access: AccessList::everyone(),
            nodes: Default::default(),
        }));
    }
    for name in ["a", "b"] {
        cluster.apply(Command::PutSecret(Secret {
            owner: QuotaSubject::User(user.clone()),
            name: name.into(),
            kind: SecretKind::File,
            ciphertext: vec![1],
            created_at: Timestamp(0),
            changed_at: Timestamp(0),
            changed_by: user.clone(),
        }));
    }
    cluster
}

/// A job that asks for each thing with this chance.
fn request(rng: &mut Rng, percent: u64) -> JobSpec {
    let mut job = spec(1, 1);
    job.project = rng.choose(["default", "default", "lab"]).into();
    job.run_as_root = rng.chance(percent / 3);
    if rng.chance(percent) {
        job.network = Some(rng.choose([Network::None, Network::Bridge, Network::Host]));
    }
    let (mut inputs, mut outputs) = (Vec::new(), Vec::new());
    for (name, _) in VOLUMES {
        let mount = VolumeMount {
            name: name.into(),
            read_only: rng.chance(50),
            sub_path: rng.choose(["", "", "x", "x/y"]).into(),
        };
        job.volumes.extend(rng.chance(percent).then_some(mount));
        let place = format!("{name}/f");
        inputs.extend(rng.chance(5).then(|| Input {
            source: place.clone(),
            path: name.into(),
            ..Input::default()
        }));
        outputs.extend(rng.chance(5).then(|| Output {
            path: "f".into(),
            destination: place,
            ..Output::default()
        }));
    }
    if inputs.len() + outputs.len() > 0 {
        job.staging = Some(Arc::new(Staging::new(inputs, outputs, Vec::new())));
    }
    for name in ["a", "b"] {
        job.secrets.extend(rng.chance(percent).then(|| SecretRef {
            name: name.into(),
            ..SecretRef::default()
        }));
    }
    job
}

/// All that a job can do, as paths: it can do what lies below one of them too.
fn reach(state: &State, id: JobId) -> BTreeSet<String> {
    let spec = &state.job(id).unwrap().spec;
    let mut reach = BTreeSet::new();
    let mut add_files = |name: &str, path: &str, is_written: bool| {
        let volume = state.volume(name).unwrap();
        let directory = volume.host_path.replace("$PROJECT", &spec.project);
        let path = format!("{directory}/{path}/").replace("//", "/");
        reach.insert(format!("read{path}"));
        if is_written && volume.writable && !spec.run_as_root {
            reach.insert(format!("write{path}"));
        }
    };
    for mount in &spec.volumes {
        add_files(&mount.name, &mount.sub_path, !mount.read_only);
    }
    for (name, is_written) in spec.staging.iter().flat_map(|staging| staging.volumes()) {
        add_files(name, "f", is_written);
    }
    reach.extend(spec.secrets.iter().map(|secret| secret.name.clone()));
    reach.extend(spec.run_as_root.then(|| "root".into()));
    reach.extend(match spec.network.unwrap() {
        Network::None => None,
        Network::Bridge => Some("network/bridge".into()),
        Network::Host => Some("network/".into()),
    });
    reach
}

fn submit_as(cluster: &mut Cluster, parent: JobId, child: JobSpec) -> Reply {
    let task = &cluster.job(parent).tasks[&0];
    let credential = Credential::Attempt(AttemptRef {
        attempt: task.attempt_id().unwrap(),
        fencing_token: task.attempt().unwrap().fencing_token,
    });
    let user = cluster.user("ada");
    cluster.try_apply(Command::Audited(AuditedCommand {
        details: Default::default(),
        command: Box::new(Command::SubmitJobs(SubmitJobs {
            by: user.clone(),
            key: None,
            specs: vec![child],
            finished_parents: BTreeMap::new(),
            study: None,
        })),
        caller: Caller { user, credential },
        source_ip: String::new(),
        request: String::new(),
        precondition: None,
    }))
}

#[test]
fn descendants_reach_no_more_than_their_parents() {
    let accepted = AtomicU64::new(0);
    for_each_case(300, |rng| {
        let mut cluster = cluster(rng);
        let Ok(first) = cluster.try_submit("ada", vec![request(rng, 70)], minutes(60)) else {
            return;
        };
        let mut family = vec![first];
        for _ in 0..40 {
            cluster.schedule();
            let parent = rng.pick(&family).unwrap();
            let Reply::Submitted { first: child, .. } =
                submit_as(&mut cluster, parent, request(rng, 20))
            else {
                continue;
            };
            let given = reach(cluster.state(), parent);
            for path in reach(cluster.state(), child) {
                let is_given = given.iter().any(|own| path.starts_with(own));
                assert!(is_given, "a child reaches {path}, and its parent {given:?}");
            }
            assert!(cluster.job(child).spec.is_or_descends_from(child, parent));
            accepted.fetch_add(1, Ordering::Relaxed);
            family.push(child);
        }
    });
    assert!(accepted.into_inner() > 0, "no job could submit another");
}
