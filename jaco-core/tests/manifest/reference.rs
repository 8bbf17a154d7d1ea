//! Compares JACO with `docker-compose config` of the current major version. `make check
//! NAME=containers` runs the ignored tests, with the path of that program in `JACO_COMPOSE`.
#![allow(clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::{env, fs};

use jaco_core::manifest::nested_keys::SECTIONS;
use jaco_core::manifest::{classify, parse, settings};
use jaco_testkit::manifests::{COMPOSE, Sample, corpus};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support::lines;

#[test]
fn corpus_has_same_spec_when_printed_or_bundled() {
    for sample in corpus() {
        let resolved = sample.resolve();
        if let (Some(bundle), Some(document)) = (resolved.bundle, resolved.document) {
            assert_eq!(parse(&bundle).ok(), resolved.spec, "{}", sample.name);
            let again = replaced(&sample, &document.printed()).resolve();
            assert_eq!(again.spec, resolved.spec, "{}", sample.name);
        }
    }
}

#[test]
fn corpus_uses_every_key() {
    let documents = corpus().into_iter().map(|sample| {
        let (keys, _) = settings::read(sample.text(COMPOSE), COMPOSE);
        keys.into_iter()
            .map(|it| (it.key, it.value))
            .collect::<Value>()
    });
    let documents: Value = documents.collect();
    let mut unused = known_keys();
    // docker compose has no such key.
    unused.remove("services.*.name");
    unused.retain(|key, _| !has(&documents, &key.split('.').collect::<Vec<_>>()));
    assert_eq!(unused, BTreeMap::new());
}

#[test]
#[ignore = "needs docker compose 5: make check NAME=containers"]
fn every_key_of_the_schema_is_classified() {
    // The program embeds the JSON schema of the compose specification.
    let program = fs::read(program()).unwrap();
    let text = String::from_utf8_lossy(&program);
    let start = text[..text.find("\"compose_spec.json\"").unwrap()]
        .rfind('{')
        .unwrap();
    let mut values = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>();
    let schema = values.next().unwrap().unwrap();
    let (known, mut found) = (known_keys(), BTreeSet::new());
    let mut open = vec![(String::new(), &schema)];
    while let Some((path, node)) = open.pop() {
        let linked = node["$ref"]
            .as_str()
            .and_then(|it| schema.pointer(&it[1..]));
        let same = node["oneOf"].as_array().into_iter().flatten().chain(linked);
        open.extend(same.chain(node.get("items")).map(|it| (path.clone(), it)));
        let members = |key: &str| node[key].as_object().into_iter().flatten();
        open.extend(members("patternProperties").map(|(_, it)| (format!("{path}*."), it)));
        for (key, child) in members("properties") {
            let key = format!("{path}{key}");
            if known.get(&key) == Some(&true) || key == "services.*.build" {
                open.push((format!("{key}."), child));
            }
            found.insert(key);
        }
    }
    println!("schema keys={}", found.len());
    assert!(found.len() > 200);
    found.retain(|key| !known.contains_key(key));
    assert_eq!(found, BTreeSet::new());
}

#[test]
#[ignore = "needs docker compose 5: make check NAME=containers"]
fn every_difference_is_documented() {
    let page = fs::read_to_string("../docs/reference/compose-differences.md").unwrap();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for sample in corpus() {
        let is_listed = page.contains(&format!("\n- `{}`:", sample.name));
        let outcome = match (compare(&sample), is_listed) {
            (Ok(outcome), false) => outcome,
            (Err(_), true) => "listed",
            (outcome, _) => {
                let reason = outcome
                    .err()
                    .unwrap_or_else(|| "listed, but equal".to_owned());
                println!("{}\n    {reason}", sample.name);
                "unexpected"
            }
        };
        *counts.entry(outcome).or_default() += 1;
    }
    println!("config files={} {counts:?}", counts.values().sum::<usize>());
    assert_eq!(counts.get("unexpected"), None);
}

