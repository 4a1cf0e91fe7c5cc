//! Opens job sessions for heads. The runtime connects them to the attempt's shim.

use runtime::shim::session::{Log, Session};
use transport::message::{JobSessionKind, JobSessionRequest, JobSessionResponse};
use transport::{Stream, TransportError, duplex};

use super::client::HeadClient;
use crate::files::open_log;

/// Serves one session until it ends.
pub(super) async fn serve(
    client: &HeadClient,
    request: JobSessionRequest,
    mut stream: Stream,
) -> Result<(), TransportError> {
    let attempt = request.attempt;
    let opened = match client.job_sessions.acquire(&request.owner) {
        Ok(permit) => open(client, request).await.map(|it| (it, permit)),
        Err(reason) => Err(JobSessionResponse::Busy(reason)),
    };
    match opened {
        Ok((session, _permit)) => {
            stream.sender.send(&session.response()).await?;
            let (output, input) = duplex::split(stream);
            let count = |data: &[u8]| client.runner.samples().count_input(attempt, data);
            session.run(input, output, count).await;
            Ok(())
        }
        Err(response) => {
            stream.sender.send(&response).await?;
            stream.sender.finish()
        }
    }
}

async fn open(
    client: &HeadClient,
    request: JobSessionRequest,
) -> Result<Session, JobSessionResponse> {
    let runner = &client.runner;
    let attempt_ref = runner.running_attempt(request.attempt, &request.owner);
    let attempt_dir = runner.attempt_dir(attempt_ref.ok_or(JobSessionResponse::NotRunning)?);
    let unsupported = || JobSessionResponse::Failed("the node's runtime has no sessions".into());
    let shim = runner.shim(&attempt_dir).ok_or_else(unsupported)?;
    match request.kind {
        JobSessionKind::Exec {
            program,
            env,
            terminal,
        } => shim.exec(program, env, terminal).await,
        JobSessionKind::Attach { stdout, stderr } => {
            let (arrays, attempt) = (runner.options().storage.arrays.clone(), request.attempt);
            // Otherwise the open logs could go to another task.
            let kept = tokio::task::spawn_blocking(move || arrays.keep(attempt)).await;
            kept.map_err(|panic| JobSessionResponse::Failed(panic.to_string()))?;
            let log = async |path: std::path::PathBuf, start| {
                let log = async { Log::new(open_log(&path).await?, start).await };
                log.await.map_err(|error| {
                    JobSessionResponse::Failed(format!("cannot read the job's output: {error}"))
                })
            };
            let stdout = log(attempt_dir.stdout(), stdout).await?;
            let stderr = log(attempt_dir.stderr(), stderr).await?;
            shim.attach([stdout, stderr]).await
        }
        JobSessionKind::Forward { port } => shim.forward(port).await,
    }
}
