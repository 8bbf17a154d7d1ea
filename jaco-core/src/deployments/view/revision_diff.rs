//! The differences between two revisions of a deployment (`jaco history --diff`).

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::changes::{Change, ChangeAction, changes};
use crate::cluster::deployment::{Deployment, Revision};
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;
use crate::manifest::redact::{RedactedSettings, redacted_together};
use crate::manifest::{Bundle, unredacted};

/// The suffix of a redacted value that the other revision does not have.
const NEW_VALUE: &str = " (new value)";
/// Maximum size of a file whose text is shown, in bytes.
const MAX_FILE_BYTES: usize = 128 << 10;
/// Maximum size of the text of all files, in bytes.
const MAX_TEXT_BYTES: usize = 1 << 20;

/// The revisions to compare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RevisionRange {
    /// The older revision. Defaults to the newest kept one before `to`.
    pub from: Option<u64>,
    /// The newer revision. Defaults to the current one.
    pub to: Option<u64>,
}

/// The output of `jaco history --diff`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionDiff {
    pub deployment: DeploymentName,
    pub from: u64,
    pub to: u64,
    /// The services, routes and ports that differ.
    pub changes: Vec<Change>,
    /// The files that differ: `jaco.yaml`, `compose.yaml`, then the files that those refer to.
    pub files: Vec<FileDiff>,
}

/// A file that differs between two revisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileDiff {
    pub path: String,
    pub action: ChangeAction,
    /// The old and the new version, unless they are secret, binary or too large. The resolved
    /// compose file is an object; every other file is a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<[Value; 2]>,
}

impl RevisionRange {
    /// Returns the two revisions.
    ///
    /// # Errors
    ///
    /// `no_previous_revision` if one of them is not kept.
    pub fn resolve(self, deployment: &Deployment) -> Result<[&Revision; 2], Error> {
        let (name, revisions) = (&deployment.name, &deployment.revisions);
        let missing = |what: String| {
            let kept: Vec<String> = revisions.keys().map(u64::to_string).collect();
            let message = format!("deployment \"{name}\" has no revision {what}");
            Error::new(ErrorCode::NoPreviousRevision, message).with("revisions", kept.join(", "))
        };
        let get = |number: u64| {
            let found = revisions.get(&number).map(AsRef::as_ref);
            found.ok_or_else(|| missing(number.to_string()))
        };
        let to: &Revision = get(self.to.unwrap_or(deployment.current))?;
        let before = || revisions.keys().rev().copied().find(|it| *it < to.number);
        let from = self.from.or_else(before);
        let from = from.ok_or_else(|| missing(format!("before {}", to.number)))?;
        Ok([get(from)?, to])
    }
}

/// Compares two revisions. `blobs` holds the bytes of their files, by hash. Without `show_secrets`,
/// the secrets in the manifests are redacted and the text of the files they refer to is omitted.
pub fn diff(
    [from, to]: [&Revision; 2],
    show_secrets: bool,
    blobs: &BTreeMap<String, Vec<u8>>,
) -> RevisionDiff {
    let bundles = [&*from.bundle, &*to.bundle];
    let mut jaco = bundles.map(|bundle| Value::from(bundle.jaco.as_str()));
    let mut compose = bundles.map(unredacted);
    if !show_secrets {
        let [old, mut new] = bundles.map(RedactedSettings::of);
        if old.has_secrets() || new.has_secrets() {
            mark_new_values(&mut new.shown, &old.plain, &new.plain);
            jaco = [old, new].map(|settings| settings.text().into());
        }

        let [old, mut new] = redacted_together(bundles, blobs);
        mark_new_values(&mut new, &compose[0], &compose[1]);
        compose = [old, new];
    }
    let manifests = [("jaco.yaml", jaco), ("compose.yaml", compose)].into_iter();
    let changed = manifests.filter(|(_, [old, new])| old != new);
    let mut files: Vec<FileDiff> = changed
        .map(|(path, versions)| FileDiff {
            path: path.to_owned(),
            action: ChangeAction::Changed,
            versions: Some(versions),
        })
        .collect();
    files.extend(bundled_files(bundles, show_secrets.then_some(blobs)));
    RevisionDiff {
        deployment: to.spec.name.clone(),
        from: from.number,
        to: to.number,
        changes: changes(Some(&from.spec), &to.spec),
        files,
    }
}

/// Marks the redacted values of `shown` whose plain text in `new` is not the same in `old`.
fn mark_new_values(shown: &mut Value, old: &Value, new: &Value) {
    match shown {
        Value::Object(fields) => {
            for (key, value) in fields {
                mark_new_values(value, &old[key.as_str()], &new[key.as_str()]);
            }
        }
        Value::Array(items) => {
            let earlier = old.as_array().into_iter().flatten();
            let earlier: BTreeSet<String> = earlier.map(Value::to_string).collect();

            for (at, item) in items.iter_mut().enumerate() {
                // An item that has only moved is not new.
                if !earlier.contains(&new[at].to_string()) {
                    mark_new_values(item, &old[at], &new[at]);
                }
            }
        }
        Value::String(text) if new.as_str() != Some(text.as_str()) && old != new => {
            text.push_str(NEW_VALUE);
        }
        _ => {}
    }
}

/// Compares the secrets, configs and bound files. Includes their text if `blobs` is set.
fn bundled_files(
    bundles: [&Bundle; 2],
    blobs: Option<&BTreeMap<String, Vec<u8>>>,
) -> Vec<FileDiff> {
    let [old, new] = bundles.map(hashes_by_path);
    let text = |hash: Option<&&str>| {
        let blobs = blobs?;
        let Some(hash) = hash else { return Some("") };
        let bytes = blobs.get(*hash).filter(|it| it.len() <= MAX_FILE_BYTES)?;
        let text = std::str::from_utf8(bytes).ok();
        text.filter(|text| !text.contains('\0'))
    };
    let mut room = MAX_TEXT_BYTES;
    let mut files = Vec::new();
    for path in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        let (before, after) = (old.get(path), new.get(path));
        let action = match (before, after) {
            _ if before == after => continue,
            (None, _) => ChangeAction::Added,
            (_, None) => ChangeAction::Removed,
            _ => ChangeAction::Changed,
        };
        let versions = text(before).zip(text(after)).and_then(|(old, new)| {
            room = room.checked_sub(old.len() + new.len())?;
            Some([old.into(), new.into()])
        });
        files.push(FileDiff {
            path: path.clone(),
            action,
            versions,
        });
    }
    files
}

/// Returns the hash of each bundled file. A secret from the environment has the path `$NAME`.
fn hashes_by_path(bundle: &Bundle) -> BTreeMap<String, &str> {
    let files = bundle.files.iter().flat_map(|(root, files)| {
        files.iter().map(move |file| {
            let path = match file.path.as_str() {
                "" | "." => root.clone(),
                below => format!("{root}/{below}"),
            };
            (path, file.content.as_str())
        })
    });
    // The other entries are annotations.
    let variables = bundle
        .variables
        .iter()
        .filter(|(_, hash)| bundle.contents.contains_key(*hash));
    let variables = variables.map(|(name, hash)| (format!("${name}"), hash.as_str()));
    files.chain(variables).collect()
}
