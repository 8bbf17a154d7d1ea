//! Converts the directives of a Caddy site.

use std::collections::BTreeMap;

use serde_json::json;

use crate::read::parse_decimal;
use crate::starter::keys::{ProxySetting, REQUEST_HEADERS, RESPONSE_HEADERS};
use crate::starter::logins::LoginSecrets;
use crate::starter::service::{Label, StarterService};

/// The beginnings of the options of `reverse_proxy` that restrict nothing.
const TUNING: [&str; 12] = [
    "fail_duration",
    "flush_interval",
    "header_up",
    "health_",
    "lb_",
    "max_fails",
    "request_buffers",
    "response_buffers",
    "stream_",
    "transport",
    "trusted_proxies",
    "unhealthy_",
];

/// A directive with its arguments and the lines of its block.
#[derive(Default)]
pub(super) struct Directive<'a> {
    name: String,
    pub(super) arguments: &'a str,
    block: Vec<Label<'a>>,
}

impl<'a> Directive<'a> {
    /// Returns the directives below the label `site`.
    pub(super) fn all(service: &StarterService<'a>, site: &str) -> Vec<Self> {
        let mut directives: BTreeMap<&str, Self> = BTreeMap::new();
        let prefix = format!("{site}.");
        for (key, label) in service.labels_below(&prefix) {
            let (first, rest) = key.split_once('.').unwrap_or((key, ""));
            let directive = directives.entry(first).or_default();
            segment(first).clone_into(&mut directive.name);
            if rest.is_empty() {
                directive.arguments = label.text.trim();
            } else {
                let Label { key, text } = label.suffix(rest.len());
                let (key, text) = (segment(key), text.trim());
                directive.block.push(Label { key, text });
            }
        }
        directives.into_values().collect()
    }

    pub(super) fn is_proxy(&self) -> bool {
        self.name == "reverse_proxy"
    }

    /// Converts a directive of `service` other than `reverse_proxy`.
    pub(super) fn settings(
        &self,
        service: &StarterService<'_>,
        services: &[StarterService<'_>],
        logins: &mut LoginSecrets<'_>,
    ) -> Vec<ProxySetting> {
        let has_client_auth = self.block.iter().any(|it| it.key.contains("client_auth"));
        let setting = match self.name.as_str() {
            // The ingress compresses by default.
            "encode" => return Vec::new(),
            "header" => return self.response_headers(),
            "basicauth" | "basic_auth" => self.basic_auth(service, logins),
            "forward_auth" => self.forward_auth(services),
            "redir" => self.redirect(),
            "request_body" => self.max_body(),
            "request_header" => header(REQUEST_HEADERS, self.unmatched()),
            "log" | "tls" if !has_client_auth => Some(ProxySetting::dropped(&self.name)),
            _ => None,
        };
        vec![setting.unwrap_or_else(|| unconvertible(&self.name))]
    }

    /// Converts the block of a `reverse_proxy`.
    pub(super) fn proxy_settings(&self) -> impl Iterator<Item = ProxySetting> {
        self.block.iter().map(|Label { key, text }| {
            let name = format!("reverse_proxy.{key}");
            let setting = match *key {
                "header_down" => header(RESPONSE_HEADERS, text),
                // The service may trust a header that the proxy replaces or removes.
                "header_up" if !is_managed_by_ingress(text) => {
                    header(REQUEST_HEADERS, text).or_else(|| Some(unconvertible(&name)))
                }
                "lb_policy" if text.starts_with("cookie") => {
                    ProxySetting::key("sticky", &json!(true))
                }
                _ if key.starts_with("transport.tls") => Some(ProxySetting::upstream_tls()),
                _ if TUNING.iter().any(|prefix| key.starts_with(prefix)) => None,
                _ => Some(unconvertible(&name)),
            };
            setting.unwrap_or_else(|| ProxySetting::dropped(&name))
        })
    }

    /// Returns the arguments without a matcher that matches every request.
    fn unmatched(&self) -> &'a str {
        let (first, rest) = self
            .arguments
            .split_once(' ')
            .unwrap_or((self.arguments, ""));
        if matches!(first, "*" | "/*") {
            rest.trim()
        } else {
            self.arguments
        }
    }

    fn basic_auth(
        &self,
        service: &StarterService<'_>,
        logins: &mut LoginSecrets<'_>,
    ) -> Option<ProxySetting> {
        let is_flat = self.block.iter().all(|user| !user.key.contains(['.', ':']));
        let users = self
            .block
            .iter()
            .map(|it| format!("{}:{}", it.key, it.text));
        let users: Vec<String> = users.collect();
        let users: Vec<&str> = users.iter().map(String::as_str).collect();
        (is_flat && matches!(self.unmatched(), "" | "bcrypt"))
            .then(|| logins.with_users(&format!("{}-users", service.name), &users, ""))
    }

