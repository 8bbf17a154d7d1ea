//! Chooses the headers of cross-origin resource sharing, as the Fetch standard defines them.

use crate::manifest::route_rules::Cors;

/// The response headers that grant access. The ingress replaces those of the service.
pub const GRANTS: [&str; 3] = [
    "access-control-allow-origin",
    "access-control-allow-credentials",
    "access-control-expose-headers",
];

/// Returns the headers for any response to `origin`. There are none if it is not allowed.
pub fn response_headers(cors: &Cors, origin: &str) -> Vec<(&'static str, String)> {
    let Some(allowed) = allowed_origin(cors, origin) else {
        return Vec::new();
    };

    let [origin, credentials, expose] = GRANTS;
    let mut headers = vec![(origin, allowed.to_owned())];
    if cors.credentials {
        headers.push((credentials, "true".to_owned()));
    }
    if !cors.expose.is_empty() {
        headers.push((expose, cors.expose.join(", ")));
    }
    headers
}

/// Returns the additional headers for a preflight that announces `method` and the headers `names`.
pub fn preflight_headers(cors: &Cors, method: &str, names: &str) -> Vec<(&'static str, String)> {
    let listed_or = |listed: &[String], requested: &str| match listed {
        [] => requested.to_owned(),
        listed => listed.join(", "),
    };
    let seconds = cors.max_age.map(|age| age.as_secs().to_string());

    let mut headers = vec![
        (
            "access-control-allow-methods",
            listed_or(&cors.methods, method),
        ),
        (
            "access-control-allow-headers",
            listed_or(&cors.headers, names),
        ),
        ("access-control-max-age", seconds.unwrap_or_default()),
    ];
    headers.retain(|(_, value)| !value.is_empty());
    headers
}

fn allowed_origin<'a>(cors: &'a Cors, origin: &str) -> Option<&'a str> {
    let mut origins = cors.origins.iter().map(String::as_str);
    origins.find(|allowed| *allowed == "*" || allowed.eq_ignore_ascii_case(origin))
}
