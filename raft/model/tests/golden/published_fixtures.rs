//! Samples of results on volumes.

use crate::form;
use crate::harness::Samples;
use model::Timestamp;
use model::files::kept::{CopySummary, KeepRequest};
use model::files::lineage::Lineage;
use model::files::published::{
    Amount, KeepOn, Publication, PublishedEntry, PublishedFile, PublishedKind,
};
use model::files::results::Results;
use model::files::staging::{Staging, StagingAccess};
use model::files::upload::{Blob, Digest};

pub(crate) fn records(samples: &mut Samples) {
    let mut staging = Staging::default();
    staging.keep_on = Some(KeepOn {
        volume: "nas".into(),
        folder: "study".into(),
        paths: vec!["bam".into()],
    });
    samples.put("staging.keep_on", &staging, &form());
    let request = KeepRequest {
        on_volume: staging.keep_on,
        ..KeepRequest::default()
    };
    samples.put("keep_request.on_volume", &request, &form());
    let access = StagingAccess {
        submitted_at: Some(Timestamp(9)),
        ..StagingAccess::default()
    };
    samples.put("staging_access.submitted_at", &access, &form());
    let lineage = Lineage {
        volumes: vec!["nas".into()],
        ..Lineage::default()
    };
    samples.put("lineage.volumes", &lineage, &form());
    let amount = Amount {
        files: 2,
        bytes: 300,
        written_paths: 1,
        loose_links: 3,
    };
    let summary = CopySummary {
        published: amount,
        ..CopySummary::default()
    };
    samples.put("copy_summary.published", &summary, &form());
    let publication = Publication {
        label: "1_liver".into(),
        list: Blob {
            digest: Digest([7; 32]),
            size: 90,
        },
        amount,
    };
    let results = Results {
        published: Some(publication),
        ..Results::default()
    };
    // The types of the list have no marks, and would otherwise count as those of version 1.
    samples.put("results.published_with_list", &(results, list()), &form());
}

fn list() -> Vec<PublishedEntry> {
    let file = PublishedFile {
        size: 300,
        digest: Digest([1; 32]),
        blocks: vec![Digest([2; 32])],
        is_uploaded: true,
        origin: None,
    };
    let kinds = [
        PublishedKind::File(file),
        PublishedKind::Directory,
        PublishedKind::Link(b"a".into()),
        PublishedKind::Input,
        PublishedKind::Special,
    ];
    let entry = |kind| PublishedEntry {
        path: b"work/bam".into(),
        kind,
        mode: 0o640,
        modified_ms: 5,
    };
    kinds.map(entry).into()
}
