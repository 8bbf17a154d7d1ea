//! Reads the users of basic authentication: lines of `name:password`, as `htpasswd` writes them.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::manifest::decode_text_lossy;
use crate::manifest::spec::DeploymentSpec;
use crate::notice::Notice;

/// Maximum bcrypt cost. Each step doubles the time of a check, which is about a second at 14.
const MAX_BCRYPT_COST: u32 = 14;
/// Maximum number of rounds of SHA-crypt. passlib's default is 656,000.
const MAX_SHA_ROUNDS: u32 = 700_000;
/// Maximum number of unusable lines that are reported.
const MAX_NOTICES: usize = 20;

const INCOMPLETE: &str = "the hash has the wrong length; in a shell, put it in single quotes";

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

/// A password in any supported format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PasswordEntry<'a> {
    Stored(StoredPassword<'a>),
    /// MD5-crypt, as `openssl passwd -1` writes it.
    Md5Crypt {
        salt: &'a str,
        hash: &'a str,
    },
    /// A whole SHA-256-crypt or SHA-512-crypt hash.
    ShaCrypt(&'a str),
}

impl PasswordEntry<'_> {
    /// Returns true if a check may take longer than a few milliseconds.
    pub fn is_slow(self) -> bool {
        matches!(
            self,
            Self::Stored(StoredPassword::Bcrypt(_)) | Self::ShaCrypt(_)
        )
    }
}

/// Returns the users whose password is a [`StoredPassword`].
pub fn users(text: &str) -> impl Iterator<Item = (&str, StoredPassword<'_>)> {
    lines(text).filter_map(|(name, field)| match password(field) {
        Ok(PasswordEntry::Stored(stored)) => Some((name, stored)),
        _ => None,
    })
}

/// Returns the password to check a login against, and true if it belongs to `name`. An unknown user
/// is checked against another user's, so that the time of a response reveals no names.
pub fn entry_for<'a>(text: &'a str, name: &str) -> Option<(PasswordEntry<'a>, bool)> {
    let mut own = lines(text).filter(|(user, _)| *user == name);
    let own = own.find_map(|(_, field)| password(field).ok());

    let checked = own.or_else(|| lines(text).find_map(|(_, field)| password(field).ok()));
    Some((checked?, own.is_some()))
}

/// Returns a sentence for each user who cannot log in, without any part of a password. Returns none
/// if the text is not a list of users.
pub fn notices(text: &str) -> Vec<Notice> {
    let is_user = |(_, line): (usize, &str)| {
        let user = line.split_once(':');
        user.is_some_and(|(name, field)| is_name(name) && !field.starts_with(' '))
    };

    if content_lines(text).all(is_user) {
        unusable_lines(text)
    } else {
        Vec::new()
    }
}

/// Checks the new value of a secret. A route's list of users needs a usable entry, unless it is
/// empty, which closes the route on purpose.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_users(state: &ClusterState, secret: &str, bytes: &[u8]) -> Result<(), Error> {
    let is_used = state
        .deployments
        .values()
        .flat_map(|deployment| &deployment.spec().routes)
        .flat_map(|route| &route.rules.basic_auth)
        .any(|auth| auth.secret == secret);
    let text = decode_text_lossy(bytes);
    if !is_used || entry_for(&text, "").is_some() || content_lines(&text).next().is_none() {
        return Ok(());
    }

    let message = format!(
        "a route has its users in secret {secret}, and this value has no usable line of the form \
         name:hash; create one with `htpasswd -nB <name>`"
    );
    Err(Error::invalid("value", message))
}

fn unusable_lines(text: &str) -> Vec<Notice> {
    let unusable = content_lines(text).filter_map(|(number, line)| {
        let Some((name, field)) = line.split_once(':') else {
            return Some(Notice::MalformedLogin { number });
        };

        let reason = password(field).err()?;
        Some(if is_name(name) {
            Notice::UnusableLogin {
                name: name.to_string(),
                reason: reason.to_string(),
            }
        } else {
            Notice::UnusableLoginLine {
                number,
                reason: reason.to_string(),
            }
        })
    });
    unusable.take(MAX_NOTICES).collect()
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || "._-@+".contains(c);
    name.len() <= 255 && name.chars().all(is_allowed)
}

/// Returns the hashes of the blobs with the users of a deployment's routes.
pub fn blobs(spec: &DeploymentSpec) -> BTreeSet<String> {
    let logins = spec.routes.iter().flat_map(|route| &route.rules.basic_auth);
    logins.map(|auth| auth.content.clone()).collect()
}

/// Returns the [`notices`] for the secrets of a deployment's routes, given their [`blobs`].
pub fn notices_of(spec: &DeploymentSpec, blobs: &BTreeMap<String, Vec<u8>>) -> Vec<Notice> {
    let logins = spec.routes.iter().flat_map(|route| &route.rules.basic_auth);
    let secrets: BTreeMap<&String, &Vec<u8>> = logins
        .filter_map(|auth| Some((&auth.secret, blobs.get(&auth.content)?)))
        .collect();

    let mut all = Vec::new();
    for (secret, bytes) in secrets {
        let text = decode_text_lossy(bytes);
        let mut found = unusable_lines(&text);
        if entry_for(&text, "").is_none() && found.is_empty() {
            found.push(Notice::NoLogins);
        }
        all.extend(
            found
                .into_iter()
                .map(|notice| notice.about(format!("secret {secret}"))),
        );
    }
    all
}

