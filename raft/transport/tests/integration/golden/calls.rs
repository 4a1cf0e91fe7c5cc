//! Samples of the calls of a node.

use model::files::lineage::{ListedResult, ResultSelection};
use model::files::tree_summary::TreeSummary;
use model::nodes::availability::Observation;
use transport::message::{CallError, CallRequest};

use super::fixtures::attempt_ref;
use super::frame::framed;
use super::harness::{Samples, variants};

pub(super) fn put(samples: &mut Samples) {
    let requests = [
        CallRequest::Api(attempt_ref()),
        CallRequest::Step(attempt_ref(), 3),
        CallRequest::Barrier(attempt_ref()),
        CallRequest::Drain("no disk".into()),
        CallRequest::Results(attempt_ref(), 2),
        CallRequest::NeededResults,
        CallRequest::Observe(Observation::Withheld(Default::default()).into()),
        CallRequest::Volumes,
        CallRequest::SelectedResults(attempt_ref(), 2, ResultSelection::List),
        CallRequest::Acceptance(attempt_ref()),
        CallRequest::Standing(attempt_ref(), "alice".into()),
        CallRequest::Evictable(vec![model::JobId(7)]),
        CallRequest::ExitBarrier(attempt_ref()),
    ];
    samples.put_all(
        variants!(CallRequest: Api, Step, Barrier, Drain, Results, NeededResults, Observe,
            Volumes, SelectedResults, Acceptance, Standing, Evictable, ExitBarrier),
        &requests,
        &framed(),
    );
    samples.put_all(
        variants!(ResultSelection: List, Tasks),
        &[ResultSelection::List, ResultSelection::Tasks("1-3".into())],
        &framed(),
    );
    type Part = model::files::lineage::ResultPart<transport::message::Chunk>;
    let parts = [
        Part::Top("out".into()),
        Part::Data(transport::message::Chunk(b"tar"[..].into())),
        Part::Complete,
        Part::Busy,
        Part::Unavailable("down".into()),
        Part::Refused("failed".into()),
        Part::Local(model::JobId(7).task().attempt(2)),
        Part::Note("left out".into()),
        Part::Origin(
            b"out/a".into(),
            model::files::record::Origin {
                job: model::JobId(7),
                index: Some(1),
                is_uploaded: true,
            },
        ),
        Part::Listed(ListedResult {
            index: 1,
            attempt: model::JobId(7).task_at(1).attempt(2),
            place: b"out/1".into(),
            published: Some(super::uploads::published_folder()),
            summary: TreeSummary {
                checksum: 5,
                bytes: 4_096,
            },
        }),
        Part::Unlisted,
    ];
    samples.put_all(
        variants!(Part: Top, Data, Complete, Busy, Unavailable, Refused, Local, Note, Origin,
            Listed, Unlisted),
        &parts,
        &framed(),
    );
    let errors = [
        CallError::unavailable("behind"),
        CallError::Refused("no".into()),
    ];
    samples.put_all(
        variants!(CallError: Unavailable, Refused),
        &errors,
        &framed(),
    );
}
