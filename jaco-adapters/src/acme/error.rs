//! Converts errors from a CA into refusals.

use std::error::Error as _;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::header::RETRY_AFTER;
use http::response::Parts;
use instant_acme::{Error, Problem};
use jaco_core::cluster::certs::Stage;
use jaco_core::ports::certificate_authority::Refusal;
use jaco_core::time::Timestamp;
use parking_lot::Mutex;

/// Maximum length of a reason. Reasons are shown in tables and stored in the state, so longer ones
/// are truncated.
const MAX_REASON_CHARS: usize = 500;

/// A failure of the network, which may end soon.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct CaUnreachable(pub(super) String);

/// The status and `Retry-After` header of the last response, if it was an error.
#[derive(Clone, Default)]
pub(super) struct LastProblem(Arc<Mutex<Option<FailedResponse>>>);

#[derive(Clone, Copy)]
struct FailedResponse {
    status: http::StatusCode,
    retry_at: Option<SystemTime>,
}

impl LastProblem {
    /// Records the status and headers of a response.
    pub(super) fn record(&self, head: &Parts) {
        let refused = head.status.is_client_error() || head.status.is_server_error();
        let text = head
            .headers
            .get(RETRY_AFTER)
            .and_then(|value| value.to_str().ok());
        let recorded = refused.then(|| FailedResponse {
            status: head.status,
            retry_at: text.and_then(|text| parse_retry_after(text, SystemTime::now())),
        });
        *self.0.lock() = recorded;
    }

    fn get(&self) -> Option<FailedResponse> {
        *self.0.lock()
    }
}

/// Parses a `Retry-After` value: seconds or a date (RFC 9110, 10.2.3).
fn parse_retry_after(text: &str, now: SystemTime) -> Option<SystemTime> {
    match text.trim().parse() {
        Ok(seconds) => now.checked_add(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text.trim()).ok(),
    }
}

/// Converts an error from a CA into a refusal.
pub(super) fn refusal(stage: Stage, error: &Error, seen: &LastProblem) -> Refusal {
    let recorded = seen.get();
    let status = recorded.map(|recorded| recorded.status);
    let reason = match (error, status) {
        (Error::Api(problem), _) => describe(problem),
        // A gateway in front of the CA may return errors that are not JSON.
        (Error::Json(_), Some(status)) => format!("the CA returned HTTP {status}"),
        (error, _) => chain(error),
    };
    let is_unreachable = matches!(error, Error::Other(cause) if cause.is::<CaUnreachable>());
    let is_temporary = is_unreachable || status.is_some_and(|status| status.is_server_error());
    let retry_at = recorded.and_then(|recorded| recorded.retry_at);
    let retry_at = retry_at.or(is_temporary.then(SystemTime::now));
    let since_epoch = |at: SystemTime| at.duration_since(SystemTime::UNIX_EPOCH).ok();
    let retry_at = retry_at.and_then(since_epoch);
    let too_many = status == Some(http::StatusCode::TOO_MANY_REQUESTS);
    Refusal {
        // Let's Encrypt also uses this type for the 503 with which it sheds load.
        rate_limited: too_many || is_problem(error, "rateLimited") && !is_temporary,
        unknown_account: is_problem(error, "accountDoesNotExist"),
        retry_at: retry_at.map(|since| Timestamp::default() + since),
        ..own(stage, reason)
    }
}

/// Creates a refusal for a local error.
pub(super) fn own(stage: Stage, reason: impl Display) -> Refusal {
    let reason: String = reason.to_string().chars().take(MAX_REASON_CHARS).collect();
    Refusal::new(stage, reason)
}

/// Returns true if the CA rejected only the nonce, so that the request can be retried.
pub(super) fn is_bad_nonce(error: &Error) -> bool {
    is_problem(error, "badNonce")
}

fn is_problem(error: &Error, name: &str) -> bool {
    let Error::Api(problem) = error else {
        return false;
    };
    let kind = problem.r#type.as_deref().unwrap_or_default();
    kind.strip_prefix("urn:ietf:params:acme:error:") == Some(name)
}

fn describe(problem: &Problem) -> String {
    let mut message = problem.detail.clone().unwrap_or_default();
    if message.is_empty() {
        message = problem.r#type.clone().unwrap_or_default();
    }
    let details = problem
        .subproblems
        .iter()
        .filter_map(|sub| sub.detail.as_deref());
    details.fold(message, |message, detail| format!("{message}; {detail}"))
}

/// Formats an error with its causes, skipping repeated text.
fn chain(error: &Error) -> String {
    let mut message = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let text = inner.to_string();
        if !message.contains(&text) {
            message = format!("{message}: {text}");
        }
        cause = inner.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(kind: &str) -> Error {
        let text = format!(r#"{{"type": "urn:ietf:params:acme:error:{kind}", "detail": "no"}}"#);
        Error::Api(serde_json::from_str(&text).expect("a problem"))
    }

    #[test]
    fn retry_after_accepts_seconds_and_dates() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        assert_eq!(
            parse_retry_after("90", now),
            Some(now + Duration::from_secs(90))
        );
        let date = parse_retry_after("Thu, 01 Jan 1970 01:00:00 GMT", now);
        assert_eq!(
            date,
            Some(SystemTime::UNIX_EPOCH + Duration::from_secs(3_600))
        );
        for nonsense in ["", "soon", "-5", "99999999999999999999999"] {
            assert_eq!(parse_retry_after(nonsense, now), None, "{nonsense}");
        }
    }

    #[test]
    fn overloaded_or_unreachable_ca_is_retried_within_seconds() {
        let pause = |error: &Error, status: u16| {
            let seen = LastProblem::default();
            let response = http::Response::builder().status(status).body(());
            seen.record(&response.expect("a response").into_parts().0);
            let refusal = refusal(Stage::Order, error, &seen);
            jaco_core::ingress::certs::retries::pause_after(&refusal, 1, Timestamp(u64::MAX))
        };

        let reset = Error::Other(CaUnreachable("connection reset".to_owned()).into());
        assert_eq!(pause(&reset, 200), Some(Duration::from_secs(1)));
        for busy in [Error::Str("busy"), problem("rateLimited")] {
            assert_eq!(pause(&busy, 503), Some(Duration::from_secs(1)));
        }
        assert_eq!(pause(&Error::Str("no"), 403), None);
        assert_eq!(pause(&Error::Str("slow down"), 429), None);
    }

    #[test]
    fn rate_limit_is_a_distinct_error() {
        let seen = LastProblem::default();
        assert!(refusal(Stage::Order, &problem("rateLimited"), &seen).rate_limited);
        let other = refusal(Stage::Order, &problem("malformed"), &seen);
        assert!(!other.rate_limited);
        assert_eq!(other.reason, "no");
    }
}
