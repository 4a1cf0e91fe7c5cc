//! An upload or an environment in a line.

use api_types::files::upload::Upload;
use api_types::problem::code;
use maud::{Markup, html};
use notation::format;

use crate::error::Result;

/// Characters of an ID that are shown, with its prefix.
const ID_CHARS_MAX: usize = 19;

/// Describes the response of `GET /uploads/{id}`.
pub(crate) fn summary(id: &str, upload: &Result<Upload>) -> Markup {
    html! {
        @match upload {
            Ok(upload) => {
                strong { (super::line(&upload.name)) } " "
                @if upload.complete { (format::size(upload.size_bytes)) }
                @else if upload.lost_at.is_some() { "is lost: no head has it any more" }
                @else { "not ready" }
            },
            Err(error) => {
                code { (super::clip(id, ID_CHARS_MAX)) } " "
                @if error.is(code::NOT_FOUND) { "is no longer stored, or belongs to another user" }
                @else { (error.0.detail) }
            },
        }
    }
}
