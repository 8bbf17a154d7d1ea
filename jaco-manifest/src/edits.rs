//! Reads and changes the compose document of a resolved bundle, without its files.

use std::collections::{BTreeMap, BTreeSet};

use super::blob::Content;
use super::bounds::MAX_EXPANDED;
use super::bundle::Bundle;
use super::compose::{PortRange, public_port, public_range};
use super::findings::Findings;
use super::spec::{DeploymentSpec, MountSource, RouteSpec};
use super::starter::proxy_settings;
use super::variable_uses::{
    EnvStandIn, StoredValues, ValueTemplate, VariableUses, is_opaque, needs_files,
};
use super::yaml::scalar::parse_bool;
use super::yaml::{self, Value, YamlNode};
use crate::kept::value::KeptValue;
use crate::values::error::Error;
use crate::values::hash::sha256_hex;
use crate::values::id::ServiceName;

impl Bundle {
    /// Replaces the image of a service.
    pub fn set_image(&mut self, service: &ServiceName, image: &str) {
        let path = ["services", service.as_str(), "image"].map(str::to_owned);

        if let Some(mut document) = self.document()
            && let Some(node) = find(&mut document, &path)
        {
            *node = YamlNode::text(image, node.at);
            self.set_document(&document);
        }
    }

    /// Returns the `name` of the compose project in lower case, if it has one.
    pub fn project_name(&self) -> Option<String> {
        Some(self.document()?.get("name")?.as_text()?.to_lowercase())
    }

    /// Returns the host ports that the compose file opens to other hosts, by service. `jaco.yaml`
    /// can replace them.
    pub fn composed_ports(&self) -> BTreeMap<String, Vec<PortRange>> {
        let document = self.document();
        let services = document.iter().flat_map(|root| root.section("services"));

        services
            .map(|service| {
                let entries = service.value.items("ports").iter();
                (
                    service.key.clone(),
                    entries.filter_map(public_range).collect(),
                )
            })
            .collect()
    }

    /// Returns the networks that the compose file names, by service.
    pub fn composed_networks(&self) -> BTreeMap<String, BTreeSet<String>> {
        let document = self.document();
        let services = document.iter().flat_map(|root| root.section("services"));

        services
            .map(|service| {
                let listed = service.value.items("networks").iter();
                let mapped = service.value.section("networks").iter();
                let mut names: BTreeSet<String> = listed
                    .filter_map(|name| Some(name.as_text()?.to_owned()))
                    .chain(mapped.map(|entry| entry.key.clone()))
                    .collect();
                if names.is_empty() {
                    names.insert("default".to_owned());
                }
                (service.key.clone(), names)
            })
            .collect()
    }

    /// Returns the key of each network that has a `name` and is not external, by that name.
    pub fn network_names(&self) -> BTreeMap<String, String> {
        let document = self.document();
        let networks = document.iter().flat_map(|root| root.section("networks"));

        networks
            .filter(|network| {
                let external = network.value.get("external");
                external.is_none_or(|node| node.as_text().and_then(parse_bool) == Some(false))
            })
            .filter_map(|network| {
                let name = network.value.get("name")?.as_text()?;
                Some((name.to_owned(), network.key.clone()))
            })
            .collect()
    }

    /// Returns the `file` of each secret that has one.
    pub fn secret_files(&self) -> Vec<String> {
        let document = self.document();
        let secrets = document.iter().flat_map(|root| root.section("secrets"));

        secrets
            .filter_map(|secret| Some(secret.value.get("file")?.as_text()?.to_owned()))
            .collect()
    }

    /// Returns the hashes of the project files of which a service, or else any, mounts a copy.
    pub fn mounted_files(&self, spec: &DeploymentSpec, service: Option<&str>) -> BTreeSet<String> {
        let carried: BTreeSet<&String> = self
            .files
            .values()
            .flatten()
            .map(|file| &file.content)
            .collect();

        spec.services
            .iter()
            .filter(|(name, _)| service.is_none_or(|service| service == name.as_str()))
            .flat_map(|(_, service)| &service.container.mounts)
            .flat_map(|mount| match &mount.source {
                MountSource::Files(tree) => &tree.files[..],
                _ => &[],
            })
            .filter(|file| carried.contains(&file.content))
            .map(|file| file.content.clone())
            .collect()
    }

