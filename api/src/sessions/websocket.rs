//! Sessions in running jobs, over WebSocket. [`api_types::sessions`] describes the protocol.
//!
//! `Origin` is not checked: the only credential is the `Authorization` header, which a browser
//! never adds on its own, so a page of another site cannot open a session.

use api_types::sessions::{
    Channel, DATA_BYTES_MAX, EndReason, PING_INTERVAL, SILENCE_TIMEOUT, ServerMessage, SessionEnd,
    SessionQuery, TEXT_BYTES_MAX,
};
use axum::Extension;
use axum::extract::State;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use model::JobRef;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::{JobSession, SessionInput, SessionOutput};
use crate::admission::connections::Connection;
use crate::app::AppState;
use crate::backend::sessions::Output;
use crate::front_end::error::ApiError;
use crate::front_end::extract::{JobIdPath, Query, parse};
use crate::limits::{
    BODY_TIMEOUT, WEBSOCKET_BUFFER_BYTES, WEBSOCKET_CLOSE_TIMEOUT, WEBSOCKET_LINGER_TIMEOUT,
};
use crate::request_id::RequestId;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

type Sender = SplitSink<WebSocket, Message>;

type Receiver = SplitStream<WebSocket>;

/// Open a session in a running job: run a process, attach to the job, or connect to a port.
///
/// This is a WebSocket, over HTTP/1.1. Only the owner of the job may open it. The client sends a
/// `SessionRequest` as text. Then both sides send binary messages, whose first byte is 0 for
/// standard input, 1 for standard output and 2 for standard error. Text messages are a
/// `ClientMessage` or a `ServerMessage`. The last one says why the session has ended.
#[utoipa::path(
    get, path = "/jobs/{id}/session", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), SessionQuery),
    responses((status = 101, body = ServerMessage, description = "The WebSocket is open.")),
)]
pub(crate) async fn open_session(
    State(app): State<AppState>,
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<SessionQuery>,
    Extension(RequestId(request_id)): Extension<RequestId>,
    connection: Option<Extension<Connection>>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Error> {
    let attempt = caller.check_session(id, query.attempt).await?;
    let upgrade = upgrade.map_err(|rejection| {
        let hint = "open a WebSocket over HTTP/1.1, as `goctl exec` does";
        Error::unreadable(rejection.body_text(), hint)
    })?;
    // The first message counts like the body of a request.
    let client = caller.client();
    let request_permit = app
        .service
        .admission
        .request_kib
        .acquire(&client, TEXT_BYTES_MAX >> 10)?;
    let task = app.service.sessions.tasks.token();
    let upgrade = upgrade
        .read_buffer_size(WEBSOCKET_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(TEXT_BYTES_MAX)
        .max_frame_size(TEXT_BYTES_MAX)
        .max_message_size(TEXT_BYTES_MAX);
    Ok(upgrade.on_upgrade(move |socket| async move {
        // The connection counts against its user until it is dropped.
        if let Some(connection) = &connection {
            connection.disable_write_timeout();
        }
        let (mut sender, mut receiver) = socket.split();
        let opened = open(&caller, id, attempt.number, &mut receiver).await;
        drop(request_permit);
        let last = match opened {
            Ok(session) => run(session, &mut sender, &mut receiver).await,
            Err(error) => Some(ServerMessage::Refused {
                problem: ApiError::from(error).body(&request_id),
            }),
        };
        let _ = timeout(WEBSOCKET_CLOSE_TIMEOUT, close(last, sender, receiver)).await;
        drop((connection, task));
    }))
}

/// Receives the request and opens its session.
async fn open(
    caller: &Caller,
    id: JobRef,
    attempt: u32,
    receiver: &mut Receiver,
) -> Result<JobSession, Error> {
    let hint = "send a SessionRequest as the first message; see /api/v1/openapi.json";
    let first = async {
        loop {
            match receiver.next().await {
                Some(Ok(Message::Text(text))) => return parse(text.as_bytes()),
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                Some(Err(error)) => return Err(Error::unreadable(error.to_string(), hint)),
                Some(Ok(Message::Binary(_) | Message::Close(_))) | None => {
                    return Err(Error::unreadable("the first message must be text", hint));
                }
            }
        }
    };
    let request = timeout(BODY_TIMEOUT, first).await.map_err(|_| {
        let detail = format!("no request within {} s", BODY_TIMEOUT.as_secs());
        Error::new(Code::RequestTimeout, detail, hint)
    })??;
    caller.open_session(id, Some(attempt), request).await
}

/// Runs a session until the client leaves. Returns the last message, if it has yet to be sent.
async fn run(
    session: JobSession,
    sender: &mut Sender,
    receiver: &mut Receiver,
) -> Option<ServerMessage> {
    let aborted = session.output.aborted();
    let send = async {
        sender
            .send(text(&ServerMessage::Opened(session.info)))
            .await?;
        send_output(session.output, sender).await?;
        // Closing the socket now could discard output that a slow client has not received.
        sleep(WEBSOCKET_LINGER_TIMEOUT).await;
        Ok::<(), axum::Error>(())
    };
    let abandon = async {
        aborted.cancelled().await;
        sleep(WEBSOCKET_CLOSE_TIMEOUT).await;
    };
    tokio::select! {
        _ = send => None,
        () = abandon => None,
        end = receive_input(receiver, &session.input) => end.map(ServerMessage::Ended),
    }
}

/// Sends all output and the end, with pings in between.
async fn send_output(mut output: SessionOutput, sender: &mut Sender) -> Result<(), axum::Error> {
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let message = tokio::select! {
            _ = pings.tick() => Message::Ping(Bytes::new()),
            next = output.next() => match next {
                Output::Stdout(data) => Message::binary(Channel::Stdout.encode(&data)),
                Output::Stderr(data) => Message::binary(Channel::Stderr.encode(&data)),
                Output::Eof => text(&ServerMessage::Eof),
                Output::End(end) => return send_last(&ServerMessage::Ended(end), sender).await,
            },
        };
        sender.send(message).await?;
    }
}

/// Passes input on until the client leaves. Returns the end if this head must end the session.
///
/// While the job does not read, neither does this function. A dead client is then noticed by TCP,
/// when pings cannot be delivered.
async fn receive_input(receiver: &mut Receiver, input: &SessionInput) -> Option<SessionEnd> {
    let invalid = |message: String| Some(SessionEnd::new(EndReason::ProtocolError, message));
    loop {
        let Ok(message) = timeout(SILENCE_TIMEOUT, receiver.next()).await else {
            let message = format!(
                "the client sent nothing for {} s",
                SILENCE_TIMEOUT.as_secs()
            );
            return Some(SessionEnd::new(EndReason::ClientLeft, message));
        };
        match message? {
            Ok(Message::Binary(message)) => match Channel::decode(&message) {
                Some((Channel::Stdin, data)) if data.len() <= DATA_BYTES_MAX => {
                    input.write(message.slice_ref(data)).await;
                }
                Some(_) | None => {
                    let rule = "a binary message must be the byte 0 and at most";
                    return invalid(format!("{rule} {DATA_BYTES_MAX} bytes of input"));
                }
            },
            Ok(Message::Text(message)) => match parse(message.as_bytes()) {
                Ok(message) => input.control(message).await,
                Err(error) => return invalid(error.detail.clone()),
            },
            Ok(Message::Ping(_) | Message::Pong(_)) => {}
            Ok(Message::Close(_)) => return None,
            Err(error) => return invalid(error.to_string()),
        }
    }
}

/// Sends the last message if there is one, and completes the closing handshake.
async fn close(last: Option<ServerMessage>, mut sender: Sender, mut receiver: Receiver) {
    match last {
        Some(last) if send_last(&last, &mut sender).await.is_ok() => {
            while let Some(Ok(_)) = receiver.next().await {}
        }
        Some(_) | None => drop(sender.close().await),
    }
}

async fn send_last(message: &ServerMessage, sender: &mut Sender) -> Result<(), axum::Error> {
    sender.send(text(message)).await?;
    let frame = CloseFrame {
        code: close_code::NORMAL,
        reason: "".into(),
    };
    sender.send(Message::Close(Some(frame))).await
}

fn text(message: &ServerMessage) -> Message {
    // Only fails for maps with keys that are not strings, which messages do not have.
    Message::text(serde_json::to_string(message).unwrap_or_default())
}
