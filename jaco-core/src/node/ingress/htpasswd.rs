//! Reads the users of basic authentication: lines of `name:password`, as `htpasswd` writes them.

/// Maximum bcrypt cost. Each step doubles the time of a check, which is about a second at 14.
const MAX_BCRYPT_COST: u8 = 14;

/// The stored form of a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StoredPassword<'a> {
    /// A whole bcrypt hash.
    Bcrypt(&'a str),
    /// Apache's variant of MD5-crypt, the default of `htpasswd`.
    Apr1 {
        salt: &'a str,
        hash: &'a str,
    },
    /// A SHA-1 digest in Base64.
    Sha1(&'a str),
    Plain(&'a str),
}

/// Returns the users of a file. Skips comments, and lines whose hash is in an unknown format, so
/// that such a hash is never accepted as a password.
pub fn users(text: &str) -> impl Iterator<Item = (&str, StoredPassword<'_>)> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let lines = lines.filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| {
        let (name, stored) = line.split_once(':')?;
        Some((name, password(stored)?))
    })
}

fn password(stored: &str) -> Option<StoredPassword<'_>> {
    if let Some(digest) = stored.strip_prefix("{SHA}") {
        return Some(StoredPassword::Sha1(digest));
    }
    if !stored.starts_with(['$', '{']) {
        return (!stored.is_empty()).then_some(StoredPassword::Plain(stored));
    }
    match stored.split('$').collect::<Vec<_>>()[..] {
        ["", "apr1", salt, hash] => Some(StoredPassword::Apr1 { salt, hash }),
        ["", "2a" | "2b" | "2y", cost, _] => {
            let is_affordable = cost.parse().is_ok_and(|cost: u8| cost <= MAX_BCRYPT_COST);
            is_affordable.then_some(StoredPassword::Bcrypt(stored))
        }
        _ => None,
    }
}
