//! Streams over a real connection: concurrency, flow control, cancellation, malformed frames.

use tokio::sync::watch;
use tokio::task::JoinSet;
use transport::{Protocol, Stream, TransportError, limits};

use crate::fixture::{Cluster, connect_raw, is_pending, listen, pair, timeout};

/// Opens a stream and returns both ends, after the first frame was received.
async fn stream(pair: &crate::fixture::Pair) -> (Stream, Stream) {
    let mut client = timeout(pair.client.open()).await.unwrap();
    timeout(client.sender.send(&0_u8)).await.unwrap();
    let mut server = timeout(pair.server.accept()).await.unwrap();
    assert_eq!(timeout(server.receiver.receive::<u8>()).await, Ok(Some(0)));
    (client, server)
}

async fn worker_and_head() -> crate::fixture::Pair {
    let cluster = Cluster::new(1);
    pair(&cluster.head(1), &cluster.worker(2), Protocol::Worker).await
}

#[tokio::test]
async fn concurrent_streams_are_independent() {
    let pair = worker_and_head().await;
    let server = pair.server.clone();
    let serving = tokio::spawn(async move {
        let mut tasks = JoinSet::new();
        while let Ok(mut stream) = server.accept().await {
            tasks.spawn(async move {
                let number = stream.receiver.receive::<u64>().await.unwrap().unwrap();
                stream.sender.send(&(number * 3)).await.unwrap();
                stream.sender.finish().unwrap();
            });
        }
        while let Some(done) = tasks.join_next().await {
            done.unwrap();
        }
    });
    let mut tasks = JoinSet::new();
    for number in 0..1_000_u64 {
        let client = pair.client.clone();
        tasks.spawn(async move {
            let mut stream = client.open().await.unwrap();
            stream.sender.send(&number).await.unwrap();
            stream.sender.finish().unwrap();
            let response = stream.receiver.receive::<u64>().await.unwrap();
            assert_eq!(response, Some(number * 3));
            assert_eq!(stream.receiver.receive::<u64>().await, Ok(None));
        });
    }
    while let Some(done) = timeout(tasks.join_next()).await {
        done.unwrap();
    }
    pair.client.close("test finished");
    timeout(serving).await.unwrap();
}

/// Pseudo-random bytes of one chunk of a long stream.
fn chunk(number: u64, bytes: usize) -> Vec<u8> {
    let mut state = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut chunk = Vec::with_capacity(bytes);
    while chunk.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        chunk.extend_from_slice(&state.to_le_bytes());
    }
    chunk.truncate(bytes);
    chunk
}

#[tokio::test]
async fn slow_reader_limits_the_sender() {
    const CHUNK_BYTES: usize = 1 << 20;
    const CHUNKS: u64 = 100;
    let window = u64::from(limits::STREAM_WINDOW) / CHUNK_BYTES as u64;
    let pair = worker_and_head().await;
    let (client, mut server) = stream(&pair).await;
    let (progress, mut sent) = watch::channel(0_u64);
    let sending = tokio::spawn(async move {
        let mut sender = client.sender;
        for number in 0..CHUNKS {
            sender
                .send_bytes(&chunk(number, CHUNK_BYTES))
                .await
                .unwrap();
            progress.send_replace(number + 1);
        }
        sender.finish().unwrap();
        sender.stopped().await;
    });
    for number in 0..CHUNKS {
        // Reads a chunk only once the sender cannot get further ahead.
        let ahead = (number + window - 1).min(CHUNKS);
        timeout(sent.wait_for(|sent| *sent >= ahead)).await.unwrap();
        let received = timeout(server.receiver.receive_bytes())
            .await
            .unwrap()
            .unwrap();
        assert!(
            received[..] == chunk(number, CHUNK_BYTES)[..],
            "chunk {number} differs"
        );
        // Chunks in flight: the flow control window, and one more at each end.
        let in_flight = *sent.borrow() - number;
        assert!(
            in_flight <= window + 2,
            "{in_flight} chunks in flight for a slow reader"
        );
    }
    assert_eq!(timeout(server.receiver.receive_bytes()).await, Ok(None));
    timeout(sending).await.unwrap();
}

#[tokio::test]
async fn stalled_stream_does_not_block_others() {
    let pair = worker_and_head().await;
    let (mut stalled, _unread) = stream(&pair).await;
    let body = vec![0; limits::FRAME_MAX];
    let flood = async {
        loop {
            stalled.sender.send_bytes(&body).await.unwrap();
        }
    };
    let exchange = async {
        for number in 0..50_u32 {
            let (mut client, mut server) = stream(&pair).await;
            client.sender.send(&number).await.unwrap();
            assert_eq!(server.receiver.receive::<u32>().await, Ok(Some(number)));
        }
    };
    timeout(async {
        tokio::select! {
            () = flood => {}
            () = exchange => {}
        }
    })
    .await;
}

#[tokio::test]
async fn receive_is_cancel_safe() {
    let pair = worker_and_head().await;
    let (mut client, mut server) = stream(&pair).await;
    let body = vec![7; 3 << 20];
    let sending = async {
        client.sender.send_bytes(&body).await.unwrap();
        client.sender.finish().unwrap();
        client.sender.stopped().await;
    };
    let receiving = async {
        let mut cancelled = 0_u32;
        let received = loop {
            tokio::select! {
                biased;
                received = server.receiver.receive_bytes() => break received,
                () = tokio::task::yield_now() => cancelled += 1,
            }
        };
        // Reads the end too, because `stopped` waits until everything was received.
        assert_eq!(server.receiver.receive_bytes().await, Ok(None));
        (received.unwrap().unwrap(), cancelled)
    };
    let ((), (received, cancelled)) = timeout(async { tokio::join!(sending, receiving) }).await;
    assert!(
        cancelled > 0,
        "the frame arrived at once: nothing was cancelled"
    );
    assert!(received[..] == body[..]);
}

