//! `logs`: print the output of a job, byte for byte.
//!
//! An interrupted stream resumes at the same byte, on any head. The end of a stream is final only
//! if the attempt has finished and another read returns nothing.

mod tail;
mod tasks;

use std::io::IsTerminal;

use api_types::header::{LOG_ATTEMPT, LOG_OFFSET};
use api_types::jobs::{Job, JobRef, JobState};
use api_types::problem::code;
use api_types::query::LogQuery;
use api_types::sessions::AttachRequest;
use reqwest::Response;
use tokio::time::Instant;

use crate::args::jobs::Logs;
use crate::client::{Client, Request, response_interrupted};
use crate::commands::jobs::{outcome, wait};
use crate::error::{CliError, ErrorKind};
use crate::limits::{OUTAGE_TIMEOUT, POLL_INTERVAL_MAX, POLL_INTERVAL_MIN};
use crate::output::{print_stderr, write_stderr, write_stdout};
use crate::parse::selector::{ALL_INDICES, Selector};
use crate::resolve;
use crate::session::Session;

/// After these, the next attempt may continue from a checkpoint, so their output counts.
const CONTINUED: [JobState; 2] = [JobState::Requeued, JobState::Preempted];

/// An output stream of a job and where it is printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stream {
    /// Stdout of the job, to stdout.
    Out,
    /// Stderr of the job, to stderr.
    Err,
    /// Stderr of the job, to stdout.
    ErrToStdout,
}

impl Stream {
    fn as_str(self) -> &'static str {
        match self {
            Stream::Out => "stdout",
            Stream::Err | Stream::ErrToStdout => "stderr",
        }
    }

    fn write(self, bytes: &[u8]) -> Result<(), CliError> {
        match self {
            Stream::Out | Stream::ErrToStdout => write_stdout(bytes),
            Stream::Err => write_stderr(bytes),
        }
    }
}

/// `goctl logs`.
///
/// # Errors
/// Returns an error if the job does not exist, or its node is unreachable.
pub async fn logs(session: &Session, args: &Logs) -> Result<(), CliError> {
    let client = session.client()?;
    let (job, indices) = match &args.job {
        Selector::Tasks(job, indices) => (*job, indices.as_str()),
        selector => {
            let id = resolve::one(client, selector).await?;
            let printed = Box::pin(print(session, id, args)).await;
            let is_invalid = printed
                .as_ref()
                .is_err_and(|error| error.has_code(code::INVALID));
            if !is_invalid || resolve::job(client, id).await?.array.is_none() {
                return printed;
            }
            (id.job, ALL_INDICES)
        }
    };
    if !args.follow
        && args.offset.is_none()
        && Box::pin(tasks::print(session, job, indices, args)).await?
    {
        return Ok(());
    }
    let mut first_purged = None;
    let all = resolve::tasks(client, job, indices).await?;
    let mut rest = all.as_slice();
    let mut has_stream = args.follow && args.offset.is_none();
    while let Some(&task) = rest.first() {
        let ended = if has_stream {
            tasks::ended_prefix(client, job, rest).await?
        } else {
            Vec::new()
        };
        if !ended.is_empty() {
            match Box::pin(tasks::print(session, job, &ended.join(","), args)).await {
                Err(error) if error.has_code(code::PURGED) => {
                    first_purged = first_purged.or(Some(error))
                }
                printed => has_stream = printed?,
            }
            if has_stream {
                rest = &rest[ended.len()..];
            }
            continue;
        }
        rest = &rest[1..];
        session.output.status(&format!("==> {task} <=="));
        match Box::pin(print(session, task, args)).await {
            Err(error) if error.has_code(code::PURGED) => {
                print_stderr(&format!("warning: {}", error.message));
                first_purged = first_purged.or(Some(error));
            }
            printed => printed?,
        }
        if let Ok(ended) = resolve::job(client, task).await
            && ended.state.is_finished()
            && ended.state != JobState::Succeeded
        {
            print_stderr(&format!(
                "warning: {task}: {}, so the output may be incomplete or wrong",
                ended.state.as_str()
            ));
        }
    }
    first_purged.map_or(Ok(()), Err)
}

