//! Samples of the messages of the image cache.

use model::Bytes;
use transport::message::{Descriptor, Digest, ImageError, ImageObject, ImageRequest};

use super::fixtures;
use super::frame::framed;
use super::harness::{Samples, variants};

pub(super) fn put(samples: &mut Samples) {
    let digest = Digest([7; 32]);
    let objects = [
        ImageObject::Root,
        ImageObject::Manifest(digest),
        ImageObject::Blob(digest),
    ];
    let names = variants!(ImageObject: Root, Manifest, Blob);
    samples.put_all(names, &objects, &framed());
    let request = ImageRequest {
        step: 1,
        attempt: fixtures::attempt_ref(),
        credential_id: Some("hub 1".into()),
        object: objects[2],
        offset: Some(70_000),
    };
    samples.put("image.request", &request, &framed());
    let response: Result<Descriptor, ImageError> = Ok(Descriptor {
        digest,
        size: 80_000,
        media_type: "application/octet-stream".into(),
    });
    samples.put("image.response", &response, &framed());
    let errors = [
        ImageError::NotServed,
        ImageError::UnknownAttempt,
        ImageError::Denied,
        ImageError::NotFound,
        ImageError::RateLimited,
        ImageError::Unreachable,
        ImageError::InvalidResponse,
        ImageError::TooLarge(Bytes(80_000)),
        ImageError::Storage,
        ImageError::Interrupted,
    ];
    let names = variants!(ImageError: NotServed, UnknownAttempt, Denied, NotFound, RateLimited,
        Unreachable, InvalidResponse, TooLarge, Storage, Interrupted);
    samples.put_all(names, &errors, &framed());
}
