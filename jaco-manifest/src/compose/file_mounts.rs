//! Decodes the `secrets` and `configs` of a service.

use super::declared::{FileSource, Origin};
use super::mount_request::{MountRequest, request};
use super::{Declared, parts};
use crate::findings::listed;
use crate::read::{View, mode, non_empty};
use crate::spec::TreeShape;
use crate::spec::{FileEntry, FileKind, FileTree, MountSource};
use crate::yaml::Value;

pub(super) struct FileMounts<'a> {
    pub(super) service: &'a str,
    pub(super) declared: &'a Declared<'a>,
}

impl FileMounts<'_> {
    pub(super) fn secret(&self, view: View<'_>) -> Option<MountRequest> {
        let sources = &self.declared.secrets;
        self.file(view, FileKind::Secret, sources, |name| {
            format!("/run/secrets/{name}")
        })
    }

    pub(super) fn config(&self, view: View<'_>) -> Option<MountRequest> {
        let sources = &self.declared.configs;
        self.file(view, FileKind::Config, sources, |name| format!("/{name}"))
    }

    /// Decodes an entry of `secrets` or `configs`, in the short or long form.
    fn file(
        &self,
        view: View<'_>,
        kind: FileKind,
        sources: &std::collections::BTreeMap<String, FileSource>,
        place: impl Fn(&str) -> String,
    ) -> Option<MountRequest> {
        let mut wanted = FileMountEntry::default();
        match &view.node.value {
            Value::Scalar(_) => wanted.source = non_empty(view)?,
            _ => wanted.read(view)?,
        }
        let Some(source) = sources.get(&wanted.source) else {
            let declared = sources.keys();
            let word = if kind == FileKind::Secret {
                "secret"
            } else {
                "config"
            };
            return view.invalid(format!(
                "service {:?} uses {word} {:?}, which is not declared; declared {word}s: {}",
                self.service,
                wanted.source,
                listed(declared.map(String::as_str))
            ));
        };
        let shared = match &source.origin {
            Origin::Cluster(name) => Some(name.as_ref().unwrap_or(&wanted.source).clone()),
            _ => None,
        };
        let entry = FileEntry {
            shared,
            path: String::new(),
            content: source
                .hash
                .get_or_init(|| self.content(view, source))
                .clone()?,
            mode: wanted.mode,
            uid: wanted.uid,
            gid: wanted.gid,
            packed: None,
        };
        let target = match wanted.target {
            None => place(&wanted.source),
            Some(target) if target.starts_with('/') => target,
            Some(target) => place(&target),
        };
        let files = vec![entry];
        request(
            view,
            &target,
            MountSource::Files(FileTree {
                kind,
                files,
                shape: TreeShape::default(),
            }),
            true,
        )
    }

    fn content(&self, view: View<'_>, source: &FileSource) -> Option<String> {
        let contents = self.declared.contents;
        let content = match &source.origin {
            Origin::File(path) => {
                let read = contents.file(path);
                read.map_err(|reason| format!("cannot read {path:?}: {reason}"))
            }
            Origin::Variable(name) => contents.variable(name).map_err(|error| error.to_string()),
            Origin::Inline(text) => Ok(contents.inline(text)),
            // The cluster fills in the hash when the deployment is applied.
            Origin::Cluster(_) => Ok(String::new()),
            Origin::Unusable => return None,
        };
        content
            .map_err(|reason| {
                let message = format!("{}: {reason}", source.path);
                view.findings.invalid(source.at, &source.path, message);
            })
            .ok()
    }
}

/// The long form of a `secrets` or `configs` entry.
struct FileMountEntry {
    source: String,
    target: Option<String>,
    mode: u32,
    uid: u32,
    gid: u32,
}

impl Default for FileMountEntry {
    fn default() -> Self {
        Self {
            source: String::new(),
            target: None,
            mode: 0o444,
            uid: 0,
            gid: 0,
        }
    }
}

impl FileMountEntry {
    fn read(&mut self, view: View<'_>) -> Option<()> {
        let mut fields = view.fields()?;
        let source = fields.require("source", non_empty);
        self.target = fields.take("target", non_empty);
        self.mode = fields.take("mode", mode).unwrap_or(self.mode);
        self.uid = parts::owner(&mut fields, "uid");
        self.gid = parts::owner(&mut fields, "gid");
        fields.close();
        self.source = source?;
        Some(())
    }
}
