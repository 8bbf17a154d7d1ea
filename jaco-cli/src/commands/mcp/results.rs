//! Bounds the results of tools, and masks what looks like a credential.

use std::sync::LazyLock;

use regex_lite::Regex;
use rmcp::model::{CallToolResult, ContentBlock};
use serde_json::{Value, json};

use super::session::ToolResult;
use crate::Failure;
use crate::printer::plain;

pub(super) const MAX_RESULT_BYTES: usize = 40 << 10;
const MAX_TEXT_BYTES: usize = 4 << 10;
/// Objects up to this size are records, whose fields are never dropped.
const MAX_FIELDS: usize = 32;

/// The patterns of credentials. The groups `before` and `after` are kept.
const CREDENTIALS: [&str; 6] = [
    r"(?<before>://[^\s/:@]*:)[^\s/]+(?<after>@)",
    r#"(?i)(?<before>\b(?:authorization|cookie)["']?\s*[:=]\s*(?:\[?["'])?)[^"'\n]+"#,
    // In prose, "token: …" and "secret: …" rarely introduce a value.
    r#"(?xi)(?<before>
          (?:password|passwd|[_-](?:pass|secret|token|key|key_base))\\?["']?\ ?[:=]\ ?
        | (?:secret|token|apikey)(?:\\?["']\ ?:|\ ?=)\ ?
       )(?:\\?"[^"]*"|'[^']*'|\[redacted\]|[^\s&,;]+)"#,
    r"\beyJ[\w-]{8,}\.[\w-]+\.[\w-]*",
    r"(?s)(?<before>PRIVATE KEY-----).+",
    // A log line that could be one line of such a key.
    r"(?<before>\] +)[A-Za-z0-9+/]{64,76}$",
];

static TERMINAL_COLOR: LazyLock<Regex> = LazyLock::new(|| compile(r"\x1b\[[0-9;]*m"));
static MASKS: LazyLock<[Regex; 6]> = LazyLock::new(|| CREDENTIALS.map(compile));

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the tests use every pattern")
}

pub(super) fn encode(result: ToolResult) -> CallToolResult {
    let content = |document| vec![ContentBlock::text(bounded(document))];

    match result {
        Ok(document) => CallToolResult::success(content(document)),
        Err(Failure::Manifests(report)) => CallToolResult::error(content(json!(report))),
        Err(failure) => CallToolResult::error(content(failure.document())),
    }
}

/// Returns a text of limited length, without control characters and credentials.
pub(super) fn clean(text: &str) -> String {
    let kept = &text[..text.floor_char_boundary(MAX_TEXT_BYTES)];

    let mut cleaned = plain(&TERMINAL_COLOR.replace_all(kept, ""));
    for mask in MASKS.iter() {
        cleaned = mask
            .replace_all(&cleaned, "${before}[redacted]${after}")
            .into_owned();
    }

    if kept.len() < text.len() {
        cleaned.push('…');
    }
    cleaned
}

/// Serializes an object. Its longest lists lose their ends until it fits.
fn bounded(mut document: Value) -> String {
    clean_texts(&mut document);

    let mut max_items = 1024;
    let mut omitted = 0;
    loop {
        let text = document.to_string();
        if text.len() <= MAX_RESULT_BYTES {
            return text;
        }
        if max_items == 0 {
            return json!({"truncated": "the result is too large; ask for less"}).to_string();
        }

        max_items = max_items * 3 / 4;
        omitted += shorten(&mut document, max_items);
        document["truncated"] = json!(format!(
            "{omitted} entries were left out, to keep lists at {max_items}; ask for less"
        ));
    }
}

fn clean_texts(value: &mut Value) {
    match value {
        Value::String(text) => *text = clean(text),
        Value::Array(items) => items.iter_mut().for_each(clean_texts),
        Value::Object(fields) => fields.values_mut().for_each(clean_texts),
        _ => {}
    }
}

/// Cuts all lists and large maps to `max_items`, and returns the number of entries removed.
fn shorten(value: &mut Value, max_items: usize) -> usize {
    let (before, kept): (usize, Vec<&mut Value>) = match value {
        Value::Array(items) => {
            let before = items.len();
            items.truncate(max_items);
            (before, items.iter_mut().collect())
        }
        Value::Object(fields) => {
            let before = fields.len();
            let all = std::mem::take(fields).into_iter();
            fields.extend(all.take(max_items.max(MAX_FIELDS)));
            (before, fields.values_mut().collect())
        }
        _ => return 0,
    };

    let removed = before - kept.len();
    let below = kept.into_iter().map(|item| shorten(item, max_items));
    removed + below.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use jaco_core::error::ErrorCode;

    use super::*;

    #[test]
    fn credentials_are_masked() {
        for text in [
            "postgres://app:s3cret@db/app",
            "redis://:a@s3cret@cache",
            "Authorization: Bearer s3cret",
            "Cookie: a=b; session=s3cret",
            "GET /reset?token=s3cret&next=1",
            "AWS_SECRET_ACCESS_KEY=s3cret",
            "SECRET_KEY_BASE=s3cret",
            r#"{"Authorization":["Basic s3cret"]}"#,
            &format!("[web-1] s3cret{}", "A".repeat(58)),
            "X-Api-Key: s3cret",
            "GENERATED ROOT PASSWORD: s3cret",
            r#"{"accessToken": "my s3cret"}"#,
            r#"{\"password\":\"my s3cret\"}"#,
            "\x1b[36mpassword\x1b[0m=s3cret",
            "got eyJhbGciOiJIUzI1NiJ9.e30.s3cret",
            r"-----BEGIN PRIVATE KEY-----\ns3cret",
        ] {
            let cleaned = clean(text);
            assert!(!cleaned.contains("s3cret"), "{cleaned}");
            assert!(cleaned.contains("[redacted]"), "{cleaned}");
            assert_eq!(clean(&cleaned), cleaned);
        }
    }

    #[test]
    fn diagnostics_are_not_masked() {
        let texts = [
            "invalid token: it has expired",
            "password authentication failed for user \"app\"",
            "http://registry.test:5000/web@sha256:0123",
        ];

        let pages = ErrorCode::ALL.iter().map(|code| code.page());
        for text in pages.chain(texts) {
            assert_eq!(clean(text), text);
        }
    }

    #[test]
    fn large_result_stays_json_and_reports_the_cut() {
        let rows = vec![json!({"id": "é".repeat(100)}); 500];
        let text = bounded(json!({"rows": rows, "few": [1, 2], "long": "é".repeat(50_000)}));
        assert!(text.len() <= MAX_RESULT_BYTES);

        let document: Value = serde_json::from_str(&text).unwrap();
        let kept = document["rows"].as_array().unwrap().len();
        let notice = document["truncated"].as_str().unwrap();
        assert!(kept > 100 && notice.starts_with(&format!("{} ", 500 - kept)));
        assert_eq!(document["few"], json!([1, 2]));
        assert!(document["long"].as_str().unwrap().ends_with("é…"));
    }
}
