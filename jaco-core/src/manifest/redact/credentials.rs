//! Recognizes credentials by their surroundings, such as the word after `--password`.
//!
//! This covers values that are written into the files, and the revisions of clients that did not
//! record what they interpolated.

/// The endings of the names of options and keys that hold a credential.
const NAMES: [&str; 10] = [
    "pass",
    "passwd",
    "password",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "-key",
    "_key",
    "masterauth",
];

/// A program that takes its password in an option of one letter.
#[derive(Clone, Copy)]
enum KnownClient {
    MySql,
    Redis,
    Curl,
}

impl KnownClient {
    fn of(word: &str) -> Option<Self> {
        match word.rsplit('/').next()? {
            "mysql" | "mysqldump" | "mysqladmin" | "mariadb" | "mariadb-dump" | "mariadb-admin" => {
                Some(Self::MySql)
            }
            "redis-cli" | "valkey-cli" => Some(Self::Redis),
            "curl" => Some(Self::Curl),
            _ => None,
        }
    }

    fn password<'a>(self, previous: &str, word: &'a str) -> Option<&'a str> {
        match (self, previous) {
            (Self::MySql, _) => word.strip_prefix("-p").map(unquote),
            (Self::Redis, "-a") => Some(word),
            (Self::Curl, "-u" | "--user") => Some(word.split_once(':')?.1),
            _ => None,
        }
    }
}

/// Returns true for a name such as `--requirepass` or `NPM_TOKEN`.
pub(super) fn is_credential_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();

    NAMES.iter().any(|ending| name.ends_with(ending))
}

/// Returns true if the word before `word` marks it as a credential.
pub(super) fn is_introduced(previous: &str, word: &str) -> bool {
    let is_option = previous.starts_with('-') && !previous.contains('=');

    (previous == "Bearer" || is_option && is_credential_name(previous)) && !word.starts_with("--")
}

/// Returns the credentials in a command line, a list of options or a URL.
pub(super) fn credentials_in(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut previous = "";
    let mut client = None;

    for word in text.split_whitespace().map(unquote) {
        if is_introduced(previous, word) {
            found.push(word);
        }
        found.extend(password_of_url(word));

        client = KnownClient::of(word).or(client);
        found.extend(client.and_then(|client| client.password(previous, word)));

        for (name, value) in word
            .split([',', ';', '&', '?'])
            .filter_map(|pair| pair.split_once('='))
        {
            if is_credential_name(name) {
                found.push(unquote(value));
            }
        }
        previous = word;
    }

    // The shell of the container expands `$PASSWORD`.
    found.retain(|value| !value.is_empty() && !value.starts_with('$'));
    found
}

fn password_of_url(word: &str) -> Option<&str> {
    let (_, rest) = word.split_once("://")?;
    let (login, _) = rest.split('/').next()?.rsplit_once('@')?;
    let (_, password) = login.split_once(':')?;

    Some(password)
}

fn unquote(word: &str) -> &str {
    word.trim_matches(['"', '\''])
}