/// Prints the output of one job or task.
async fn print(session: &Session, job: JobRef, args: &Logs) -> Result<(), CliError> {
    let client = session.client()?;
    let streams: &[Stream] = match (args.stdout, args.stderr) {
        (true, _) => &[Stream::Out],
        (false, true) => &[Stream::ErrToStdout],
        (false, false) => &[Stream::Out, Stream::Err],
    };
    let offset = args.offset.unwrap_or(0);
    let reader = async |stream: Stream| {
        let mut reader = Reader::new(client, job, stream, offset, args.attempt);
        if let Some(lines) = args.tail {
            reader.skip_to_last(lines).await?;
        }
        Ok::<_, CliError>(reader)
    };
    let mut has_output = false;
    if args.follow {
        let follow = async |stream: Stream| reader(stream).await?.follow().await;
        let future = async {
            match streams {
                [only] => follow(*only).await,
                _ => futures_util::future::try_join(follow(Stream::Out), follow(Stream::Err))
                    .await
                    .map(|(out, err)| out || err),
            }
        };
        has_output = Box::pin(wait::or_interrupt(future, || wait::detached(job))).await?;
    } else {
        for stream in streams {
            has_output |= reader(*stream).await?.print_existing().await?;
        }
    }
    if !has_output && args.attempt.is_none() {
        return explain_no_output(session, client, job).await;
    }
    Ok(())
}

/// Prints how a job without output finished, unless it succeeded. Fails if its node is down.
async fn explain_no_output(session: &Session, client: &Client, id: JobRef) -> Result<(), CliError> {
    // The output was printed successfully, so errors are ignored here.
    let Ok(job) = resolve::job(client, id).await else {
        return Ok(());
    };
    if job.state == JobState::Unknown {
        let message = format!("job {id} may have written output on a node that is down");
        return Err(CliError::failed(message).hint(format!("see goctl why {id}")));
    }
    if job.state.is_finished() && job.state != JobState::Succeeded {
        session.output.status(&outcome::describe(&job));
    }
    Ok(())
}

/// Follows both output streams of a job from start to end.
///
/// # Errors
/// Returns an error if the job does not exist, or its node is unreachable for a long time.
pub async fn follow_both(client: &Client, job: JobRef) -> Result<(), CliError> {
    let mut out = Reader::new(client, job, Stream::Out, 0, None);
    out.is_result = !std::io::stdout().is_terminal();
    let err = Reader::new(client, job, Stream::Err, 0, None);
    Box::pin(futures_util::future::try_join(out.follow(), err.follow()))
        .await
        .map(drop)
}

/// Like [`follow_both`], but a file or a pipe gets no output of the attempts that are retried.
pub(in crate::commands) async fn follow_retries(
    client: &Client,
    id: JobRef,
) -> Result<(), CliError> {
    if std::io::stdout().is_terminal() {
        return follow_both(client, id).await;
    }
    Box::pin(Reader::new(client, id, Stream::Err, 0, None).follow()).await?;
    let job = wait::until_finished(client, id).await?;
    for attempt in &job.attempts {
        if CONTINUED.contains(&attempt.state) || job.attempt.as_ref() == Some(&attempt.id) {
            Box::pin(Reader::new(client, id, Stream::Out, 0, Some(attempt.number)).follow())
                .await?;
        }
    }
    let Some(omitted) = job.omitted_attempts else {
        return Ok(());
    };
    let message = format!(
        "the output of {} requeued attempts is missing",
        omitted.count
    );
    Err(CliError::failed(message).hint("write the results of such a job to a volume"))
}

