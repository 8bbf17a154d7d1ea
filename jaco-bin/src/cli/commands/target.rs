//! Parsers for arguments that several commands share: targets and `--since`.

use jaco_core::error::{Error, ErrorCode};
use jaco_core::time::Timestamp;

use crate::cli::{Failure, args, wiring};

/// Splits `<deployment>` or `<deployment>/<service>`. A missing part is empty.
pub(super) fn target(text: Option<&str>) -> (String, String) {
    let text = text.unwrap_or_default();
    let (deployment, service) = text.split_once('/').unwrap_or((text, ""));
    (deployment.to_owned(), service.to_owned())
}

/// Converts a `--since` value to RFC 3339. Accepts RFC 3339, a date (midnight UTC) or an age such
/// as `10m`. Returns an empty string for `None`.
pub(super) fn since_argument(text: Option<&str>) -> Result<String, Failure> {
    let Some(text) = text else {
        return Ok(String::new());
    };
    let date = || Timestamp::parse(&format!("{text}T00:00:00Z"));
    if let Some(at) = Timestamp::parse(text).or_else(date) {
        return Ok(at.to_string());
    }
    match args::seconds(text) {
        Ok(age) => Ok((wiring::now() - std::time::Duration::from_secs(age)).to_string()),
        Err(_) => {
            let message = format!(
                "--since: expected a time (RFC 3339), a date or an age such as 10m, got \"{text}\""
            );
            Err(Error::new(ErrorCode::ValidationFailed, message)
                .with("field", "since")
                .into())
        }
    }
}
