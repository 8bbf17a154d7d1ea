//! Collects violations and notices across all files of a deployment.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::bounds::{MAX_EXPANDED, MAX_ITEMS, MAX_VIOLATIONS};
use super::position::{At, FileId};
use super::size::Size;
use crate::values::error::{ErrorCode, Report, Span, Violation};
use crate::values::notice::{FileNotice, Notice};

/// Maximum length of a message, path or detail, in bytes. They can quote values of up to 1 MiB.
const MAX_TEXT: usize = 1_000;
/// Maximum number of notices to keep.
const MAX_NOTICES: usize = 10_000;
/// Maximum total size of reported messages, in bytes. An error inside an anchor is found again at
/// each alias, and this limits the work spent on such repeats.
const MAX_REPORTED_BYTES: usize = 4 << 20;

/// The location, code and text by which findings are deduplicated.
type FindingKey = (FileId, Option<Span>, Option<ErrorCode>, String);

/// The findings so far. Uses cells because it is shared by reference throughout decoding.
#[derive(Default)]
pub(crate) struct Findings {
    files: RefCell<Vec<String>>,
    violations: RefCell<Vec<(FileId, Violation)>>,
    notices: RefCell<Vec<(FileId, FileNotice)>>,
    seen: RefCell<BTreeSet<FindingKey>>,
    /// The values that were interpolated at each file and offset, with their variables.
    interpolated: RefCell<BTreeMap<(FileId, u32), BTreeMap<String, String>>>,
    reported_bytes: Cell<usize>,
    /// The total size of everything read or copied so far.
    spent: Cell<Size>,
    is_stopped: Cell<bool>,
    /// Set if an unset variable is shown in the settings of proxies, instead of as a notice.
    pub(crate) shows_unset_variables: bool,
    /// Set if `deployment` may name a preview, which users do not write themselves.
    pub(crate) accepts_previews: Cell<bool>,
    /// Set for a bundle, which may come from the backup of a version with fewer rules.
    pub(crate) is_for_bundle: Cell<bool>,
}

impl Findings {
    /// Creates the findings of `jaco init`. It may lack the variables of production, and an empty
    /// list of entry points or middlewares would look like a public route.
    pub(crate) fn for_starter() -> Self {
        Self {
            shows_unset_variables: true,
            ..Self::default()
        }
    }

    /// Charges data that is read or copied to the size budget. Returns `None` once it is exceeded.
    #[must_use]
    pub(crate) fn charge_budget(&self, size: Size, at: At) -> Option<()> {
        let spent = self.spent.get() + size;
        self.spent.set(spent);
        for (count, limit, unit) in [
            (spent.items, MAX_ITEMS, "keys and values"),
            (spent.bytes, MAX_EXPANDED, "bytes"),
        ] {
            if count > limit && !self.is_stopped() {
                let message = format!(
                    "the files expand to more than {limit} {unit}; split the deployment, or \
                     repeat less through aliases, includes and variables"
                );
                self.stop(at, "", message);
            }
        }
        (!self.is_stopped()).then_some(())
    }

