//! Turns the warnings of the library into errors. It skips a file that it cannot read or restore
//! and only logs that, but a copy with a missing file must not count as a copy.

use std::error::Error;

use log::{Level, LevelFilter, Log, Metadata, Record};
use parking_lot::Mutex;
use rustic_core::RusticError;

use crate::AnyResult;

/// Parts of the warnings that leave the files complete. Not every file system has extended
/// attributes.
const HARMLESS: [&str; 6] = [
    "extended attributes",
    "obtaining xargs",
    "error getting user",
    "error getting group",
    "re-reading file",
    "elapsed time",
];

/// The first warning since the last check, and the first about a file that has disappeared.
static FIRST: Mutex<[Option<String>; 2]> = Mutex::new([None, None]);

struct WarningLog;

impl Log for WarningLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= Level::Warn && metadata.target().starts_with("rustic_core")
    }

    fn log(&self, record: &Record<'_>) {
        let text = record.args().to_string();
        if self.enabled(record.metadata()) && !HARMLESS.iter().any(|part| text.contains(part)) {
            let text = text.trim_start_matches("ignoring error: ");
            let is_missing = text.contains("No such file or directory");
            FIRST.lock()[usize::from(is_missing)].get_or_insert_with(|| text.to_owned());
        }
    }

    fn flush(&self) {}
}

pub(crate) fn collect() {
    if log::set_logger(&WarningLog).is_ok() {
        log::set_max_level(LevelFilter::Warn);
    }
}

/// Fails if there has been a warning since the last call.
pub(crate) fn check() -> AnyResult<()> {
    let [other, missing] = std::mem::take(&mut *FIRST.lock());
    other.or(missing).map_or(Ok(()), |text| Err(text.into()))
}

/// Forgets the warnings about files that have disappeared, as they do from a volume in use.
pub(crate) fn allow_missing_files() {
    FIRST.lock()[1] = None;
}

/// Formats an error in one line.
pub(crate) fn describe(error: &(dyn Error + 'static)) -> String {
    match error.downcast_ref::<Box<RusticError>>() {
        Some(error) => error.display_log(),
        None => error.to_string(),
    }
}
