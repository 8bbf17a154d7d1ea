//! Recognizes a build whose inputs have not changed, although its image has a new ID. See
//! `docs/adr/0054-builds.md`.
//!
//! BuildKit reports the base images and the paths that a build has used. A fingerprint covers the
//! options, the Dockerfile and the files below those paths. Wherever the report is unclear, it
//! covers more, so that a changed input never passes for an unchanged one.
//!
//! For example, with `COPY src /app`, a new README keeps the fingerprint. With `COPY . /app`, it
//! does so only if `.dockerignore` lists the README.

use std::collections::{BTreeMap, BTreeSet};

use regex_lite::Regex;
use serde_json::{Value, json};

use super::building::BuildOptions;
use super::dockerignore::{ANY_TEXT, normalize, to_regex};
use super::reference::PinnedImage;
use crate::cluster::builds::BuildTrace;
use crate::error::Error;
use crate::hash::sha256_hex;
use crate::id::DeploymentName;
use crate::manifest::{ServiceBuild, paths};

/// The variable and the value that make buildx write a build's steps into its metadata file.
pub const FULL_METADATA: (&str, &str) = ("BUILDX_METADATA_PROVENANCE", "max");
/// The path in an archive of a Dockerfile that is inline, ignored, a link, or outside the context.
pub const ADDED_DOCKERFILE: &str = ".jaco.Dockerfile";

const LOCAL_CONTEXT: &str = "local://context";
const UPLOADED_CONTEXT: &str = "http://buildkit-session/";
/// Maximum total length of the paths in a trace. More count as the entire context.
const MAX_PATH_BYTES: usize = 8 << 10;

/// An image that a client has built, with its possible names.
pub struct FinishedBuild<'a> {
    id: &'a str,
    by_id: String,
    by_inputs: Option<String>,
    /// The image of the service in the current revision.
    running: Option<PinnedImage>,
}

impl<'a> FinishedBuild<'a> {
    /// Describes a build. `named` turns an ID or a fingerprint into a name.
    pub fn new(
        id: &'a str,
        fingerprint: Option<&str>,
        running: Option<PinnedImage>,
        named: impl Fn(&str) -> String,
    ) -> Self {
        Self {
            id,
            by_id: named(id),
            by_inputs: fingerprint.map(named),
            running,
        }
    }

    /// Returns the running image, if it has the same inputs and another ID.
    pub fn equivalent(&self) -> Option<&str> {
        let running = self.running.as_ref()?;

        self.by_inputs
            .as_deref()
            .filter(|name| *name == running.image && running.digest.as_deref() != Some(self.id))
    }

    /// Returns the name to publish it under. The same image keeps its name, and another never takes
    /// that of the running one, whose digest would stay pinned.
    pub fn name(self) -> String {
        let is_taken = self.equivalent().is_some();

        match self.running {
            Some(running) if running.image == self.by_id => self.by_id,
            _ => self.by_inputs.filter(|_| !is_taken).unwrap_or(self.by_id),
        }
    }
}

/// Checks that the build of another environment reads no env file of production.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_env_files(
    service: &ServiceBuild,
    deployment: &DeploymentName,
    read: &[&String],
) -> Result<(), Error> {
    let foreign = read
        .iter()
        .map(|name| paths::join(&service.build.context, name))
        .find(|path| service.foreign_env_files.contains(path));
    let Some(path) = foreign else {
        return Ok(());
    };

    let message = format!(
        "the build of {} gets {path}, which has the variables of production; list the file in \
         .dockerignore, or in the `environment` of {deployment} to share it",
        service.build.service
    );
    Err(Error::invalid("build.context", message))
}

impl BuildTrace {
    /// Reads the metadata file of buildx, and the output of `docker image inspect` for the result.
    /// Returns `None` if they do not identify every input.
    pub fn parse(metadata: &[u8], inspected: &[u8]) -> Option<Self> {
        let inspected: Value = serde_json::from_slice(inspected).ok()?;
        let metadata: Value = serde_json::from_slice(metadata).ok()?;
        let provenance = &metadata["buildx.build.provenance"];

        // The second place is that of SLSA 1.
        let definition = &provenance["buildDefinition"];
        let steps = [provenance, &definition["internalParameters"]]
            .into_iter()
            .find_map(|parent| parent["buildConfig"]["llbDefinition"].as_array())?;
        let materials =
            items(&provenance["materials"]).chain(items(&definition["resolvedDependencies"]));

        let mut trace = Self::default();
        let mut digests = BTreeMap::new();
        for material in materials {
            let uri = material["uri"].as_str()?;
            let digest = material["digest"].as_object()?.values().next()?.as_str()?;
            if !uri.starts_with(UPLOADED_CONTEXT) {
                trace.has_downloads |= !uri.starts_with("pkg:docker/");
                digests.insert(uri, digest);
            }
        }

        let sources = trace.read_paths(steps)?;
        let volumes = inspected[0]["Config"]["Volumes"]
            .as_object()
            .into_iter()
            .flatten();
        trace.volumes = Some(
            volumes
                .map(|(path, _)| format!("/{}", normalize(path)))
                .collect(),
        );

        // The digest of a local base image covers only its layers. Its settings, such as `ENV`,
        // show in the steps and in the result.
        let settings = BTreeSet::from_iter(steps.iter().map(settings_of));
        let materials = json!([digests, settings, inspected[0].get("Config")?]);
        trace.materials = sha256_hex(materials.to_string().as_bytes());
        (sources <= digests.len()).then_some(trace)
    }

