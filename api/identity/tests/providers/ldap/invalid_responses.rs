//! Tests against a fake server with a valid certificate and invalid or malicious LDAP responses:
//! they never authenticate another account, and cost no more than the limits allow.

use std::sync::Arc;

use identity::{IdentityError, IdentityProvider};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::ca::TestCa;
use super::slapd::{FAR_YEAR, settings};
use super::{error_chain, open, unavailable};

/// The fake server's responses. The byte `ID` is replaced with the id of the request.
#[derive(Clone, Default)]
struct Responses {
    bind: Vec<u8>,
    search: Vec<u8>,
    /// How often the response to a search is sent.
    repeat: usize,
}

/// Encodes a BER element of at most 65,535 bytes.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).unwrap().to_be_bytes();
    [&[tag, 0x82, length[0], length[1]], content].concat()
}

/// Encodes an LDAP message with the placeholder `ID`, since ids have one byte here.
fn message(tag: u8, operation: &[u8]) -> Vec<u8> {
    element(
        0x30,
        &[&[2, 1, ID], element(tag, operation).as_slice()].concat(),
    )
}

/// Placeholder for the id of the request. No other byte of the responses has this value.
const ID: u8 = 0xee;
const SUCCESS: &[u8] = &[0x0a, 1, 0, 4, 0, 4, 0];
const BIND_RESPONSE: u8 = 0x61;
const ENTRY: u8 = 0x64;
const DONE: u8 = 0x65;
const REFERENCE: u8 = 0x73;

/// Encodes a search result entry.
fn entry(dn: &str, attributes: &[(&str, &str)]) -> Vec<u8> {
    let attribute = |(name, value): &(&str, &str)| {
        let values = element(0x31, &element(4, value.as_bytes()));
        element(0x30, &[element(4, name.as_bytes()), values].concat())
    };
    let list: Vec<u8> = attributes.iter().flat_map(attribute).collect();
    let operation = [element(4, dn.as_bytes()), element(0x30, &list)].concat();
    message(ENTRY, &operation)
}

fn ada(dn: &str, login: &str) -> Vec<u8> {
    let attributes = [("uid", login), ("uidNumber", "2001"), ("gidNumber", "3000")];
    [entry(dn, &attributes), message(DONE, SUCCESS)].concat()
}

/// Starts a fake server and returns a provider that uses it.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
async fn provider_with(responses: Responses) -> Box<dyn IdentityProvider> {
    let test_ca = TestCa::new("site");
    let server_cert = test_ca.issue(&["localhost"], FAR_YEAR);
    let certificate = CertificateDer::from_pem_slice(server_cert.certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(server_cert.key.as_bytes()).unwrap();
    let config =
        ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(respond(stream, acceptor.clone(), responses.clone()));
        }
    });
    let server = format!("\"ldaps://localhost:{port}\"");
    open(&settings(&server, &test_ca.pem))
}

async fn respond(
    stream: TcpStream,
    acceptor: TlsAcceptor,
    responses: Responses,
) -> std::io::Result<()> {
    let mut stream = acceptor.accept(stream).await?;
    let mut request = [0; 4096];
    // Requests are small, so each arrives in one read. The id follows the first length.
    while let Ok(count @ 1..) = stream.read(&mut request).await {
        let at = request[..count].iter().position(|byte| *byte == 2).unwrap() + 2;
        let (id, tag) = (request[at], request[at + 1]);
        let (response, repeat) = match tag {
            0x60 => (&responses.bind, 1),
            0x63 => (&responses.search, responses.repeat),
            _ => return Ok(()),
        };
        let set_id = |byte: &u8| if *byte == ID { id } else { *byte };
        let response: Vec<u8> = response.iter().map(set_id).collect();
        for _ in 0..repeat {
            stream.write_all(&response).await?;
        }
        stream.flush().await?;
    }
    Ok(())
}

fn valid_responses() -> Responses {
    Responses {
        bind: message(BIND_RESPONSE, SUCCESS),
        search: ada("uid=ada", "ada"),
        repeat: 1,
    }
}

