//! Builds the failures and warnings of jobs.

use std::io;
use std::path::Path;

use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};
use parking_lot::Mutex;

/// Maximum number of warnings that a job reports one by one.
const MAX_WARNINGS: usize = 10;

pub(crate) type JobResult<T> = Result<T, JobFailure>;

/// Returns the failure for data that is missing from a repository, or damaged.
pub(crate) fn damaged(detail: impl std::fmt::Display) -> JobFailure {
    let message = format!("the stored copy is damaged: {detail}");
    JobFailure::new(JobFailureKind::Damaged, message)
}

/// Turns damage into `None`. Other failures remain, since they may pass.
pub(crate) fn unless_damaged<T>(result: JobResult<T>) -> JobResult<Option<T>> {
    match result {
        Err(failure) if failure.kind == JobFailureKind::Damaged => Ok(None),
        result => result.map(Some),
    }
}

/// Formats a path relative to a volume's root. A container chooses it, so it is escaped.
pub(crate) fn shown(path: &Path) -> String {
    if path.as_os_str().is_empty() {
        return "the volume's root directory".to_owned();
    }
    format!("{:.200}", format!("{path:?}"))
}

/// Adds context to an IO error.
pub(crate) trait IoContext<T> {
    /// Describes a failure as `cannot <action> <path>`.
    fn or_cannot(self, action: &str, path: &Path) -> JobResult<T>;
}

impl<T, E: Into<io::Error>> IoContext<T> for Result<T, E> {
    fn or_cannot(self, action: &str, path: &Path) -> JobResult<T> {
        self.map_err(|error| {
            let error = error.into();
            let kind = match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => JobFailureKind::NoRoom,
                _ => JobFailureKind::Other,
            };
            JobFailure::new(kind, format!("cannot {action} {}: {error}", shown(path)))
        })
    }
}

/// The warnings of a job.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<CountedWarnings>);

#[derive(Default)]
struct CountedWarnings {
    first: Vec<String>,
    omitted: u64,
}

impl Warnings {
    pub(crate) fn add(&self, warning: String) {
        let mut warnings = self.0.lock();
        if warnings.first.len() == MAX_WARNINGS {
            warnings.omitted += 1;
        } else if !warnings.first.contains(&warning) {
            warnings.first.push(warning);
        }
    }

    /// Returns the warnings so far, and forgets them.
    pub(crate) fn take(&self) -> Vec<String> {
        let CountedWarnings { mut first, omitted } = std::mem::take(&mut *self.0.lock());
        if omitted > 0 {
            first.push(format!("{omitted} more warnings are omitted"));
        }
        first
    }
}
