//! Reads the contents of secrets, configs and binds from the project into the bundle.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::binds::BindOverrides;
use super::variables::FileVariables;
use crate::bind_facts::{BindOwners, OwnersByBind, is_placeholder};
use crate::blob_source::{BindKind, BoundAs, CarriedFile, ContentError, ContentSource};
use crate::bounds::{MAX_CONTENTS, MAX_PACKED_BYTES, MAX_PACKED_FILES};

use crate::bundle::Bundle;
use crate::data_volumes::KnownVolumes;
use crate::packed_tree::{MAX_LISTED_FILES, Packer, is_large};
use crate::paths::{self, parents};
use crate::project_files::{FileError, ListedFile, ProjectFiles};
use crate::spec::{Content, TreeShape};
use crate::storage::{is_inside, overlaps};
use crate::values::hash::sha256_hex;

/// The most that one source may have.
#[derive(Clone, Copy)]
struct SourceLimit {
    bytes: u64,
    files: usize,
    /// False if the caller needs each file's own entry.
    may_pack: bool,
}

/// The limit of a secret or a config.
const SMALL: SourceLimit = SourceLimit {
    bytes: 1 << 20,
    files: 4096,
    may_pack: false,
};
/// The limit of a writable bind. A node merges its files into a volume one by one.
const WRITABLE: SourceLimit = SourceLimit {
    bytes: MAX_CONTENTS as u64,
    files: MAX_LISTED_FILES,
    may_pack: false,
};
const LARGE: SourceLimit = SourceLimit {
    bytes: MAX_PACKED_BYTES,
    files: MAX_PACKED_FILES,
    may_pack: true,
};

const ADVICE: &str =
    "data: a volume, filled by `jaco volume import`; config: a fresh copy at each restart";

type Listing = Result<Rc<[ListedFile]>, FileError>;

/// A content source that reads each project file once, through `ProjectFiles`.
pub(super) struct ProjectReader<'a> {
    files: &'a dyn ProjectFiles,
    base: &'a str,
    has_base: bool,
    variables: &'a FileVariables,
    choices: &'a BindOverrides,
    /// Binds whose kind could not be inferred, each with a suggested kind.
    binds_without_kind: RefCell<BTreeMap<String, &'static str>>,
    taken: RefCell<Bundle>,
    /// Cached read errors, so that a second use does not retry.
    failed: RefCell<BTreeMap<String, ContentError>>,
    listings: RefCell<BTreeMap<String, Listing>>,
    /// The bind kinds determined so far, by path and `read_only`.
    inferred: RefCell<BTreeMap<(String, bool), BindKind>>,
    read_bytes: Cell<usize>,
    packed_bytes: Cell<u64>,
}

impl<'a> ProjectReader<'a> {
    pub(super) fn new(
        files: &'a dyn ProjectFiles,
        compose: &'a str,
        has_base: bool,
        variables: &'a FileVariables,
        choices: &'a BindOverrides,
    ) -> Self {
        Self {
            files,
            base: paths::parent(compose),
            has_base,
            variables,
            choices,
            binds_without_kind: RefCell::default(),
            taken: RefCell::default(),
            failed: RefCell::default(),
            listings: RefCell::default(),
            inferred: RefCell::default(),
            read_bytes: Cell::default(),
            packed_bytes: Cell::default(),
        }
    }

    /// Returns the bundle of both documents and everything that was read.
    pub(super) fn into_bundle(
        self,
        jaco: String,
        compose: String,
        inactive: BTreeSet<String>,
    ) -> Bundle {
        let owners = self.owners();
        let mut bundle = Bundle {
            jaco,
            compose,
            inactive,
            ..self.taken.into_inner()
        };

        bundle.facts.bind_owners = owners;
        bundle
    }

    fn owners(&self) -> OwnersByBind {
        let taken = self.taken.borrow();
        let real_paths: BTreeMap<&str, String> = taken
            .binds
            .keys()
            .filter_map(|path| {
                let real = self.files.real_path(&self.locate(path).ok()?)?;
                Some((path.as_str(), real))
            })
            .collect();

        taken
            .binds
            .iter()
            .filter_map(|(path, bound)| {
                // Only a bind that a node may put into a volume needs the owner of each file.
                let mut files = taken
                    .files
                    .iter()
                    .filter(|(source, _)| paths::is_same_path(source, path));
                let is_packed =
                    files.any(|(_, files)| files.iter().any(|file| file.packed.is_some()));
                let mut owners = self
                    .files
                    .owners(&self.locate(path).ok()?, !bound.is_chosen && !is_packed)?;
                owners.leads_into = leads_into(path, &real_paths);
                Some((path.clone(), owners))
            })
            .collect()
    }