    fn forward_auth(&self, services: &[StarterService<'_>]) -> Option<ProxySetting> {
        let (mut uri, mut headers) = (None, Vec::new());
        for Label { key, text } in &self.block {
            match *key {
                "uri" if text.starts_with('/') && !text.contains('{') => uri = Some(text),
                "copy_headers" => headers.extend(text.split_whitespace()),
                _ => return None,
            }
        }
        let upstream = self.unmatched().trim_start_matches("http://");
        let url = format!("http://{upstream}{}", uri?);
        ProxySetting::forward_auth(&url, &headers, services).filter(|_| !url.contains(' '))
    }

    fn redirect(&self) -> Option<ProxySetting> {
        let (to, code) = (self.unmatched().split_once(' ')).unwrap_or((self.unmatched(), "302"));
        let is_permanent = match code.trim() {
            "permanent" | "301" | "308" => true,
            "temporary" | "302" | "307" => false,
            _ => return None,
        };
        let base = to.strip_suffix("{uri}");
        let url = base.unwrap_or(to);
        ProxySetting::redirect(url, base.map(|_| ""), is_permanent).filter(|_| !url.contains('{'))
    }

    fn max_body(&self) -> Option<ProxySetting> {
        let [
            Label {
                key: "max_size",
                text,
            },
        ] = self.block[..]
        else {
            return None;
        };
        let size = text.to_ascii_lowercase();
        let (number, unit) = size.split_at(size.find(char::is_alphabetic).unwrap_or(size.len()));
        // Unlike in a compose file, a megabyte has 1,000,000 bytes.
        let scale = match unit.trim_end_matches('b') {
            "" => 1,
            "k" => 1_000,
            "m" => 1_000_000,
            "g" => 1_000_000_000,
            "ki" => 1 << 10,
            "mi" => 1 << 20,
            "gi" => 1 << 30,
            _ => return None,
        };
        let bytes = parse_decimal(number.trim(), scale)?;
        ProxySetting::key("max_body", &json!(bytes)).filter(|_| self.unmatched().is_empty())
    }

    fn response_headers(&self) -> Vec<ProxySetting> {
        let arguments = self.unmatched();
        let dropped = |line: &str| ProxySetting::dropped(&format!("header {line}"));
        if arguments.starts_with(['/', '@']) {
            return vec![dropped(arguments)];
        }
        let block = self.block.iter().filter(|it| it.key != "defer");
        let block = block.map(|it| format!("{} {}", it.key, it.text));
        let lines = block.chain((!arguments.is_empty()).then(|| arguments.to_owned()));
        let lines = lines.map(|it| header(RESPONSE_HEADERS, &it).unwrap_or_else(|| dropped(&it)));
        lines.collect()
    }
}

/// Returns a part of a label's key without its order and its index: `header` for `1_header_0`.
pub(super) fn segment(key: &str) -> &str {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let order = key.split_once('_').filter(|(order, _)| is_number(order));
    let key = order.map_or(key, |(_, rest)| rest);
    let index = key.rsplit_once('_').filter(|(_, index)| is_number(index));
    index.map_or(key, |(rest, _)| rest)
}

/// Converts `-Name`, `Name value` or `Name "some words"`, without placeholders or wildcards.
fn header(key: &'static str, line: &str) -> Option<ProxySetting> {
    let (name, value) = line.split_once(' ').unwrap_or((line, ""));
    let value = value.trim();
    let quoted = value.strip_circumfix('"', '"');
    let value = quoted.or(Some(value).filter(|value| !value.contains(' ')))?;
    let removed = name.strip_prefix('-');
    let is_exact = removed.is_some() == value.is_empty()
        && !name.contains(['+', '*', '.'])
        && !value.contains(['{', '"', '\\', '`']);
    let name = removed.unwrap_or(name).trim_start_matches('>');
    ProxySetting::header(key, name, value).filter(|_| is_exact)
}

/// Returns true if `line` starts with a header that a client cannot forge behind the ingress.
fn is_managed_by_ingress(line: &str) -> bool {
    let name = line.split(' ').next().unwrap_or(line).to_ascii_lowercase();
    matches!(&*name, "host" | "x-real-ip") || name.starts_with("x-forwarded-")
}

fn unconvertible(name: &str) -> ProxySetting {
    ProxySetting::unconvertible(&format!("directive `{name:.100}`"))
}
