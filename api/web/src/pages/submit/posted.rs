//! Reads the form, which is sent as `multipart/form-data` because it can have a file.

use std::time::Duration;

use api_types::problem::code;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum_extra::extract::Multipart;
use axum_extra::extract::multipart::MultipartError;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::draft::Draft;
use crate::error::{Error, Result};

/// Size of the form with its file, in bytes. The largest job request fits.
pub(super) const BYTES_MAX: usize = 5 << 20;
/// Number of its fields.
const FIELDS_MAX: usize = 500;
/// Time to send it.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Size from which a form is large, in bytes. Parsed, it can take 30 times as much memory.
const LARGE_BYTES: usize = 256 << 10;
/// Large forms that a head processes at the same time. Others wait.
const LARGE_FORMS_MAX: usize = 2;

pub(super) static LARGE_FORMS: Semaphore = Semaphore::const_new(LARGE_FORMS_MAX);

/// The form. It is rejected unless all fields before the file can be read.
#[derive(Default)]
pub(super) struct Posted {
    pub(super) draft: Draft,
    /// The content of the chosen file.
    pub(super) upload: Option<Draft>,
    /// Why the file could not be read. It is the last field, so the draft is complete.
    pub(super) upload_error: Option<Error>,
    has_reached_file: bool,
    bytes: usize,
    /// Held until the handler returns.
    _permit: Option<SemaphorePermit<'static>>,
}

impl<S: Send + Sync> FromRequest<S> for Posted {
    type Rejection = Error;

    async fn from_request(request: Request, state: &S) -> Result<Posted> {
        crate::budget::charge_body(&request, BYTES_MAX)?;
        let parts = Multipart::from_request(request, state).await;
        let parts = parts.map_err(|rejection| Error::bad_request(rejection.body_text()))?;
        let mut posted = Posted::default();
        let read = tokio::time::timeout(TIMEOUT, posted.read(parts)).await;
        match read.unwrap_or_else(|_| Err(timed_out())) {
            Ok(()) => {}
            Err(error) if posted.has_reached_file => posted.upload_error = Some(error),
            Err(error) => return Err(error),
        }
        if posted.bytes >= LARGE_BYTES {
            posted._permit = LARGE_FORMS.acquire().await.ok();
        }
        Ok(posted)
    }
}

impl Posted {
    async fn read(&mut self, mut parts: Multipart) -> Result<()> {
        for _ in 0..FIELDS_MAX {
            let Some(part) = parts.next_field().await.map_err(|it| unreadable(&it))? else {
                return Ok(());
            };
            let name = part.name().unwrap_or_default().to_owned();
            let file_name = part.file_name().map(str::to_owned);
            self.has_reached_file |= file_name.is_some();
            let bytes = part.bytes().await.map_err(|it| unreadable(&it))?;
            self.bytes += bytes.len();
            let text = api_types::encoding::decode(&bytes).exact();
            let text = text.filter(|text| !text.contains('\0')).ok_or_else(|| {
                Error::invalid(file_name.as_ref().unwrap_or(&name), "not a text in UTF-8")
                    .hint("put data and programs into the image or a volume")
            })?;
            // Browsers send every newline as CRLF.
            let text = text.replace("\r\n", "\n");
            match file_name {
                None => self.draft.add(&name, text),
                Some(file_name) if file_name.is_empty() => {}
                Some(file_name) => {
                    self.upload = Some(Draft::of_upload(&file_name, text));
                }
            }
        }
        let detail = format!("the form has more than {FIELDS_MAX} fields");
        Err(Error::bad_request(detail))
    }
}

fn timed_out() -> Error {
    let detail = format!("the form did not arrive within {TIMEOUT:?}");
    Error::new(StatusCode::REQUEST_TIMEOUT, code::REQUEST_TIMEOUT, detail).hint("try again")
}

fn unreadable(error: &MultipartError) -> Error {
    if error.status() != StatusCode::PAYLOAD_TOO_LARGE {
        return Error::bad_request(error.body_text());
    }
    let detail = format!("the form or file is larger than {} MiB", BYTES_MAX >> 20);
    Error::new(error.status(), code::TOO_LARGE, detail)
        .hint("put data and programs into the image or a volume")
}