    fn list(&self, located: &str) -> Listing {
        let mut listings = self.listings.borrow_mut();
        let listing = listings.entry(located.to_owned());
        listing
            .or_insert_with(|| self.files.list(located).map(Rc::from))
            .clone()
    }

    /// Checks the total size before reading. The margin allows for duplicates, which are stored
    /// once.
    fn count(&self, bytes: u64) -> Result<(), ContentError> {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.read_bytes
            .set(self.read_bytes.get().saturating_add(bytes));
        if self.read_bytes.get() > 2 * MAX_CONTENTS {
            let limit = MAX_CONTENTS >> 20;
            return Err(ContentError::DeploymentTooLarge { limit });
        }
        Ok(())
    }

    /// Returns the kind of a bind that `jaco.yaml` does not set, and reads its files if it has any.
    fn default_kind(&self, path: &str, read_only: bool) -> Result<BindKind, ContentError> {
        let listed = match self.list(&self.locate(path)?) {
            Err(FileError::NotFound) => return Ok(BindKind::Data),
            listed => listed?,
        };
        if listed.iter().all(|file| is_placeholder(&file.path)) {
            return Ok(BindKind::Data);
        }
        if paths::is_in_home(path) {
            return Err(ContentError::InHome);
        }

        // The owner of a private file lasts only in a volume, which takes no packed files.
        let is_private = self.is_file(path) && listed[0].mode & 0o004 == 0;
        self.tree(
            path,
            if read_only && !is_private {
                LARGE
            } else {
                WRITABLE
            },
        )?;
        Ok(BindKind::Config)
    }

    /// Returns the error for a bind of unknown kind, with the setting to add to `jaco.yaml`.
    fn unknown_kind_error(
        &self,
        bind: String,
        read_only: bool,
        reason: ContentError,
    ) -> ContentError {
        let is_file = self.is_file(&bind);
        let fits_a_copy = match &reason {
            ContentError::TooLarge { bytes, .. } => *bytes <= MAX_CONTENTS as u64,
            ContentError::TooManyFiles { .. } | ContentError::List(_) => false,
            _ => true,
        };
        let word = if read_only && fits_a_copy || is_file {
            "config"
        } else {
            "data"
        };
        let setting = format!("set `binds: {{{bind}: {word}}}` for this service in jaco.yaml");
        let is_too_large =
            matches!(reason, ContentError::TooLarge { bytes, .. } if bytes > LARGE.bytes);
        let advice = if is_file && is_too_large {
            "mount its folder instead, or use an absolute path".to_owned()
        } else if is_file && !fits_a_copy {
            format!("add `:ro` and let everyone read the file, mount its folder, or {setting}")
        } else if is_file && !read_only {
            format!(
                "mount its folder instead, or {setting}: each container then writes its \
                 own copy"
            )
        } else if read_only {
            format!("{setting} ({ADVICE})")
        } else {
            format!("add `:ro` if it is only read, or {setting} ({ADVICE})")
        };

        // `jaco init` must never opt in to dropping writes, or to sending the home directory.
        let mut suggested = self.binds_without_kind.borrow_mut();
        if word == "data" {
            suggested.insert(bind, word);
        } else if !is_file && !paths::is_in_home(&bind) {
            suggested.entry(bind).or_insert(word);
        }
        ContentError::UndecidedBind {
            reason: Box::new(reason),
            advice,
        }
    }

    /// Returns the kind that `jaco init` writes for a bind. A copy of a folder that overlaps with
    /// data would never show that data's changes.
    pub(super) fn suggested_kind(&self, bind: &str) -> Option<&'static str> {
        let suggested = self.binds_without_kind.borrow();
        let is_in_data = suggested
            .iter()
            .any(|(other, word)| *word == "data" && overlaps(bind, other));
        let Some(own) = suggested.get(bind) else {
            let bound = self.taken.borrow().binds.get(bind).copied()?;
            let is_copy = bound.kind == BindKind::Config && !bound.is_chosen;
            return (is_in_data && is_copy && !bind.ends_with('.') && !self.is_file(bind))
                .then_some("data");
        };

