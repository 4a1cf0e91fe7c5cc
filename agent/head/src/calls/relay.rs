//! Copies the data of a job's connection. Its node ends the stream, after [`JobOutput::End`].

use bytes::{Bytes, BytesMut};
use model::files::lineage::ResultPart;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;
use transport::limits::CHUNK_BYTES_MAX;
use transport::message::{Chunk, JobInput, JobOutput, JobSessionEnd};
use transport::{Stream, duplex};

pub(super) async fn to_api(job: Stream, server: DuplexStream) {
    let (to_job, mut from_job) = duplex::split(job);
    let (mut reader, mut writer) = tokio::io::split(server);
    let requests = async {
        while let Some(JobInput::Data(chunk)) = from_job.receive().await {
            // The response to a rejected request must still arrive.
            let _ = writer.write_all(&chunk.0).await;
        }
    };
    let responses = async {
        loop {
            let mut buffer = BytesMut::with_capacity(CHUNK_BYTES_MAX);
            if !matches!(reader.read_buf(&mut buffer).await, Ok(1..)) {
                break;
            }
            let _ = to_job.send(JobOutput::Stdout(Chunk(buffer.freeze()))).await;
        }
        end(&to_job).await;
    };
    tokio::select! {
        () = requests => {}
        () = responses => {}
        () = to_job.closed() => {}
    }
}

pub(super) async fn to_rank(job: Stream, rank: Stream) {
    let (to_job, from_job) = duplex::split::<JobOutput, JobInput>(job);
    let (to_rank, from_rank) = duplex::split(rank);
    let output = async {
        forward(from_rank, &to_job).await;
        end(&to_job).await;
    };
    tokio::select! {
        () = forward(from_job, &to_rank) => {}
        () = output => {}
        () = to_job.closed() => {}
    }
}

pub(super) async fn results(node: Stream, mut parts: mpsc::Receiver<ResultPart<Bytes>>) {
    let (to_node, _from_node) = duplex::split::<ResultPart<Chunk>, ()>(node);
    let send = async {
        while let Some(part) = parts.recv().await {
            let part = match part {
                ResultPart::Data(mut bytes) => {
                    while bytes.len() > CHUNK_BYTES_MAX {
                        to_node
                            .send(ResultPart::Data(Chunk(bytes.split_to(CHUNK_BYTES_MAX))))
                            .await
                            .ok()?;
                    }
                    ResultPart::Data(Chunk(bytes))
                }
                ResultPart::Top(path) => ResultPart::Top(path),
                ResultPart::Complete => ResultPart::Complete,
                ResultPart::Note(line) => ResultPart::Note(line),
                ResultPart::Origin(path, origin) => ResultPart::Origin(path, origin),
                ResultPart::Listed(result) => ResultPart::Listed(result),
                ResultPart::Unlisted => ResultPart::Unlisted,
                ResultPart::Busy => ResultPart::Busy,
                ResultPart::Local(attempt) => ResultPart::Local(attempt),
                ResultPart::Unavailable(reason) => ResultPart::Unavailable(reason),
                ResultPart::Refused(reason) => ResultPart::Refused(reason),
            };
            to_node.send(part).await.ok()?;
        }
        // The node reads this only if the API has stopped before the end.
        to_node
            .send(ResultPart::Unavailable("the head stops".into()))
            .await
            .ok()?;
        std::future::pending::<Option<()>>().await
    };
    tokio::select! {
        _ = send => {}
        () = to_node.closed() => {}
    }
}

async fn forward<T>(mut from: duplex::Receiver<T>, to: &mpsc::Sender<T>) {
    while let Some(message) = from.receive().await {
        // The other direction reports the end.
        let _ = to.send(message).await;
    }
}

async fn end(to_job: &mpsc::Sender<JobOutput>) {
    let _ = to_job.send(JobOutput::End(JobSessionEnd::Closed)).await;
    to_job.closed().await;
}
