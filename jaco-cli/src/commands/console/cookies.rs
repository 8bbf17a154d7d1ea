//! The cookies of the shared console. Their prefix keeps sibling domains from setting them.

use std::time::Duration;

use hyper::Response;
use hyper::header::{COOKIE, SET_COOKIE};
use hyper::http::request::Parts;
use jaco_core::error::Error;

use super::page::PageBody;

pub(super) const SESSION_COOKIE: &str = "__Host-jaco";
/// The secret of a sign-in that is at the provider.
pub(super) const ATTEMPT_COOKIE: &str = "__Host-jaco-attempt";

/// Returns a cookie's value, or an empty one. A sibling domain can add cookies that are not ASCII.
pub(super) fn get<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|header| header.as_bytes().split(|byte| *byte == b';'))
        .find_map(|pair| {
            str::from_utf8(pair.trim_ascii())
                .ok()?
                .strip_prefix(name)?
                .strip_prefix('=')
        })
        .unwrap_or_default()
}

pub(super) fn set(
    mut response: Response<PageBody>,
    name: &str,
    value: &str,
    ttl: Duration,
) -> Result<Response<PageBody>, Error> {
    let seconds = ttl.as_secs();
    let cookie =
        format!("{name}={value}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Lax");

    response
        .headers_mut()
        .append(SET_COOKIE, cookie.parse().map_err(Error::internal)?);
    Ok(response)
}
