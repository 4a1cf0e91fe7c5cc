//! Samples of the calls of a node.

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
    ];
    samples.put_all(
        variants!(CallRequest: Api, Step, Barrier, Drain),
        &requests,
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
