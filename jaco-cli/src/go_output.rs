//! `JACO_COMPAT=go`: selects the Go version's output wherever one format cannot serve scripts
//! written for both versions.

use serde_json::Value;

/// The Go version's default for `logs --since`.
pub(crate) const LOGS_SINCE: &str = "5m";

/// Keys of certificate audit events, paired with their names in the Go version.
const AUDIT_KEYS: [(&str, &str); 2] = [("env", "acme_environment"), ("stage", "stage_failed_at")];

pub(crate) fn is_enabled() -> bool {
    std::env::var_os("JACO_COMPAT").is_some_and(|value| value == "go")
}

/// Returns `go` in compatibility mode and `ours` otherwise.
pub(crate) fn either<T>(ours: T, go: T) -> T {
    if is_enabled() { go } else { ours }
}

/// Rewrites a document to use the Go version's fields and values.
pub(crate) fn adapt(document: &mut Value) {
    for route in rows(document, "routes") {
        if let Some(tls) = route["tls"].as_bool() {
            route["tls"] = if tls { "auto" } else { "off" }.into();
        }
    }

    if document["jaco"].is_string() && document["compose"].is_object() {
        document["jaco_yaml"] = document["jaco"].clone();
        document["compose_yaml"] = serde_saphyr::to_string(&document["compose"]).ok().into();
    }

    rows(document, "events").for_each(adapt);
    for (ours, go) in AUDIT_KEYS {
        if let Some(value) = document["payload"].get(ours).cloned() {
            document["payload"][go] = value;
        }
    }
}

fn rows<'a>(document: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> {
    document
        .get_mut(key)
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn adapt_adds_go_version_fields() {
        for (mut document, pointer, expected) in [
            (json!({"routes": [{"tls": true}]}), "/routes/0/tls", "auto"),
            (
                json!({"jaco": "", "compose": {"a": 1}}),
                "/compose_yaml",
                "a: 1\n",
            ),
            (
                json!({"events": [{"payload": {"env": "staging"}}]}),
                "/events/0/payload/acme_environment",
                "staging",
            ),
            (json!(["unchanged"]), "/0", "unchanged"),
        ] {
            adapt(&mut document);
            assert_eq!(document.pointer(pointer).unwrap(), expected);
        }
    }
}