/// Checks that each program reads the other's output the same as the original files.
fn compare(sample: &Sample) -> Result<&'static str, String> {
    let ours = sample.resolve();
    let refusal = lines(&ours.report);
    let (theirs, document) = match (config(sample), ours.document) {
        (Ok(theirs), Some(document)) => (theirs, document),
        (Err(_), None) => return Ok("refused by both"),
        (Ok(_), None) if refusal.contains("unsupported key") => return Ok("unsupported key"),
        (Ok(_), None) => return Err(format!("only JACO refuses it: {refusal}")),
        (Err(reason), _) => return Err(format!("only docker compose refuses it: {reason}")),
    };
    let printed = config(&replaced(sample, &document.printed()))?;
    same("config", &theirs, &printed)?;
    let again = replaced(sample, &theirs).resolve();
    let spec = again.spec.ok_or_else(|| lines(&again.report))?;
    same("spec", &json!(spec), &json!(ours.spec))?;
    Ok("equal")
}

/// Returns the project with its compose files replaced by one document.
fn replaced(sample: &Sample, document: &Value) -> Sample {
    let variables = format!("{}\nCOMPOSE_FILE={COMPOSE}\n", sample.text(".env"));
    sample
        .clone()
        .with(COMPOSE, document.to_string())
        .with(".env", variables)
}

fn program() -> String {
    env::var("JACO_COMPOSE").expect("JACO_COMPOSE is the path of docker-compose")
}

/// Returns what docker compose resolves, without the names and paths that it derives.
fn config(sample: &Sample) -> Result<Value, String> {
    let scratch = Project::new("reference").unwrap();
    let (directory, home) = (scratch.path("shop"), scratch.path("home"));
    sample.write(directory.as_ref()).unwrap();
    let mut command = Command::new(program());
    command
        .args(["config", "--format", "json"])
        .current_dir(&directory);
    let output = command.env_clear().env("HOME", &home).output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    }
    let text = String::from_utf8(output.stdout).unwrap();
    let text = text.replace(&directory, ".").replace(&home, "~");
    let text = text.replace("\"name\": \"shop_", "\"x-name\": \"");
    // Its JSON has these keys of `blkio_config` in capitals.
    let keys = ["\"Path\"", "\"Rate\"", "\"Weight\""].iter();
    let text = keys.fold(text, |text, key| text.replace(key, &key.to_lowercase()));
    let mut document: Value = serde_json::from_str(&text).unwrap();
    for service in document["services"].as_object_mut().unwrap().values_mut() {
        // These keys have already been applied.
        service
            .as_object_mut()
            .unwrap()
            .retain(|key, _| key != "profiles" && key != "label_file");
    }
    Ok(document)
}

/// Returns the first difference as an error.
fn same(path: &str, theirs: &Value, ours: &Value) -> Result<(), String> {
    match (theirs, ours) {
        (Value::Object(a), Value::Object(b)) => (a.keys().chain(b.keys()))
            .try_for_each(|key| same(&format!("{path}.{key}"), &theirs[key], &ours[key])),
        _ if theirs == ours => Ok(()),
        _ => Err(format!("{path}: docker compose has {theirs}, JACO {ours}")),
    }
}

/// Returns the key paths in `docs/reference/compose.md`, each mapped to true if it is supported.
fn known_keys() -> BTreeMap<String, bool> {
    let mut keys = BTreeMap::new();
    for (below, table, is_honoured) in [
        ("", classify::TOP_KEYS, true),
        ("", classify::IGNORED_TOP_KEYS, false),
        ("", classify::REFUSED_TOP_KEYS, false),
        ("services.*.", classify::HONOURED_SERVICE_KEYS, true),
        ("services.*.", classify::IGNORED_SERVICE_KEYS, false),
        ("services.*.", classify::REFUSED_SERVICE_KEYS, false),
        ("services.*.deploy.", classify::DEPLOY_KEYS, true),
        ("services.*.deploy.", classify::IGNORED_DEPLOY_KEYS, false),
    ] {
        keys.extend(
            table
                .iter()
                .map(|(key, _)| (format!("{below}{key}"), is_honoured)),
        );
    }
    for section in SECTIONS {
        for path in section.paths {
            let others = section.ignored.iter().chain(section.refused);
            keys.extend(others.map(|(key, _)| (format!("{path}.{key}"), false)));
            keys.extend(
                section
                    .honoured
                    .split(' ')
                    .map(|key| (format!("{path}.{key}"), true)),
            );
        }
    }
    keys
}

fn has(value: &Value, path: &[&str]) -> bool {
    match (value, path) {
        (_, []) => true,
        (Value::Array(items), _) => items.iter().any(|item| has(item, path)),
        (Value::Object(members), ["*", rest @ ..]) => members.values().any(|it| has(it, rest)),
        (_, [key, rest @ ..]) => value.get(key).is_some_and(|it| has(it, rest)),
    }
}
