//! Limits on the values in API requests. Each check fails with `validation_failed`.

use std::time::Duration;

use crate::error::Error;
use crate::manifest::bounds::MAX_CONTENTS;

const MAX_JOIN_TOKEN_TTL_SECONDS: u64 = 30 * 86_400;
const MAX_TOKEN_TTL_SECONDS: u64 = 10 * 365 * 86_400;
/// Maximum size of a cluster secret or config.
pub const MAX_FILE_BYTES: usize = 1 << 20;

/// Checks the lifetime of a join token.
pub fn join_token_ttl(seconds: u64) -> Result<Duration, Error> {
    if !(1..=MAX_JOIN_TOKEN_TTL_SECONDS).contains(&seconds) {
        return Err(Error::invalid(
            "ttl",
            "join token TTL must be between 1 second and 30 days",
        ));
    }
    Ok(Duration::from_secs(seconds))
}

/// Checks the lifetime of an operator token.
pub fn token_ttl(seconds: u64) -> Result<Duration, Error> {
    if !(1..=MAX_TOKEN_TTL_SECONDS).contains(&seconds) {
        return Err(Error::invalid(
            "ttl",
            "token TTL must be between 1 second and 10 years",
        ));
    }
    Ok(Duration::from_secs(seconds))
}

/// Checks the size of a cluster secret or config.
pub fn check_file_size(bytes: usize) -> Result<(), Error> {
    if bytes > MAX_FILE_BYTES {
        let message = format!("size must be at most {MAX_FILE_BYTES} bytes, got {bytes}");
        return Err(Error::invalid("data", message));
    }
    Ok(())
}

/// Checks the total size of the blobs in one upload.
pub fn check_upload_size(bytes: usize) -> Result<(), Error> {
    if bytes > MAX_CONTENTS {
        let message = format!("upload exceeds {MAX_CONTENTS} bytes");
        return Err(Error::invalid("contents", message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_inclusive() {
        let (month, decade) = (2_592_000, 315_360_000);
        let expected = [false, true, true, false];
        assert_eq!(
            [0, 1, month, month + 1].map(|it| join_token_ttl(it).is_ok()),
            expected
        );
        assert_eq!(
            [0, 1, decade, decade + 1].map(|it| token_ttl(it).is_ok()),
            expected
        );
        assert!(check_file_size(1_048_576).is_ok() && check_file_size(1_048_577).is_err());
        assert!(check_upload_size(MAX_CONTENTS).is_ok());
        assert!(check_upload_size(MAX_CONTENTS + 1).is_err());
    }
}
