//! Checks the credentials of HTTP basic authentication (RFC 7617).

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use jaco_core::ingress::htpasswd::{self, PasswordEntry, StoredPassword};
use jaco_core::ingress::route_rules::RoutePolicy;
use jaco_core::manifest::decode_text_lossy;
use jaco_core::manifest::route_rules::BasicAuth;
use jaco_core::manifest::spec::Content;
use md5::{Digest, Md5};
use sha_crypt::{PasswordVerifier, ShaCrypt};

use super::error::ProxyError;
use crate::ingress::password_checks::{LoginAttempt, PasswordChecks};

/// Maximum length of the `Authorization` header, which bounds the time of hashing.
const MAX_CREDENTIALS: usize = 1_024;
/// Maximum length of a password for SHA-crypt, in bytes.
const MAX_SHA_CRYPT_PASSWORD: usize = 256;

/// Returns the name of the user, or `None` if the credentials are missing or wrong.
pub(super) async fn user(
    logins: &PasswordChecks,
    policy: &RoutePolicy,
    auth: &BasicAuth,
    headers: &HeaderMap,
    client: IpAddr,
) -> Result<Option<HeaderValue>, ProxyError> {
    let users = policy.blobs.get(&auth.content);
    let users = users.ok_or(ProxyError::AuthUnavailable)?;
    let Some((name, password)) = credentials(headers) else {
        return Ok(None);
    };
    let user = HeaderValue::from_bytes(name.as_bytes()).ok();

    // The hash of the secret is part of the digest, so a new version invalidates all results.
    let login = [auth.content.as_bytes(), name.as_bytes(), &password].join(&b':');
    let digest = digest::digest(&SHA256, &login);
    if let Some(is_valid) = logins.known(digest.as_ref()) {
        return Ok(user.filter(|_| is_valid));
    }

    let attempt = LoginAttempt {
        digest: digest.as_ref(),
        secret: &auth.secret,
        client,
        is_slow: htpasswd::entry_for(&text(users), &name).is_some_and(|(entry, _)| entry.is_slow()),
    };
    let users = Arc::clone(users);
    let is_valid = logins.check(attempt, move || is_valid(&users, &name, &password));
    let is_valid = is_valid.await.ok_or(ProxyError::AuthUnavailable)?;
    Ok(user.filter(|_| is_valid))
}

fn credentials(headers: &HeaderMap) -> Option<(String, Vec<u8>)> {
    let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = header.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") || header.len() > MAX_CREDENTIALS {
        return None;
    }
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let name = String::from_utf8(decoded[..colon].to_vec()).ok()?;
    Some((name, decoded[colon + 1..].to_vec()))
}

fn text(users: &Content) -> Cow<'_, str> {
    decode_text_lossy(users.bytes().unwrap_or_default())
}

fn is_valid(users: &Content, name: &str, password: &[u8]) -> bool {
    let text = text(users);
    htpasswd::entry_for(&text, name)
        .is_some_and(|(entry, is_own)| matches(entry, password) && is_own)
}

fn matches(entry: PasswordEntry<'_>, password: &[u8]) -> bool {
    let equal =
        |ours: &[u8], theirs: &str| verify_slices_are_equal(ours, theirs.as_bytes()).is_ok();

    match entry {
        PasswordEntry::Stored(StoredPassword::Bcrypt(hash)) => {
            bcrypt::verify(password, hash).unwrap_or(false)
        }
        PasswordEntry::Stored(StoredPassword::Apr1 { salt, hash }) => {
            equal(&md5_crypt(b"$apr1$", password, salt.as_bytes()), hash)
        }
        PasswordEntry::Stored(StoredPassword::Sha1(hash)) => {
            let digest = digest::digest(&SHA1_FOR_LEGACY_USE_ONLY, password);
            equal(STANDARD.encode(digest).as_bytes(), hash)
        }
        PasswordEntry::Stored(StoredPassword::Plain(plain)) => equal(password, plain),
        PasswordEntry::Md5Crypt { salt, hash } => {
            equal(&md5_crypt(b"$1$", password, salt.as_bytes()), hash)
        }
        // The time of this hash grows with the length of the password.
        PasswordEntry::ShaCrypt(hash) if password.len() <= MAX_SHA_CRYPT_PASSWORD => {
            ShaCrypt::default().verify_password(password, hash).is_ok()
        }
        _ => false,
    }
}

/// Computes the last field of a hash that starts with `magic`: `$1$` or `$apr1$`.
fn md5_crypt(magic: &[u8], password: &[u8], salt: &[u8]) -> Vec<u8> {
    const ALPHABET: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    const OUTPUT_ORDER: [&[usize]; 6] = [
        &[0, 6, 12],
        &[1, 7, 13],
        &[2, 8, 14],
        &[3, 9, 15],
        &[4, 10, 5],
        &[11],
    ];
    let salt = &salt[..salt.len().min(8)];
    let alternate = Md5::digest([password, salt, password].concat());
    let mut input = [password, magic, salt].concat();
    input.extend(alternate.iter().cycle().take(password.len()));
    let mut length = password.len();
    while length > 0 {
        input.push(if length % 2 == 1 { 0 } else { password[0] });
        length /= 2;
    }
    let mut sum = Md5::digest(input);
    for round in 0..1_000 {
        let (first, last) = match round % 2 {
            0 => (&sum[..], password),
            _ => (password, &sum[..]),
        };
        let salt = if round % 3 == 0 { &[] } else { salt };
        let middle = if round % 7 == 0 { &[] } else { password };
        sum = Md5::digest([first, salt, middle, last].concat());
    }
    let encode = |group: &[usize]| {
        let bits = (group.iter()).fold(0, |bits, at| bits << 8 | usize::from(sum[*at]));
        (0..=group.len()).map(move |digit| ALPHABET[bits >> (6 * digit) & 63])
    };
    OUTPUT_ORDER.into_iter().flat_map(encode).collect()
}
