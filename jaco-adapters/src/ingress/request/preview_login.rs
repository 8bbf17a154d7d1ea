//! The cookie that replaces the password of a preview, so that its pages can send bearer tokens.
//!
//! Its value is `<expiry>.<user>.<signature>`. No node stores it.

use aws_lc_rs::hmac::{self, HMAC_SHA256};
use hyper::header::{AUTHORIZATION, COOKIE, HeaderMap, HeaderValue};
use jaco_core::hash::{hex, unhex};
use jaco_core::ingress::previews::{COOKIE_PREFIX, LOGIN_TTL, PreviewLogin};
use jaco_core::time::Timestamp;

/// Maximum number of cookies of one request whose signature is checked.
const MAX_CANDIDATES: usize = 4;

/// Returns the `Set-Cookie` value for a user whose password was right.
pub(super) fn issue(
    login: &PreviewLogin,
    user: &HeaderValue,
    is_tls: bool,
    now: Timestamp,
) -> Option<HeaderValue> {
    let claim = format!("{}.{}", (now + LOGIN_TTL).0, hex(user.as_bytes()));
    let signature = hex(hmac::sign(&key(login), claim.as_bytes()).as_ref());
    let secure = if is_tls { "; Secure" } else { "" };

    let cookie = format!(
        "{}={claim}.{signature}; Domain={}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
        login.cookie,
        login.zone,
        LOGIN_TTL.as_secs()
    );
    cookie.try_into().ok()
}

/// Returns the user of a valid cookie.
pub(super) fn user(
    login: &PreviewLogin,
    headers: &HeaderMap,
    now: Timestamp,
) -> Option<HeaderValue> {
    let verify = |value: &[u8]| {
        let (claim, signature) = std::str::from_utf8(value).ok()?.rsplit_once('.')?;
        hmac::verify(&key(login), claim.as_bytes(), &unhex(signature)?).ok()?;

        let (expiry, user) = claim.split_once('.')?;
        let user = HeaderValue::from_bytes(&unhex(user)?).ok()?;
        (now < Timestamp(expiry.parse().ok()?)).then_some(user)
    };

    cookies(headers)
        .filter_map(|cookie| {
            cookie
                .strip_prefix(login.cookie.as_bytes())?
                .strip_prefix(b"=")
        })
        .take(MAX_CANDIDATES)
        .find_map(verify)
}

/// Removes a reviewer's password, and keeps other credentials such as a bearer token.
pub(super) fn hide_password(headers: &mut HeaderMap) {
    let is_basic = |value: &HeaderValue| {
        value
            .as_bytes()
            .get(..5)
            .is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic"))
    };

    if headers.get_all(AUTHORIZATION).iter().any(is_basic) {
        headers.remove(AUTHORIZATION);
    }
}

/// Removes the login cookies. A browser sends those of all previews to each of them.
pub(super) fn hide_cookies(headers: &mut HeaderMap) {
    let (logins, others): (Vec<_>, Vec<_>) =
        cookies(headers).partition(|cookie| cookie.starts_with(COOKIE_PREFIX.as_bytes()));
    if logins.is_empty() {
        return;
    }

    match HeaderValue::from_bytes(&others.join(&b"; "[..])) {
        Ok(line) if !line.is_empty() => headers.insert(COOKIE, line),
        _ => headers.remove(COOKIE),
    };
}

fn cookies(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .map(<[u8]>::trim_ascii)
}

fn key(login: &PreviewLogin) -> hmac::Key {
    hmac::Key::new(HMAC_SHA256, login.key.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cookie_ends_with_its_lifetime_or_its_key() {
        let mut login = PreviewLogin::default();
        let ada = HeaderValue::from_static("ada");
        let now = Timestamp(1);
        let headers = HeaderMap::from_iter([(COOKIE, issue(&login, &ada, true, now).unwrap())]);

        assert_eq!(user(&login, &headers, now), Some(ada));
        assert_eq!(user(&login, &headers, now + LOGIN_TTL), None);
        login.key = "other".to_owned().into();
        assert_eq!(user(&login, &headers, now), None);
    }
}
