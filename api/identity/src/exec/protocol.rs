//! The JSON protocol between an identity provider and its program (see
//! docs/src/admin/identity-providers.md).

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::{IdentityError, ProviderEntry};

/// Version of the protocol.
pub(crate) const VERSION: u32 = 1;

/// A request: one line of JSON.
#[derive(Serialize)]
struct Request<'a> {
    version: u32,
    call: &'static str,
    login: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<&'a str>,
}

/// A response.
#[derive(PartialEq, Eq, Debug, Deserialize)]
#[serde(tag = "status", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum ResponseStatus {
    /// The password is correct; in response to `lookup`, the login exists.
    Granted {
        /// The account.
        account: ProviderEntry,
    },
    /// The password is wrong.
    Denied {},
    /// The login does not exist.
    Unknown {},
}

/// Encodes a request. The buffer is zeroed on drop.
pub(crate) fn encode_request(login: &str, password: Option<&str>) -> Zeroizing<Vec<u8>> {
    let call = if password.is_some() {
        "authenticate"
    } else {
        "lookup"
    };
    let request = Request {
        version: VERSION,
        call,
        login,
        password,
    };
    // Enough for a password in which every byte is escaped as `\u00xx`: if the buffer had to grow,
    // a copy of the password would stay in memory.
    let capacity = 6 * (login.len() + password.map_or(0, str::len)) + 128;
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
    serde_json::to_writer(&mut *bytes, &request).expect("strings and numbers serialize to JSON");
    bytes.push(b'\n');
    bytes
}

/// Decodes a response, which is exactly one JSON object.
pub(crate) fn decode_response(bytes: &[u8]) -> Result<ResponseStatus, IdentityError> {
    let malformed =
        |error| IdentityError::unavailable_from("the program's response is malformed", error);
    serde_json::from_slice(bytes).map_err(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_one_line_of_json() {
        let text = |bytes: Zeroizing<Vec<u8>>| String::from_utf8(bytes.to_vec()).unwrap();
        let request = text(encode_request("ada", Some("a\"b\n\\")));
        let line = r#"{"version":1,"call":"authenticate","login":"ada","password":"a\"b\n\\"}"#;
        assert_eq!(request, format!("{line}\n"));
        let request = text(encode_request("ada", None));
        assert_eq!(
            request,
            "{\"version\":1,\"call\":\"lookup\",\"login\":\"ada\"}\n"
        );
    }

    #[test]
    fn invalid_responses_are_rejected() {
        let granted = br#"{"status":"granted","account":{"login":"ada","uid":2000,"gid":2001}}"#;
        let ResponseStatus::Granted { account } = decode_response(granted).unwrap() else {
            panic!("not granted");
        };
        assert_eq!((account.uid, account.gid), (2_000, 2_001));
        assert_eq!(
            decode_response(b" {\"status\":\"denied\"}\n").unwrap(),
            ResponseStatus::Denied {}
        );
        assert_eq!(
            decode_response(b"{\"status\":\"unknown\"}").unwrap(),
            ResponseStatus::Unknown {}
        );
        for invalid in [
            "",
            "granted",
            "{}",
            "[]",
            r#"{"status":"granted"}"#,
            r#"{"status":"yes"}"#,
            r#"{"status":"denied","account":{"login":"ada","uid":2000,"gid":2001}}"#,
            r#"{"status":"denied"}{"status":"granted"}"#,
            r#"{"status":"denied","status":"unknown"}"#,
            r#"{"status":"granted","account":{"login":"ada","uid":-1,"gid":2001}}"#,
            r#"{"status":"granted","account":{"login":"ada","uid":4294967296,"gid":1}}"#,
            r#"{"status":"granted","account":{"login":"ada","uid":"2000","gid":2001}}"#,
            r#"{"status":"granted","account":{"login":"ada","uid":2000,"gid":2001,"x":1}}"#,
        ] {
            assert!(decode_response(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }
}