    /// Records that a limit is exceeded. Readers skip the rest of their input, and later findings
    /// are dropped because they would describe an incomplete document.
    pub(crate) fn stop(&self, at: At, path: impl fmt::Display, message: String) {
        self.invalid(at, path, message);
        self.is_stopped.set(true);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

    /// Registers a file under the name to use in messages.
    pub(crate) fn open(&self, name: &str) -> FileId {
        let mut files = self.files.borrow_mut();
        files.push(name.to_owned());
        FileId(u32::try_from(files.len() - 1).unwrap_or(u32::MAX))
    }

    pub(crate) fn file_name(&self, file: FileId) -> String {
        let files = self.files.borrow();
        let index = usize::try_from(file.0).unwrap_or(usize::MAX);
        files.get(index).cloned().unwrap_or_default()
    }

    /// Records a value that the errors at a position replace by `${name}`.
    pub(crate) fn hide_in_errors(&self, at: At, name: &str, value: &str) {
        let mut interpolated = self.interpolated.borrow_mut();
        let values = interpolated.entry((at.file, at.span.start)).or_default();

        values.insert(value.to_owned(), name.to_owned());
    }

    /// Replaces values only between double quotes, so that advice with a path stays usable.
    fn without_values(&self, at: At, message: String) -> String {
        let interpolated = self.interpolated.borrow();
        let Some(values) = interpolated.get(&(at.file, at.span.start)) else {
            return message;
        };

        let mut parts = Vec::from_iter(message.split('"').map(str::to_owned));
        for quoted in parts.iter_mut().skip(1).step_by(2) {
            for (value, name) in values.iter().rev() {
                *quoted = quoted.replace(value, &format!("${{{name}}}"));
            }
        }
        parts.join("\"")
    }

    /// Records a violation with the code `validation_failed`.
    pub(crate) fn invalid(&self, at: At, path: impl fmt::Display, message: impl Into<String>) {
        self.refuse(ErrorCode::ValidationFailed, at, path, message, &[]);
    }

    /// Records a violation with the given code and details.
    pub(crate) fn refuse(
        &self,
        code: ErrorCode,
        at: At,
        path: impl fmt::Display,
        message: impl Into<String>,
        details: &[(&str, &str)],
    ) {
        let pairs = details
            .iter()
            .map(|(key, value)| ((*key).to_owned(), shortened(value)));
        let violation = Violation {
            code,
            message: self.without_values(at, message.into()),
            file: self.file_name(at.file),
            path: path.to_string(),
            span: Some(at.span),
            details: pairs.collect(),
        };
        self.add_violation(at.file, violation);
    }

    /// Records a violation that concerns an entire file, such as a read error.
    pub(crate) fn invalid_file(&self, file: FileId, message: impl Into<String>) {
        let violation = Violation {
            code: ErrorCode::ValidationFailed,
            message: message.into(),
            file: self.file_name(file),
            path: String::new(),
            span: None,
            details: BTreeMap::new(),
        };
        self.add_violation(file, violation);
    }

    fn add_violation(&self, file: FileId, mut violation: Violation) {
        if self.is_stopped() {
            return;
        }
        let bytes = self.reported_bytes.get() + violation.message.len().max(MAX_TEXT / 2);
        self.reported_bytes.set(bytes);
        violation.message = shortened(&violation.message);
        violation.path = shortened(&violation.path);
        let text = without_path(&violation.message, &violation.path);
        let identity = (file, violation.span, Some(violation.code), text);
        let mut violations = self.violations.borrow_mut();
        if self.seen.borrow_mut().insert(identity) {
            violations.push((file, violation));
        }
        if violations.len() >= MAX_VIOLATIONS || bytes > MAX_REPORTED_BYTES {
            self.is_stopped.set(true);
            let last = Violation {
                code: ErrorCode::ValidationFailed,
                message: "too many errors to continue; correct these and try again".to_owned(),
                file: self.file_name(file),
                path: String::new(),
                span: None,
                details: BTreeMap::new(),
            };
            violations.push((FileId(u32::MAX), last));
        }
    }

    pub(crate) fn notice(&self, at: At, path: impl fmt::Display, notice: &Notice) {
        let (path, message) = (path.to_string(), notice.to_string());
        if self
            .charge_budget(Size::bytes(path.len() + message.len()), at)
            .is_some()
        {
            self.add_notice(at.file, Some(at.span), &path, &message);
        }
    }

    /// Records a notice that concerns an entire file.
    pub(crate) fn notice_file(&self, file: FileId, notice: &Notice) {
        self.add_notice(file, None, "", &notice.to_string());
    }

    fn add_notice(&self, file: FileId, span: Option<Span>, path: &str, message: &str) {
        let mut notices = self.notices.borrow_mut();
        // File-level notices report data that leaves the machine, so the limit must not hide them.
        let message = match notices.len() {
            MAX_NOTICES if span.is_some() => &Notice::TooMany.to_string(),
            MAX_NOTICES.. if span.is_some() => return,
            _ => message,
        };
        let (path, message) = (shortened(path), shortened(message));
        // Report `restart` only once: nearly every service sets it, and the reason is the same.
        let place = span.filter(|_| !path.ends_with(".restart"));
        let identity = (file, place, None, without_path(&message, &path));
        if self.seen.borrow_mut().insert(identity) {
            let notice = FileNotice {
                message,
                file: self.file_name(file),
                path,
                span,
            };
            notices.push((file, notice));
        }
    }

    pub(crate) fn has_violations(&self) -> bool {
        !self.violations.borrow().is_empty()
    }

    /// Returns the violations and notices in file order.
    pub(crate) fn into_parts(self) -> (Report, Vec<FileNotice>) {
        let mut violations = self.violations.into_inner();
        violations.sort_by_key(|(file, violation)| (*file, violation.span));
        let mut notices = self.notices.into_inner();
        notices.sort_by_key(|(file, notice)| (*file, notice.span));
        let violations = violations
            .into_iter()
            .map(|(_, violation)| violation)
            .collect();
        let notices = notices.into_iter().map(|(_, notice)| notice).collect();
        (Report { violations }, notices)
    }
}

/// Elides the middle of a long text, preserving the advice at the end of a message.
fn shortened(text: &str) -> String {
    if text.len() <= MAX_TEXT {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(MAX_TEXT / 2);
    let tail = text.ceil_char_boundary(text.len() - MAX_TEXT / 2);
    format!("{}…{}", &text[..head], &text[tail..])
}

/// Removes the key path from a message, so that duplicates compare equal.
fn without_path(message: &str, path: &str) -> String {
    if path.is_empty() {
        message.to_owned()
    } else {
        message.replace(path, "")
    }
}

/// Formats names as a list for a message, truncating a long list.
pub(crate) fn listed<'n>(names: impl ExactSizeIterator<Item = &'n str>) -> String {
    const MAX_SHOWN: usize = 20;
    let count = names.len();
    let shown = names.take(MAX_SHOWN).map(|name| format!("{name:.80}"));
    let shown = shown.collect::<Vec<_>>().join(", ");
    match count {
        0 => "none".to_owned(),
        1..=MAX_SHOWN => shown,
        _ => format!("{shown} and {} more", count - MAX_SHOWN),
    }
}
