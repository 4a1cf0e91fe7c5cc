//! `goagent extract`: writes kept results as plain files, from a backup or a bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use api_types::cluster::snapshot::parse_passphrase;
use clap::Args;
use model::files::kept::CopySummary;
use model::{JobId, State};
use results::copy::StoredCopy;
use results::store::{Bucket, CachedStore, Place};

use crate::config::Config;
use crate::recovery::Staging;

/// Arguments of `goagent extract`.
#[derive(Args)]
pub struct ExtractArgs {
    /// A backup. Without one, the bucket of the configuration is read
    #[arg(requires = "passphrase_file")]
    file: Option<PathBuf>,
    /// File with the passphrase of the backup
    #[arg(long, value_name = "FILE", requires = "file")]
    passphrase_file: Option<PathBuf>,
    /// A new or empty directory, which gets USER/JOB for each kept job
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Only the jobs of this user
    #[arg(long)]
    user: Option<String>,
    /// Only these jobs, with their repairs
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    job: Vec<u64>,
}

/// A complete copy.
struct Found {
    place: Place,
    summary: CopySummary,
    store: Arc<CachedStore>,
}

struct Extraction<'a> {
    args: &'a ExtractArgs,
    copies: Vec<Found>,
    /// The jobs of `--job`.
    jobs: BTreeSet<JobId>,
    /// The jobs about which something was said.
    seen: BTreeSet<JobId>,
    report: String,
    is_incomplete: bool,
}

/// Returns the text to print.
///
/// # Errors
/// If anything is missing. All that can be read is written first.
pub async fn run(config: &Config, args: &ExtractArgs) -> anyhow::Result<String> {
    let to = args.to.display();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&args.to)
        .with_context(|| to.to_string())?;
    ensure!(
        fs::read_dir(&args.to)?.next().is_none(),
        "{to} is not empty: name a new directory"
    );
    let mut extraction = Extraction {
        args,
        copies: Vec::new(),
        jobs: args.job.iter().copied().map(JobId).collect(),
        seen: BTreeSet::new(),
        report: String::new(),
        is_incomplete: false,
    };
    let bucket = config.bucket.connect();
    let staging = Staging(args.to.join(".unpacked"));
    // It gets the decrypted databases of the cluster.
    DirBuilder::new()
        .mode(0o700)
        .create(&staging.0)
        .with_context(|| to.to_string())?;
    if let Some((file, passphrase)) = args.file.as_ref().zip(args.passphrase_file.as_ref()) {
        let (state, blobs) = open_backup(file, passphrase, &staging.0)
            .with_context(|| file.display().to_string())?;
        extraction
            .find_in_backup(&state, &blobs, bucket.as_ref())
            .await?;
    } else {
        let bucket = bucket.context("name a backup, or a configuration with [bucket]")?;
        extraction
            .find_in_bucket(&bucket, &CachedStore::new(Arc::new(bucket.clone())), "")
            .await?;
    }
    extraction.write_all().await?;
    let report = extraction.report;
    ensure!(
        !extraction.is_incomplete,
        "not everything could be extracted:\n{}",
        report.trim_end()
    );
    ensure!(
        !report.is_empty(),
        "no kept job was found: check the source, and --user"
    );
    Ok(report)
}

fn open_backup(
    file: &Path,
    passphrase: &Path,
    dir: &Path,
) -> anyhow::Result<(Arc<State>, Arc<CachedStore>)> {
    let text = fs::read_to_string(passphrase).with_context(|| passphrase.display().to_string())?;
    let blobs = head::backup::open(
        file,
        parse_passphrase(&text).map_err(anyhow::Error::msg)?,
        dir,
    )?;
    Ok((
        raft::Recovery::open(dir)?.state(),
        CachedStore::new(Arc::new(blobs)),
    ))
}