    /// Collects the paths that steps take from the context. Returns the number of other sources.
    fn read_paths(&mut self, steps: &[Value]) -> Option<usize> {
        let mut archives = BTreeSet::new();
        let mut contexts = BTreeSet::new();
        let mut sources = BTreeSet::new();

        for step in steps {
            let output = format!("{}:0", step["id"].as_str()?);
            let operation = &step["op"]["Op"];
            let inputs: Vec<&str> = items(&step["inputs"]).filter_map(Value::as_str).collect();
            operation.as_object()?;

            match operation["source"]["identifier"].as_str() {
                Some(LOCAL_CONTEXT) => contexts.insert(output),
                Some(source) if source.starts_with(UPLOADED_CONTEXT) => archives.insert(output),
                Some(source) if source.starts_with("local://") => return None,
                Some(source) => sources.insert(source),
                None if inputs.iter().any(|input| archives.contains(*input)) => {
                    contexts.insert(output)
                }
                None if inputs.is_empty() && operation.get("file").is_none() => return None,
                None => false,
            };

            for (_, index) in inputs
                .iter()
                .zip(0..)
                .filter(|(input, _)| contexts.contains(**input))
            {
                self.paths.extend(paths_of_input(operation, index));
            }
        }

        if self.paths.iter().map(String::len).sum::<usize>() > MAX_PATH_BYTES {
            self.paths = Self::entire_context().paths;
        }
        Some(sources.len())
    }

    /// Returns the trace for a builder that reports none.
    pub(crate) fn entire_context() -> Self {
        Self {
            paths: [String::new()].into(),
            ..Self::default()
        }
    }

    /// Returns those entries of a context that the build reads. A link can lead anywhere, so a
    /// build that may follow one reads all.
    pub fn select<'a, T>(
        &self,
        entries: &'a BTreeMap<String, T>,
        is_link: impl Fn(&T) -> bool,
    ) -> BTreeMap<&'a String, &'a T> {
        let all = || entries.iter().collect();
        let ancestors = self.paths.iter().flat_map(|path| {
            path.match_indices('/')
                .map(|(end, _)| &path[..end])
                .chain([path.as_str()])
        });
        let (Some(used), Some(followed)) = (
            any_of(self.paths.iter().map(String::as_str), "(/|$)"),
            any_of(ancestors, "$"),
        ) else {
            return all();
        };

        if entries
            .iter()
            .any(|(path, entry)| is_link(entry) && followed.is_match(path))
        {
            return all();
        }
        entries
            .iter()
            .filter(|(path, _)| used.is_match(path))
            .collect()
    }

    /// Returns the hash of all inputs. `files` has the mode and the hash of each selected entry.
    pub fn fingerprint(
        &self,
        options: &BuildOptions,
        dockerfile: &[u8],
        files: &BTreeMap<&String, (u32, String)>,
    ) -> String {
        let inputs = json!([
            self.materials,
            options.inputs(),
            sha256_hex(dockerfile),
            files
        ]);

        sha256_hex(inputs.to_string().as_bytes())
    }
}

fn settings_of(step: &Value) -> String {
    let operation = &step["op"]["Op"];
    let process = ["args", "env", "cwd", "user"].map(|key| &operation["exec"]["meta"][key]);

    json!([process, operation["file"]]).to_string()
}

/// Returns the paths that a step reads from one of its inputs. An empty one stands for all.
fn paths_of_input(operation: &Value, index: u64) -> Vec<String> {
    let has =
        |value: &Value, key: &str| value.get(key).map_or(Some(0), Value::as_u64) == Some(index);
    let copied = items(&operation["file"]["actions"])
        .filter(|action| has(action, "secondaryInput"))
        .map(|action| &action["Action"]["copy"]["src"]);
    let mounted = items(&operation["exec"]["mounts"])
        .filter(|mount| has(mount, "input"))
        .map(|mount| &mount["selector"]);

    let mut paths: Vec<String> = copied
        .chain(mounted)
        .map(|path| normalize(path.as_str().unwrap_or_default()))
        .collect();
    if paths.is_empty() {
        paths.push(String::new());
    }
    paths
}

/// Returns the expression for some paths with wildcards, or `None` if they may mean anything.
fn any_of<'a>(paths: impl Iterator<Item = &'a str>, end: &str) -> Option<Regex> {
    let patterns: Option<Vec<String>> = paths
        .map(|path| {
            let is_clear =
                !path.is_empty() && !path.starts_with("..") && !path.contains(['[', '\\']);
            to_regex(path, ANY_TEXT).filter(|_| is_clear)
        })
        .collect();

    Regex::new(&format!("(?si)^({}){end}", patterns?.join("|"))).ok()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_errs_towards_more_files() {
        let entries = ["README", "a.json", "link", "src/main", "src2"]
            .map(|path| (path.to_owned(), path == "link"))
            .into();
        let all = "README a.json link src/main src2";

        for (path, expected) in [
            ("src", "src/main"),
            ("*.json", "a.json"),
            ("src/**n", "src/main"),
            ("link/main", all),
            ("l*", all),
            ("../src", all),
            ("", all),
        ] {
            let trace = BuildTrace {
                paths: [path.to_owned()].into(),
                ..BuildTrace::default()
            };
            let selected = trace
                .select(&entries, |is_link| *is_link)
                .into_keys()
                .cloned();

            assert_eq!(Vec::from_iter(selected).join(" "), expected, "{path}");
        }
    }
}
