//! The schema of `jaco schema` agrees with the decoder of `jaco.yaml`.
//!
//! The example of the reference has every key, which `jaco_yaml_page_lists_every_key` ensures.

use std::path::Path;
use std::process::Command;

use jaco_testkit::bed::install;
use jaco_testkit::project::Project;
use serde_json::{Value, json};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

const COMPOSE: &str = "
networks: {front: {}}
volumes: {data: {}}
services:
  report: {image: r, volumes: ['data:/data']}
  next: {image: n}
  login: {image: l}
  web: {image: w, privileged: true, volumes: ['./site:/site']}
";

/// Creates a folder that no other test of this process uses.
fn folder() -> Project {
    Project::new(&format!("schema-{:?}", std::thread::current().id())).unwrap()
}

fn output(command: &mut Command) -> String {
    let output = command.current_dir(ROOT).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    String::from_utf8(output.stdout).unwrap()
}

/// Returns the first error of each document, according to Python's validator.
fn errors(documents: &[Value]) -> Vec<Option<String>> {
    install("python3-jsonschema").unwrap();
    let files = folder();
    let schema = output(Command::new(env!("CARGO_BIN_EXE_jaco")).arg("schema"));
    files.write("schema", &schema).unwrap();
    files
        .write("documents", &json!(documents).to_string())
        .unwrap();

    let errors = output(
        Command::new("/usr/bin/python3")
            .args(["-c", include_str!("check.py")])
            .args([files.path("schema"), files.path("documents")]),
    );
    serde_json::from_str(&errors).unwrap()
}

fn assert_accepted(documents: &[Value]) {
    let errors: Vec<String> = errors(documents).into_iter().flatten().collect();

    assert!(errors.is_empty(), "{errors:#?}");
}

fn example() -> Value {
    let page = include_str!("../../../docs/reference/jaco.yaml.md");
    let blocks = page
        .split("```")
        .filter_map(|block| block.strip_prefix("yaml\n"));

    serde_saphyr::from_str(&blocks.collect::<String>()).unwrap()
}

/// Returns the JSON pointers of a value and of everything below it.
fn pointers(value: &Value, own: &str) -> Vec<String> {
    let mut all = vec![own.to_owned()];

    for (key, field) in value.as_object().into_iter().flatten() {
        let key = key.replace('/', "~1");
        all.extend(pointers(field, &format!("{own}/{key}")));
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        all.extend(pointers(item, &format!("{own}/{index}")));
    }
    all
}

/// Splits the variants of the example, each with one value replaced, into those that JACO accepts
/// and the others.
fn variants(replacements: impl Fn(&Value) -> Vec<Value>) -> (Vec<Value>, Vec<Value>) {
    let project = folder();
    project.write("shop/compose.yaml", COMPOSE).unwrap();
    for file in ["shop/.env", "shop/404.html", "shop/site/logo"] {
        project.write(file, "").unwrap();
    }

    let example = example();
    let mut variants = Vec::new();
    for pointer in pointers(&example, "") {
        for replacement in replacements(example.pointer(&pointer).unwrap()) {
            let mut variant = example.clone();
            *variant.pointer_mut(&pointer).unwrap() = replacement;
            variants.push(variant);
        }
    }

    variants.into_iter().partition(|variant| {
        project
            .write("shop/jaco.yaml", &variant.to_string())
            .unwrap();
        jaco_client::project::read(&project.dir().join("shop/jaco.yaml"), &[])
            .is_ok_and(|manifests| manifests.bundle().is_ok())
    })
}

#[test]
fn schema_accepts_every_file_of_the_repository() {
    // The last one has an unknown key on purpose.
    let patterns = ["*/jaco.yaml", "*/jaco.*.yaml", ":!*/two-shops/*"];
    let files = output(Command::new("git").arg("ls-files").args(patterns));
    let read = |file| std::fs::read_to_string(Path::new(ROOT).join(file)).unwrap();

    let mut documents = vec![example()];
    for file in files.lines() {
        documents.push(serde_saphyr::from_str(&read(file)).unwrap());
    }

    assert!(documents.len() > 20);
    assert_accepted(&documents);
}

#[test]
fn schema_accepts_the_other_forms_of_each_value() {
    let (accepted, _) = variants(|value| {
        let mut forms = vec![json!("off"), json!("7"), json!(7), json!([value])];
        // The short form of a mapping or list is one of its values.
        forms.extend(value.get(0).cloned());
        forms.extend(
            value
                .as_object()
                .into_iter()
                .flatten()
                .map(|(_, field)| field.clone()),
        );
        forms.retain(|form| form != "");
        forms
    });

    assert!(accepted.len() > 50, "only {}", accepted.len());
    assert_accepted(&accepted);
}

#[test]
fn schema_rejects_unknown_keys_at_every_level() {
    let (_, rejected) = variants(|value| {
        let mut fields = value.as_object().cloned().unwrap_or_default();
        fields.insert("typo".to_owned(), json!(1));
        vec![fields.into()]
    });

    assert!(rejected.len() > 50, "only {}", rejected.len());
    for (document, error) in rejected.iter().zip(errors(&rejected)) {
        // The long syntax of a port belongs to Compose.
        let is_port = document["services"][0]["ports"][0].is_object();
        assert!(error.is_some() || is_port, "{document:#}");
    }
}
