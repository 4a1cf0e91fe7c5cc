//! Logins of `goctl` that the user confirms in a browser, on any computer.
//!
//! The device invents a secret, and shows a code that is a digest of it. Confirming the code stores
//! a [marker](super::login_code), which the device redeems with the secret. So nothing is stored
//! for clients that are not logged in, and any head can serve each step.
//!
//! A code works once. The state rejects a second confirmation for some hours, and by then the
//! secret has another code, because the hour is part of the digest.

use api_types::users::login::LoginCode;
use api_types::users::sign_on::{DeviceLogin, DeviceLoginRequest};
use axum::extract::State;
use axum::http::StatusCode;
use model::users::{Token, TokenId, USED_CODE_TTL};
use model::{Millis, Timestamp};

use crate::credentials::{digest, token_id_for};
use crate::front_end::extract::Json;
use crate::limits::PASSWORD_REQUEST_BYTES_MAX;
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};

/// The label of a marker, before the ID of the token that has created it.
const LABEL: &str = "device confirmed by ";
/// Without 0, 1, I and O, which people confuse.
const ALPHABET: &[u8; 32] = b"23456789ABCDEFGHJKLMNPQRSTUVWXYZ";
/// Characters of a code that stand for the secret: 70 bits.
const DIGEST_CHARS: usize = 14;
/// Further characters, which reveal typing errors.
const CHECK_CHARS: usize = 2;
const GROUP_CHARS: usize = 4;
const SECRET_BYTES_MIN: usize = 32;
/// The code of a secret changes at this interval. Heads accept it in three intervals.
const CODE_INTERVAL: Millis = Millis(USED_CODE_TTL.0 / 4);

/// Log in by a code that the user confirms in a browser.
///
/// Show the code, and repeat the request every second until the response has the login. Its token
/// has the scopes of the browser's, and does not expire after it.
#[utoipa::path(
    post, path = "/login:device", tag = "login",
    request_body = DeviceLoginRequest,
    responses((status = 200, body = DeviceLogin)),
)]
pub(crate) async fn log_in_device(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<DeviceLoginRequest, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<Json<DeviceLogin>, Error> {
    if request.secret.len() < SECRET_BYTES_MIN {
        return Err(Error::invalid(
            "secret",
            format!("must have at least {SECRET_BYTES_MIN} bytes"),
            "use random characters",
        ));
    }
    let state = service.state();
    let codes = codes_of(&request.secret, service.now());
    let marker = codes.iter().find_map(|code| {
        let marker = state.token(&token_id_for(code))?;
        (marker.hash == digest(code)).then_some(marker)
    });
    let [code, ..] = codes;
    let mut login = None;
    if let Some(marker) = marker
        && let Some(creator) = marker.label.strip_prefix(LABEL)
        && let Some(caller) = service
            .redeem_marker(&TokenId(creator.into()), marker.id.clone(), info)
            .await?
    {
        login = Some(caller.derive_login().await?);
    }
    Ok(Json(DeviceLogin { code, login }))
}

/// Confirm the code of `POST /login:device`, which logs that device in as the caller.
#[utoipa::path(
    post, path = "/login-codes:confirm", tag = "login",
    request_body = LoginCode,
    responses((status = 204)),
)]
pub(crate) async fn confirm_device(
    caller: Caller,
    Json(request): Json<LoginCode, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<StatusCode, Error> {
    let typed = request
        .code
        .replace(|c: char| !c.is_ascii_alphanumeric(), "")
        .to_ascii_uppercase();
    let code = typed
        .get(..DIGEST_CHARS)
        .map(complete)
        .filter(|code| code.replace('-', "") == typed)
        .ok_or_else(|| {
            Error::invalid(
                "code",
                "has a typing error",
                "enter all 16 characters that `goctl login` shows",
            )
        })?;
    let marker = Token {
        id: token_id_for(&code),
        // A code is too short to pass as the secret of a bearer token.
        hash: digest(&code),
        is_device_code: true,
        ..caller.new_marker(&format!("{LABEL}{}", caller.token_id()))
    };
    caller.store_login_token(marker).await.map_err(|error| {
        if error.code != Code::Conflict {
            return error;
        }
        Error::conflict(
            "this code has been confirmed already",
            "for a new one, run `goctl login` again",
        )
    })?;
    Ok(StatusCode::NO_CONTENT)
}

/// The current code of a secret, the previous one, and the next, which a head with a fast clock may
/// have shown.
fn codes_of(secret: &str, now: Timestamp) -> [String; 3] {
    let interval = now.0 / CODE_INTERVAL.0;
    [interval, interval.saturating_sub(1), interval + 1].map(|interval| {
        let text = format!("{interval} {secret}");
        complete(&short_digest(&text, DIGEST_CHARS))
    })
}

fn short_digest(text: &str, chars: usize) -> String {
    digest(text)
        .into_iter()
        .take(chars)
        .map(|byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]))
        .collect()
}

/// Adds the check characters and the hyphens.
fn complete(start: &str) -> String {
    let code = format!("{start}{}", short_digest(start, CHECK_CHARS));
    Vec::from_iter(
        code.as_bytes()
            .chunks(GROUP_CHARS)
            .map(String::from_utf8_lossy),
    )
    .join("-")
}
