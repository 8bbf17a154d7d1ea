//! The bundle that a client sends: both resolved documents and the blobs that they refer to.
//!
//! The documents are sent as text, so the daemon validates them as strictly as the client did.
//! Paths are looked up only in the bundle, never on the daemon's host.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::annotations::BundleFacts;
use super::assemble::assemble;
use super::blob_source::{BindKind, BoundAs, CarriedFile, ContentError, ContentSource};
use super::bounds::MAX_MANIFEST;
use super::data_volumes::KnownVolumes;
use super::findings::Findings;
use super::spec::{Content, DeploymentSpec, TreeShape};
use super::{paths, yaml};
use crate::values::error::Report;
use crate::values::hash::sha256_hex;

/// A resolved deployment as sent to a daemon.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// `jaco.yaml`, as the user wrote it.
    pub jaco: String,
    /// The resolved compose document, as JSON.
    pub compose: String,
    /// The compose services whose profiles are not enabled.
    #[serde(default)]
    pub inactive: BTreeSet<String>,
    /// The files at the paths of secrets, configs and relative binds.
    #[serde(default)]
    pub files: BTreeMap<String, Vec<CarriedFile>>,
    /// The empty folders and the links of those binds that have any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shapes: BTreeMap<String, TreeShape>,
    /// The kind of each relative bind, by path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub binds: BTreeMap<String, BoundAs>,
    /// Content hashes of `environment:` sources, by variable.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// The blobs, by hex SHA-256. Their bytes are removed before the bundle is sent.
    #[serde(default)]
    pub contents: BTreeMap<String, Content>,
    /// The facts about the apply, apart from its manifests.
    #[serde(default)]
    pub facts: BundleFacts,
    /// The losses that this apply may cause. They are never stored, and the API has them in
    /// the request.
    #[serde(skip)]
    pub accepted: AcceptedLosses,
}

impl Bundle {
    /// Returns true if the bundle has a condition that must be checked against the latest state.
    pub fn has_conditions(&self) -> bool {
        self.facts.expected_revision.is_some() || !self.facts.promoted_images.is_empty()
    }

    /// Returns true if the bundles differ only in their facts.
    pub fn has_same_files(&self, other: &Self) -> bool {
        (&self.jaco, &self.compose) == (&other.jaco, &other.compose)
            && (&self.files, &self.variables) == (&other.files, &other.variables)
            && self.shapes == other.shapes
    }

    /// Returns the shape for a mount. See [`ContentSource::shape`].
    pub(crate) fn shape(&self, path: &str, read_only: bool) -> TreeShape {
        let bound = self.binds.get(&paths::join_explicit("", path));
        let is_fixed = read_only || bound.is_some_and(|bound| bound.is_chosen);

        let shape = self.shapes.get(path).filter(|_| is_fixed);
        shape.cloned().unwrap_or_default()
    }

    /// Returns the size of the JSON that a client sends. Blobs travel separately.
    pub(crate) fn sent_bytes(&self) -> usize {
        let mut sent = self.clone();
        for content in sent.contents.values_mut() {
            *content = Content::detached(content.size());
        }

        serde_json::to_vec(&sent).map_or(0, |json| json.len())
    }

    /// Reduces a stored bundle to what a client could send, so that it can be applied again.
    pub fn prepare_reuse(&mut self) {
        self.facts.edit = None;
        self.facts.named_services.clear();

        // These files have already run with their values, so a restore must not fail over them.
        self.facts
            .defaults
            .retain(|_, is_overridden| *is_overridden);
        self.facts.hidden_variables.clear();
    }

    /// Replaces a stored bundle by one with the same spec.
    pub fn take_files_of(&mut self, other: &Self) {
        let edit = self.facts.edit;

        *self = other.clone();
        self.facts.edit = edit;
    }
}

/// The losses that the author of a change has accepted. See `docs/errors/loss_not_accepted.md`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcceptedLosses {
    /// The deployment, services and variables of `--accept-loss`.
    pub subjects: BTreeSet<String>,
    /// True for `--start-empty`, which leaves the data of any service behind.
    pub data: bool,
}

/// Moves the bytes out of `contents` and returns them by hash.
pub fn take_bytes(contents: &mut BTreeMap<String, Content>) -> BTreeMap<String, Vec<u8>> {
    let taken = contents.iter_mut();
    let taken = taken.filter_map(|(hash, content)| Some((hash.clone(), content.take()?)));
    taken.collect()
}

/// Omits both documents, since their environment values may contain secrets.
impl fmt::Debug for Bundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths: Vec<&String> = self.files.keys().collect();
        f.debug_struct("Bundle")
            .field("files", &paths)
            .finish_non_exhaustive()
    }
}

/// Length of a SHA-256 in hex.
const HASH_LENGTH: usize = 64;

