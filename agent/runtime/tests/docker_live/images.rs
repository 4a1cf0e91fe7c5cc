//! Tests of pull policies and registry errors.

use std::io::{Read, Write};
use std::net::TcpListener;

use agent_core::runtime_error::RuntimeError;
use model::jobs::spec::{JobSpec, PullPolicy};
use runtime::Runtime;

use crate::fixture::{Fixture, assignment, docker, run, script, socket};

/// An image at a port without a registry.
const UNREACHABLE: &str = "127.0.0.1:1/nobody/nothing:1";

async fn create_error(
    fixture: &Fixture,
    job: u64,
    image: &str,
    pull: PullPolicy,
) -> Option<String> {
    let attempt_dir = fixture.attempt_dir(job, 10);
    let spec = JobSpec {
        image: image.into(),
        pull,
        ..script("true")
    };
    match fixture
        .runtime
        .create(&assignment(&attempt_dir, spec), &attempt_dir)
        .await
    {
        Ok(()) => None,
        Err(RuntimeError::Image {
            image: reported,
            reason,
        }) => {
            assert_eq!(reported, image);
            Some(reason)
        }
        Err(other) => panic!("expected an image error, got {other:?}"),
    }
}

#[tokio::test]
async fn present_image_is_pulled_only_with_policy_always() {
    let fixture = Fixture::new().await;
    run(docker(socket()).args(["tag", crate::fixture::IMAGE, UNREACHABLE]));
    let missing = create_error(&fixture, 1, UNREACHABLE, PullPolicy::Missing).await;
    let never = create_error(&fixture, 2, UNREACHABLE, PullPolicy::Never).await;
    let always = create_error(&fixture, 3, UNREACHABLE, PullPolicy::Always).await;
    run(docker(socket()).args(["rmi", "--force", UNREACHABLE]));
    assert_eq!(missing, None);
    assert_eq!(never, None);
    assert!(always.unwrap().contains("connection refused"));
}

#[tokio::test]
async fn missing_image_is_unavailable_with_reason() {
    let fixture = Fixture::new().await;
    let missing_image = "127.0.0.1:1/nobody/absent:1";
    let missing = create_error(&fixture, 1, missing_image, PullPolicy::Missing)
        .await
        .unwrap();
    assert!(missing.contains("connection refused"), "{missing}");
    let never = create_error(&fixture, 2, missing_image, PullPolicy::Never)
        .await
        .unwrap();
    assert!(never.contains("never"), "{never}");
}

/// Starts a registry that answers every request with this response until the test ends.
fn start_registry(status: &'static str, body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            // The engine may close the connection before it has read everything.
            let _ = stream.read(&mut [0; 4096]);
            let length = body.len();
            let _ = write!(
                stream,
                "HTTP/1.1 {status}\r\nContent-Type: application/json\r\n\
                 Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
            );
        }
    });
    addr.to_string()
}

#[tokio::test]
async fn responses_of_registries_are_hidden() {
    let fixture = Fixture::new().await;
    let long_message = "x".repeat(6 << 20);
    let errors =
        format!("{{\"errors\":[{{\"code\":\"DENIED\",\"message\":\"no {long_message}\"}}]}}");
    let image = format!("{}/a:1", start_registry("403 Forbidden", errors));
    let reason = create_error(&fixture, 1, &image, PullPolicy::Missing)
        .await
        .unwrap();
    assert!(reason.contains("access denied"), "{reason:.100}");
    assert!(!reason.contains("xxx"), "{reason:.100}");

    let html = "<html>the node's own secret</html>".to_owned();
    let image = format!("{}/a:1", start_registry("404 Not Found", html));
    let reason = create_error(&fixture, 2, &image, PullPolicy::Missing)
        .await
        .unwrap();
    assert!(!reason.contains("secret"), "{reason}");
}
