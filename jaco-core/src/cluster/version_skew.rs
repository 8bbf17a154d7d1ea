//! Decides which proposals from a newer member an older leader rejects during an upgrade.
//!
//! [`Command::is_optional_record`] lists the audit records that are skipped instead.

use serde_json::Value;

use super::command::Command;
use crate::access::{Author, entry};
use crate::error::Error;

/// Returns true if a leader must reject this author's commands unless it fully supports them.
///
/// An operator's command must not take effect in part. A member's report can lose new fields, and
/// the member retries a report that the leader cannot decode.
pub fn needs_full_support(author: &Author) -> bool {
    !matches!(author, Author::Member(_))
}

/// Checks that decoding dropped no field of `sent`, the JSON of a forwarded `(author, command)`.
///
/// # Errors
/// [`entry::newer_than_leader`].
pub fn check_decoded(sent: &[u8], author: &Author, command: &Command) -> Result<(), Error> {
    if !needs_full_support(author) {
        return Ok(());
    }
    match (
        serde_json::to_value((author, command)),
        serde_json::from_slice(sent),
    ) {
        (Ok(read), Ok(sent)) if has_all(&read, &sent) => Ok(()),
        _ => Err(entry::newer_than_leader()),
    }
}

/// Returns true if `read` contains all of `sent`. It may have additional fields with defaults.
fn has_all(read: &Value, sent: &Value) -> bool {
    match (read, sent) {
        (Value::Object(read), Value::Object(sent)) => sent
            .iter()
            .all(|(key, sent)| read.get(key).is_some_and(|read| has_all(read, sent))),
        (Value::Array(read), Value::Array(sent)) => {
            read.len() == sent.len()
                && read
                    .iter()
                    .zip(sent)
                    .all(|(read, sent)| has_all(read, sent))
        }
        (read, sent) => read == sent,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::id::{DeploymentName, NodeName};

    #[test]
    fn dropped_field_is_detected() {
        let read = json!({"image": "web", "ports": [{"from": 80}], "new_default": 0});
        let same = json!({"image": "web", "ports": [{"from": 80}]});
        let newer = json!({"image": "web", "ports": [{"from": 80, "to": 90}]});
        assert!(has_all(&read, &same));
        assert!(!has_all(&read, &newer));
    }

    #[test]
    fn unknown_field_is_rejected_unless_sent_by_member() {
        let command = Command::Delete {
            deployment: DeploymentName::new("shop"),
        };
        for (author, expected) in [
            (
                Author::Token("hash".to_owned()),
                Err(entry::newer_than_leader()),
            ),
            (Author::Member(NodeName::new("n1")), Ok(())),
        ] {
            let same = json!([author, command]).to_string();
            assert_eq!(check_decoded(same.as_bytes(), &author, &command), Ok(()));
            let newer = same.replace(r#""shop""#, r#""shop","added_later":true"#);
            assert_eq!(check_decoded(newer.as_bytes(), &author, &command), expected);
        }
    }
}
