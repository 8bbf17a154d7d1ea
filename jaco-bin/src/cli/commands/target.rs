//! Parsers for arguments that several commands share: targets and times.

use jaco_core::error::{Error, ErrorCode};
use jaco_core::time::Timestamp;
use jaco_core::typed_time::TypedTime;

use crate::cli::{Failure, wiring};

/// Splits `<deployment>` or `<deployment>/<service>`. A missing part is empty.
pub(super) fn target(text: Option<&str>) -> (String, String) {
    let text = text.unwrap_or_default();
    let (deployment, service) = text.split_once('/').unwrap_or((text, ""));
    (deployment.to_owned(), service.to_owned())
}

/// The values of `--since` and `--until`.
pub(super) struct TimeFlags {
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
}

impl TimeFlags {
    /// Parses both flags. A day starts the range with its first instant, and ends it with its last.
    pub(super) fn parse(since: Option<&str>, until: Option<&str>) -> Result<Self, Failure> {
        let since = time("since", since)?.map(|time| time.first);
        let until = time("until", until)?.map(|time| time.last);
        if let Some((since, until)) = since.zip(until).filter(|(since, until)| since > until) {
            let message = format!("--until ({until}) is before --since ({since})");
            return Err(invalid("until", message));
        }
        Ok(Self { since, until })
    }
}

/// Converts a `--since` value to the text of a request.
pub(super) fn since_argument(text: Option<&str>) -> Result<String, Failure> {
    Ok(time_field(TimeFlags::parse(text, None)?.since))
}

/// Formats a time for a request: RFC 3339, or an empty string for `None`.
pub(super) fn time_field(time: Option<Timestamp>) -> String {
    time.map(|time| time.to_string()).unwrap_or_default()
}

/// Parses the value of a flag that takes a time.
pub(super) fn time(flag: &str, text: Option<&str>) -> Result<Option<TypedTime>, Failure> {
    let parse = |text| {
        TypedTime::parse(text, wiring::now()).ok_or_else(|| {
            let message = format!(
                "--{flag}: expected an age, a date or a time, such as 10m, 2026-03-01 or \
                 \"yesterday 14:30\", got \"{text}\""
            );
            invalid(flag, message)
        })
    };
    text.map(parse).transpose()
}

fn invalid(flag: &str, message: String) -> Failure {
    let error = Error::new(ErrorCode::ValidationFailed, message);
    error.with("field", flag).into()
}
