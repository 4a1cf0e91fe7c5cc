"""Which result takes the place of which, by the rules of goctl's `download/earlier.rs`."""

from ._receipt import JobEntry, TaskEntry

Key = tuple[str, int | str | None]


def keys(task: TaskEntry) -> set[Key]:
    """Returns all that may identify a task in another job."""
    return {("index", task.index), *_row_keys(task)}


def supersedes(new: TaskEntry, old: TaskEntry) -> bool:
    """Returns whether both are runs of one task, or of the same row of the same study."""
    if not _has_same_layout(new, old) or is_same_attempt(new, old):
        return False
    if is_same_job(new.job, old.job):
        return new.index == old.index
    if _is_repair_of_same(new.job, old.job) and new.index == old.index:
        return True
    return _is_same_study(new.job, old.job) and has_same_row(new, old)


def has_same_row(new: TaskEntry, old: TaskEntry) -> bool:
    """Returns whether two jobs have the same row. A name counts only if it is unique in both."""
    is_same_row = bool(_row_keys(new) & _row_keys(old))
    return is_same_row and not is_same_job(new.job, old.job) and _has_same_layout(new, old)


def corrects(new: JobEntry, old: JobEntry) -> bool:
    """Returns whether `new` is a correction, which replaces all results of `old`."""
    is_earlier_run = (old.repairs or old.id) < new.id and _first_run(old) == _first_run(new)
    return new.corrects is not None and is_earlier_run and old.path == new.path


def follows_failure(new: TaskEntry, old: TaskEntry) -> bool:
    """Returns whether `old` is an unsuccessful run of the same script, or has the same name."""
    is_alike = _has_same_script(new.job, old.job) or new.job.name == old.job.name
    return is_alike and old.state != "succeeded" and not is_same_job(new.job, old.job)


def belongs_to(task: TaskEntry, job: JobEntry) -> bool:
    """A repair and its original have the same results, except for tasks without success."""
    is_shared = _is_repair_of_same(task.job, job) and task.state == "succeeded"
    return is_shared or is_same_job(task.job, job)


def is_same_attempt(one: TaskEntry, other: TaskEntry) -> bool:
    """Returns whether both are the same download of one attempt."""
    return (
        is_same_job(one.job, other.job)
        and (one.index, one.attempt, one.label) == (other.index, other.attempt, other.label)
        and _has_same_layout(one, other)
    )


def is_same_job(one: JobEntry, other: JobEntry) -> bool:
    """Compares the time too, because another cluster has the same IDs."""
    return one.id == other.id and one.submitted_at == other.submitted_at


def _row_keys(task: TaskEntry) -> set[Key]:
    found: set[Key] = set()
    if task.sample_is_unique:
        found.add(("sample", task.sample))
    if task.row_digest:
        found.add(("row", task.row_digest))
    return found


def _is_same_study(one: JobEntry, other: JobEntry) -> bool:
    if one.id != other.id and _first_run(one) == _first_run(other):
        return True
    has_same_sheet = one.sheet is not None and one.sheet == other.sheet
    return has_same_sheet and one.owner == other.owner and _has_same_script(one, other)


def _has_same_script(one: JobEntry, other: JobEntry) -> bool:
    if one.script and other.script:
        return one.script == other.script
    return bool(one.program_sha256) and one.program_sha256 == other.program_sha256


def _has_same_layout(one: TaskEntry, other: TaskEntry) -> bool:
    return one.job.path == other.job.path and (one.label is None) == (other.label is None)


def _is_repair_of_same(one: JobEntry, other: JobEntry) -> bool:
    return one.id != other.id and (one.repairs or one.id) == (other.repairs or other.id)


def _first_run(job: JobEntry) -> int:
    return job.rerun_of or job.id