        let taken = self.taken.borrow();
        let has_data = is_in_data
            || taken
                .binds
                .iter()
                .any(|(other, bound)| bound.kind == BindKind::Data && overlaps(bind, other));
        Some(if has_data { "data" } else { own })
    }

    pub(super) fn is_file(&self, path: &str) -> bool {
        let located = self.locate(path).unwrap_or_default();
        let listed = self.list(&located).unwrap_or_default();
        matches!(&*listed, [file] if file.path.is_empty())
    }

    fn tree(&self, path: &str, limit: SourceLimit) -> Result<Vec<CarriedFile>, ContentError> {
        if let Some(files) = self.taken.borrow().files.get(path) {
            // Another mount of the path may have had a higher limit.
            if let Some(packed) = files.first().and_then(|file| file.packed.as_ref()) {
                limit.check(packed.bytes, packed.files)?;
            }
            return Ok(files.clone());
        }
        if let Some(reason) = self.failed.borrow().get(path) {
            return Err(reason.clone());
        }
        let read = self.read_tree(path, limit);
        match &read {
            Ok(files) => {
                let mut taken = self.taken.borrow_mut();
                taken.files.insert(path.to_owned(), files.clone());
            }
            Err(reason) => {
                let mut failed = self.failed.borrow_mut();
                failed.insert(path.to_owned(), reason.clone());
            }
        }
        read
    }

    fn keep(&self, bytes: Vec<u8>) -> String {
        let hash = sha256_hex(&bytes);
        self.taken
            .borrow_mut()
            .contents
            .insert(hash.clone(), Content::of(bytes));
        hash
    }

    /// Resolves a path from the compose file against its directory.
    fn locate(&self, path: &str) -> Result<String, ContentError> {
        if self.has_base {
            Ok(paths::join(self.base, path))
        } else {
            Err(ContentError::NoBaseDirectory)
        }
    }

    fn read_tree(&self, path: &str, limit: SourceLimit) -> Result<Vec<CarriedFile>, ContentError> {
        let located = self.locate(path)?;
        let listed = self.list(&located)?;
        let bytes = listed.iter().map(|file| file.size).sum();
        limit.check(bytes, listed.len())?;

        let shape = self.files.owners(&located, true);
        let shape = shape.map(|owners| shape_of(owners, &listed));
        if let Some(shape) = shape.filter(|shape| !shape.is_empty()) {
            self.taken
                .borrow_mut()
                .shapes
                .insert(path.to_owned(), shape);
        }

        if limit.may_pack && is_large(listed.len(), bytes) {
            self.packed_bytes.set(self.packed_bytes.get() + bytes);
            if self.packed_bytes.get() > MAX_PACKED_BYTES {
                let limit = MAX_PACKED_BYTES >> 20;
                return Err(ContentError::BindsTooLarge { limit });
            }

            let mut packer = Packer::new(|pack| self.keep(pack));
            self.read_files(&located, &listed, limit, |file, bytes| {
                packer.add(&file.path, file.mode, &bytes);
            })?;
            return Ok(vec![packer.finish()]);
        }

        self.count(bytes)?;
        let mut carried = Vec::with_capacity(listed.len());
        self.read_files(&located, &listed, limit, |file, bytes| {
            carried.push(CarriedFile {
                path: file.path.clone(),
                mode: file.mode,
                content: self.keep(bytes),
                packed: None,
            });
        })?;
        Ok(carried)
    }

    fn read_files(
        &self,
        located: &str,
        listed: &[ListedFile],
        limit: SourceLimit,
        mut take: impl FnMut(&ListedFile, Vec<u8>),
    ) -> Result<(), ContentError> {
        let mut total = 0;

        for file in listed {
            let place = if file.path.is_empty() {
                located.to_owned()
            } else {
                paths::join(located, &file.path)
            };
            let read = self.files.read_up_to(&place, limit.bytes as usize);
            let bytes = read.map_err(|error| ContentError::Read {
                path: file.path.clone(),
                error,
            })?;

            // A file may have grown since it was listed.
            total += bytes.len() as u64;
            limit.check(total, listed.len())?;
            take(file, bytes);
        }
        Ok(())
    }
}

