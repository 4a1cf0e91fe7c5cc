//! Samples of stored and pinned images.

use model::command::{ChangeImage, ImageChange};
use model::files::image_pin::{ImagePin, JobImages};
use model::files::stored_image::{Layer, StoredImage};
use model::files::upload::{Attachments, Blob, Content, Digest};
use model::jobs::attempt::StartInfo;
use model::scheduling::placement::PlacementSpec;
use model::{Command, JobId};

use crate::form;
use crate::harness::Samples;

const ID: Digest = Digest([7; 32]);
const BLOB: Blob = Blob {
    digest: ID,
    size: 300,
};
const PIN: ImagePin = ImagePin {
    digest: Some(ID),
    id: None,
    identity: Some(Digest([8; 32])),
    is_earlier_copy: true,
};

fn image() -> StoredImage {
    StoredImage {
        architecture: "amd64".into(),
        layers: vec![Layer {
            digest: ID,
            size: 1_024,
            parts: 1,
        }],
        tags: ["2".into()].into(),
        projects: ["lab".into()].into(),
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let changes = [
        ImageChange::Create(ID, image(), vec![BLOB]),
        ImageChange::Complete(ID),
        ImageChange::Remove,
        ImageChange::Share("lab".into(), true),
    ];
    let changes = changes.map(|change| {
        Command::ChangeImage(Box::new(ChangeImage {
            user: "alice".into(),
            name: "tool".into(),
            change,
        }))
    });
    [
        &changes[..],
        &[Command::PinImage(JobId(7), ("tool".into(), PIN).into())],
    ]
    .concat()
}

pub(crate) fn records(samples: &mut Samples) {
    let images = JobImages {
        pins: [("tool".into(), PIN)].into(),
        save_as: Some("new".into()),
    };
    let of_job = (
        Attachments {
            images: Some(images.into()),
            ..Attachments::default()
        },
        PlacementSpec {
            nodes_without_image: ["n1".into()].into(),
            ..PlacementSpec::default()
        },
        StartInfo {
            pin: Some(PIN.into()),
            ..StartInfo::default()
        },
    );
    samples.put("image.of_job", &of_job, &form());
    samples.put(
        "image.stored",
        &(image().manifest(BLOB), Content::Image(image().into())),
        &form(),
    );
}