#[tokio::test]
async fn valid_responses_authenticate() {
    let provider = provider_with(valid_responses()).await;
    assert_eq!(provider.authenticate("ada", "x").await.unwrap().uid, 2_001);
}

#[tokio::test]
async fn entry_with_another_login_is_not_used() {
    let responses = Responses {
        search: ada("uid=bob", "bob"),
        ..valid_responses()
    };
    let provider = provider_with(responses).await;
    assert_eq!(provider.lookup("ada").await.unwrap(), None);
    let result = provider.authenticate("ada", "x").await;
    assert!(
        matches!(result, Err(IdentityError::InvalidCredentials)),
        "{result:?}"
    );
}

#[tokio::test]
async fn entry_with_an_empty_dn_is_rejected() {
    // A bind with an empty DN is anonymous, and this server lets it succeed.
    let responses = Responses {
        search: ada("", "ada"),
        ..valid_responses()
    };
    let result = provider_with(responses)
        .await
        .authenticate("ada", "x")
        .await;
    assert!(
        matches!(result, Err(IdentityError::InvalidEntry { .. })),
        "{result:?}"
    );
}

#[tokio::test]
async fn only_a_successful_bind_response_authenticates() {
    let mut other_id = message(BIND_RESPONSE, SUCCESS);
    let at = other_id.iter().position(|byte| *byte == ID).unwrap();
    other_id[at] = 0x55;
    let code = |code: u8| message(BIND_RESPONSE, &[0x0a, 1, code, 4, 0, 4, 0]);
    for bind in [
        other_id,
        message(DONE, SUCCESS),
        message(ENTRY, SUCCESS),
        message(REFERENCE, b""),
        message(0x78, SUCCESS),
        message(BIND_RESPONSE, b""),
        message(BIND_RESPONSE, &[0x0a, 0, 4, 0, 4, 0]),
        message(BIND_RESPONSE, &[2, 1, 0, 4, 0, 4, 0]),
        code(10), // referral
        code(14), // saslBindInProgress
        code(51), // busy
        code(80), // other
    ] {
        let responses = Responses {
            bind,
            ..valid_responses()
        };
        unavailable(
            provider_with(responses)
                .await
                .authenticate("ada", "x")
                .await,
        );
    }
    for denied in [19, 48, 49, 53] {
        let responses = Responses {
            bind: code(denied),
            ..valid_responses()
        };
        let result = provider_with(responses)
            .await
            .authenticate("ada", "x")
            .await;
        assert!(
            matches!(result, Err(IdentityError::InvalidCredentials)),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn oversized_search_response_is_cut_off() {
    let large = entry("uid=ada", &[("uid", &"x".repeat(60_000))]);
    for (search, repeat) in [
        (message(REFERENCE, b""), 10_000),
        (entry("uid=ada", &[]), 10_000),
        (large, 1_000),
        (b"\x30\x84\x7f\xff\xff\xff".to_vec(), 1),
    ] {
        let responses = Responses {
            search,
            repeat,
            ..valid_responses()
        };
        let error = unavailable(provider_with(responses).await.lookup("ada").await);
        let expected = ["more than 2050 messages", "invalid LDAP response"];
        assert!(
            expected.iter().any(|expected| error.contains(expected)),
            "{error}"
        );
    }
}

#[tokio::test]
async fn id_must_be_a_single_decimal_number() {
    for number in [
        "",
        "2001 ",
        "+2001",
        "-1",
        "0x7d1",
        "2001.0",
        "4294967296",
        "２００１",
    ] {
        let attributes = [("uid", "ada"), ("uidNumber", number), ("gidNumber", "3000")];
        let found = [entry("uid=ada", &attributes), message(DONE, SUCCESS)].concat();
        let responses = Responses {
            search: found,
            ..valid_responses()
        };
        let error = error_chain(
            provider_with(responses)
                .await
                .authenticate("ada", "x")
                .await,
        );
        assert!(error.contains("`uidNumber`"), "{number:?}: {error}");
    }
}
