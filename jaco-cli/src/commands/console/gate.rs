//! Checks that a request comes from the page that the operator opened.
//!
//! Any local program, and any web page in a local browser, can connect to the port. The path
//! therefore starts with a secret that is shown only to the operator. Another site that learns the
//! secret is still rejected: by `Origin` for cross-origin requests, and by `Host` for DNS
//! rebinding.

use hyper::header::{HOST, HeaderMap, ORIGIN};
use hyper::{Method, StatusCode};
use jaco_core::hash::sha256_hex;

/// Checks requests against the console's own URL.
pub(super) struct ConsoleGate {
    /// Accepted values of the `Host` header.
    hosts: [String; 2],
    /// Hash of the secret. Comparing hashes keeps the timing from leaking the secret.
    hash: String,
}

/// The part of a request that caused its rejection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConsoleRefusal {
    Host,
    Origin,
    Path,
}

impl ConsoleGate {
    pub(super) fn new(port: u16, secret: &str) -> Self {
        // Browsers omit the default port.
        let host = |name: &str| match port {
            80 => name.to_owned(),
            _ => format!("{name}:{port}"),
        };
        Self {
            hosts: ["127.0.0.1", "localhost"].map(host),
            hash: sha256_hex(secret.as_bytes()),
        }
    }

    /// Checks a request and returns its path without the secret prefix.
    pub(super) fn admit<'a>(
        &self,
        method: &Method,
        path: &'a str,
        headers: &HeaderMap,
    ) -> Result<&'a str, ConsoleRefusal> {
        let one = |name| {
            let mut values = headers.get_all(name).iter();
            let first = values
                .next()
                .map(|value| value.to_str().unwrap_or_default());
            match values.next() {
                Some(_) => Some(""),
                None => first,
            }
        };

        let host = one(HOST).unwrap_or_default();
        if !self.hosts.iter().any(|own| own == host) {
            return Err(ConsoleRefusal::Host);
        }

        let is_own = |origin: &str| origin.strip_prefix("http://") == Some(host);
        // Browsers omit `Origin` on same-origin GET requests.
        let is_origin_optional = method == Method::GET;
        if !one(ORIGIN).map_or(is_origin_optional, is_own) {
            return Err(ConsoleRefusal::Origin);
        }

        let inner = path.strip_prefix('/').and_then(|path| path.split_once('/'));
        // Compare hashes, so that the timing reveals nothing about the secret.
        match inner {
            Some((secret, path)) if sha256_hex(secret.as_bytes()) == self.hash => Ok(path),
            _ => Err(ConsoleRefusal::Path),
        }
    }
}

impl ConsoleRefusal {
    pub(super) fn status(self) -> StatusCode {
        match self {
            ConsoleRefusal::Host | ConsoleRefusal::Origin => StatusCode::FORBIDDEN,
            ConsoleRefusal::Path => StatusCode::NOT_FOUND,
        }
    }

    pub(super) fn reason(self) -> &'static str {
        match self {
            ConsoleRefusal::Host => "open the URL that `jaco console` printed, including its port",
            ConsoleRefusal::Origin => "cross-origin requests are not allowed",
            ConsoleRefusal::Path => "open the full URL that `jaco console` printed",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "5ec2e7";

    fn admit(
        method: &Method,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<String, ConsoleRefusal> {
        let headers = headers.iter();
        let parse =
            |(name, value): &(&'static str, &str)| Some((name.parse().ok()?, value.parse().ok()?));
        let mut map = HeaderMap::new();
        for (name, value) in headers.filter_map(parse) {
            let name: hyper::header::HeaderName = name;
            map.append(name, value);
        }
        let gate = ConsoleGate::new(8080, SECRET);
        gate.admit(method, path, &map).map(str::to_owned)
    }

    #[test]
    fn console_requires_secret_path() {
        let get = |path: &str| admit(&Method::GET, path, &[("host", "127.0.0.1:8080")]);
        assert_eq!(get("/5ec2e7/"), Ok(String::new()));
        assert_eq!(get("/5ec2e7/api/top"), Ok("api/top".to_owned()));
        for path in [
            "",
            "/",
            "//",
            "/5ec2e7",
            "/5ec2e/",
            "/5ec2e77/",
            "/api/top",
            "/x/5ec2e7/",
        ] {
            assert_eq!(get(path), Err(ConsoleRefusal::Path), "{path}");
        }
    }

    #[test]
    fn console_rejects_dns_rebinding() {
        let get = |hosts: &[&str]| {
            let headers: Vec<_> = hosts.iter().map(|host| ("host", *host)).collect();
            admit(&Method::GET, "/5ec2e7/", &headers)
        };

        assert!(get(&["localhost:8080"]).is_ok());
        for host in [
            "evil.example:8080",
            "localhost",
            "localhost:80",
            "127.0.0.1:8080.evil",
            "",
        ] {
            assert_eq!(get(&[host]), Err(ConsoleRefusal::Host), "{host}");
        }
        assert_eq!(get(&[]), Err(ConsoleRefusal::Host));
        assert_eq!(
            get(&["localhost:8080", "localhost:8080"]),
            Err(ConsoleRefusal::Host)
        );
    }

    #[test]
    fn console_rejects_cross_origin_requests() {
        let ask = |method: &Method, origin: Option<&str>| {
            let mut headers = vec![("host", "localhost:8080")];
            headers.extend(origin.map(|origin| ("origin", origin)));
            admit(method, "/5ec2e7/api/act", &headers)
        };

        let own = Some("http://localhost:8080");
        assert!(ask(&Method::GET, None).is_ok());
        assert!(ask(&Method::GET, own).is_ok());
        assert!(ask(&Method::POST, own).is_ok());
        assert_eq!(ask(&Method::POST, None), Err(ConsoleRefusal::Origin));
        for origin in [
            "null",
            "http://evil.example",
            "http://localhost",
            "http://localhost:8081",
            "https://localhost:8080",
            // Browsers treat another name for the same server as a different origin.
            "http://127.0.0.1:8080",
        ] {
            for method in [Method::GET, Method::POST] {
                let refused = ask(&method, Some(origin));
                assert_eq!(refused, Err(ConsoleRefusal::Origin), "{method} {origin}");
            }
        }
    }
}
