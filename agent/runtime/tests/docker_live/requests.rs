//! Tests of the requests that an attempt costs the engine.

use std::path::Path;
use std::sync::{Arc, Mutex};

use model::JobId;
use runtime::Runtime;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::fixture::{Fixture, argv, socket};

/// The method and the last part of the path of each request.
type Requests = Arc<Mutex<Vec<String>>>;

/// Forwards connections from `path` to the engine.
fn start_proxy(path: &Path) -> Requests {
    let (listener, requests) = (UnixListener::bind(path).unwrap(), Requests::default());
    let recorded = requests.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, recorded.clone()));
        }
    });
    requests
}

async fn forward(client: UnixStream, requests: Requests) -> std::io::Result<()> {
    let engine = UnixStream::connect(socket().trim_start_matches("unix://")).await?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_engine, mut to_engine) = engine.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_engine, &mut to_client).await });
    let mut buffer = vec![0; 64 << 10];
    while let length @ 1.. = from_client.read(&mut buffer).await? {
        let text = String::from_utf8_lossy(&buffer[..length]);
        let words: Vec<&str> = text.split([' ', '\r']).take(3).collect();
        if let [method, target, "HTTP/1.1"] = words[..] {
            let path = target.split('?').next().unwrap();
            let last = path.rsplit('/').next().unwrap();
            requests.lock().unwrap().push(format!("{method} {last}"));
        }
        to_engine.write_all(&buffer[..length]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn further_task_of_a_job_needs_four_requests() {
    let mut fixture = Fixture::new().await;
    let proxy = fixture.attempts.path().join("proxy.sock");
    let requests = start_proxy(&proxy);
    let engine = fixture.config.socket.clone();
    fixture.config.socket = format!("unix://{}", proxy.display());
    fixture.restart().await;
    // The proxy does not run while the fixture is dropped.
    fixture.config.socket = engine;
    // The first task reads the image. On a busy machine, its inspection may expire in between.
    for index in 0..10 {
        requests.lock().unwrap().clear();
        let mut attempt_dir = fixture.attempt_dir(1, 10);
        attempt_dir.attempt = JobId(1).task().attempt(index + 1);
        assert_eq!(fixture.state(&attempt_dir).await, None);
        fixture.run(&attempt_dir, argv(&["true"])).await;
        fixture.runtime.usage(&attempt_dir).await.unwrap();
        let id = fixture.runtime.start(&attempt_dir).await.unwrap().container;
        fixture.runtime.remove(&attempt_dir).await.unwrap();
        let remove = format!("DELETE {id}");
        if *requests.lock().unwrap() == ["POST create", "POST start", "POST wait", &remove] {
            return;
        }
    }
    panic!("{requests:?}");
}
