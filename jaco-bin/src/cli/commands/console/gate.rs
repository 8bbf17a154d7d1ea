//! Decides which requests come from the page that the operator opened.
//!
//! The port is open to every program of this machine, and to every web page in its browser. The
//! path is a secret that only the operator was told. A web page of another site that learned it
//! still gets nothing: it names itself in `Origin`, and a name that it has lead to this machine
//! stands in `Host`.

use hyper::header::{HOST, HeaderMap, ORIGIN};
use hyper::{Method, StatusCode};
use jaco_core::hash::sha256_hex;

/// Knows the page's own address.
pub(super) struct ConsoleGate {
    /// What browsers call this server.
    hosts: [String; 2],
    /// Of the secret: how long a comparison takes tells nothing about the secret itself.
    hash: String,
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConsoleRefusal {
    Host,
    Origin,
    Path,
}

impl ConsoleGate {
    pub(super) fn new(port: u16, secret: &str) -> Self {
        // Browsers leave out the port that is usual.
        let host = |name: &str| match port {
            80 => name.to_owned(),
            _ => format!("{name}:{port}"),
        };
        Self {
            hosts: ["127.0.0.1", "localhost"].map(host),
            hash: sha256_hex(secret.as_bytes()),
        }
    }

    /// The path below the secret one.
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
        // Browsers leave it out where nothing is changed and the page is their own.
        let may_lack = method == Method::GET;
        if !one(ORIGIN).map_or(may_lack, is_own) {
            return Err(ConsoleRefusal::Origin);
        }
        let inner = path.strip_prefix('/').and_then(|path| path.split_once('/'));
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
            ConsoleRefusal::Host => "open the address that `jaco console` printed, with its port",
            ConsoleRefusal::Origin => "requests of other web pages are refused",
            ConsoleRefusal::Path => "open the whole address that `jaco console` printed",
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
    fn the_page_is_found_at_its_secret_path_only() {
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
    fn a_name_that_somebody_else_leads_here_is_refused() {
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
    fn other_pages_neither_read_nor_change_anything() {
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
            // Another name of the same server is another site to a browser.
            "http://127.0.0.1:8080",
        ] {
            for method in [Method::GET, Method::POST] {
                let refused = ask(&method, Some(origin));
                assert_eq!(refused, Err(ConsoleRefusal::Origin), "{method} {origin}");
            }
        }
    }
}
