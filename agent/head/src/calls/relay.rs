//! Copies the data of a job's connection. Its node ends the stream, after [`JobOutput::End`].

use bytes::BytesMut;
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