/// Decodes and validates a bundle on the daemon, without trusting the client's checks.
pub fn parse(bundle: &Bundle) -> Result<DeploymentSpec, Report> {
    let findings = Findings::default();
    findings.accepts_previews.set(true);
    findings.is_for_bundle.set(true);
    let jaco = findings.open("jaco.yaml");
    let compose = findings.open("compose.yaml");
    for (hash, content) in &bundle.contents {
        if hash.len() > HASH_LENGTH
            || content
                .bytes()
                .is_some_and(|bytes| sha256_hex(bytes) != *hash)
        {
            findings.invalid_file(compose, format!("content {hash:?} does not match its hash"));
            return Err(findings.into_parts().0);
        }
    }
    let carried = BundleFiles::new(bundle);
    if bundle.jaco.len() > MAX_MANIFEST {
        let message = format!(
            "jaco.yaml has {} bytes; at most {MAX_MANIFEST} are allowed",
            bundle.jaco.len()
        );
        findings.invalid_file(jaco, message);
        return Err(findings.into_parts().0);
    }
    let jaco = yaml::parse(&bundle.jaco, jaco, &findings);
    let compose = yaml::parse(&bundle.compose, compose, &findings);
    let (jaco, compose) = (jaco.as_ref(), compose.as_ref());
    let spec = assemble(jaco, compose, &bundle.inactive, &carried, &findings);
    let (report, _) = findings.into_parts();
    spec.filter(|_| report.is_empty()).ok_or(report)
}

/// A content source that reads from the bundle and records which blobs were used.
pub(super) struct BundleFiles<'a> {
    bundle: &'a Bundle,
    taken: RefCell<BTreeMap<String, Content>>,
}

impl<'a> BundleFiles<'a> {
    pub(super) fn new(bundle: &'a Bundle) -> Self {
        Self {
            bundle,
            taken: RefCell::default(),
        }
    }

    fn tree(&self, path: &str) -> Result<Vec<CarriedFile>, ContentError> {
        let files = self.bundle.files.get(path);
        let files = files.ok_or_else(|| ContentError::FileNotBundled {
            path: path.to_owned(),
        })?;
        let shape = self.bundle.shapes.get(path).into_iter();
        let mut others = shape.flat_map(|shape| shape.folders.iter().chain(shape.links.keys()));
        if let Some(escaping) = others.find(|path| path.is_empty() || !paths::stays_inside(path)) {
            return Err(ContentError::Escapes {
                path: escaping.clone(),
            });
        }

        if let Some(packed) = files.iter().find_map(|file| file.packed.as_ref()) {
            if files.len() > 1 || !packed.is_within_limits() {
                return Err(ContentError::BadlyPacked {
                    path: path.to_owned(),
                });
            }
            for hash in &packed.packs {
                self.take(hash)?;
            }
            return Ok(files.clone());
        }

        if let Some(escaping) = files.iter().find(|file| !paths::stays_inside(&file.path)) {
            return Err(ContentError::Escapes {
                path: escaping.path.clone(),
            });
        }
        for file in files {
            self.take(&file.content)?;
        }
        Ok(files.clone())
    }

    fn take(&self, hash: &str) -> Result<String, ContentError> {
        let content = self.bundle.contents.get(hash);
        let content = content.ok_or(ContentError::BlobNotBundled)?;
        self.taken
            .borrow_mut()
            .entry(hash.to_owned())
            .or_insert_with(|| content.clone());
        Ok(hash.to_owned())
    }
}

impl ContentSource for BundleFiles<'_> {
    fn file(&self, path: &str) -> Result<String, ContentError> {
        match self.bundle.files.get(path).map(Vec::as_slice) {
            None => Err(ContentError::FileNotBundled {
                path: path.to_owned(),
            }),
            Some([file]) if file.path.is_empty() => self.take(&file.content),
            _ => Err(ContentError::NotOneFile),
        }
    }

    fn variable(&self, name: &str) -> Result<String, ContentError> {
        match self.bundle.variables.get(name) {
            Some(hash) => self.take(hash),
            None => Err(ContentError::VariableNotBundled {
                name: name.to_owned(),
            }),
        }
    }

    fn inline(&self, text: &str) -> String {
        let hash = sha256_hex(text.as_bytes());
        let bytes = text.as_bytes().to_vec();
        self.taken
            .borrow_mut()
            .insert(hash.clone(), Content::of(bytes));
        hash
    }

    fn bind(&self, path: &str, _: bool) -> Result<Option<Vec<CarriedFile>>, ContentError> {
        let bound = self.bundle.binds.get(&paths::join_explicit("", path));
        match bound.map(|bound| bound.kind) {
            Some(BindKind::Data) => Ok(None),
            _ => self.tree(path).map(Some),
        }
    }

    fn shape(&self, path: &str, read_only: bool) -> TreeShape {
        self.bundle.shape(path, read_only)
    }

    fn replaces_host_path(&self, path: &str) -> bool {
        self.bundle.binds.contains_key(&paths::join("", path))
    }

    fn binds(&self) -> BTreeMap<String, BoundAs> {
        self.bundle.binds.clone()
    }

    fn known_volumes(&self) -> KnownVolumes {
        self.bundle.facts.known_volumes.clone()
    }

    fn taken(&self) -> BTreeMap<String, Content> {
        self.taken.borrow().clone()
    }
}
