//! Arguments that several commands take: a deployment with a service, a moment.

use jaco_core::error::{Error, ErrorCode};
use jaco_core::time::Timestamp;

use crate::cli::{Failure, args, wiring};

/// `<deployment>` or `<deployment>/<service>`.
pub(super) fn target(text: Option<&str>) -> (String, String) {
    let text = text.unwrap_or_default();
    let (deployment, service) = text.split_once('/').unwrap_or((text, ""));
    (deployment.to_owned(), service.to_owned())
}

/// A moment as RFC 3339, from RFC 3339, a date (its beginning, UTC) or an age like `10m`; empty for
/// none.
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
                "--since: \"{text}\" is neither a time (RFC 3339), nor a date, nor an age like 10m"
            );
            Err(Error::new(ErrorCode::ValidationFailed, message)
                .with("field", "since")
                .into())
        }
    }
}