/// Prints the rest of the output of an attempt that has ended.
pub(in crate::commands) async fn print_from(
    client: &Client,
    job: JobRef,
    attempt: Option<u32>,
    offsets: AttachRequest,
) -> Result<(), CliError> {
    let streams = [
        (Stream::Out, offsets.stdout_offset),
        (Stream::Err, offsets.stderr_offset),
    ];
    for (stream, offset) in streams {
        let reader = Reader::new(client, job, stream, offset.unwrap_or(0), attempt);
        Box::pin(reader.print_existing()).await?;
    }
    Ok(())
}

/// State of an attempt without output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MissingOutput {
    /// The attempt may still write output.
    Expected,
    /// The attempt finished without output.
    Never,
}

/// Reads one output stream of a job.
struct Reader<'a> {
    client: &'a Client,
    job: JobRef,
    stream: Stream,
    /// Offset of the next byte; until the first response, negative values count from the end.
    offset: i64,
    /// The attempt that is read, once known.
    attempt: Option<u32>,
    /// Read only this attempt, chosen by the user.
    only: bool,
    /// True if a program takes the output for the result of the job.
    is_result: bool,
    /// True if it has printed output of an attempt that has failed and was repeated.
    has_repeated: bool,
}

impl<'a> Reader<'a> {
    fn new(
        client: &'a Client,
        job: JobRef,
        stream: Stream,
        offset: i64,
        attempt: Option<u32>,
    ) -> Reader<'a> {
        Reader {
            client,
            job,
            stream,
            offset,
            attempt,
            only: attempt.is_some(),
            is_result: false,
            has_repeated: false,
        }
    }

    /// Prints the existing output; true if there is any.
    async fn print_existing(mut self) -> Result<bool, CliError> {
        match self.open(false).await {
            Ok(response) => self.copy(response).await.map(|_| self.offset > 0),
            Err(error) => match self.missing_output(error).await? {
                MissingOutput::Expected | MissingOutput::Never => Ok(false),
            },
        }
    }

    /// Prints the output of all attempts until the job has finished; true if the last attempt had
    /// any.
    async fn follow(mut self) -> Result<bool, CliError> {
        let (mut pause, mut last_progress) = (POLL_INTERVAL_MIN, Instant::now());
        // True if the attempt had finished before the stream was opened.
        let mut over = false;
        loop {
            let before = (self.offset, self.attempt);
            let copied = match self.open(true).await {
                Ok(response) => self.copy(response).await,
                Err(error) => Err(error),
            };
            if (self.offset, self.attempt) != before {
                (pause, last_progress) = (POLL_INTERVAL_MIN, Instant::now());
            }
            let copied = match copied {
                Err(error) if error.kind == ErrorKind::NotFound => {
                    match self.missing_output(error).await? {
                        MissingOutput::Expected => {
                            tokio::time::sleep(POLL_INTERVAL_MIN).await;
                            continue;
                        }
                        MissingOutput::Never => Ok(0),
                    }
                }
                copied => copied,
            };
            match copied {
                Ok(0) if over => match self.next_attempt().await? {
                    true => over = false,
                    false => return Ok(self.offset > 0),
                },
                Ok(_) => {
                    let job = wait::poll_job(self.client, self.job, 1).await?;
                    over = self.is_finished(&job);
                    last_progress = Instant::now();
                }
                Err(error) if !is_temporary(&error) || last_progress.elapsed() > OUTAGE_TIMEOUT => {
                    return Err(error);
                }
                Err(_) => {
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(POLL_INTERVAL_MAX);
                }
            }
        }
    }

    async fn open(&mut self, follow: bool) -> Result<Response, CliError> {
        let query = LogQuery {
            stream: Some(self.stream.as_str().into()),
            offset: Some(self.offset),
            follow: Some(follow),
            attempt: self.attempt,
        };
        let request = Request::get(format!("/jobs/{}/logs", self.job)).query(&query)?;
        let response = match follow {
            true => self.client.execute_retrying(&request.long_poll()).await?,
            false => self.client.send(&request).await?,
        };
        let header = |name| {
            response
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok())
        };
        if let Some(attempt) = header(LOG_ATTEMPT) {
            self.attempt = attempt
                .rsplit('#')
                .next()
                .and_then(|number| number.parse().ok());
            self.offset = header(LOG_OFFSET)
                .and_then(|text| text.parse().ok())
                .unwrap_or(0);
        }
        Ok(response)
    }

    /// Prints a response and returns its size in bytes.
    async fn copy(&mut self, mut response: Response) -> Result<u64, CliError> {
        let mut bytes: u64 = 0;
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(|error| response_interrupted(&error))?
        {
            self.stream.write(&chunk)?;
            bytes += chunk.len() as u64;
            self.offset += i64::try_from(chunk.len()).unwrap_or(i64::MAX);
        }
        Ok(bytes)
    }

    /// Handles missing output: not an error if the attempt has not started or never did.
    async fn missing_output(&self, error: CliError) -> Result<MissingOutput, CliError> {
        if error.kind != ErrorKind::NotFound || error.has_code(code::PURGED) {
            return Err(error);
        }
        let job = wait::poll_job(self.client, self.job, 0).await?;
        let read = match self.attempt {
            Some(number) => job.attempts.iter().find(|attempt| attempt.number == number),
            None => job.attempts.last(),
        };
        match read {
            Some(attempt) if attempt.state.is_finished() && attempt.started_at.is_some() => {
                Err(error)
            }
            Some(attempt) if attempt.state.is_finished() => Ok(MissingOutput::Never),
            Some(_) => Ok(MissingOutput::Expected),
            None if self.attempt.is_some() => Err(error),
            None if job.state.is_finished() => Ok(MissingOutput::Never),
            None => Ok(MissingOutput::Expected),
        }
    }

    /// True if the current attempt has finished.
    fn is_finished(&self, job: &Job) -> bool {
        let mut attempts = job.attempts.iter();
        let read = attempts.find(|attempt| Some(attempt.number) == self.attempt);
        read.map_or(
            job.state.is_finished() || job.omitted_attempts.is_some(),
            |attempt| attempt.state.is_finished(),
        )
    }

    /// Waits for another attempt and switches to it; false if there will be none.
    async fn next_attempt(&mut self) -> Result<bool, CliError> {
        loop {
            let job = wait::poll_job(self.client, self.job, 1).await?;
            let later = |attempt: &&api_types::jobs::Attempt| Some(attempt.number) > self.attempt;
            let next = job.attempts.iter().find(later).filter(|_| !self.only);
            if let Some(next) = next {
                if self.stream != Stream::Err {
                    let unstarted = job
                        .attempts
                        .iter()
                        .find(|it| Some(it.number) == self.attempt && it.started_at.is_none());
                    if let Some(cause) = unstarted.and_then(|it| it.message.as_deref()) {
                        print_stderr(&crate::output::format::sanitize(cause));
                    }
                    print_stderr(&format!("job {} was requeued to {}", self.job, next.node));
                }
                let read = job
                    .attempts
                    .iter()
                    .find(|read| Some(read.number) == self.attempt);
                let has_failed = read.is_some_and(|read| !CONTINUED.contains(&read.state));
                self.has_repeated |= has_failed && self.offset > 0;
                (self.attempt, self.offset) = (Some(next.number), 0);
                return Ok(true);
            }
            if self.is_result && self.has_repeated && job.state == JobState::Succeeded {
                let message = "the job has succeeded, but a failed attempt has written output too";
                return Err(CliError::failed(message)
                    .hint(format!("get only the result with goctl logs {}", self.job)));
            }
            if self.only || job.state.is_finished() {
                return Ok(false);
            }
        }
    }
}

/// True if an error may be temporary.
fn is_temporary(error: &CliError) -> bool {
    error.kind == ErrorKind::Unreachable || error.has_code(code::NODE_UNREACHABLE)
}