impl ContentSource for ProjectReader<'_> {
    fn file(&self, path: &str) -> Result<String, ContentError> {
        match self.tree(path, SMALL)?.as_slice() {
            [file] if file.path.is_empty() => Ok(file.content.clone()),
            _ => Err(ContentError::IsDirectory {
                path: path.to_owned(),
            }),
        }
    }

    /// Reads the variable from the `environment:` file, or else from the process environment.
    fn variable(&self, name: &str) -> Result<String, ContentError> {
        let value = self.variables.get(name).map(str::to_owned);
        if value.is_some() {
            self.variables.compare_with_unread(name, None);
        }

        let value = value.or_else(|| self.files.variable(name));
        // If the file was unreadable, do not also report each of its variables as missing.
        let value = value.or_else(|| (!self.variables.are_known()).then(String::new));
        let value = value.ok_or_else(|| {
            let hint = self.variables.hint(name);
            ContentError::VariableNotSet {
                name: name.to_owned(),
                hint,
            }
        })?;
        SMALL.check(value.len() as u64, 1)?;
        self.count(value.len() as u64)?;
        let hash = self.keep(value.into_bytes());
        self.taken
            .borrow_mut()
            .variables
            .insert(name.to_owned(), hash.clone());
        Ok(hash)
    }

    fn inline(&self, text: &str) -> String {
        self.keep(text.as_bytes().to_vec())
    }

    fn bind(&self, path: &str, read_only: bool) -> Result<Option<Vec<CarriedFile>>, ContentError> {
        self.locate(path)?;
        let bind = paths::join_explicit("", path);
        let chosen = self.choices.of(&bind);
        let key = (bind.clone(), read_only);
        let inferred = self.inferred.borrow().get(&key).copied();
        let kind = match chosen.or(inferred) {
            Some(kind) => kind,
            None => {
                let inferred = self.default_kind(path, read_only);
                inferred
                    .map_err(|reason| self.unknown_kind_error(bind.clone(), read_only, reason))?
            }
        };
        self.inferred.borrow_mut().insert(key, kind);
        let files = match kind {
            // If the kind is inferred, the files have already been read within a lower limit.
            BindKind::Config => Some(self.tree(path, LARGE)?),
            BindKind::Data if self.is_file(path) => {
                return Err(ContentError::FileAsData);
            }
            BindKind::Data => None,
        };
        let is_chosen = chosen.is_some();
        let bound = BoundAs { kind, is_chosen };
        self.taken.borrow_mut().binds.insert(bind, bound);
        Ok(files)
    }

    fn shape(&self, path: &str, read_only: bool) -> TreeShape {
        self.taken.borrow().shape(path, read_only)
    }

    fn replaces_host_path(&self, path: &str) -> bool {
        self.choices.of(&paths::join("", path)).is_some()
    }

    fn binds(&self) -> BTreeMap<String, BoundAs> {
        self.taken.borrow().binds.clone()
    }

    fn known_volumes(&self) -> KnownVolumes {
        KnownVolumes::default()
    }

    fn taken(&self) -> BTreeMap<String, Content> {
        self.taken.borrow().contents.clone()
    }
}

/// Returns the binds that contain `path` only once links are resolved. Those of the entire project
/// and its parents contain almost everything, and are left out.
fn leads_into(path: &str, real_paths: &BTreeMap<&str, String>) -> BTreeSet<String> {
    let Some(own) = real_paths.get(path) else {
        return BTreeSet::new();
    };

    real_paths
        .iter()
        .filter(|(other, real)| is_inside(own, real) && !is_inside(path, other))
        .filter(|(other, _)| !other.ends_with('.'))
        .map(|(other, _)| (*other).to_owned())
        .collect()
}

fn shape_of(owners: BindOwners, listed: &[ListedFile]) -> TreeShape {
    let filled: BTreeSet<&str> = listed.iter().flat_map(|file| parents(&file.path)).collect();
    let mut shape = TreeShape {
        folders: BTreeSet::new(),
        links: owners.links,
    };

    // The listing follows links, and so finds their folders and links a second time.
    let links = shape.links.clone().into_iter();
    shape.links = links
        .filter(|(path, _)| !parents(path).any(|parent| shape.links.contains_key(parent)))
        .collect();
    shape.folders = owners
        .folders
        .into_keys()
        .filter(|path| !filled.contains(path.as_str()) && !shape.is_linked(path))
        .collect();
    shape
}

impl SourceLimit {
    fn check(self, bytes: u64, files: usize) -> Result<(), ContentError> {
        if bytes > self.bytes {
            let limit = self.bytes >> 20;
            return Err(ContentError::TooLarge { bytes, limit });
        }
        if files > self.files {
            let limit = self.files;
            return Err(ContentError::TooManyFiles { files, limit });
        }
        Ok(())
    }
}
