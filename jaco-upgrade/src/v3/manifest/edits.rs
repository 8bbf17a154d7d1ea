use std::collections::BTreeSet;

use super::bundle::Bundle;
use super::findings::Findings;
use super::yaml::{self, Value, YamlNode};
use crate::v3::id::ServiceName;

impl Bundle {
    pub(crate) fn set_image(&mut self, service: &ServiceName, image: &str) {
        let path = ["services", service.as_str(), "image"].map(str::to_owned);

        if let Some(mut document) = self.document()
            && let Some(node) = find(&mut document, &path)
        {
            *node = YamlNode::text(image, node.at);
            self.set_document(&document);
        }
    }

    pub(crate) fn unpaced_services(&self) -> BTreeSet<ServiceName> {
        let document = self.document();
        let sets = |service: &YamlNode, key| {
            Some(
                service
                    .get("deploy")?
                    .get("update_config")?
                    .get(key)
                    .is_some(),
            )
        };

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

    fn document(&self) -> Option<YamlNode> {
        let findings = Findings::default();

        yaml::parse(&self.compose, findings.open(""), &findings)
    }

    fn set_document(&mut self, document: &YamlNode) {
        self.compose.clear();
        yaml::write_json(document, &mut self.compose);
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
