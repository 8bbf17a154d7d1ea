//! Resolves `extends`, with which a service inherits from another in the same or a different file.

use std::collections::{BTreeMap, BTreeSet};

use super::loader::Loader;
use super::rebase::{BaseDirectory, rebase_service};
use super::variables::FileVariables;
use crate::findings::Findings;
use crate::merge;
use crate::paths;
use crate::read::{Path, View, non_empty};
use crate::yaml::{At, YamlEntry, YamlNode};

/// Maximum length of a chain of `extends`.
const MAX_CHAIN: usize = 32;

/// Merges every `extends` in an interpolated document. `name` is the file's path relative to the
/// first compose file's directory.
pub(super) fn resolve(
    mut document: YamlNode,
    name: &str,
    loader: &Loader<'_>,
    variables: &FileVariables,
) -> YamlNode {
    let services = document.section("services");
    let named = services.iter().filter_map(|entry| {
        let extends = entry.value.get("extends")?;
        extends.get("service").unwrap_or(extends).as_text()
    });
    let named: BTreeSet<&str> = named.collect();
    let bases = services.iter().filter(|entry| named.contains(&*entry.key));
    let bases = copies(bases, loader.findings);
    let resolver = ExtendsResolver { loader, variables };
    for entry in document.section_mut("services") {
        let mut chain = vec![(name.to_owned(), entry.key.clone())];
        let service = std::mem::replace(&mut entry.value, YamlNode::null(entry.key_at));
        let file = ExtendedFile {
            services: &bases,
            unfilled: None,
        };
        entry.value = resolver.service(service, file, &entry.key, &mut chain);
    }
    document
}

/// Copies services into an index, as far as the limits allow.
fn copies<'a>(
    services: impl Iterator<Item = &'a YamlEntry>,
    findings: &Findings,
) -> BTreeMap<String, YamlNode> {
    services
        .take_while(|it| findings.charge_budget(it.value.size(), it.key_at).is_some())
        .map(|it| (it.key.clone(), it.value.clone()))
        .collect()
}

struct ExtendsResolver<'a> {
    loader: &'a Loader<'a>,
    variables: &'a FileVariables,
}

/// The base service that an `extends` refers to.
struct Base {
    service: String,
    file: Option<String>,
    at: At,
    path: String,
}

/// The file in which base services are looked up.
#[derive(Clone, Copy)]
struct ExtendedFile<'a> {
    services: &'a BTreeMap<String, YamlNode>,
    /// The file's text, if it is not interpolated yet. Only the services that are used are
    /// interpolated.
    unfilled: Option<&'a str>,
}

/// The file and name of each service in the chain, from the first to the current one.
type Chain = Vec<(String, String)>;

impl ExtendsResolver<'_> {
    /// Merges a service over its base, recursively.
    fn service(
        &self,
        mut service: YamlNode,
        file: ExtendedFile<'_>,
        name: &str,
        chain: &mut Chain,
    ) -> YamlNode {
        let extends = service
            .as_mapping_mut()
            .and_then(|mapping| mapping.remove("extends"));
        let extends = extends.filter(|_| !self.loader.findings.is_stopped());
        let Some(base) = extends.and_then(|entry| self.base(&entry.value, name)) else {
            return service;
        };
        match self.find(&base, file, chain) {
            Some(found) => merge::service(found, service),
            None => service,
        }
    }

    fn base(&self, extends: &YamlNode, name: &str) -> Option<Base> {
        let services = Path::Key(&Path::Root, "services");
        let service = Path::Key(&services, name);
        let path = Path::Key(&service, "extends");
        let view = View {
            node: extends,
            path: &path,
            findings: self.loader.findings,
        };
        let (service, file) = match extends.as_mapping() {
            None => (non_empty(view)?, None),
            Some(_) => {
                let mut fields = view.fields()?;
                let service = fields.require("service", non_empty);
                let file = fields.take("file", non_empty);
                fields.close();
                (service?, file)
            }
        };
        Some(Base {
            service,
            file,
            at: extends.at,
            path: path.to_string(),
        })
    }

    /// Returns the fully merged base service, with its paths rebased onto the extending file.
    fn find(&self, base: &Base, from: ExtendedFile<'_>, chain: &mut Chain) -> Option<YamlNode> {
        let current = chain
            .last()
            .map(|(file, _)| file.clone())
            .unwrap_or_default();
        let Some(path) = &base.file else {
            return self.pick(base, from, current, chain);
        };
        let seen = paths::join(paths::parent(&current), path);
        let loaded = self.loader.load(&seen, (base.at, &base.path))?;
        let index = || {
            copies(
                loaded.document.section("services").iter(),
                self.loader.findings,
            )
        };
        let file = ExtendedFile {
            services: loaded.services.get_or_init(index),
            unfilled: Some(&loaded.text),
        };
        let mut found = self.pick(base, file, seen, chain)?;
        rebase_service(
            &mut found,
            BaseDirectory::new(paths::parent(path), self.loader.findings),
        );
        Some(found)
    }

    fn pick(
        &self,
        base: &Base,
        file: ExtendedFile<'_>,
        path: String,
        chain: &mut Chain,
    ) -> Option<YamlNode> {
        let findings = self.loader.findings;
        let Some(service) = file.services.get(&base.service) else {
            let message = format!("extends: service {:?} is not in {path}", base.service);
            findings.invalid(base.at, &base.path, message);
            return None;
        };
        let step = (path, base.service.clone());
        if chain.contains(&step) || chain.len() >= MAX_CHAIN {
            let message = if chain.contains(&step) {
                format!("extends: service {:?} extends itself (cycle)", base.service)
            } else {
                format!("extends: more than {MAX_CHAIN} services in a chain")
            };
            findings.invalid(base.at, &base.path, message);
            return None;
        }
        findings.charge_budget(service.size(), base.at)?;
        chain.push(step);
        let mut service = service.clone();
        if let Some(text) = file.unfilled {
            let services = Path::Key(&Path::Root, "services");
            let path = Path::Key(&services, &base.service);
            self.loader.fill(&mut service, text, self.variables, &path);
        }
        let resolved = self.service(service, file, &base.service, chain);
        chain.pop();
        // Charge again, because each further link of the chain merges the entire result.
        if chain.len() > 1 {
            findings.charge_budget(resolved.size(), base.at)?;
        }
        Some(resolved)
    }
}
