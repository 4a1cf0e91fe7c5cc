//! Result of one preflight check.

/// Status of a check.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CheckStatus {
    /// Passed.
    Ok,
    /// The node can run, with restrictions.
    Warn,
    /// The node cannot run.
    Fail,
}

/// Result of one check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckResult {
    /// Name of the check.
    pub name: &'static str,
    /// Status of the check.
    pub status: CheckStatus,
    /// What was found.
    pub detail: String,
    /// How to fix it; empty if the check passed.
    pub hint: String,
}

impl CheckResult {
    pub(super) fn ok(name: &'static str, detail: impl Into<String>) -> CheckResult {
        CheckResult {
            status: CheckStatus::Ok,
            ..CheckResult::fail(name, detail, "")
        }
    }

    pub(super) fn warn(
        name: &'static str,
        detail: impl Into<String>,
        hint: impl Into<String>,
    ) -> CheckResult {
        CheckResult {
            status: CheckStatus::Warn,
            ..CheckResult::fail(name, detail, hint)
        }
    }

    pub(super) fn fail(
        name: &'static str,
        detail: impl Into<String>,
        hint: impl Into<String>,
    ) -> CheckResult {
        let (detail, hint) = (detail.into(), hint.into());
        CheckResult {
            name,
            status: CheckStatus::Fail,
            detail,
            hint,
        }
    }
}
