//! Samples of what nodes observe of their GPUs and volumes.

use model::files::volume_view::{
    Directory, MountPoints, Sharing, Unmounted, VolumeLack, VolumeNodes, VolumeOrder, VolumeView,
};
use model::nodes::availability::{Availability, GpuCondition, Observation, Withheld};
use model::{Bytes, Command, MilliCpus, NodeId};

use crate::form;
use crate::harness::Samples;

fn withheld() -> Withheld {
    Withheld {
        cpu: MilliCpus(2_000),
        memory: Bytes(3),
        gpus: [("0".into(), (GpuCondition::Faulty, "lost".into()))].into(),
    }
}

fn mount_points() -> MountPoints {
    MountPoints(["/srv".into()].into())
}

fn view() -> VolumeView {
    VolumeView {
        aliases: Default::default(),
        missing: Some("gone".into()),
        is_hidden: true,
        directory: Some(Directory {
            storage: 4,
            identity: 5,
            is_local: true,
            mount_point: "/srv".into(),
            target: None,
        }),
        probe: Some(6),
        compared: [(7, true)].into(),
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let observe = |observation: Observation| Command::Observe(NodeId(2), observation.into());
    vec![
        observe(Observation::Withheld(withheld())),
        observe(Observation::Volume {
            name: "v".into(),
            host_path: "/srv/v".into(),
            view: view(),
        }),
        observe(Observation::Probe {
            name: "v".into(),
            probe: 6,
            is_seen: true,
        }),
        observe(Observation::Mounted(mount_points())),
        observe(Observation::Full(true)),
        Command::DrainGpu(NodeId(2), "0".into(), Some("fan".into())),
        Command::RescanVolume(
            "v".into(),
            Some(
                Unmounted {
                    path: "/srv".into(),
                    node: Some("n".into()),
                }
                .into(),
            ),
        ),
    ]
}

pub(crate) fn records(samples: &mut Samples) {
    let availability = Availability {
        withheld: withheld(),
        drained_gpus: [("1".into(), "fan".into())].into(),
        volumes: [("v".into(), view())].into(),
        lacks: [("v".into(), VolumeLack::Missing)].into(),
        mount_points: mount_points(),
        full: None,
    };
    let full = Availability {
        full: Some(["alice".into()].into()),
        ..Availability::default()
    };
    samples.put("Availability/full", &full, &form());
    let mut order = VolumeOrder {
        view: Some(view()),
        writes_probe: true,
        probes: vec![8],
        ..VolumeOrder::default()
    };
    order.volume.nodes = VolumeNodes {
        home: Some("n1".into()),
        is_assumed_shared: false,
        creates_dirs: true,
        sharing: Sharing::Different,
        needs_probe: false,
        trusts_times: false,
    };
    let lacks = [
        VolumeLack::NoHome,
        VolumeLack::OtherFiles,
        VolumeLack::Missing,
        VolumeLack::NotCompared,
    ];
    let conditions = [
        GpuCondition::UsedOutside,
        GpuCondition::Faulty,
        GpuCondition::Drained,
    ];
    samples.put(
        "availability",
        &(availability, order, lacks, conditions),
        &form(),
    );
}