    /// Returns true if `jaco.yaml` sets the `networks` of a service.
    pub fn replaces_networks_of(&self, service: &ServiceName) -> bool {
        self.settings().is_some_and(|settings| {
            settings.items("services").iter().any(|entry| {
                entry.get("name").and_then(YamlNode::as_text) == Some(service.as_str())
                    && entry.get("networks").is_some()
            })
        })
    }

    /// Returns the routes whose port of the container the compose file opens to other hosts.
    pub fn published_routes<'a>(&self, routes: &'a [RouteSpec]) -> Vec<&'a RouteSpec> {
        let document = self.document();
        let is_published = |route: &&RouteSpec| {
            document
                .iter()
                .filter_map(|root| root.get("services")?.get(route.service.as_str()))
                .flat_map(|service| service.items("ports"))
                .any(|entry| public_port(entry, route.port).is_some())
        };

        routes.iter().filter(is_published).collect()
    }

    /// Returns the settings for a proxy, by service.
    pub fn proxy_settings(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.document()
            .as_ref()
            .map(proxy_settings)
            .unwrap_or_default()
    }

    /// Returns true if `jaco.yaml` has an `environment`.
    pub fn lists_variable_sources(&self) -> bool {
        self.settings().is_some_and(|settings| {
            settings
                .get("environment")
                .is_some_and(|node| !node.is_null())
        })
    }

    fn settings(&self) -> Option<YamlNode> {
        let findings = Findings::default();

        yaml::parse(&self.jaco, findings.open(""), &findings)
    }

    /// Replaces an image in all services and steps of `pre_start`.
    pub fn replace_image(&mut self, old: &str, new: &str) {
        let Some(mut document) = self.document() else {
            return;
        };
        let replace = |owner: &mut YamlNode| {
            if let Some(image) = owner
                .get_mut("image")
                .filter(|image| image.as_text() == Some(old))
            {
                *image = YamlNode::text(new, image.at);
            }
        };

        for service in document.section_mut("services") {
            replace(&mut service.value);
            if let Some(Value::Sequence(steps)) = service
                .value
                .get_mut("pre_start")
                .map(|steps| &mut steps.value)
            {
                steps.iter_mut().for_each(replace);
            }
        }
        self.set_document(&document);
    }

    /// Interpolates new values. Returns the contents of the secrets and configs that they change.
    pub fn set_stored_variables(&mut self, values: &StoredValues) -> Result<Vec<String>, Error> {
        let Some(mut uses) = self.facts.variable_uses.clone() else {
            let message = "this release has no record of its variables; list `cluster` under \
                           `environment` in jaco.yaml, and deploy the files once";
            return Err(Error::invalid("variables", message));
        };
        let pending = uses.pending(values);
        if let Some(name) = pending.intersection(&uses.need_files).next() {
            return Err(needs_files(name));
        }

        self.interpolate_again(&uses, &pending, values)?;

        let mut blobs = Vec::new();
        for name in &pending {
            if let Some(hash) = self.variables.get_mut(name) {
                let value = values.get(name).ok_or_else(|| needs_files(name))?;
                *hash = sha256_hex(value.as_bytes());
                self.contents
                    .insert(hash.clone(), Content::detached(value.len() as u64));
                blobs.push(value.clone());
            }
        }

        uses.set_values(values);
        self.facts.variable_uses = Some(uses);
        Ok(blobs)
    }

    /// Gives an older release the values that `running` has from the cluster's variables, since the
    /// old ones may have leaked. Returns the names of those that differed.
    ///
    /// A variable that is part of the code in both releases keeps its old value.
    ///
    /// # Errors
    ///
    /// `validation_failed` if the older release cannot take one of the values.
    pub fn keep_stored_variables(&mut self, running: &Self) -> Result<BTreeSet<String>, Error> {
        let (Some(mut uses), Some(newer)) = (
            self.facts.variable_uses.clone(),
            running.facts.variable_uses.clone(),
        ) else {
            return Ok(BTreeSet::new());
        };
        let old = uses.hashes();
        let mut new = newer.hashes();

        // In place of an env file, a release gets every stored variable. One that it lacks is gone.
        for name in uses.supplied.keys().filter(|name| newer.reads(name)) {
            new.entry(name.clone()).or_default();
        }

        let mut kept = BTreeSet::new();
        for (name, hash) in &new {
            if uses.reads(name)
                && old.get(name).and_then(Option::as_ref) != hash.as_ref()
                && (uses.is_passed_on(name) || newer.is_passed_on(name))
            {
                uses.set_hash(name, hash.as_ref());
                kept.insert(name.clone());
            }
        }
        if kept.is_empty() {
            return Ok(kept);
        }

        // Each bundle lists the stored values that occur in its document, for their redaction.
        let known: BTreeMap<String, String> = [
            self.facts.secret_values.clone(),
            running.facts.secret_values.clone(),
        ]
        .into_iter()
        .flatten()
        .chain([String::new()])
        .map(|value| (sha256_hex(value.as_bytes()), value))
        .collect();
        let hashes = uses.hashes();
        let values: StoredValues = hashes
            .iter()
            .filter_map(|(name, hash)| Some((name.clone(), known.get(hash.as_ref()?)?.clone())))
            .collect();
        let is_unknown = |name: &String| {
            hashes.get(name).is_some_and(Option::is_some) && !values.contains_key(name)
        };

        for name in &kept {
            let lacks_value = uses.supplied.contains_key(name) && is_unknown(name)
                || uses
                    .templates_with(name)
                    .flat_map(|template| template.fallbacks.keys())
                    .any(is_unknown);
            if lacks_value || !uses.is_passed_on(name) {
                return Err(cannot_keep(name));
            }

            if let Some(mounted) = self.variables.get_mut(name) {
                let hash = new[name].as_ref().ok_or_else(|| cannot_keep(name))?;
                let content = running
                    .contents
                    .get(hash)
                    .cloned()
                    .or_else(|| Some(Content::of(values.get(name)?.clone().into_bytes())))
                    .ok_or_else(|| cannot_keep(name))?;

                mounted.clone_from(hash);
                self.contents.insert(hash.clone(), content);
            }
        }
        self.interpolate_again(&uses, &kept, &values)
            .map_err(|_| cannot_keep(&Vec::from_iter(kept.clone()).join(", ")))?;

        if hashes
            .iter()
            .all(|(name, hash)| new.get(name) == Some(hash))
        {
            uses.basis = newer.basis;
        }
        self.facts.variable_uses = Some(uses);
        Ok(kept)
    }

    /// Writes the values of the `pending` variables into the document, and has them redacted.
    fn interpolate_again(
        &mut self,
        uses: &VariableUses,
        pending: &BTreeSet<String>,
        values: &StoredValues,
    ) -> Result<(), Error> {
        let mut document = self
            .document()
            .ok_or_else(|| Error::internal("the stored compose document is malformed"))?;

        let mut bytes = 0;
        let mut count = |added: usize| {
            bytes += added;
            if bytes > MAX_EXPANDED {
                let message = format!("the files expand to more than {MAX_EXPANDED} bytes");
                return Err(Error::invalid("variables", message));
            }
            Ok(())
        };

        for (service, stand_in) in &uses.stand_ins {
            for name in pending.difference(&stand_in.overridden) {
                let value = values.get(name);
                count(name.len() + value.map_or(0, String::len))?;
                supply(&mut document, service, stand_in, name, value)
                    .ok_or_else(|| needs_files(name))?;
            }
        }
        for template in &uses.templates {
            let Some(name) = template
                .fallbacks
                .keys()
                .find(|name| pending.contains(*name))
            else {
                continue;
            };
            let text = uses.evaluate(template, values)?;

            count(text.as_ref().map_or(0, String::len))?;
            replace(&mut document, template, text).ok_or_else(|| refusal(name, template))?;
        }
        self.set_document(&document);

        let known = &self.facts.secret_values;
        let added = pending.iter().filter_map(|name| values.get(name));
        self.facts.secret_values = known.iter().chain(added).cloned().collect();

        Ok(())
    }

    /// Returns the first profile of a service.
    pub fn first_profile(&self, service: &ServiceName) -> Option<String> {
        let document = self.document()?;
        let profiles = document
            .get("services")?
            .get(service.as_str())?
            .items("profiles");

        profiles.first()?.as_text().map(str::to_owned)
    }

    /// Returns the variables that a file, a command or the shell set in `old`, and that are unset.
    pub fn reverted_variables(&self, old: &Self) -> Vec<String> {
        let before = &old.facts.defaults;

        self.facts
            .defaults
            .iter()
            .filter(|(name, is_set)| !**is_set && before.get(*name) == Some(&true))
            .map(|(name, _)| name.clone())
            .filter(|_| self.compose != old.compose)
            .collect()
    }

    /// Returns the services for which the compose file sets no restart policy.
    pub fn services_without_restart(&self) -> BTreeSet<ServiceName> {
        let document = self.document();
        let sets_policy = |service: &YamlNode| {
            let policy = service
                .get("deploy")
                .and_then(|deploy| deploy.get("restart_policy"));
            policy.or(service.get("restart")).is_some()
        };

        document
            .iter()
            .flat_map(|document| document.section("services"))
            .filter(|entry| !sets_policy(&entry.value))
            .map(|entry| ServiceName::new(&entry.key))
            .collect()
    }

    /// Returns the services whose `config`, such as `update_config`, leaves the pace to JACO. A
    /// spec cannot show this, since it has the defaults filled in.
    pub fn unpaced_services(&self, config: &str) -> BTreeSet<ServiceName> {
        let document = self.document();
        let sets =
            |service: &YamlNode, key| Some(service.get("deploy")?.get(config)?.get(key).is_some());

        document
            .iter()
            .flat_map(|document| document.section("services"))
            .filter(|entry| {
                ["delay", "order", "parallelism"]
                    .into_iter()
                    .all(|key| sets(&entry.value, key) != Some(true))
            })
            .map(|entry| ServiceName::new(&entry.key))
            .collect()
    }

    /// Returns the services that have `build`.
    pub fn services_with_build(&self) -> Vec<ServiceName> {
        self.document()
            .iter()
            .flat_map(|document| document.section("services"))
            .filter(|entry| {
                entry
                    .value
                    .get("build")
                    .is_some_and(|build| !build.is_null())
            })
            .map(|entry| ServiceName::new(&entry.key))
            .collect()
    }

    pub(crate) fn document(&self) -> Option<YamlNode> {
        let findings = Findings::default();

        yaml::parse(&self.compose, findings.open(""), &findings)
    }

    pub(crate) fn set_document(&mut self, document: &YamlNode) {
        self.compose.clear();
        yaml::write_json(document, &mut self.compose);
    }
}

