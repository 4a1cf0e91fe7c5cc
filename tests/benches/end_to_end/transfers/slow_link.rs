//! `goctl cp` over a distant link. A TCP proxy stands for it, because not every kernel has netem.
//! So it shows the round trips of our protocols, and not the congestion control of the kernel.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::LARGE_BYTES;
use crate::command::{self, start_cluster};
use crate::report::Report;

const BYTES_PER_SECOND: f64 = 50e6;
/// Half of a round trip.
const DELAY: Duration = Duration::from_millis(20);
const CHUNK_BYTES: usize = 64 << 10;
/// What is on its way in one direction.
const CHUNKS_MAX: usize = 128;

/// `dir` has the file `large/file`.
pub(super) fn measure(report: &mut Report, dir: &Path) -> anyhow::Result<()> {
    let cluster = start_cluster(1)?;
    let run = |line: &str| command::measure(&cluster, dir, line);
    run("chmod 755 .; $GOCTL admin volume set nas --path $PWD --mount /mnt")?;
    let config_path = cluster.path().join("goctl.toml");
    let config = fs::read_to_string(&config_path)?;
    let mut texts = config.split('"');
    let head = texts.find_map(|text| text.strip_prefix("https://"));
    let head = head.context("goctl knows no head")?;
    let runtime = tokio::runtime::Runtime::new()?;
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    let proxy = listener.local_addr()?;
    runtime.spawn(serve(listener, head.to_owned()));
    fs::write(config_path, config.replace(head, &proxy.to_string()))?;

    let cost = run("$GOCTL cp nas:large back")?;
    run("cmp back/file large/file; rm -r back")?;
    let share = LARGE_BYTES as f64 / BYTES_PER_SECOND / cost.seconds;
    ensure!(share <= 1.0, "the file has not passed the link");
    report.add_ratio("cp_from_volume_to_slow_link", share);
    Ok(())
}

async fn serve(listener: TcpListener, head: String) -> std::io::Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        let (from_client, to_client) = client.into_split();
        let (from_head, to_head) = TcpStream::connect(&head).await?.into_split();
        tokio::spawn(carry(from_client, to_head));
        tokio::spawn(carry(from_head, to_client));
    }
}

/// One direction of a connection.
async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> anyhow::Result<()> {
    let (sender, mut on_the_way) = mpsc::channel(CHUNKS_MAX);
    let send = async move {
        let mut sent_at = Instant::now();
        let mut buffer = vec![0; CHUNK_BYTES];
        while let count @ 1.. = from.read(&mut buffer).await? {
            let duration = Duration::from_secs_f64(count as f64 / BYTES_PER_SECOND);
            sent_at = sent_at.max(Instant::now()) + duration;
            sender
                .send((sent_at + DELAY, buffer[..count].to_vec()))
                .await?;
        }
        anyhow::Ok(())
    };
    let deliver = async move {
        while let Some((arrives_at, chunk)) = on_the_way.recv().await {
            sleep_until(arrives_at).await;
            to.write_all(&chunk).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(send, deliver).map(drop)
}
