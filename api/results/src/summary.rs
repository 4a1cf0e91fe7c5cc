//! What the lists of results search in a job, and a cache of that for finished jobs.
//!
//! Samples are too many for the state, and reading thousands of records takes seconds.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobId, Timestamp};

use crate::analysis::StepMark;

const CACHE_BYTES_MAX: usize = 128 << 20;
/// The text of one job. Later samples are not searched.
const TEXT_BYTES_MAX: usize = 16 << 20;
const SAMPLE_BYTES_MAX: usize = 255;
/// The producers of one job whose samples are searched too.
const PRODUCERS_MAX: usize = 32;
/// What a summary takes besides its text.
const OVERHEAD_BYTES: usize = 1_024;

/// One job.
#[derive(Default)]
pub struct Summary {
    /// Its owner.
    pub owner: UserName,
    /// Its name.
    pub name: String,
    /// When it has finished.
    pub finished_at: Option<Timestamp>,
    /// The number of its rows or entries.
    pub sample_count: u64,
    /// The jobs whose results it takes.
    pub producers: Vec<JobId>,
    /// The run of which its mark says that it is a step, and that mark without the form.
    pub run: Option<(JobId, StepMark)>,
    /// Its name, its tags and its samples, in lower case and on lines.
    text: String,
}

/// The summaries of finished jobs, which do not change. The oldest make room.
#[derive(Default)]
pub struct SummaryCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    by_job: HashMap<JobId, Arc<Summary>>,
    order: VecDeque<JobId>,
    bytes: usize,
}

impl Summary {
    /// A job without its samples, and without its end.
    pub fn new(id: JobId, owner: &UserName, spec: &JobSpec) -> Summary {
        let lineage = spec.attachments().lineage();
        let mut summary = Summary {
            owner: owner.clone(),
            name: spec.name.clone(),
            producers: lineage.producers().take(PRODUCERS_MAX).collect(),
            ..Summary::default()
        };
        let is_correction = lineage.planned.iter().any(|own| own.corrects.is_some());
        if (is_correction || lineage.rerun_of.is_none())
            && let Some(mut mark) = StepMark::read(&spec.annotations)
            && let Some(run) = lineage
                .rerun_of
                .unwrap_or(id)
                .0
                .checked_sub(mark.step.into())
        {
            mark.shown = None;
            mark.uploads = Vec::new();
            for text in [&mut mark.title, &mut mark.analysis, &mut mark.version] {
                text.truncate(text.floor_char_boundary(4 * SAMPLE_BYTES_MAX));
                text.shrink_to_fit();
            }
            mark.author = String::new();
            summary.add_text(&mark.analysis);
            summary.run = Some((JobId(run), mark));
        }
        for text in [&spec.name].into_iter().chain(&spec.tags) {
            summary.add_text(text);
        }
        summary
    }

    /// Adds the sample of its next task.
    pub fn add_sample(&mut self, sample: &str) {
        self.sample_count += 1;
        self.add_text(sample);
    }

    /// True if it has a word, which is in lower case.
    pub fn has(&self, word: &str) -> bool {
        self.text.contains(word)
    }

    fn add_text(&mut self, text: &str) {
        if self.text.len() < TEXT_BYTES_MAX {
            self.text += &folded(&text[..text.floor_char_boundary(SAMPLE_BYTES_MAX)]);
            self.text.push('\n');
        }
    }

    fn bytes(&self) -> usize {
        let of_mark = self.run.as_ref().map_or(0, |(_, mark)| {
            mark.title.len() + mark.analysis.len() + mark.version.len()
        });
        OVERHEAD_BYTES + self.text.capacity() + of_mark
    }
}

impl SummaryCache {
    /// Returns a summary. The caller must know that its user may see that job.
    pub fn get(&self, job: JobId) -> Option<Arc<Summary>> {
        self.lock().by_job.get(&job).cloned()
    }

    /// Keeps the summary if its job has finished.
    pub fn insert(&self, job: JobId, mut summary: Summary) -> Arc<Summary> {
        summary.text.shrink_to_fit();
        let summary = Arc::new(summary);
        let mut cached = self.lock();
        if summary.finished_at.is_none() || cached.by_job.contains_key(&job) {
            return summary;
        }
        cached.bytes += summary.bytes();
        cached.by_job.insert(job, summary.clone());
        cached.order.push_back(job);
        while cached.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = cached.order.pop_front()
        {
            cached.bytes -= cached.by_job.remove(&oldest).map_or(0, |old| old.bytes());
        }
        summary
    }

    fn lock(&self) -> MutexGuard<'_, Cached> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A text as it is compared: in lower case, and with the composed letters that macOS takes apart.
pub fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let composed = icu_normalizer::ComposingNormalizerBorrowed::new_nfc().normalize(text);
    composed.chars().flat_map(char::to_lowercase).collect()
}