/// Sets or removes a variable of a service. Fails if a file's value would take its place.
fn supply(
    document: &mut YamlNode,
    service: &str,
    stand_in: &EnvStandIn,
    name: &str,
    value: Option<&String>,
) -> Option<()> {
    let node = find(
        document,
        &["services", service, "environment"].map(str::to_owned),
    )?;
    let at = node.at;
    let environment = node.as_mapping_mut()?;

    match value {
        Some(value) => environment.set(name, at, YamlNode::text(value, at)),
        None if stand_in.with_default.contains(name) => return None,
        None => drop(environment.remove(name)),
    }
    Some(())
}

fn cannot_keep(names: &str) -> Error {
    KeptValue::Variable(names.to_owned()).refusal("it needs the project's files for that value")
}

fn refusal(name: &str, template: &ValueTemplate) -> Error {
    if template.path.last().is_none_or(|key| key != "image") {
        return needs_files(name);
    }

    // That image may have just been rolled back.
    let message = format!(
        "the stored {name} selects another image than the running one; set it to the running \
         value, or change the image first with `jaco image update`"
    );
    Error::invalid("variables", message)
}

pub(crate) fn replace(
    document: &mut YamlNode,
    template: &ValueTemplate,
    text: Option<String>,
) -> Option<()> {
    let node = find(document, &template.path)?;
    if !is_harmless(&template.path) && node.as_text() != text.as_deref() {
        return None;
    }

    let bare_name = template
        .text
        .split_once('=')
        .map(|(name, _)| name.to_owned());

    *node = match text.or(bare_name) {
        Some(text) => YamlNode::text(text, node.at),
        None => YamlNode::null(node.at),
    };
    Some(())
}

/// Returns true for a change that needs no rights. The template comes from an earlier caller, who
/// may have had fewer than the caller who applies it unseen.
fn is_harmless(path: &[String]) -> bool {
    let path = Vec::from_iter(path.iter().map(String::as_str));

    match path[..] {
        ["services", _, "cpus" | "hostname" | "mem_limit" | "scale"]
        | ["services", _, "deploy", "replicas"]
        | ["services", _, "deploy", "resources", "limits", _] => true,
        _ => is_opaque(&path),
    }
}

fn find<'a>(document: &'a mut YamlNode, path: &[String]) -> Option<&'a mut YamlNode> {
    path.iter()
        .try_fold(document, |node, key| match &mut node.value {
            Value::Sequence(items) => items.get_mut(key.parse::<usize>().ok()?),
            Value::Mapping(mapping) => mapping.get_mut(key),
            Value::Scalar(_) | Value::Unknown => None,
        })
}
