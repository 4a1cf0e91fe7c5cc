//! Uploads and templates, for the command generator and for the simulated users.

use model::command::UploadChange;
use model::files::upload::{Blob, Content, Digest, Part};
use model::jobs::template::{Offer, Template};
use model::users::UserName;
use model::{Command, Timestamp};

/// The name of each user's template, and of its schedule.
pub(crate) const TEMPLATE: &str = "nightly";

pub(crate) fn put_template(user: UserName) -> Command {
    Command::PutTemplate(Template {
        user,
        name: TEMPLATE.into(),
        request: "{}".into(),
        changed_at: Timestamp(0),
        uploads: Vec::new(),
        lacks_read: false,
        offer: None,
    })
}

pub(crate) fn put_analysis(user: UserName, project: &str) -> Command {
    Command::PutTemplate(Template {
        user,
        name: "qc".into(),
        request: "{}".into(),
        changed_at: Timestamp(0),
        uploads: Vec::new(),
        lacks_read: false,
        offer: Some(Offer {
            projects: [project.into()].into(),
        }),
    })
}

/// An upload that shares one of its two blobs with that of the next number.
pub(crate) fn create_upload(number: u8) -> UploadChange {
    UploadChange::Create {
        name: "data".into(),
        content: Content::Files,
        parts: vec![part(number), part(number + 1)],
    }
}

pub(crate) fn part(number: u8) -> Part {
    Part {
        blob: Blob {
            digest: Digest([number; 32]),
            size: 100,
        },
        entries: 0,
    }
}
