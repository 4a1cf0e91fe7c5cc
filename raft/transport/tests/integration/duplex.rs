//! Duplex streams on a data connection: stalled streams stop no others, and credit is enforced.

use bytes::Bytes;
use transport::duplex::{self, Frame};
use transport::limits::{CHUNK_BYTES_MAX, CONNECTION_WINDOW, DUPLEX_WINDOW_FRAMES};
use transport::message::Chunk;
use transport::{Protocol, Stream};

use crate::fixture::{Cluster, Pair, pair, timeout};

async fn data_connection() -> Pair {
    let cluster = Cluster::new(1);
    pair(&cluster.head(1), &cluster.worker(2), Protocol::Data).await
}

/// Returns the head's and the worker's end of a new stream.
async fn stream(pair: &Pair) -> (Stream, Stream) {
    let mut head = timeout(pair.server.open()).await.unwrap();
    timeout(head.sender.send(&0_u8)).await.unwrap();
    let mut worker = timeout(pair.client.accept()).await.unwrap();
    assert_eq!(timeout(worker.receiver.receive()).await, Ok(Some(0_u8)));
    (head, worker)
}

#[tokio::test]
async fn stalled_streams_do_not_exhaust_the_connection() {
    let pair = data_connection().await;
    let chunk = Chunk(Bytes::from(vec![7; CHUNK_BYTES_MAX]));
    let mut stalled = Vec::new();
    // Together they have more in flight than the window of the connection.
    for _ in 0..CONNECTION_WINDOW as usize / (DUPLEX_WINDOW_FRAMES * CHUNK_BYTES_MAX) + 8 {
        let (head, worker) = stream(&pair).await;
        let (head, worker) = (duplex::split::<u8, Chunk>(head), duplex::split(worker));
        // The last one waits in the sender.
        for _ in 0..=DUPLEX_WINDOW_FRAMES {
            timeout(worker.0.send(chunk.clone())).await.unwrap();
        }
        stalled.push((head, worker));
    }
    assert!(stalled.iter().all(|(_, worker)| worker.0.capacity() == 0));
    let (head, worker) = &mut stalled[0];
    timeout(head.0.send(1)).await.unwrap();
    assert_eq!(timeout(worker.1.receive()).await, Some(1_u8));
    for _ in 0..4 * DUPLEX_WINDOW_FRAMES {
        assert_eq!(timeout(head.1.receive()).await.as_ref(), Some(&chunk));
        timeout(worker.0.send(chunk.clone())).await.unwrap();
    }
}

#[tokio::test]
async fn peer_that_violates_flow_control_loses_its_stream() {
    let pair = data_connection().await;
    let message = |length| Frame::Message(Chunk(Bytes::from(vec![0; length])));
    for frames in [
        vec![message(1); DUPLEX_WINDOW_FRAMES + 1],
        vec![message(2 * CHUNK_BYTES_MAX)],
        vec![Frame::Credit; 2],
    ] {
        let (head, mut worker) = stream(&pair).await;
        let (sender, _receiver) = duplex::split::<u8, Chunk>(head);
        for frame in frames {
            // The stream may be closed already.
            let _ = timeout(worker.sender.send(&frame)).await;
        }
        timeout(sender.closed()).await;
        assert!(pair.server.is_open() && pair.client.has_streams());
        drop(worker);
        assert!(!pair.client.has_streams());
    }
}