#[tokio::test]
async fn dropped_sender_resets_the_stream() {
    let pair = worker_and_head().await;
    let (client, mut server) = stream(&pair).await;
    drop(client);
    let received = timeout(server.receiver.receive::<u8>()).await;
    assert_eq!(
        received,
        Err(TransportError::Closed("the peer reset the stream".into()))
    );
    assert!(pair.server.is_open());
}

#[tokio::test]
async fn dropped_receiver_stops_the_sender() {
    let pair = worker_and_head().await;
    let (mut client, server) = stream(&pair).await;
    drop(server);
    timeout(client.sender.stopped()).await;
    let sent = timeout(client.sender.send(&1_u8)).await;
    assert_eq!(
        sent,
        Err(TransportError::Closed("the peer stopped reading".into()))
    );
}

#[tokio::test]
async fn silent_streams_count_toward_the_limit() {
    let pair = worker_and_head().await;
    let mut open = Vec::new();
    for _ in 0..limits::WORKER_STREAMS_MAX {
        open.push(timeout(pair.client.open()).await.unwrap());
    }
    assert!(
        is_pending(pair.client.open()).await,
        "stream limit not enforced"
    );
    assert!(
        is_pending(pair.server.accept()).await,
        "a stream without a frame was accepted"
    );
}

/// What a head receives from these bytes on a stream that then ends.
async fn receive_raw(wire: &[u8]) -> Result<Option<u64>, TransportError> {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let identity = cluster.worker(2);
    let dialer = connect_raw(&cluster, &addr, b"godocker-worker/1", Some(&identity))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    let (mut send, _receive) = timeout(dialer.open_bi()).await.unwrap();
    timeout(send.write_all(wire)).await.unwrap();
    send.finish().unwrap();
    let mut stream = timeout(server.accept()).await.unwrap();
    timeout(stream.receiver.receive::<u64>()).await
}

#[tokio::test]
async fn malformed_frames_are_errors() {
    assert_eq!(receive_raw(&[1, 0, 0, 0, 1, 42]).await, Ok(Some(42)));
    let malformed = |reason| Err(TransportError::Malformed(reason));
    assert_eq!(
        receive_raw(&[9, 0, 0, 0, 1, 42]).await,
        malformed("stream ended inside a frame")
    );
    assert_eq!(
        receive_raw(&[9, 0]).await,
        malformed("stream ended inside a frame")
    );
    assert_eq!(
        receive_raw(&[1, 0, 0, 0, 200, 42]).await,
        malformed("unknown version")
    );
    assert_eq!(
        receive_raw(&[2, 0, 0, 0, 1, 4, 2]).await,
        malformed("trailing bytes after the message")
    );
    assert_eq!(
        receive_raw(&[0, 0, 0, 0, 1]).await,
        malformed("cannot decode the message")
    );
    let huge = receive_raw(&[0xFF, 0xFF, 0xFF, 0xFF, 1, 42]).await;
    let (bytes, limit) = (u32::MAX as usize, limits::FRAME_MAX);
    assert_eq!(huge, Err(TransportError::TooLarge { bytes, limit }));
}

#[tokio::test]
async fn largest_raft_frame_is_delivered() {
    // Before connecting: this blocks the thread that sends the keep-alive packets.
    let body = chunk(5, limits::RAFT_FRAME_MAX);
    let cluster = Cluster::new(1);
    let pair = pair(&cluster.head(1), &cluster.head(2), Protocol::Raft).await;
    let (mut client, mut server) = stream(&pair).await;
    let sending = client.sender.send_bytes(&body);
    let (sent, received) =
        timeout(async { tokio::join!(sending, server.receiver.receive_bytes()) }).await;
    sent.unwrap();
    assert!(received.unwrap().unwrap()[..] == body[..]);
}

#[tokio::test]
async fn peer_is_sent_only_what_its_release_reads() {
    #[derive(PartialEq, Debug, serde::Serialize, serde::Deserialize)]
    struct Grown(u8, #[serde(with = "versioned::Since::<2>")] u8);

    let pair = worker_and_head().await;
    let (mut client, mut server) = stream(&pair).await;
    timeout(client.sender.send(&Grown(5, 7))).await.unwrap();
    assert_eq!(
        timeout(server.receiver.receive()).await,
        Ok(Some(Grown(5, 7)))
    );

    let cluster = Cluster::new(1);
    let (endpoint, addr) = listen(&cluster.head(1));
    let worker = cluster.worker(2);
    let old = connect_raw(&cluster, &addr, b"godocker-worker/1", Some(&worker));
    let old = old.await.unwrap();
    let head = timeout(endpoint.accept()).await.unwrap();
    let mut stream = timeout(head.open()).await.unwrap();
    let outdated = TransportError::PeerOutdated {
        needed: 2,
        supported: 1,
    };
    assert_eq!(stream.sender.send(&Grown(5, 7)).await, Err(outdated));
    timeout(stream.sender.send(&Grown(5, 0))).await.unwrap();
    stream.sender.finish().unwrap();
    let (_send, mut receive) = timeout(old.accept_bi()).await.unwrap();
    assert_eq!(
        timeout(receive.read_to_end(64)).await.unwrap(),
        [1, 0, 0, 0, 1, 5]
    );
}
