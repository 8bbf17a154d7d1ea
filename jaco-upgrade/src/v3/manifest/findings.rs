use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::bounds::{MAX_EXPANDED, MAX_ITEMS, MAX_VIOLATIONS};
use super::position::{At, FileId};
use super::size::Size;
use crate::v3::error::{ErrorCode, Span, Violation};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    pub message: String,
    pub file: String,
    pub path: String,
    #[serde(default, flatten, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.message.starts_with(&self.path) {
            f.write_str(&self.message)
        } else {
            write!(f, "{}: {}", self.path, self.message)
        }
    }
}

const MAX_TEXT: usize = 1_000;
const MAX_NOTICES: usize = 10_000;
const MAX_REPORTED_BYTES: usize = 4 << 20;

type FindingKey = (FileId, Option<Span>, Option<ErrorCode>, String);

#[derive(Default)]
pub(crate) struct Findings {
    files: RefCell<Vec<String>>,
    violations: RefCell<Vec<(FileId, Violation)>>,
    notices: RefCell<Vec<(FileId, Notice)>>,
    seen: RefCell<BTreeSet<FindingKey>>,
    reported_bytes: Cell<usize>,
    spent: Cell<Size>,
    is_stopped: Cell<bool>,
    pub(crate) shows_unset_variables: bool,
    pub(crate) accepts_previews: Cell<bool>,
    pub(crate) is_for_bundle: Cell<bool>,
}

impl Findings {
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

    pub(crate) fn stop(&self, at: At, path: impl fmt::Display, message: String) {
        self.invalid(at, path, message);
        self.is_stopped.set(true);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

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

    pub(crate) fn invalid(&self, at: At, path: impl fmt::Display, message: impl Into<String>) {
        self.refuse(ErrorCode::ValidationFailed, at, path, message, &[]);
    }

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
            message: message.into(),
            file: self.file_name(at.file),
            path: path.to_string(),
            span: Some(at.span),
            details: pairs.collect(),
        };
        self.add_violation(at.file, violation);
    }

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

    pub(crate) fn notice(&self, at: At, path: impl fmt::Display, message: impl Into<String>) {
        let (path, message) = (path.to_string(), message.into());
        if self
            .charge_budget(Size::bytes(path.len() + message.len()), at)
            .is_some()
        {
            self.add_notice(at.file, Some(at.span), &path, &message);
        }
    }

    fn add_notice(&self, file: FileId, span: Option<Span>, path: &str, message: &str) {
        let mut notices = self.notices.borrow_mut();
        // File-level notices report data that leaves the machine, so the limit must not hide them.
        let message = match notices.len() {
            MAX_NOTICES if span.is_some() => "too many notices; the rest are not shown",
            MAX_NOTICES.. if span.is_some() => return,
            _ => message,
        };
        let (path, message) = (shortened(path), shortened(message));
        // Report `restart` only once: nearly every service sets it, and the reason is the same.
        let place = span.filter(|_| !path.ends_with(".restart"));
        let identity = (file, place, None, without_path(&message, &path));
        if self.seen.borrow_mut().insert(identity) {
            let notice = Notice {
                message,
                file: self.file_name(file),
                path,
                span,
            };
            notices.push((file, notice));
        }
    }
}

fn shortened(text: &str) -> String {
    if text.len() <= MAX_TEXT {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(MAX_TEXT / 2);
    let tail = text.ceil_char_boundary(text.len() - MAX_TEXT / 2);
    format!("{}…{}", &text[..head], &text[tail..])
}

fn without_path(message: &str, path: &str) -> String {
    if path.is_empty() {
        message.to_owned()
    } else {
        message.replace(path, "")
    }
}