/// Returns the lines that are neither empty nor comments, with their numbers.
fn content_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().map(str::trim);
    (1..)
        .zip(lines)
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn lines(text: &str) -> impl Iterator<Item = (&str, &str)> {
    content_lines(text).filter_map(|(_, line)| line.split_once(':'))
}

/// Parses the text after a user's name. Nothing that looks like a hash counts as plain text.
fn password(field: &str) -> Result<PasswordEntry<'_>, &'static str> {
    // A hash may be followed by a comment, whereas plain text may contain colons.
    let hash = field.split(':').next().unwrap_or_default();
    let bare = hash.trim_matches([' ', '\t', '"', '\'']);

    let stored = if let Some(digest) = hash.strip_prefix("{SHA}") {
        StoredPassword::Sha1(digest)
    } else if let Some(plain) = field
        .strip_prefix("{PLAIN}")
        .filter(|rest| !rest.is_empty())
    {
        StoredPassword::Plain(plain)
    } else if hash.starts_with(['$', '{']) {
        return modular_hash(hash);
    } else if matches!(bare, "" | "x") || bare.starts_with(['*', '!']) {
        return Err("the account is locked or has no password");
    } else if bare.starts_with(['$', '{']) {
        return Err("remove the quotes and spaces around the hash");
    } else if is_htdigest(field) {
        return Err("htdigest files are not supported; use `htpasswd -B`");
    } else if is_des(bare) {
        return Err(
            "crypt hashes are not supported; use `htpasswd -B`, or write {PLAIN} before a \
                    password in plain text",
        );
    } else if hash.starts_with("JDJ") && hash.len() == 80 {
        return Err("the bcrypt hash is in Base64; decode it");
    } else {
        StoredPassword::Plain(field)
    };
    Ok(PasswordEntry::Stored(stored))
}

/// Parses a hash of the form `$id$…`.
fn modular_hash(text: &str) -> Result<PasswordEntry<'_>, &'static str> {
    let is_within = |number: &str, most: u32| number.parse().is_ok_and(|value: u32| value <= most);
    let is_salt_character = |byte: u8| byte.is_ascii_alphanumeric() || b"./+=,-".contains(&byte);

    match text.split('$').collect::<Vec<_>>()[..] {
        ["", "2a" | "2b" | "2y", _, hash] if hash.len() != 53 => Err(INCOMPLETE),
        ["", "apr1" | "1", _, hash] if hash.len() != 22 => Err(INCOMPLETE),
        ["", "5" | "6", .., hash] if !matches!(hash.len(), 43 | 86) => Err(INCOMPLETE),
        ["", "5" | "6", .., salt, _] if !salt.bytes().all(is_salt_character) => {
            Err("the salt has a character that is not supported; use `htpasswd -B`")
        }
        ["", "apr1", salt, hash] => Ok(PasswordEntry::Stored(StoredPassword::Apr1 { salt, hash })),
        ["", "1", salt, hash] => Ok(PasswordEntry::Md5Crypt { salt, hash }),
        ["", "2a" | "2b" | "2y", cost, _] if is_within(cost, MAX_BCRYPT_COST) => {
            Ok(PasswordEntry::Stored(StoredPassword::Bcrypt(text)))
        }
        ["", "2a" | "2b" | "2y", _, _] => Err("the bcrypt cost must be at most 14"),
        ["", "5" | "6", _, _] => Ok(PasswordEntry::ShaCrypt(text)),
        ["", "5" | "6", rounds, _, _] => {
            if is_within(rounds.trim_start_matches("rounds="), MAX_SHA_ROUNDS) {
                Ok(PasswordEntry::ShaCrypt(text))
            } else {
                Err("the hash must have at most 700,000 rounds")
            }
        }
        ["", "", ..] => Err("each $ of the hash is doubled, as in a compose file"),
        _ => Err("the format of the hash is not supported; use `htpasswd -B`"),
    }
}

/// Returns true for a realm and an MD5 digest.
fn is_htdigest(field: &str) -> bool {
    let is_digest =
        |text: &str| text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    field
        .split_once(':')
        .is_some_and(|(_, rest)| is_digest(rest))
}

/// Returns true for the output of the traditional or the extended `crypt(3)`.
fn is_des(text: &str) -> bool {
    let digits = match text.len() {
        13 => Some(text),
        20 => text.strip_prefix('_'),
        _ => None,
    };
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'/');

    // The last digit holds only four bits, so most words of this length cannot be hashes.
    digits.is_some_and(|digits| digits.bytes().all(is_digit))
        && text.ends_with(|last| ".26AEIMQUYcgkosw".contains(last))
}
