//! Moves the top-level `jobs` of a file among its services, where `triggers` marks them. Merging,
//! profiles, env files and builds then work for both.

use std::collections::BTreeSet;

use crate::findings::Findings;
use crate::position::FileId;
use crate::read::{Path, View};
use crate::yaml::{self, Mapping, Value, YamlNode};

/// Parses a compose file.
pub(super) fn parse(text: &str, file: FileId, findings: &Findings) -> Option<YamlNode> {
    let mut document = yaml::parse(text, file, findings)?;

    for service in document.section("services") {
        if let Some(triggers) = service.value.get("triggers") {
            let path = format!("services.{}.triggers", service.key);
            findings.invalid(
                triggers.at,
                path,
                "only the entries of `jobs` have triggers",
            );
        }
    }

    move_jobs(&mut document, findings);
    Some(document)
}

fn move_jobs(document: &mut YamlNode, findings: &Findings) -> Option<()> {
    let sections = document.as_mapping_mut()?;
    let mut jobs = sections
        .remove("jobs")
        .filter(|jobs| !jobs.value.is_null())?;
    let empty = |at| YamlNode::new(Value::Mapping(Mapping::default()), at);

    let Some(entries) = jobs.value.as_mapping_mut() else {
        let view = View {
            node: &jobs.value,
            path: &Path::Key(&Path::Root, "jobs"),
            findings,
        };
        return view.expected("a mapping");
    };
    if sections.get("services").is_none_or(YamlNode::is_null) {
        sections.set("services", jobs.key_at, empty(jobs.key_at));
    }

    let services = sections.get_mut("services")?.as_mapping_mut()?;
    let taken = BTreeSet::from_iter(services.entries.iter().map(|entry| entry.key.clone()));
    for mut job in entries.entries.drain(..) {
        if taken.contains(&job.key) {
            let message = format!("job {:?} has the name of a service; rename one", job.key);
            findings.invalid(job.key_at, "jobs", message);
            continue;
        }

        // Another file may have the triggers. Decoding rejects them if they stay empty.
        if let Some(keys) = job.value.as_mapping_mut()
            && keys.get("triggers").is_none_or(YamlNode::is_empty)
        {
            keys.set("triggers", job.key_at, empty(job.key_at));
        }
        services.entries.push(job);
    }
    Some(())
}