impl Extraction<'_> {
    async fn find_in_backup(
        &mut self,
        state: &State,
        blobs: &Arc<CachedStore>,
        bucket: Option<&Bucket>,
    ) -> anyhow::Result<()> {
        let cluster = state.meta().cluster;
        let bucket = bucket.map(|bucket| (bucket, CachedStore::new(Arc::new(bucket.clone()))));
        for (job, kept) in state.kept_jobs_from(JobId(0)) {
            if !self.wants_user(&kept.owner.0) || !self.wants_job(job, Some(state.original_of(job)))
            {
                continue;
            }
            if kept.awaits_copy() {
                self.problem(job, "its copy was not complete at the time of the backup");
            }
            let Some(copy) = &kept.copy else {
                continue;
            };
            match (copy.location.is_in_bucket, &bucket) {
                (false, _) => self.copies.push(Found {
                    place: Place {
                        cluster,
                        owner: kept.owner.clone(),
                        job,
                        copy: copy.location.id,
                    },
                    summary: copy.summary.clone(),
                    store: blobs.clone(),
                }),
                (true, Some((bucket, store))) => {
                    if !self
                        .find_in_bucket(bucket, store, &format!("{cluster}/{job}/"))
                        .await?
                    {
                        self.problem(job, "the bucket no longer has it");
                    }
                    if let Some(found) = self.copies.last_mut()
                        && found.place.copy == copy.location.id
                    {
                        found.summary = copy.summary.clone();
                    }
                }
                (true, None) => self.problem(
                    job,
                    "it is in the bucket: add [bucket] to the configuration",
                ),
            }
        }
        Ok(())
    }

    /// Finds the newest complete copy of each job. Returns false if no job has any object.
    async fn find_in_bucket(
        &mut self,
        bucket: &Bucket,
        store: &Arc<CachedStore>,
        prefix: &str,
    ) -> anyhow::Result<bool> {
        let mut by_job = BTreeMap::<_, Vec<_>>::new();
        for (place, listed) in bucket.copies(prefix).await? {
            by_job
                .entry((place.cluster.0, place.job))
                .or_default()
                .push((place, listed));
        }
        for ((_, job), copies) in &mut by_job {
            copies.sort_by_key(|(place, listed)| (listed.has_root, place.copy));
            let mut found = None;
            while found.is_none()
                && let Some((place, listed)) = copies.pop()
            {
                found = bucket.find_root(&place, &listed).await?.map(|root| Found {
                    place: Place {
                        owner: root.owner,
                        ..place
                    },
                    summary: root.copy.summary,
                    store: store.clone(),
                });
            }
            match found {
                Some(found) if self.wants_user(&found.place.owner.0) => self.copies.push(found),
                None if self.may_want(*job) => {
                    self.problem(*job, "the bucket has no complete copy of it")
                }
                Some(_) | None => {}
            }
        }
        Ok(!by_job.is_empty())
    }

    async fn write_all(&mut self) -> anyhow::Result<()> {
        let clusters = BTreeSet::from_iter(self.copies.iter().map(|found| found.place.cluster.0));
        let mut sources = BTreeMap::new();
        for Found {
            place,
            summary,
            store,
        } in std::mem::take(&mut self.copies)
        {
            if !self.may_want(place.job) {
                continue;
            }
            let copy = match StoredCopy::open(store, place.clone(), summary).await {
                Err(error) if error.is_damage() => {
                    self.problem(place.job, &error.message);
                    continue;
                }
                opened => opened?,
            };
            let job = &copy.manifest.job;
            let original = job.spec.attachments().lineage().repairs;
            if !self.wants_job(job.id, original) {
                continue;
            }
            let mut dir = self.args.to.clone();
            if clusters.len() > 1 {
                dir.push(place.cluster.to_string());
            }
            dir.push(place.owner.0.replace('/', "_").trim_start_matches('.'));
            dir.push(job.id.to_string());
            let name = dir.display();
            let extracted = results::extract::extract(&copy, &dir)
                .await
                .with_context(|| name.to_string())?;
            let mut role = original
                .map(|job| format!(", replaces tasks of job {job}"))
                .unwrap_or_default();
            for source in job.spec.attachments().lineage().source_jobs() {
                role += &format!(", inherits tasks of job {source}");
                sources.insert(source, job.id);
            }
            if let Some(keep_on) = job.spec.keep_on() {
                let paths = keep_on.paths.join(", ");
                role += &format!(
                    ", without {paths}, which is in {}/{}",
                    keep_on.destination(),
                    job.id
                );
            }
            writeln!(
                self.report,
                "{name}: files: {}, state of the job: {}{role}",
                extracted.files,
                job.outcome.as_str()
            )?;
            self.seen.insert(job.id);
            for problem in extracted.problems {
                self.problem(job.id, &problem);
            }
        }
        sources.retain(|source, _| !self.seen.contains(source));
        for (source, heir) in sources {
            self.problem(
                heir,
                &format!("the tasks of job {source}: add that to --job"),
            );
        }
        for job in &self.jobs - &self.seen {
            self.problem(job, "it is not among these kept jobs");
        }
        Ok(())
    }

    fn wants_user(&self, user: &str) -> bool {
        self.args.user.as_ref().is_none_or(|wanted| wanted == user)
    }

    fn wants_job(&self, job: JobId, original: Option<JobId>) -> bool {
        self.jobs.is_empty()
            || self.jobs.contains(&job)
            || original.is_some_and(|job| self.jobs.contains(&job))
    }

    /// True if a job is wanted, or is late enough to be the repair of one that is.
    fn may_want(&self, job: JobId) -> bool {
        self.jobs.first().is_none_or(|first| job >= *first)
    }

    fn problem(&mut self, job: JobId, problem: &str) {
        self.seen.insert(job);
        self.is_incomplete = true;
        self.report += &format!(
            "missing: job {job}: {}\n",
            problem.replace(char::is_control, " ")
        );
    }
}
