//! Decodes the `healthcheck` of a service.

use std::time::Duration;

use crate::read::{View, boolean, count, duration, list, string};
use crate::spec::Healthcheck;
use crate::yaml::Value;

/// Decodes a health check and its `start_interval`. `disable: true` is equivalent to a test of
/// `NONE`.
pub(super) fn healthcheck(view: View<'_>) -> Option<(Healthcheck, Option<Duration>)> {
    let mut fields = view.fields()?;
    let disable = fields.take_or_default("disable", boolean);
    let words = fields.take_or_default("test", test);
    let check = Healthcheck::Test {
        interval: fields.take("interval", duration),
        timeout: fields.take("timeout", duration),
        start_period: fields.take("start_period", duration),
        retries: fields.take("retries", count),
        test: words.clone(),
    };
    let start_interval = fields.take("start_interval", duration);
    fields.close();
    let none = words.first().is_some_and(|word| word == "NONE");
    Some(if disable || none {
        (Healthcheck::Disabled, None)
    } else {
        (check, start_interval)
    })
}

fn test(view: View<'_>) -> Option<Vec<String>> {
    if let Value::Scalar(_) = view.node.value {
        let text = string(view)?;
        return Some(match &*text {
            "NONE" => vec![text],
            _ => vec!["CMD-SHELL".to_owned(), text],
        });
    }
    let words = list(string)(view)?;
    match words.first().map(String::as_str) {
        Some("NONE" | "CMD" | "CMD-SHELL") => Some(words),
        _ if view.node.has_unknown() => None,
        _ => view.invalid(format!(
            "{} must begin with CMD, CMD-SHELL or NONE",
            view.name()
        )),
    }
}
