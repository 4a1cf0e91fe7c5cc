//! Requests that the clients of OpenSSH do not send on demand.

use std::sync::Arc;

use anyhow::{Context, ensure};
use russh::client::{Config, Handle, Handler, Msg, connect};
use russh::keys::{PrivateKeyWithHashAlg, PublicKeyOrCertificate, load_secret_key};
use russh::{Channel, ChannelMsg, Sig};
use tests::cluster::TIMEOUT;

use super::workstation::Workstation;

/// Limits of the gateway.
const CHANNELS_PER_CONNECTION_MAX: usize = 64;
const CONNECTIONS_PER_USER_MAX: usize = 32;
const QUEUES_BYTES_PER_USER_MAX: usize = 48 << 20;
const WINDOW_BYTES: usize = 512 << 10;

struct Client;

impl Handler for Client {
    type Error = russh::Error;

    async fn check_server_key(&mut self, _: &PublicKeyOrCertificate) -> Result<bool, russh::Error> {
        Ok(true)
    }
}

pub(super) fn check(user: &Workstation) -> anyhow::Result<()> {
    let checks = async {
        let client = login(user).await?;
        size_and_signal_reach_the_process(&client).await?;
        let port = user.get("PORT").parse::<u32>()? + 65_536;
        let opened = client.channel_open_direct_tcpip("localhost", port, "", 0);
        ensure!(opened.await.is_err(), "port {port} was opened");
        flood_ends_only_its_channel(&client).await?;
        channels_and_connections_are_limited(user).await
    };
    run(checks)
}

/// Uses up the memory of the user, until the connections are closed.
pub(super) fn check_memory(user: &Workstation) -> anyhow::Result<()> {
    run(unread_input_is_limited(user))
}

fn run(checks: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, Box::pin(checks)).await })?
}

async fn login(user: &Workstation) -> anyhow::Result<Handle<Client>> {
    let address = format!("127.0.0.1:{}", user.get("SSH_PORT"));
    let mut config = Config::default();
    config.nodelay = true;
    let mut client = Box::pin(connect(Arc::new(config), address, Client)).await?;
    let key = PrivateKeyWithHashAlg::new(Arc::new(load_secret_key(user.get("KEY"), None)?), None);
    let result = client.authenticate_publickey(user.get("JOB"), key).await?;
    ensure!(result.success(), "{result:?}");
    Ok(client)
}

/// Reads until the output, or the description of another message, contains the text.
async fn expect(channel: &mut Channel<Msg>, text: &str) -> anyhow::Result<()> {
    let mut received = String::new();
    while !received.contains(text) {
        let message = channel.wait().await;
        received += &match message.with_context(|| format!("no {text:?} in {received:?}"))? {
            ChannelMsg::Data { data } | ChannelMsg::ExtendedData { data, .. } => {
                String::from_utf8_lossy(&data).into_owned()
            }
            other => format!("{other:?}"),
        };
    }
    Ok(())
}

async fn size_and_signal_reach_the_process(client: &Handle<Client>) -> anyhow::Result<()> {
    let mut channel = client.channel_open_session().await?;
    channel
        .request_pty(true, "vt100", 90, 30, 0, 0, &[])
        .await?;
    let command = "stty size; read line; stty size; exec sleep 600";
    channel.exec(true, command).await?;
    expect(&mut channel, "30 90").await?;
    channel.window_change(132, 43, 0, 0).await?;
    channel.data_bytes("\n").await?;
    expect(&mut channel, "43 132").await?;
    channel.signal(Sig::USR1).await?;
    expect(&mut channel, "ExitSignal { signal_name: USR1").await?;
    expect(&mut channel, "exit_status: 138").await
}

/// Requests behind input that the process does not read must not fill the memory of the head.
async fn flood_ends_only_its_channel(client: &Handle<Client>) -> anyhow::Result<()> {
    let channel = client.channel_open_session().await?;
    channel.exec(true, "sleep 600").await?;
    let (mut reader, writer) = channel.split();
    let flood = async {
        let (data, value) = (bytes::Bytes::from(vec![0; 30_000]), "x".repeat(30_000));
        loop {
            writer.set_env(false, "A", &value).await?;
            if writer.writable_packet_size().await >= data.len() {
                writer.data_bytes(data.clone()).await?;
            }
        }
    };
    let message = async {
        loop {
            if let ChannelMsg::ExtendedData { data, .. } = reader.wait().await.context("closed")? {
                return anyhow::Ok(String::from_utf8_lossy(&data).into_owned());
            }
        }
    };
    let message = tokio::select! {
        message = message => message?,
        failed = flood => return failed,
    };
    ensure!(message.contains("does not read"), "{message}");
    drop(reader);
    let mut other = client.channel_open_session().await?;
    other.exec(true, "echo alive").await?;
    expect(&mut other, "alive").await
}

/// Each channel stays within its window, but together they exceed the memory of the user.
async fn unread_input_is_limited(user: &Workstation) -> anyhow::Result<()> {
    let data = bytes::Bytes::from(vec![0; WINDOW_BYTES]);
    let (mut clients, mut channels) = (Vec::new(), Vec::new());
    for index in 0..=QUEUES_BYTES_PER_USER_MAX / data.len() {
        if index % CHANNELS_PER_CONNECTION_MAX == 0 {
            clients.push(login(user).await?);
        }
        let client = clients.last().context("no connection")?;
        let channel = client.channel_open_session().await?;
        channel.data_bytes(data.clone()).await?;
        channels.push(channel);
    }
    let last = channels.last_mut().context("no channel")?;
    last.exec(true, "sleep 600").await?;
    expect(last, "does not read").await
}

async fn channels_and_connections_are_limited(user: &Workstation) -> anyhow::Result<()> {
    let client = login(user).await?;
    let mut channels = Vec::new();
    while let Ok(channel) = client.channel_open_session().await {
        channels.push(channel);
    }
    ensure!(channels.len() == CHANNELS_PER_CONNECTION_MAX);
    let mut clients = vec![client];
    while clients.len() <= CONNECTIONS_PER_USER_MAX {
        let client = login(user).await?;
        if client.channel_open_session().await.is_err() {
            // Earlier connections may still be open.
            ensure!(clients.len() > CONNECTIONS_PER_USER_MAX / 2);
            return Ok(());
        }
        clients.push(client);
    }
    anyhow::bail!("the user has {} connections", clients.len())
}
